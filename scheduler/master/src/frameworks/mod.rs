//! The external frameworks whose streams this master holds: subscriptions, notices and reconciliation.
//!
//! An unacknowledged status update is resent after each subscription, and whenever its timer in `streams` expires.
//! `repeats` concerns only declined offers.

mod relay;
mod repeats;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::call::{FrameworkUpdate, ReconcileTask, Subscribe};
use shoal_api::notice::Notice;
use shoal_api::{FrameworkId, Prng, StreamId, TaskId};
use shoal_offers::DisconnectCause::{HolderDied, StreamClosed};
use shoal_offers::{DisconnectCause, OffersCommand};

use self::streams::{Streams, Unacknowledged};
use crate::input::{Conn, Output};
use crate::ledger::refusal::Refused;
use crate::ledger::state::{LedgerCommand, Outcome};
use crate::limits::STREAMS;
use crate::replication::Replica;
use crate::replication::proposals::Waiter;

/// A subscription that is not committed yet.
#[derive(Clone, Copy, Debug)]
struct Pending {
    stream: StreamId,
    closed: bool,
}

/// The subscriptions on this master.
///
/// # Invariants
/// - at most [`STREAMS`] are open or pending.
#[derive(Debug, Default)]
pub(crate) struct Frameworks {
    streams: Streams,
    pending_streams: BTreeMap<Conn, Pending>,
}

impl Frameworks {
    pub(crate) fn stream_count(&self) -> usize {
        self.streams.len()
    }

    pub(crate) fn holds(&self, framework: &FrameworkId, stream: StreamId) -> bool {
        self.streams.conn_of(framework, stream).is_some()
    }

    /// Closes the connection of a subscription that the ledger has ended.
    pub(crate) fn stream_ended(
        &mut self,
        replica: &mut Replica,
        framework: &FrameworkId,
        stream: StreamId,
    ) {
        if let Some(conn) = self.streams.conn_of(framework, stream) {
            self.close_stream(replica, conn);
        }
    }

    pub(crate) fn subscribe(
        &mut self,
        replica: &mut Replica,
        rng: &mut Prng,
        conn: Conn,
        framework: FrameworkUpdate,
    ) {
        let is_ready = replica.is_registered() && replica.status.leader.is_some();
        let is_full = self.streams.len() + self.pending_streams.len() >= STREAMS;
        let refused = replica
            .disk_refusal()
            .or((!is_ready).then_some(Refused::Unavailable))
            .or(is_full.then_some(Refused::Busy));
        if let Some(refused) = refused {
            return self.refuse_stream(replica, conn, refused);
        }
        // The version and variant bits of a random UUID.
        let bits = rng.next_u128();
        let stream = StreamId(bits & !(0xf << 76) & !(0xc << 60) | (0x4 << 76) | (0x8 << 60));
        let pending = Pending {
            stream,
            closed: false,
        };
        self.pending_streams.insert(conn, pending);
        let FrameworkUpdate { info, constraints } = framework;
        let subscribe = Box::new(Subscribe { info, stream });
        let holder = replica.config.node;
        let command = if constraints.is_empty() {
            OffersCommand::Subscribed { subscribe, holder }
        } else {
            OffersCommand::SubscribedWith {
                subscribe,
                holder,
                constraints,
            }
        };
        let command = LedgerCommand::Offers(command);
        if let Err(refused) = replica.try_submit(command, Waiter::Stream(conn)) {
            self.refuse_stream(replica, conn, refused);
        }
    }

    /// Refuses a pending subscription. Only its connection is notified.
    pub(crate) fn refuse_stream(&mut self, replica: &mut Replica, conn: Conn, refused: Refused) {
        self.pending_streams.remove(&conn);
        replica.emit(Output::StreamRefused { conn, refused });
    }

    pub(crate) fn subscribe_applied(
        &mut self,
        replica: &mut Replica,
        conn: Conn,
        outcome: Outcome,
    ) {
        if let Outcome::Offers(Ok(shoal_offers::Outcome::Subscribed { framework })) = outcome {
            return self.stream_opened(replica, conn, framework);
        }
        let refused = outcome.into_offers_refusal().map(Refused::Offers);
        self.refuse_stream(replica, conn, refused.unwrap_or(Refused::Unavailable));
    }

    fn stream_opened(&mut self, replica: &mut Replica, conn: Conn, framework: FrameworkId) {
        let Some(Pending { stream, closed }) = self.pending_streams.remove(&conn) else {
            return;
        };
        if closed {
            disconnect(replica, framework, stream, StreamClosed);
            return;
        }
        let heartbeat = replica.now + replica.config.tuning.heartbeat;
        self.streams
            .open(conn, framework.clone(), stream, heartbeat);
        debug_assert!(self.streams.len() + self.pending_streams.len() <= STREAMS);
        replica.emit(Output::StreamOpened {
            conn,
            framework: framework.clone(),
            stream,
        });
    }

