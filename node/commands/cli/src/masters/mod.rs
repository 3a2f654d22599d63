//! The commands for the quorum and its backups.

pub mod backup;
pub(crate) mod offsite;
pub mod quorum;
