//! Apply rules of format levels 1 and 2 that later levels replace. They must not change: old logs replay through them.

use shoal_api::{Feature, FormatLevel};

/// Whether the orphans of a built-in framework that the backup did not know wait until it is next used. Until then their
/// status updates are not acknowledged, and the pins of jobs keep starting runs.
pub(crate) fn ignores_orphans_without_framework(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether the tasks of `shoal run` that wait in a backup are launched after a restore, although they may have run.
pub(crate) fn launches_waiting_runs_again(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether an instance is placed on a new volume although its index has gained one since the leader decided.
pub(crate) fn accepts_second_volume(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether `hostname == NAME` matches only hostnames, and never the name of an agent.
pub(crate) fn ignores_agent_names(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether jobs and runs receive offers only in the role `*`, and runs only from the masters' region.
pub(crate) fn ignores_placement_demands(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether the offers of services, jobs and runs are committed before the leader answers them.
pub(crate) fn replicates_built_in_offers(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}
