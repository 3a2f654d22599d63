//! Apply rules of format levels 1 and 2 that level 3 replaces. They must not change.

use shoal_api::{Feature, FormatLevel};

/// Whether idle reservations take the unreserved resources of running tasks, so that their agent is refused.
pub(crate) fn prefers_idle_reservations(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether maintenance applies to an address, whichever agent has it.
pub(crate) fn ties_maintenance_to_addresses(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether a restored ledger refuses an agent whose task has a volume that was resized after the backup.
pub(crate) fn refuses_resized_volumes(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether a restored ledger reports the end of a task again, although it lists that task as completed.
pub(crate) fn ends_completed_tasks_again(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}
