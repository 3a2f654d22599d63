//! Moves the handler of a large body off the I/O threads, which also serve gossip and Raft.

use std::cell::Cell;
use std::future::poll_fn;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task;

tokio::task_local! {
    /// Whether the current request has called [`begin`].
    static OFFLOADED: Cell<bool>;
}

/// Runs the handler of one request.
pub async fn scope<F: Future>(handler: F) -> F::Output {
    let mut handler = std::pin::pin!(handler);
    let polled = poll_fn(|context| {
        let mut poll = || handler.as_mut().poll(context);
        match OFFLOADED.with(Cell::get) {
            // Another thread takes over this thread's other tasks meanwhile.
            true => task::block_in_place(poll),
            false => poll(),
        }
    });
    OFFLOADED.scope(Cell::new(false), polled).await
}

/// After this returns, the current handler can compute without delaying other tasks.
pub async fn begin() {
    // `block_in_place` panics on a single-threaded runtime.
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
        && OFFLOADED.try_with(|offloaded| offloaded.set(true)).is_ok()
    {
        task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_handler_computes() {
        let handler = async {
            begin().await;
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(20))
        };
        assert_eq!(tokio::spawn(scope(handler)).await.unwrap(), Ok(()));
    }
}
