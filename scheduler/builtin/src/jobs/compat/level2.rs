//! Apply rules of format levels 1 and 2 that later levels replace. They must not change: old logs replay through them.

use shoal_api::{Feature, FormatLevel};

/// Whether an agent's report is compared only with the leader's clock, and a wrong one resets only that agent's pin.
/// Each such report extends the agent's delay.
pub(crate) fn judges_reports_in_isolation(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether an agent that has lost its checkpoint continues from its last report, and so repeats its unreported runs.
pub(crate) fn repeats_unreported_runs(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether the history gives the schedule as the cause of a run that an operator started at an agent.
pub(crate) fn calls_all_local_runs_scheduled(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}
