//! The bounds of this crate.

/// Agents that one reason or problem names. The others are only counted.
pub const NAMED_AGENTS: usize = 5;
/// Attempts to put an instance on an agent in one `shoal plan`. More: the plan is marked as incomplete.
pub const PLAN_ATTEMPTS: usize = 1_000_000;
/// Names that one consequence lists. The others are counted, and are among its objects.
pub const LISTED_NAMES: usize = 5;
/// Consequences of one code that have a line of their own. One more line stands for the rest.
pub const FINDINGS_PER_CODE: usize = 8;
/// Agents that are asked whether they would start one service. The others are not checked.
pub const QUESTIONED_AGENTS: usize = 8;
/// Such questions about one change. Further services are not checked.
pub const QUESTIONS: usize = 64;
/// Agents that are asked for the traffic of one service. More: their requests are left out.
pub const TRAFFIC_AGENTS: usize = 64;
