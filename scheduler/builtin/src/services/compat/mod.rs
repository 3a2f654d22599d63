//! The apply rules and snapshot layouts of earlier format levels. Old logs replay through them, so they never change.

pub(super) mod level1;
pub mod level2;
pub(super) mod level3;
pub(super) mod level5;
pub(super) mod texts;

use shoal_api::AgentInfo;
use shoal_api::FormatLevel;

/// Whether an agent is new enough for tasks of this [level](shoal_api::ServiceSpec::task_level).
pub(crate) fn supports_level(info: &AgentInfo, level: FormatLevel) -> bool {
    level == FormatLevel::FIRST || FormatLevel::of_agent(&info.version) >= level
}
