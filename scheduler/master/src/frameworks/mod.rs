//! The external frameworks whose streams this master holds: subscriptions, notices and reconciliation.

mod relay;
mod repeats;
pub(crate) mod streams;

use std::sync::Arc;

use shoal_api::call::{FrameworkUpdate, ReconcileTask, Subscribe};
use shoal_api::notice::{Notice, TaskStatus};
use shoal_api::operation::OperationStatus;
use shoal_api::{FrameworkId, StreamId, TaskId};
use shoal_offers::{DisconnectCause, OffersCommand};

use self::streams::Unacknowledged;
use crate::input::{Conn, Output};
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, Outcome};
use crate::limits::STREAMS;
use crate::master::Master;
use crate::replication::proposals::Waiter;

/// A subscription that is not committed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pending {
    stream: StreamId,
    closed: bool,
}

impl Master {
    pub(crate) fn subscribe(&mut self, conn: Conn, framework: FrameworkUpdate) {
        if let Some(refused) = self.disk_refusal() {
            self.refuse_stream(conn, &refused);
            return;
        }
        if !self.is_known() || self.status.leader.is_none() {
            self.refuse_stream(conn, &Refused::Unavailable);
            return;
        }
        if self.streams.len() + self.pending_streams.len() >= STREAMS {
            self.refuse_stream(conn, &Refused::Busy);
            return;
        }
        // The version and variant bits of a random UUID.
        let bits = self.dice.next_u128();
        let stream = StreamId(bits & !(0xf << 76) & !(0xc << 60) | (0x4 << 76) | (0x8 << 60));
        self.pending_streams.insert(
            conn,
            Pending {
                stream,
                closed: false,
            },
        );
        let FrameworkUpdate { info, constraints } = framework;
        let subscribe = Box::new(Subscribe { info, stream });
        let holder = self.config.node;
        let command = if constraints.is_empty() {
            OffersCommand::Subscribed { subscribe, holder }
        } else {
            OffersCommand::SubscribedWith {
                subscribe,
                holder,
                constraints,
            }
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Stream(conn));
    }

    /// Refuses a pending subscription. Only its connection is notified.
    pub(crate) fn refuse_stream(&mut self, conn: Conn, refused: &Refused) {
        self.pending_streams.remove(&conn);
        self.outputs.push_back(Output::StreamRefused {
            conn,
            refused: refused.clone(),
        });
    }

    pub(crate) fn stream_settled(&mut self, conn: Conn, outcome: Outcome) {
        if let Outcome::Offers(Ok(shoal_offers::Outcome::Subscribed { framework })) = outcome {
            return self.stream_opened(conn, framework);
        }
        let refused = outcome.into_offers_refusal().map(Refused::Offers);
        self.refuse_stream(conn, &refused.unwrap_or(Refused::Unavailable));
    }

    fn stream_opened(&mut self, conn: Conn, framework: FrameworkId) {
        let Some(Pending { stream, closed }) = self.pending_streams.remove(&conn) else {
            return;
        };
        if closed {
            self.disconnect(framework, stream, DisconnectCause::StreamClosed);
            return;
        }
        let heartbeat = self.now + self.config.tuning.heartbeat;
        self.streams
            .open(conn, framework.clone(), stream, heartbeat);
        self.outputs.push_back(Output::StreamOpened {
            conn,
            framework: framework.clone(),
            stream,
        });
    }

    /// Follows SUBSCRIBED with a heartbeat, as Mesos does, and then with all unacknowledged updates.
    fn greet(&mut self, conn: Conn, framework: &FrameworkId, stream: StreamId) {
        self.tell(conn, Notice::Heartbeat);
        let pending: Vec<TaskStatus> = self
            .state
            .offers
            .pending_updates(framework)
            .map(|(_, status)| status)
            .collect();
        for status in pending {
            self.notify(framework, stream, Notice::Update(status));
        }
        let operations: Vec<OperationStatus> =
            self.state.offers.pending_operations(framework).collect();
        for status in operations {
            self.notify(framework, stream, Notice::Operation(status));
        }
    }

