//! Apply rules of format level 1 that later levels replace: services as counts, without indexes.
//!
//! Release 0.1 defines these rules. They must not change: old logs replay through them, and in a mixed
//! quorum both releases must reach the same state.

use shoal_api::FormatLevel;

/// Whether services are reconciled as counts. From level 2 each instance has an index.
pub(crate) fn counts_instances(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether versions have neither numbers nor recorded failures, and rollbacks are not counted.
pub(crate) fn keeps_no_history(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether an instance that the cluster loses counts against its update.
pub(crate) fn counts_every_failure(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether an automatic rollback deploys the previous definition even if that was never fully rolled out.
pub(crate) fn rolls_back_to_unfinished(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether removing a service deletes the data of its volumes. At later levels it moves to the trash.
pub(crate) fn deletes_volumes_on_removal(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether services carry on after a restore as if the backup were current. From level 2 they wait for the agents and
/// adopt orphans.
pub(crate) fn ignores_restores(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}
