//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// Threads that forward connections, and at most one per CPU.
pub const DATAPLANE_THREADS: usize = 4;
/// How often the agent reads the status, and the process retries what has failed.
pub const DATAPLANE_TICK: Duration = Duration::from_secs(1);
/// How far the process moves its periodic work to share a wake-up with the agent's request.
pub(crate) const DATAPLANE_TICK_SLACK: Duration = Duration::from_millis(100);
/// How long a replaced process serves its open connections. Longer: they are closed.
pub const DATAPLANE_DRAIN: Duration = Duration::from_secs(300);
/// How long the process may have nothing to do. Longer: it exits.
pub const DATAPLANE_IDLE: Duration = Duration::from_secs(5);
/// How long the agent may be stopped while it has no tasks. Longer: the process drains and exits.
pub const DATAPLANE_UNATTENDED: Duration = Duration::from_secs(60);
/// How long one read or write on the control socket may take. Longer: the request fails.
pub const DATAPLANE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the process may take to answer the agent. Longer: it counts as absent until it answers.
pub const DATAPLANE_STALL: Duration = Duration::from_secs(4);
/// Consecutive requests that time out before the agent kills the process and starts another.
pub const DATAPLANE_TIMEOUTS: u32 = 3;
/// The first pause after a failed request. It doubles up to [`DATAPLANE_TICK`].
pub const DATAPLANE_RETRY: Duration = Duration::from_millis(5);
/// How long a restarted agent of a site listens to its neighbours before it changes a running data plane.
pub const DATAPLANE_SITE_DELAY: Duration = Duration::from_secs(5);
/// Bytes in one message on the control socket. More: the request fails.
pub const DATAPLANE_MESSAGE_BYTES: u64 = 128 * 1024 * 1024;
/// The first buffer for a report. It grows for a larger one.
pub(crate) const DATAPLANE_READ_BYTES: usize = 4096;
/// Bytes in the process's log file. More: it is emptied.
pub const DATAPLANE_LOG_BYTES: u64 = 1024 * 1024;

/// [`DATAPLANE_THREADS`] for this machine. The ingress may start as many of its own.
pub(crate) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(DATAPLANE_THREADS))
}
