//! The bounds of this crate.

/// Agents that one reason or problem names. The others are only counted.
pub const NAMED_AGENTS: usize = 5;
/// Attempts to put an instance on an agent in one `shoal plan`. More: the plan is marked as incomplete.
pub const PLAN_ATTEMPTS: usize = 1_000_000;
