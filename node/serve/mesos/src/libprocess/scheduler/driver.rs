//! One scheduler driver: its connection, and the task that forwards the events of its v1 stream.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use shoal_api::{FrameworkId, StreamId};
use shoal_master::{Answer, Request};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::call::driver_of;
use shoal_mesos::proto::v1::scheduler::Event;
use shoal_serve_core::lease::Lease;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::events;
use crate::libprocess::authentication::Identity;
use crate::libprocess::limits;
use crate::libprocess::link::Link;
use crate::libprocess::pid::Pid;
use crate::libprocess::registry::{Counted, lock};
use crate::libprocess::v1::Events;

/// The error for a scheduler that another one has replaced. Source: Mesos.
pub(super) const FAILED_OVER: &str = "Framework failed over";

/// A driver, across its subscriptions at this master.
#[derive(Debug)]
pub(super) struct Driver {
    pub(super) link: Link,
    /// Locked while a message is handled, which keeps the driver's messages in order.
    pub(super) subscription: tokio::sync::Mutex<Option<Subscription>>,
    /// The ids of its outstanding offers, which the ledger bounds. A new subscription rescinds them.
    pub(super) offers: Mutex<BTreeSet<String>>,
    /// Set by each call.
    pub(super) has_called: AtomicBool,
    _counted: Counted,
}

/// The v1 stream that represents a driver.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) framework: FrameworkId,
    pub(super) stream: StreamId,
    pub(super) identity: Identity,
    pub(super) forwarder: JoinHandle<()>,
}

impl Driver {
    pub(super) fn new(link: Link) -> Driver {
        Driver {
            link,
            subscription: tokio::sync::Mutex::default(),
            offers: Mutex::default(),
            has_called: AtomicBool::new(false),
            _counted: Counted::new(),
        }
    }

    /// Waits for the calls that the driver sent before it exited, such as TEARDOWN. They need the stream.
    async fn linger(&self) {
        for _ in 0..limits::LINGER_ROUNDS {
            tokio::time::sleep(limits::LINGER).await;
            drop(self.subscription.lock().await);
            if !self.has_called.swap(false, Ordering::Relaxed) {
                return;
            }
        }
    }
}

/// How the ledger's framework relates to a pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ownership {
    /// There is no such framework.
    Unknown,
    /// Another driver or a v1 client subscribed last.
    Other,
    /// This pid subscribed last. The stream is absent while the framework is disconnected.
    Own(Option<StreamId>),
}

impl Ownership {
    /// `read` is [`Request::Read`] or [`Request::ReadStale`]. `None` if the master cannot answer.
    pub(super) async fn of(
        master: &Mailbox,
        read: Request,
        framework: &FrameworkId,
        pid: &Pid,
    ) -> Option<Ownership> {
        let Answer::State(view) = master.ask(read).await else {
            return None;
        };
        Some(match view.state.offers.framework(framework) {
            None => Ownership::Unknown,
            Some(row) if driver_of(&row.info) == Some(pid.to_string()) => {
                Ownership::Own(row.stream().map(|(stream, _)| stream))
            }
            Some(_) => Ownership::Other,
        })
    }
}

/// Forwards the events of one subscription.
#[derive(Debug)]
pub(super) struct Forwarder {
    pub(super) driver: Arc<Driver>,
    pub(super) master: Mailbox,
    pub(super) framework: FrameworkId,
    pub(super) stream: StreamId,
    /// Notified if the driver loses its subscription and cannot notice that.
    pub(super) stranded: Arc<Notify>,
}

enum End {
    /// The driver received an error and aborts.
    Aborted,
    StreamClosed,
    LinkClosed,
}

impl Forwarder {
    /// Runs until the stream, the connection or the lease ends.
    pub(super) async fn run(self, mut events: Events, lease: Lease) {
        let link = &self.driver.link;
        let end = lease.during(self.forward(&mut events)).await;
        if matches!(end, Some(End::LinkClosed)) {
            self.driver.linger().await;
        }
        drop(events);
        let may_be_waiting = match end {
            None => {
                return link
                    .send(events::error(shoal_http::server::DRIVER_NEEDS_TLS))
                    .await;
            }
            Some(End::Aborted) => false,
            Some(End::StreamClosed) => true,
            Some(End::LinkClosed) => link.is_listening().await,
        };
        if may_be_waiting
            && let Some(Ownership::Own(stream)) = self.ownership().await
            && stream.is_none_or(|stream| stream == self.stream)
        {
            tracing::warn!(framework = %self.framework, "a v0 scheduler lost its subscription");
            self.stranded.notify_one();
        }
    }

    async fn forward(&self, events: &mut Events) -> End {
        let link = &self.driver.link;
        loop {
            let event = tokio::select! {
                event = events.next::<Event>() => event,
                () = link.closed() => return End::LinkClosed,
            };
            let Some(event) = event else {
                return End::StreamClosed;
            };
            // A driver that subscribes again, here or at another master, replaces its own stream. It accepts an
            // error from any master, and would abort.
            if event
                .error
                .as_ref()
                .is_some_and(|error| error.message() == FAILED_OVER)
                && matches!(self.ownership().await, Some(Ownership::Own(_)) | None)
            {
                return End::StreamClosed;
            }
            events::track_offers(&mut lock(&self.driver.offers), &event);
            if let Some(message) = events::translate(&event, self.framework.as_str(), link.sender())
            {
                link.send(message).await;
            }
            if event.error.is_some() {
                return End::Aborted;
            }
        }
    }

    async fn ownership(&self) -> Option<Ownership> {
        let pid = &self.driver.link.peer().pid;
        Ownership::of(&self.master, Request::ReadStale, &self.framework, pid).await
    }
}