    /// Sends a notice, if this master holds the stream.
    pub(crate) fn notify(
        &mut self,
        replica: &mut Replica,
        framework: &FrameworkId,
        stream: StreamId,
        mut notice: Notice,
    ) {
        let Some(conn) = self.streams.conn_of(framework, stream) else {
            return;
        };
        if let Notice::Update(status) = &notice
            && status.update.is_some()
            && let Ok(task) = TaskId::new(&status.task)
        {
            let update = Unacknowledged::Task(task);
            self.streams.update_sent(conn, update, replica.now);
        }
        if let Notice::Operation(status) = &notice
            && status.update.is_some()
        {
            let update = Unacknowledged::Operation(Arc::clone(&status.operation));
            self.streams.update_sent(conn, update, replica.now);
        }
        if let Notice::Rescind(offer) = &mut notice
            && let Some(held) = self.streams.get(conn)
        {
            *offer = held.aliases.outward(*offer);
        }
        let greeted = matches!(notice, Notice::Subscribed { .. });
        replica.send_notice(conn, notice);
        if greeted {
            // As in Mesos, a heartbeat follows SUBSCRIBED at once. Then come all unacknowledged updates.
            replica.send_notice(conn, Notice::Heartbeat);
            let offers = &replica.state.offers;
            let updates = offers.pending_updates(framework);
            let updates = updates.map(|(_, status)| Notice::Update(status));
            let operations = offers.pending_operations(framework).map(Notice::Operation);
            for notice in Vec::from_iter(updates.chain(operations)) {
                self.notify(replica, framework, stream, notice);
            }
        }
    }

    fn close_stream(&mut self, replica: &mut Replica, conn: Conn) {
        self.streams.remove(conn);
        replica.emit(Output::CloseStream(conn));
    }

    pub(crate) fn stream_closed(&mut self, replica: &mut Replica, conn: Conn) {
        if let Some(pending) = self.pending_streams.get_mut(&conn) {
            // The subscription may still commit. The disconnect is submitted then.
            pending.closed = true;
            return;
        }
        let Some(held) = self.streams.remove(conn) else {
            return;
        };
        disconnect(replica, held.framework, held.stream, StreamClosed);
    }

    pub(crate) fn tick(&mut self, replica: &mut Replica) {
        let every = replica.config.tuning.heartbeat;
        for conn in self.streams.heartbeats(replica.now, every) {
            replica.send_notice(conn, Notice::Heartbeat);
        }
        for (conn, framework, update) in self.streams.resends(replica.now) {
            let offers = &replica.state.offers;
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
                Some(notice) => replica.send_notice(conn, notice),
                None => self.streams.settled(conn, &update),
            }
        }
        // Without a leader, an open stream would mislead its framework into waiting here.
        if replica.leaderless_for() >= replica.config.tuning.orphaned_streams {
            self.drop_streams(replica);
        }
    }

    /// Closes the streams that the ledger lacks after a snapshot has replaced it.
    pub(crate) fn check_streams(&mut self, replica: &mut Replica) {
        for conn in self.streams.conns() {
            let (offers, held) = (&replica.state.offers, self.streams.get(conn));
            if held.is_none_or(|it| offers.check_stream(&it.framework, it.stream).is_err()) {
                self.close_stream(replica, conn);
            }
        }
    }

    /// Answers a reconciliation on a stream that is held here.
    pub(crate) fn reconcile_here(
        &self,
        replica: &mut Replica,
        framework: &FrameworkId,
        stream: StreamId,
        tasks: &[ReconcileTask],
    ) {
        let Some(conn) = self.streams.conn_of(framework, stream) else {
            return;
        };
        let offers = &replica.state.offers;
        for status in offers.reconcile(framework, tasks, replica.wall) {
            replica.send_notice(conn, Notice::Update(status));
        }
    }

    /// Disconnects a framework whose stream the ledger assigns to this master, unless it has a connection.
    pub(crate) fn close_unconnected(&self, replica: &mut Replica, framework: &FrameworkId) {
        if let Some(row) = replica.state.offers.framework(framework)
            && let Some((stream, holder)) = row.stream()
            && holder == replica.config.node
            && self.streams.conn_of(framework, stream).is_none()
        {
            disconnect(replica, framework.clone(), stream, StreamClosed);
        }
    }

    /// Closes all streams. Their frameworks get the same time to resubscribe as after a master's failure.
    pub(crate) fn drop_streams(&mut self, replica: &mut Replica) {
        for conn in self.streams.conns() {
            let Some(held) = self.streams.remove(conn) else {
                continue;
            };
            replica.emit(Output::CloseStream(conn));
            disconnect(replica, held.framework, held.stream, HolderDied);
        }
    }
}

fn disconnect(
    replica: &mut Replica,
    framework: FrameworkId,
    stream: StreamId,
    cause: DisconnectCause,
) {
    let command = OffersCommand::Disconnected {
        framework,
        stream,
        cause,
    };
    replica.submit_fact(LedgerCommand::Offers(command));
}
