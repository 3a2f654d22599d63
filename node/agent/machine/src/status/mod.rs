//! Delivers status updates reliably, like Mesos' task status update manager.
//!
//! An update is checkpointed, sent once it is on disk, and resent with backoff until the ledger has it. The pending
//! updates themselves are in the [`Store`].

mod draft;
pub(crate) mod exit_message;
mod hello;

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::framework::{RUNS_FRAMEWORK, SERVICES_FRAMEWORK};
use shoal_api::session::AgentMessage;
use shoal_api::{Bug, Bugs, Prng, StatusUpdate, TaskKey, UpdateId};

use crate::checkpoint::{Record, Ticket};
use crate::io::{ConnectionId, Io, Timer};
use crate::limits;
use crate::store::Store;

pub(crate) use draft::Draft;

/// The delivery state of all tasks' updates.
///
/// # Invariants
/// - Only a task in the store has a stream, and only a task outside it has a tombstone.
/// - A task has at most one unconfirmed message.
#[derive(Debug)]
pub(crate) struct StatusUpdates {
    /// `None` while delivery is paused.
    connection: Option<ConnectionId>,
    streams: BTreeMap<TaskKey, Stream>,
    /// At most [`limits::TOMBSTONES`].
    tombstones: BTreeMap<TaskKey, Tombstone>,
    /// The number of tombstones so far.
    created: u64,
    /// For update ids.
    rng: Prng,
    bugs: Bugs,
}

#[derive(Debug, Default)]
struct Stream {
    /// The sequence numbers and records of the updates that may not be on disk, in order.
    unwritten: Vec<(u64, Ticket)>,
    flight: Option<Flight>,
}

/// The terminal update of a task that is not in the store, and will never run here.
///
/// It ends with the session, because the master repeats its command in the next one.
#[derive(Debug)]
struct Tombstone {
    /// Its position in the order of creation.
    number: u64,
    update: StatusUpdate,
    /// The record that must be on disk before it is sent.
    fenced: Ticket,
    flight: Option<Flight>,
}

/// A message that awaits its confirmation.
#[derive(Clone, Copy, Debug)]
struct Flight {
    /// Its highest update.
    sequence: u64,
    wait: Duration,
}

impl Flight {
    fn start(io: &mut Io, task: &TaskKey, sequence: u64) -> Flight {
        let wait = limits::RESEND_FIRST;
        io.schedule(Timer::Resend(task.clone()), wait);
        Flight { sequence, wait }
    }
}

/// Whether the first update of a task may still wait for the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hold {
    Allowed,
    Over,
}

/// Whether a first update may wait, so that it shares a commit with TASK_RUNNING.
///
/// An external framework must acknowledge it before it gets the next one, which is faster while the process starts. The
/// run of a job is repeated elsewhere if its start is not reported.
fn may_hold(first: &StatusUpdate) -> bool {
    !first.state.is_terminal()
        && matches!(
            first.task.framework.as_str(),
            SERVICES_FRAMEWORK | RUNS_FRAMEWORK
        )
}

impl StatusUpdates {
    pub fn new(rng: Prng, bugs: Bugs) -> StatusUpdates {
        StatusUpdates {
            connection: None,
            streams: BTreeMap::new(),
            tombstones: BTreeMap::new(),
            created: 0,
            rng,
            bugs,
        }
    }

    /// Numbers and records a task's next update.
    pub fn append(
        &mut self,
        store: &mut Store,
        io: &mut Io,
        task: &TaskKey,
        draft: Draft,
    ) -> Ticket {
        let (sequence, id) = (store[task].next_sequence(), UpdateId(self.rng.next_u128()));
        let ticket = store.record(io, Record::Updated(draft.numbered(task, sequence, id)));
        let unwritten = &mut self.streams.entry(task.clone()).or_default().unwritten;
        unwritten.retain(|(_, ticket)| !store.is_written(*ticket));
        unwritten.push((sequence, ticket));
        store.wait_for(ticket, task);
        ticket
    }

