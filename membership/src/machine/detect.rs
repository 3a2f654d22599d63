//! Connects the failure detector to `foca`: acks, calls, refutations and expired suspicions.

use std::collections::BTreeSet;

use foca::{Member, Message, State};
use shoal_api::NodeId;

use super::Membership;
use crate::detector::{BulkProbe, Fired, Timeout};
use crate::runtime::Via;
use crate::wire::{Doubt, Identity, Report, SwimPacket, kind, proto};

/// With more suspects than this, a bulk probe requests no confirmations for unverified ones.
const FEW_SUSPECTS: usize = 8;

impl Membership {
    /// Passes the acks and indirect pings among SWIM's packets to the detector.
    pub(super) fn track_probes(&mut self, via: Via, packet: &SwimPacket) {
        let src = packet.header.src;
        match &packet.header.message {
            Message::Ack(number) => {
                if let Some(sent) = self.prober.on_ack(&src, *number) {
                    if matches!(via, Via::Datagram(_)) {
                        let trip = self.rt.now.since(sent);
                        self.rt.stats.count_trip(trip);
                        self.inbound.rtt = Some((src.node, trip));
                    }
                    self.table.mark_verified(src.node);
                }
            }
            Message::ForwardedAck {
                origin,
                probe_number,
            } => {
                if self.prober.on_ack(origin, *probe_number).is_some() {
                    self.table.mark_verified(origin.node);
                }
            }
            Message::PingReq {
                target,
                probe_number,
            } => (self.witness).on_ping_req(&mut self.rt, src, target.node, *probe_number),
            Message::IndirectAck {
                target,
                probe_number,
            } => (self.witness).on_indirect_ack(target.node, src.node, *probe_number),
            Message::Ping(_)
            | Message::IndirectPing { .. }
            | Message::Announce
            | Message::Feed
            | Message::Gossip
            | Message::Broadcast
            | Message::TurnUndead => {}
        }
    }

    /// Answers a call for this node, after refuting the suspicion that it carries.
    pub(super) fn on_call(&mut self, via: Via, call: Doubt) {
        if call.identity.node == self.config.id {
            if call.suspected {
                self.refute(call.identity, call.incarnation);
            }
            self.send_here(via, call.round);
        }
    }

    fn send_here(&mut self, via: Via, round: u32) {
        if self.rt.is_running() {
            let me = self.table.me();
            let here = proto::Here::new(me.identity(), me.incarnation, round);
            self.rt.send_message(via, kind::HERE, &here);
        }
    }

    /// Refutes a member's claim that this node is suspect or dead.
    pub(super) fn on_rumour(&mut self, via: Via, identity: Identity, incarnation: u16, gone: bool) {
        if identity == self.swim.identity() {
            // A suspicion is piggybacked on a ping, whose ack carries the refutation.
            self.refute(identity, incarnation);
            if gone {
                self.send_here(via, 0);
            }
        }
    }

    /// Refutes a suspicion or a death of this node, unless its incarnation is already higher.
    pub(super) fn refute(&mut self, accused: Identity, incarnation: u16) {
        let me = self.table.me();
        let is_current = accused == me.identity() && incarnation >= me.incarnation;
        if !is_current || !self.rt.is_running() {
            return;
        }
        self.rt.stats.refutations += 1;
        self.health.worsen(1);
        let renews = incarnation == u16::MAX;
        if !renews {
            self.table.me_mut().incarnation = incarnation + 1;
        }
        let suspect = Member::new(accused, incarnation, State::Suspect);
        let effects = self.swim.apply(suspect, true);
        self.apply_effects(effects);
    }

