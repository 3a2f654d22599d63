//! Limits on the definitions of jobs. A definition that exceeds one is refused.

/// Bytes of a job's command, of one argument or of one environment variable, with the terminating NUL. Source: execve(2).
pub const ARGUMENT_BYTES: usize = 131_072;
/// Secrets that one job mounts as files.
pub const FILES: usize = 20;
/// Entries in the `uris` of one job.
pub const URIS: usize = 10_000;
/// Entries in the `container.volumes` of one job.
pub const VOLUMES: usize = 100;