    /// The highest update of a task that is on disk.
    pub fn written_sequence(&self, store: &Store, task: &TaskKey) -> u64 {
        let stream = self.streams.get(task);
        match stream.and_then(|it| it.unwritten.iter().find(|it| !store.is_written(it.1))) {
            Some((sequence, _)) => sequence - 1,
            None => store.get(task).map_or(0, |it| it.next_sequence() - 1),
        }
    }

    /// Whether all updates of a task are on disk.
    pub fn is_written(&self, store: &Store, task: &TaskKey) -> bool {
        self.written_sequence(store, task) + 1 == store[task].next_sequence()
    }

    /// Whether an update of a stored task awaits its confirmation in the open session.
    pub fn has_unconfirmed(&self) -> bool {
        self.connection.is_some() && self.streams.values().any(|it| it.flight.is_some())
    }

    /// Starts delivery in a new session. The updates in its hello count as sent.
    pub fn resume(
        &mut self,
        store: &Store,
        io: &mut Io,
        connection: ConnectionId,
        hello: &[(TaskKey, u64)],
    ) {
        debug_assert!(self.connection.is_none());
        debug_assert!(self.streams.keys().all(|it| store.get(it).is_some()));
        self.connection = Some(connection);
        self.streams.values_mut().for_each(|it| it.flight = None);
        for (task, sequence) in hello.iter().filter(|it| store.get(&it.0).is_some()) {
            let stream = self.streams.entry(task.clone()).or_default();
            stream.flight = Some(Flight::start(io, task, *sequence));
        }
        for task in store.tasks.keys() {
            self.send_updates(store, io, task, Hold::Over);
        }
    }

    /// Stops delivery at the end of a session.
    pub fn pause(&mut self, io: &mut Io) {
        self.connection = None;
        while let Some((task, _)) = self.tombstones.pop_first() {
            io.timers.stop(&Timer::Resend(task));
        }
    }

    /// Records that the ledger has a task's updates up to `sequence`. Returns whether any of them was pending.
    pub fn confirm(
        &mut self,
        store: &mut Store,
        io: &mut Io,
        task: &TaskKey,
        sequence: u64,
    ) -> bool {
        self.drop_tombstone(io, task);
        let head = store.get(task).and_then(|it| it.pending.front());
        if head.is_none_or(|it| it.sequence > sequence) {
            return false;
        }
        let flight = &mut self.streams.entry(task.clone()).or_default().flight;
        if flight.take_if(|it| it.sequence <= sequence).is_some() {
            io.timers.stop(&Timer::Resend(task.clone()));
        }
        let task = task.clone();
        store.record(io, Record::Durable { task, sequence });
        true
    }

    /// Drops the stream of a forgotten task.
    pub fn remove(&mut self, io: &mut Io, task: &TaskKey) {
        self.streams.remove(task);
        io.timers.stop(&Timer::Resend(task.clone()));
    }

    pub fn has_tombstone(&self, task: &TaskKey) -> bool {
        self.tombstones.contains_key(task)
    }

    /// Queues the terminal update of a task that is not in the store. It may be sent once `fenced` is on disk.
    pub fn add_tombstone(&mut self, task: &TaskKey, draft: Draft, fenced: Ticket) {
        debug_assert!(draft.state().is_terminal() && !self.has_tombstone(task));
        if self.tombstones.len() >= limits::TOMBSTONES {
            let oldest = self.tombstones.values().map(|it| it.number).min();
            self.tombstones.retain(|_, it| Some(it.number) != oldest);
        }
        self.created += 1;
        let tombstone = Tombstone {
            number: self.created,
            update: draft.numbered(task, 1, UpdateId(self.rng.next_u128())),
            fenced,
            flight: None,
        };
        self.tombstones.insert(task.clone(), tombstone);
    }

