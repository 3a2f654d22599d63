//! Drives `foca`: filters the packets and updates that it receives, and applies its effects.

use std::time::Duration;

use foca::{Member, Message, State};
use shoal_api::NodeId;

use super::Membership;
use crate::config::jittered;
use crate::detector::{BulkProbe, Effects, Timeout};
use crate::limits;
use crate::members::precedence::{self, Verdict};
use crate::runtime::{Timer, Via};
use crate::stats::DropReason;
use crate::wire::{Identity, SwimPacket};

impl Membership {
    pub(super) fn on_swim(&mut self, via: Via, mut packet: SwimPacket) {
        let me = self.swim.identity();
        if let Some(other) = packet.identities().find(|id| id.supersedes(&me)) {
            let by = other.generation;
            self.end_superseded(by);
            return;
        }
        if matches!(packet.header.message, Message::TurnUndead) {
            // Shoal never sends this message. It sends a rumour, which carries an incarnation.
            self.refute(packet.header.dst, self.table.me().incarnation);
            return;
        }
        // Accept a packet for an older identity of this node. Otherwise two nodes that renew at the same time would
        // ignore each other permanently.
        if packet.header.dst.node == me.node {
            packet.header.dst = packet.header.dst.max(me);
        }
        if !self.filter_updates(&mut packet) {
            return;
        }
        let src = packet.header.src;
        if self.table.get(src.node).is_none() && !self.limiter.admit(&mut self.rt, via) {
            self.rt.stats.count_drop(DropReason::Unadmitted);
            return;
        }
        self.track_probes(via, &packet);
        self.limit_unknown(via, &mut packet);
        let (accepted, mut effects) = self.swim.receive(&packet);
        if !accepted {
            self.rt.stats.count_drop(DropReason::Refused);
        }
        // Most packets change nothing about their sender, and a lookup in `foca` scans all members.
        let known = (self.table.get_up(&src))
            .is_some_and(|row| row.incarnation >= packet.header.src_incarnation);
        if !known {
            effects.touched.push(src.node);
        }
        self.apply_effects(effects);
    }

    /// Removes updates about unknown members that exceed the rate limit or do not fit the table. Live
    /// members have priority over departed ones.
    fn limit_unknown(&mut self, via: Via, packet: &mut SwimPacket) {
        packet.updates.retain(|update| {
            self.table.get(update.id().node).is_some() || self.limiter.admit(&mut self.rt, via)
        });
        let sender = usize::from(self.table.get(packet.header.src.node).is_none());
        let unknown = (packet.updates.iter())
            .filter(|update| self.table.get(update.id().node).is_none())
            .filter(|update| update.state() != State::Down);
        let living = unknown.count();
        self.make_room(sender + living);
        let room = limits::MEMBERS.saturating_sub(self.table.len() + sender);
        let mut rooms = (room, room.saturating_sub(living));
        let before = packet.updates.len();
        packet.updates.retain(|update| {
            if self.table.get(update.id().node).is_some() {
                return true;
            }
            let room = match update.state() {
                State::Alive | State::Suspect => &mut rooms.0,
                State::Down => &mut rooms.1,
            };
            let fits = *room > 0;
            *room = room.saturating_sub(1);
            fits
        });
        self.rt.stats.updates_skipped += (before - packet.updates.len()) as u64;
    }

    /// Whether an update should reach `foca`. For a revived member, makes `foca` forget the death first.
    fn accept_update(&mut self, update: &Member<Identity>) -> bool {
        let Some(row) = self.table.get(update.id().node) else {
            let (incarnation, state) = (update.incarnation(), update.state());
            return !self.table.is_tombstoned(update.id(), incarnation, state);
        };
        match precedence::compare(row, update) {
            Verdict::Ignore => false,
            Verdict::Apply => true,
            Verdict::Revive => {
                let identity = row.identity();
                self.rt.stats.revived += 1;
                self.swim.forget(identity);
                true
            }
        }
    }

    /// Applies an update about another member that did not arrive in a SWIM packet.
    pub(super) fn apply_update(&mut self, update: Member<Identity>, spread: bool) {
        if update.id().node != self.config.id && self.accept_update(&update) {
            let effects = self.swim.apply(update, spread);
            self.apply_effects(effects);
        }
    }

