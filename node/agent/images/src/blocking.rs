//! Runs the futures of downloads on blocking threads, which can outlive the runtime.

use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Blocks on `work`, and drops it when the runtime shuts down, because its timers would panic.
///
/// # Errors
/// The runtime shuts down.
pub fn block_on<T>(work: impl Future<Output = T>) -> Result<T, &'static str> {
    // A runtime cancels its tasks before it stops its timers.
    let mut sentinel = JoinSet::new();
    sentinel.spawn(std::future::pending::<()>());
    Handle::current().block_on(async {
        tokio::select! {
            biased;
            _ = sentinel.join_next() => Err("the agent is stopping"),
            done = work => Ok(done),
        }
    })
}
