//! What a handler can learn about the connection of its request, and a guard that keeps that connection open.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::pace::Pace;

/// Keeps a connection for a client that sends one-way messages and cannot recover from a close.
///
/// While a guard exists, the connection has no idle timeout and is not evicted, and requests that have arrived are
/// handled even if the client has gone. The owner must bound the number of guards.
#[derive(Debug)]
pub struct Held(Arc<Pace>);

impl Held {
    /// Holds the connection of the current request; `None` outside a handler.
    pub fn current() -> Option<Held> {
        let pace = Pace::current()?;
        pace.holds.fetch_add(1, Ordering::Relaxed);
        Some(Held(pace))
    }

    /// Whether the current request arrived on this connection.
    pub fn is_current(&self) -> bool {
        Pace::current().is_some_and(|pace| Arc::ptr_eq(&pace, &self.0))
    }

    /// Whether the connection is still being served.
    pub fn is_open(&self) -> bool {
        !self.0.is_closed()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, Ordering::Relaxed);
    }
}

/// This node's address on the connection of the current request.
pub fn local_address() -> Option<SocketAddr> {
    Pace::current()?.local()
}