    /// Removes stale updates from a packet, and refutes those that accuse this node. Returns false if the
    /// sender is dead here and has not refuted that; the whole packet is then ignored.
    fn filter_updates(&mut self, packet: &mut SwimPacket) -> bool {
        let src = packet.header.src;
        let alive = Member::new(src, packet.header.src_incarnation, State::Alive);
        let dead = (self.table.get(src.node))
            .is_some_and(|row| row.state == State::Down && row.identity() == src);
        if dead && !self.accept_update(&alive) {
            self.table.notify_dead(&mut self.rt, src);
            return false;
        }
        let updates = std::mem::take(&mut packet.updates);
        let mut own = None;
        for update in updates {
            if update.id().node == self.config.id {
                own = own.max(precedence::accusation(self.table.me(), &update));
            } else if self.accept_update(&update) {
                packet.updates.push(update);
            }
        }
        if let Some(incarnation) = own {
            self.refute(self.swim.identity(), incarnation);
        }
        true
    }

    pub(super) fn fire_swim(&mut self, timer: foca::Timer<Identity>) {
        let (_fired, effects) = self.swim.fire(timer.clone());
        self.apply_effects(effects);
        if let foca::Timer::SendIndirectProbe { probed_id, .. } = timer {
            (self.prober).second_stage(&mut self.rt, self.table.me(), self.health, &probed_id);
        }
    }

    /// Applies the effects of a call to `foca`: state changes first, then timers, then packets.
    pub(super) fn apply_effects(&mut self, effects: Effects) {
        if effects.renewed {
            self.rt.stats.renewals += 1;
            let identity = self.swim.identity();
            let me = self.table.me_mut();
            me.set_identity(identity);
            me.incarnation = 0;
            self.table.suppress_deaths();
        }
        self.reconcile(effects.touched);
        for (timer, delay) in effects.timers {
            self.schedule_swim(timer, delay, effects.connected);
        }
        for (to, bytes) in effects.sends {
            self.send_swim(to, &bytes);
        }
    }

    /// Schedules one of `foca`'s timers, scaled by local health. `Suspicions` takes over suspicion
    /// timers.
    fn schedule_swim(&mut self, timer: foca::Timer<Identity>, delay: Duration, connected: bool) {
        let factor = self.health.factor();
        let delay = match timer {
            foca::Timer::SendIndirectProbe { .. } => delay * factor,
            foca::Timer::ChangeSuspectToDown {
                member_id,
                incarnation,
                ..
            } => {
                let rt = &mut self.rt;
                let confirmed = self.prober.confirmations(&member_id);
                let timeout = Timeout::new(&rt.timing, &self.table, self.health);
                (self.suspicions).raise(rt, timeout, timer, member_id, incarnation, confirmed);
                BulkProbe::start_if_needed(rt, &self.table, &self.suspicions);
                return;
            }
            foca::Timer::ProbeRandomMember(_)
            | foca::Timer::PeriodicAnnounce(_)
            | foca::Timer::PeriodicAnnounceDown(_)
            | foca::Timer::PeriodicGossip(_)
            | foca::Timer::RemoveDown(_) => match connected {
                // Nodes that start together must not probe in lockstep.
                true => delay.mul_f64(self.rt.rng.below(1_000) as f64 / 1_000.0),
                false => jittered(&mut self.rt.rng, delay * factor),
            },
        };
        self.rt
            .schedule
            .set(self.rt.now + delay, Timer::Swim(timer));
    }

    /// Copies `foca`'s state of these nodes into the table.
    fn reconcile(&mut self, touched: Vec<NodeId>) {
        if touched.is_empty() {
            return;
        }
        for member in self.swim.states(touched) {
            let identity = *member.id();
            if identity.node == self.config.id {
                continue;
            }
            let known = self.table.get(identity.node).is_some();
            if !known && member.state() == State::Down && self.table.was_pruned(&identity) {
                self.swim.forget(identity);
                continue;
            }
            let event =
                self.table
                    .observe(self.rt.now, identity, member.incarnation(), member.state());
            if let Some(event) = event {
                self.emit_event(event);
            }
        }
    }
}
