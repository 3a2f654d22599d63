//! The probe in progress, and its effect on local health.
//!
//! The target becomes a suspect only if all three stages fail:
//!
//! 1. a direct ping, sent by `foca`;
//! 2. `foca`'s indirect ping through three members, and a ping over a stream;
//! 3. a check by further members (see `witness`).

use std::collections::BTreeSet;
use std::net::SocketAddr;

use foca::Message;
use shoal_api::{Instant, NodeId};

use super::witness;
use super::{BulkProbe, Health, Swim};
use crate::limits;
use crate::members::{Row, Table};
use crate::runtime::{Purpose, Runtime, Timer};
use crate::stats::Traffic;
use crate::wire::{Carrier, Identity, Report, SwimPacket, kind};

/// Tracks the latest probe, until the next one starts.
#[derive(Debug, Default)]
pub(crate) struct Prober {
    probe: Option<Probe>,
}

/// Invariant: `nacks <= relays`.
#[derive(Clone, Debug)]
struct Probe {
    target: Identity,
    number: u8,
    sent: Instant,
    answered: bool,
    /// The number of indirect pings requested.
    relays: u32,
    /// The number of relays that sent a nack, which proves that this node can send and receive.
    nacks: u32,
    /// The nonce of the third stage, or 0 before it.
    round: u32,
    /// Witnesses that could not reach the target.
    confirmed: BTreeSet<NodeId>,
}

impl Prober {
    /// Records an outbound ping.
    pub fn begin(&mut self, rt: &mut Runtime, target: Identity, number: u8) {
        debug_assert!(self.probe.is_none(), "the previous probe has finished");
        rt.stats.probes += 1;
        self.probe = Some(Probe {
            target,
            number,
            sent: rt.now,
            answered: false,
            relays: 0,
            nacks: 0,
            round: 0,
            confirmed: BTreeSet::new(),
        });
    }

    /// Ends the probe, and updates local health from its outcome.
    pub fn finish(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        bulk: &BulkProbe,
        health: &mut Health,
    ) {
        let Some(probe) = self.probe.take() else {
            return;
        };
        if probe.answered {
            health.improve();
            return;
        }
        let Some(row) = table.get_up(&probe.target) else {
            return;
        };
        rt.stats.probes_failed += 1;
        // While a bulk probe gets answers, a silent unverified member does not indicate a local fault.
        if row.verified || !bulk.has_answer() {
            let missing = probe.relays - probe.nacks;
            health.worsen(if probe.relays == 0 { 1 } else { missing });
        }
    }

    /// Whether the member at that address is probed and has not answered.
    pub fn awaits(&self, address: SocketAddr) -> bool {
        let probe = self.probe.as_ref();
        probe.is_some_and(|probe| !probe.answered && probe.target.address() == address)
    }

    pub fn count_relay(&mut self) {
        if let Some(probe) = &mut self.probe {
            probe.relays += 1;
        }
    }

    /// The probe of that member, while it is not answered.
    fn unanswered(&mut self, target: &Identity) -> Option<&mut Probe> {
        let probe = self.probe.as_mut()?;
        (probe.target == *target && !probe.answered).then_some(probe)
    }

    /// Starts the second stage if the ping is unanswered. Source of the stream ping: memberlist's TCP fallback.
    pub fn second_stage(&mut self, rt: &mut Runtime, me: &Row, health: Health, target: &Identity) {
        let Some(number) = self.unanswered(target).map(|probe| probe.number) else {
            return;
        };
        rt.stats.probes_indirect += 1;
        if let Some(via) = rt.open_stream(target.address(), Purpose::Probe) {
            rt.stats.probes_by_stream += 1;
            let ping = SwimPacket::bare(
                me.identity(),
                me.incarnation,
                *target,
                Message::Ping(number),
            );
            let mut writer = rt.writer(Carrier::Frame);
            writer.section(kind::SWIM, &ping.encode());
            rt.send(via, Traffic::Probe, writer);
        }
        let time = rt.timing.indirect * health.factor();
        rt.schedule.replace(rt.now + time, Timer::ThirdStage);
    }

    /// Asks witnesses if the probe is still unanswered.
    pub fn third_stage(&mut self, rt: &mut Runtime, table: &Table, health: Health, swim: &Swim) {
        if let Some(probe) = &mut self.probe
            && !probe.answered
            && let Some(row) = table.get_up(&probe.target)
        {
            probe.round = witness::ask(rt, table, probe.target, row.incarnation, row.is_suspect());
            // This is the last stage, so end the probe when the witnesses' reports are due, if that is before
            // the end of the probe period.
            let time = (rt.timing.witness + rt.timing.witness / 4) * health.factor();
            let end = Timer::Swim(swim.probe_end());
            rt.schedule.advance(rt.now + time, end);
        }
    }

    /// Records a direct or forwarded ack. Returns when the probe started, if this is its first ack.
    pub fn on_ack(&mut self, from: &Identity, number: u8) -> Option<Instant> {
        let probe = (self.unanswered(from)).filter(|probe| probe.number == number)?;
        probe.answered = true;
        Some(probe.sent)
    }

    /// Records that a relay could not reach the target.
    pub fn on_nack(&mut self, number: u8) {
        if let Some(probe) = &mut self.probe
            && probe.number == number
            && probe.nacks < probe.relays
        {
            probe.nacks += 1;
        }
    }

    /// The unanswered probe that a witness's report belongs to.
    fn reported(&mut self, report: Report) -> Option<&mut Probe> {
        let probe = self.unanswered(&report.identity)?;
        (report.round != 0 && probe.round == report.round).then_some(probe)
    }

    /// Records that a witness reached the target, which counts as an ack. Returns the probe's number.
    pub fn on_reached(&mut self, report: Report) -> Option<u8> {
        let probe = self.reported(report)?;
        probe.answered = true;
        Some(probe.number)
    }

    /// Records that a witness could not reach the target.
    pub fn confirm(&mut self, report: Report, by: NodeId) {
        if let Some(probe) = self.reported(report)
            && probe.confirmed.len() < limits::CONFIRMATIONS
        {
            probe.confirmed.insert(by);
        }
    }

    /// The witnesses that could not reach this member during its probe.
    pub fn confirmations(&self, identity: &Identity) -> BTreeSet<NodeId> {
        match &self.probe {
            Some(probe) if probe.target == *identity => probe.confirmed.clone(),
            Some(_) | None => BTreeSet::new(),
        }
    }
}
