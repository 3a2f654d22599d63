//! The path of a user event through one node: the Lamport clock, deduplication and ordered delivery.

use bytes::Bytes;
use prost::Message;
use shoal_api::Instant;

use super::history::{History, Outcome};
use super::reorder::ReorderBuffer;
use crate::io::Output;
use crate::limits;
use crate::runtime::Runtime;
use crate::wire::{EventBody, LamportTime, UserEvent, proto};

/// Invariant: no buffered event is ahead of the clock.
#[derive(Debug)]
pub(crate) struct Events {
    clock: LamportTime,
    pub history: History,
    order: ReorderBuffer,
    /// When to request the events that the buffered ones wait for.
    repair_at: Option<Instant>,
}

impl Events {
    pub(super) fn new(clock: LamportTime, replay: bool) -> Events {
        let mut order = ReorderBuffer::default();
        order.skip(clock);
        Events {
            clock,
            history: History::new(clock, replay),
            order,
            repair_at: None,
        }
    }

    pub(super) fn clock(&self) -> LamportTime {
        self.clock
    }

    /// The time to resume from after a restart: the clock, or the time before the first undelivered event.
    pub fn delivered(&self) -> LamportTime {
        (self.order.first()).map_or(self.clock, |first| LamportTime(first.0 - 1))
    }

    /// The events that a digest covers, newest first.
    pub(super) fn recent(&self) -> impl Iterator<Item = &UserEvent> {
        self.history.newest(limits::EVENTS_COMPARED)
    }

    /// Witnesses a peer's clock if it is plausible. With `is_start`, only later events are delivered.
    pub(super) fn on_clock(&mut self, theirs: LamportTime, is_start: bool) {
        if self.clock.is_plausible(theirs) {
            self.clock.witness(theirs);
        }
        if is_start {
            self.history.start_after(self.clock);
            self.order.skip(self.clock);
        }
    }

    /// Records a local event, and returns its broadcast.
    pub(super) fn create(&mut self, rt: &mut Runtime, body: EventBody) -> Bytes {
        let event = body.at(self.clock.tick());
        rt.stats.events_published += 1;
        let broadcast = proto::Broadcast {
            event: Some(proto::Event::from(&event)),
            ..proto::Broadcast::default()
        };
        // A local event cannot depend on one that this node has not received.
        self.order.skip(LamportTime(event.ltime.0 - 1));
        self.on_gossip(rt, event);
        broadcast.encode_to_vec().into()
    }

    /// Records a gossiped event. Returns whether to forward it.
    pub fn on_gossip(&mut self, rt: &mut Runtime, event: UserEvent) -> bool {
        let outcome = self.record(rt, event);
        rt.stats.events_received += u64::from(outcome == Some(Outcome::New));
        matches!(outcome, Some(Outcome::New | Outcome::Before))
    }

    pub(super) fn on_synced(&mut self, rt: &mut Runtime, event: UserEvent) {
        let outcome = self.record(rt, event);
        rt.stats.events_caught_up += u64::from(outcome == Some(Outcome::New));
    }

    /// Buffers the event if it is new. Returns `None` if its time is implausible.
    fn record(&mut self, rt: &mut Runtime, event: UserEvent) -> Option<Outcome> {
        if !self.clock.is_plausible(event.ltime) {
            rt.stats.broadcasts_refused += 1;
            return None;
        }
        self.clock.witness(event.ltime);
        let outcome = self.history.record(self.clock, &event);
        match outcome {
            Outcome::New => {
                let until = rt.now + rt.timing.gossip * limits::EVENT_ROUNDS;
                self.order.insert(event, until);
            }
            Outcome::Before => rt.stats.events_before += 1,
            Outcome::Known => rt.stats.broadcasts_known += 1,
            Outcome::Old => rt.stats.broadcasts_refused += 1,
        }
        Some(outcome)
    }

    /// Emits the events that are ready. Returns true once per gossip interval while a gap blocks the rest.
    pub(super) fn deliver(&mut self, rt: &mut Runtime) -> bool {
        while let Some(event) = self.order.next(rt.now) {
            debug_assert!(event.ltime <= self.clock);
            rt.emit(Output::UserEvent(event));
        }
        let Some(due) = self.order.due() else {
            self.repair_at = None;
            return false;
        };
        let needs_repair = self.repair_at.take_if(|at| *at <= rt.now).is_some();
        let repair_at = *self.repair_at.get_or_insert(rt.now + rt.timing.gossip);
        rt.wake_broadcast(due.min(repair_at));
        needs_repair
    }
}