    /// Sends a task's tombstone for the first time, if it is ready.
    pub fn send_tombstone(&mut self, store: &Store, io: &mut Io, task: &TaskKey) {
        let (Some(connection), Some(tombstone)) = (self.connection, self.tombstones.get_mut(task))
        else {
            return;
        };
        if !store.is_written(tombstone.fenced) || tombstone.flight.is_some() {
            return;
        }
        tombstone.flight = Some(Flight::start(io, task, 1));
        let message = AgentMessage::Update(tombstone.update.clone());
        io.counters.updates_sent += 1;
        io.send(connection, message);
    }

    pub fn drop_tombstone(&mut self, io: &mut Io, task: &TaskKey) {
        if self.tombstones.remove(task).is_some() {
            io.timers.stop(&Timer::Resend(task.clone()));
        }
    }

    /// Sends a task's updates that are on disk, unless earlier ones await their confirmation.
    pub fn flush(&mut self, store: &Store, io: &mut Io, task: &TaskKey) {
        self.send_updates(store, io, task, Hold::Allowed);
    }

    fn send_updates(&mut self, store: &Store, io: &mut Io, task: &TaskKey, hold: Hold) {
        let (Some(connection), Some(stored)) = (self.connection, store.get(task)) else {
            return;
        };
        if stored.is_local() {
            return;
        }
        let written = match self.bugs.has(Bug::ReportBeforeCheckpoint) {
            true => u64::MAX,
            false => self.written_sequence(store, task),
        };
        let Some(head) = stored.pending.front().filter(|u| u.sequence <= written) else {
            return;
        };
        let stream = self.streams.entry(task.clone()).or_default();
        if stream.flight.is_some_and(|f| f.sequence >= head.sequence) {
            return;
        }
        // The updates of executors and of pins can be long and many.
        let goes_alone = stored.is_hosted() || stored.spec().local_job().is_some();
        let limit = if goes_alone { 1 } else { usize::MAX };
        let pending = stored.pending.iter().take(limit);
        let mut ready = Vec::from_iter(pending.take_while(|u| u.sequence <= written).cloned());
        let sequence = ready.last().map_or(head.sequence, |last| last.sequence);
        if hold == Hold::Allowed && sequence == 1 && !goes_alone && may_hold(head) {
            let timer = Timer::Resend(task.clone());
            if !io.timers.is_set(&timer) {
                io.timers.set(timer, io.now + limits::START_HOLD);
            }
            return;
        }
        stream.flight = Some(Flight::start(io, task, sequence));
        io.counters.updates_sent += ready.len() as u64;
        let message = match ready.len() {
            1 => AgentMessage::Update(ready.remove(0)),
            _ => AgentMessage::Updates(ready),
        };
        io.send(connection, message);
    }

    /// Handles [`Timer::Resend`].
    pub fn resend(&mut self, store: &Store, io: &mut Io, task: &TaskKey) {
        let Some(connection) = self.connection else {
            return;
        };
        let (flight, update) = if let Some(tombstone) = self.tombstones.get_mut(task) {
            (&mut tombstone.flight, &tombstone.update)
        } else if let Some(head) = store.get(task).and_then(|it| it.pending.front()) {
            let stream = self.streams.entry(task.clone()).or_default();
            (&mut stream.flight, head)
        } else {
            return;
        };
        let Some(flight) = flight else {
            return self.send_updates(store, io, task, Hold::Over);
        };
        // The unanswered message may have carried more than the head. A retry carries only the head.
        flight.sequence = update.sequence;
        flight.wait = (flight.wait * 2).min(limits::RESEND_MAX);
        let message = AgentMessage::Update(update.clone());
        io.schedule(Timer::Resend(task.clone()), flight.wait);
        io.counters.updates_sent += 1;
        io.counters.updates_resent += 1;
        io.send(connection, message);
    }
}
