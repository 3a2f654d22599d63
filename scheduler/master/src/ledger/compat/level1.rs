//! Apply rules of format level 1 that later levels replace.
//!
//! Release 0.1 defines these rules. They must not change: old logs replay through them, and in a mixed
//! quorum both releases must reach the same state.

use shoal_api::FormatLevel;

/// Whether bytes after the end of a command are ignored. The offers module refuses them at every level.
pub(crate) fn ignores_trailing_bytes(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a committed command that cannot be decoded is skipped. At later levels the master stops.
pub(crate) fn skips_undecodable_commands(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether the pid of an executor is removed from a status update before it is proposed.
pub(crate) fn stores_no_pids(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether an instance keeps the address that its agent had at launch.
pub(crate) fn keeps_stale_addresses(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether services are reconciled as numbers of instances. At later levels instances have indexes, and system
/// services are reconciled per agent.
pub(crate) fn counts_instances(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether services are reconciled after each agent's status updates. At later levels consecutive commands of that kind
/// in an entry share one reconciliation.
pub(crate) fn reconciles_after_each_agent(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}
