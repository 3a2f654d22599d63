//! The apply rules of format level 3 that later levels replace.

use shoal_api::{Feature, FormatLevel};

/// Whether an upgrade from level 1 to this level gives old and new instances of a system service the same indexes.
pub(crate) fn pairs_system_instances(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether the ledger neither records the outcome of a release nor verifies it.
pub(crate) fn lacks_release_checks(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether volumes lack generations, so that sites decide nothing about them and no old copy counts as diverged.
pub(crate) fn lacks_generations(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether a removal stops services without regard to their dependencies.
pub(crate) fn stops_all_at_once(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether a process that its agent restarts within the same task leaves no last failure.
pub(crate) fn ignores_local_restarts(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether an instance whose process ended in a reboot counts as running once its unreachable agent is back.
pub(crate) fn forgets_interruptions(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}

/// Whether cancelling a drain also cancels the migrations whose replacement is serving.
pub(crate) fn cancels_served_migrations(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}
