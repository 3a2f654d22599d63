//! Limits on the definitions of jobs. A definition that exceeds one is refused.

pub use shoal_workload::limits::ARGUMENT_BYTES;

/// Secrets that one job mounts as files.
pub const FILES: usize = 20;
/// Entries in the `uris` of one job.
pub const URIS: usize = 10_000;
/// Entries in the `container.volumes` of one job.
pub const VOLUMES: usize = 100;