    /// Handles the answer to a call, sent by the target or forwarded by a witness.
    pub(super) fn on_here(&mut self, via: Via, report: Report) {
        let (identity, incarnation, round) = (report.identity, report.incarnation, report.round);
        let known = self.table.get(identity.node).is_some();
        if identity.node == self.config.id || !(known || self.limiter.admit(&mut self.rt, via)) {
            return;
        }
        if !known {
            self.make_room(1);
        }
        if !self.table.fits(identity.node) {
            self.rt.stats.updates_skipped += 1;
            return;
        }
        let called = round == self.challenges.nonce(identity.node, identity.generation);
        let was_pruned = called && self.table.remove_tombstone(&identity);
        self.apply_update(Member::new(identity, incarnation, State::Alive), true);
        if called {
            self.table.mark_verified(identity.node);
            self.bulk_probe.on_answer(identity.node, &mut self.health);
        }
        if was_pruned {
            // The other members have pruned it too. They accept it again once it refutes with a higher
            // incarnation.
            self.table.notify_dead(&mut self.rt, identity);
        }
        if round == 0 {
            return;
        }
        self.witness.on_reached(&mut self.rt, report);
        if let Some(number) = self.prober.on_reached(report) {
            // `foca` knows nothing of witnesses, so it receives an ack in the target's name.
            let me = self.swim.identity();
            let answer = SwimPacket::bare(identity, incarnation, me, Message::Ack(number));
            self.rt.stats.vouched += 1;
            self.table.mark_verified(identity.node);
            let (_accepted, mut effects) = self.swim.receive(&answer);
            effects.touched.push(identity.node);
            self.apply_effects(effects);
        }
    }

    /// Handles a witness's report that it could not reach a member.
    pub(super) fn on_confirm(&mut self, by: NodeId, report: Report) {
        if by != report.identity.node && self.table.get(by).is_some() {
            self.prober.confirm(report, by);
            let timeout = Timeout::new(&self.rt.timing, &self.table, self.health);
            self.suspicions.confirm(&mut self.rt, timeout, report, by);
        }
    }

    /// Raises a suspicion outside a probe: a peer reports the member as dead, or it has missed a bulk
    /// probe.
    pub(super) fn suspect(&mut self, identity: Identity, incarnation: u16) {
        let suspect = Member::new(identity, incarnation, State::Suspect);
        let effects = self.swim.apply(suspect, true);
        self.apply_effects(effects);
        let timer = self.swim.suspicion_timer(identity, incarnation);
        let rt = &mut self.rt;
        let timeout = Timeout::new(&rt.timing, &self.table, self.health);
        (self.suspicions).raise(rt, timeout, timer, identity, incarnation, BTreeSet::new());
    }

    /// Declares expired suspects dead, and requests confirmations for the rest.
    pub(super) fn expire_suspicions(&mut self) {
        let timeout = Timeout::new(&self.rt.timing, &self.table, self.health);
        for (identity, timer) in self.suspicions.expire(self.rt.now, timeout) {
            let (fired, effects) = self.swim.fire(timer);
            match fired {
                Fired::Declared => self.rt.stats.declared += 1,
                Fired::Refuted => {
                    self.rt.stats.suspicions_refuted += 1;
                    // The refutation shows that the member exists.
                    self.table.mark_verified(identity.node);
                }
                Fired::Other => {}
            }
            self.apply_effects(effects);
            if fired == Fired::Declared {
                self.table.notify_dead(&mut self.rt, identity);
            }
        }
        (self.suspicions).ask_witnesses(&mut self.rt, &self.table, self.health);
    }

    /// Runs one round of the bulk probe, and suspects the targets that have missed all calls.
    pub(super) fn run_bulk_probe(&mut self) {
        let targets = (self.bulk_probe).begin_round(&mut self.rt, &self.table, &self.suspicions);
        let Some(targets) = targets else { return };
        for node in targets {
            let silent = (self.bulk_probe).call(&mut self.rt, &self.table, &self.challenges, node);
            let Some(row) = silent else { continue };
            let (identity, incarnation, verified) = (row.identity(), row.incarnation, row.verified);
            self.suspect(identity, incarnation);
            if !verified && self.suspicions.count() > FEW_SUSPECTS {
                self.suspicions.skip_witnesses(node);
            }
        }
        BulkProbe::end_round(&mut self.rt);
    }
}
