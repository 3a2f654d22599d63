//! The event loop's requests to the keeper.

use std::time::Duration;

use shoal_agent::{KeeperEvent, Signal};
use shoal_api::TaskKey;
use shoal_keeper::protocol::{Deadlines, Request};
use tokio::sync::mpsc;

use crate::runtime::keeper::{self, KeeperEpoch, KeeperUpdate, Order};

/// Stamps each order with the epoch of the keeper's last listing.
///
/// Without an epoch it drops orders, which the state machine repeats after the next listing. Epochs never decrease.
#[derive(Debug)]
pub struct KeeperOrders {
    queue: mpsc::Sender<Order>,
    epoch: Option<KeeperEpoch>,
}

impl KeeperOrders {
    pub fn new(queue: mpsc::Sender<Order>) -> KeeperOrders {
        KeeperOrders { queue, epoch: None }
    }

    /// `None` from a disconnection until the next listing.
    pub fn epoch(&self) -> Option<KeeperEpoch> {
        self.epoch
    }

    /// Tracks the epoch. Call it before the state machine gets the event.
    pub fn observe(&mut self, update: &KeeperUpdate) {
        debug_assert!(self.epoch <= Some(update.epoch), "the update is stale");
        match update.event {
            KeeperEvent::Lost => self.epoch = None,
            KeeperEvent::Listed(_) => self.epoch = Some(update.epoch),
            KeeperEvent::Task(_) => {}
        }
    }

    /// Signals a task. `grace` is the remaining grace period, which only TERM needs.
    pub fn signal(&self, task: TaskKey, signal: Signal, grace: Duration) {
        let key = keeper::key_text(&task);
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        let request = match signal {
            Signal::Term => Request::Terminate { key, grace_ms },
            Signal::Kill => Request::Signal { key, signal: 9 },
        };
        self.order(task, request);
    }

    /// Lets the keeper discard the exit status of a task.
    pub fn forget(&self, task: TaskKey) {
        let key = keeper::key_text(&task);
        self.order(task, Request::Forget { key });
    }

    /// Sets the deadlines at which the keeper stops an exclusive task.
    pub fn lease(&self, task: TaskKey, kill_at: shoal_api::Instant) {
        let kill_at = kill_at.since(shoal_api::Instant::ZERO);
        let term_at = kill_at.saturating_sub(shoal_site::limits::LEASE_GRACE);
        let (key, deadlines) = (keeper::key_text(&task), Deadlines { term_at, kill_at });
        self.order(task, Request::Lease { key, deadlines });
    }

    fn order(&self, task: TaskKey, request: Request) {
        let Some(epoch) = self.epoch else {
            return;
        };
        let order = Order {
            epoch,
            task,
            request,
        };
        // The queue holds more than one agent's tasks can order. A lost order is repeated after the next listing.
        if self.queue.try_send(order).is_err() {
            tracing::error!("cannot queue a request for the keeper");
        }
    }
}
