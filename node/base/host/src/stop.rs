//! The shutdown signal of a node, broadcast to all its components.

use tokio::sync::watch;

/// Receives the shutdown signal. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Stop(watch::Receiver<bool>);

/// Sends the shutdown signal. Dropping it also wakes [`Stop::wanted`].
#[derive(Debug)]
pub struct Stopper(watch::Sender<bool>);

/// Creates a connected sender and receiver.
pub fn pair() -> (Stopper, Stop) {
    let (say, hear) = watch::channel(false);
    (Stopper(say), Stop(hear))
}

impl Stopper {
    /// Requests shutdown. Further calls have no effect.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Stop {
    /// Whether [`Stopper::stop`] was called.
    pub fn is_wanted(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until shutdown is requested.
    pub async fn wanted(&mut self) {
        // An error means that the `Stopper` was dropped, which also requests shutdown.
        drop(self.0.wait_for(|stop| *stop).await);
    }
}