    pub(crate) fn tell(&mut self, conn: Conn, notice: Notice) {
        self.stats.notices += 1;
        self.outputs.push_back(Output::ToStream { conn, notice });
    }

    /// Sends a notice, if this master holds the stream.
    pub(crate) fn notify(&mut self, framework: &FrameworkId, stream: StreamId, mut notice: Notice) {
        let Some(conn) = self.streams.conn_of(framework, stream) else {
            return;
        };
        if let Notice::Update(status) = &notice
            && status.update.is_some()
            && let Ok(task) = TaskId::new(&status.task)
        {
            let update = Unacknowledged::Task(task);
            self.streams.update_sent(conn, update, self.now);
        }
        if let Notice::Operation(status) = &notice
            && status.update.is_some()
        {
            let update = Unacknowledged::Operation(Arc::clone(&status.operation));
            self.streams.update_sent(conn, update, self.now);
        }
        if let Notice::Rescind(offer) = &mut notice
            && let Some(held) = self.streams.get(conn)
        {
            *offer = held.aliases.outward(*offer);
        }
        let greeted = matches!(notice, Notice::Subscribed { .. });
        self.tell(conn, notice);
        if greeted {
            self.greet(conn, framework, stream);
        }
    }

    pub(crate) fn close_stream(&mut self, conn: Conn) {
        self.streams.remove(conn);
        self.outputs.push_back(Output::CloseStream(conn));
    }

    pub(crate) fn stream_closed(&mut self, conn: Conn) {
        if let Some(pending) = self.pending_streams.get_mut(&conn) {
            // The subscription may still commit. The disconnect is submitted then.
            pending.closed = true;
            return;
        }
        let Some(held) = self.streams.remove(conn) else {
            return;
        };
        self.disconnect(held.framework, held.stream, DisconnectCause::StreamClosed);
    }

    pub(crate) fn disconnect(
        &mut self,
        framework: FrameworkId,
        stream: StreamId,
        cause: DisconnectCause,
    ) {
        let command = OffersCommand::Disconnected {
            framework,
            stream,
            cause,
        };
        self.submit(LedgerCommand::Offers(command), Waiter::Fact);
    }

    pub(crate) fn keep_streams(&mut self) {
        let every = self.config.tuning.heartbeat;
        for conn in self.streams.heartbeats(self.now, every) {
            self.tell(conn, Notice::Heartbeat);
        }
        for (conn, framework, update) in self.streams.resends(self.now) {
            let offers = &self.state.offers;
            let notice = match &update {
                Unacknowledged::Task(task) => {
                    let found = offers.find_task(&framework, task);
                    found.and_then(|it| offers.head_update(it.key).map(Notice::Update))
                }
                Unacknowledged::Operation(id) => offers
                    .pending_operation(&framework, id)
                    .map(Notice::Operation),
            };
            match notice {
                Some(notice) => self.tell(conn, notice),
                None => self.streams.settled(conn, &update),
            }
        }
        // Without a leader, an open stream would mislead its framework into waiting here.
        if self.now.since(self.leader_heard) >= self.config.tuning.orphaned_streams {
            self.drop_streams();
        }
    }

    /// Closes the streams that the ledger lacks after a snapshot has replaced it.
    pub(crate) fn check_streams(&mut self) {
        for conn in self.streams.conns() {
            let named = self.streams.get(conn).is_some_and(|held| {
                self.state
                    .offers
                    .check_stream(&held.framework, held.stream)
                    .is_ok()
            });
            if !named {
                self.close_stream(conn);
            }
        }
    }

    /// Answers a reconciliation on a stream that is held here.
    pub(crate) fn reconcile_here(
        &mut self,
        framework: &FrameworkId,
        stream: StreamId,
        tasks: &[ReconcileTask],
    ) {
        let Some(conn) = self.streams.conn_of(framework, stream) else {
            return;
        };
        for status in self.state.offers.reconcile(framework, tasks, self.wall) {
            self.tell(conn, Notice::Update(status));
        }
    }
}
