//! The suspicions that this node has raised, and the time that each suspect has to refute.
//!
//! Source: Lifeguard's dynamic suspicion timeout. Lifeguard waits for independent suspicions; this node requests
//! confirmations (see `witness`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, NodeId};

use super::Health;
use super::witness;
use crate::config::Timing;
use crate::limits;
use crate::members::Table;
use crate::runtime::{Runtime, Timer};
use crate::wire::{Identity, Report};

/// Caps the local health multiplier, so that an isolated node still declares failures in reasonable time.
const MAX_HEALTH_FACTOR: u32 = 3;
/// The maximum rounds of witness requests per suspicion.
const MAX_ROUNDS: u32 = 8;

#[derive(Clone, Debug)]
struct Suspicion {
    identity: Identity,
    incarnation: u16,
    /// Passed to `foca` at the timeout, to declare the suspect dead.
    timer: foca::Timer<Identity>,
    since: Instant,
    confirmed: BTreeSet<NodeId>,
    /// When to ask witnesses again.
    next_round: Instant,
    rounds: u32,
}

/// The suspicion timeout for one cluster size and local health score.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout {
    min: Duration,
    max: Duration,
    /// Confirmations that reduce the timeout to `min`.
    expected: usize,
}

impl Timeout {
    pub fn new(timing: &Timing, table: &Table, health: Health) -> Timeout {
        let (min, max) = timing.suspicion(table.living());
        let factor = health.factor().min(MAX_HEALTH_FACTOR);
        Timeout {
            min: min * factor,
            max: max * factor,
            // Neither this node nor the suspect can confirm.
            expected: timing.confirmations.min(table.living().saturating_sub(2)),
        }
    }

    fn deadline(self, suspicion: &Suspicion) -> Instant {
        suspicion.since + time_left(self.min, self.max, suspicion.confirmed.len(), self.expected)
    }

    fn needs_witnesses(self, suspicion: &Suspicion) -> bool {
        suspicion.confirmed.len() < self.expected && suspicion.rounds < MAX_ROUNDS
    }
}

/// Falls from `max` without confirmations to `min` with all expected ones. The curve is logarithmic, so the first
/// confirmation shortens the timeout most.
fn time_left(min: Duration, max: Duration, confirmed: usize, expected: usize) -> Duration {
    if expected == 0 || confirmed >= expected {
        return min;
    }
    let part = (confirmed as f64 + 1.0).ln() / (expected as f64 + 1.0).ln();
    max - max.saturating_sub(min).mul_f64(part)
}

/// At most one suspicion per node.
#[derive(Debug, Default)]
pub(crate) struct Suspicions {
    active: BTreeMap<NodeId, Suspicion>,
}

impl Suspicions {
    /// Extends all timeouts by the length of a local stall.
    pub fn postpone(&mut self, by: Duration) {
        for suspicion in self.active.values_mut() {
            suspicion.since = suspicion.since + by;
            suspicion.next_round = suspicion.next_round + by;
        }
    }

    pub fn suspects(&self) -> impl Iterator<Item = NodeId> {
        self.active.keys().copied()
    }

    pub fn has(&self, node: NodeId) -> bool {
        self.active.contains_key(&node)
    }

    pub fn count(&self) -> usize {
        self.active.len()
    }

    /// Requests no confirmations for a suspect, which therefore gets the maximum timeout.
    pub fn skip_witnesses(&mut self, node: NodeId) {
        if let Some(suspicion) = self.active.get_mut(&node) {
            suspicion.rounds = MAX_ROUNDS;
        }
    }

    fn get_mut(&mut self, identity: Identity, incarnation: u16) -> Option<&mut Suspicion> {
        let active = self.active.get_mut(&identity.node);
        active.filter(|active| active.identity == identity && active.incarnation == incarnation)
    }

    /// Raises a suspicion, or adds confirmations to an existing one.
    pub fn raise(
        &mut self,
        rt: &mut Runtime,
        timeout: Timeout,
        timer: foca::Timer<Identity>,
        identity: Identity,
        incarnation: u16,
        confirmed: BTreeSet<NodeId>,
    ) {
        let now = rt.now;
        if let Some(known) = self.get_mut(identity, incarnation) {
            known.confirmed.extend(confirmed);
            known.timer = timer;
        } else {
            rt.stats.suspicions += 1;
            let suspicion = Suspicion {
                identity,
                incarnation,
                timer,
                since: now,
                confirmed,
                next_round: now,
                rounds: 0,
            };
            let old = self.active.insert(identity.node, suspicion);
            // A second suspicion of one node means that the first was refuted.
            rt.stats.suspicions_refuted += u64::from(old.is_some());
        }
        self.arm(rt, timeout);
    }

    /// Records that a witness could not reach the suspect.
    pub fn confirm(&mut self, rt: &mut Runtime, timeout: Timeout, report: Report, by: NodeId) {
        debug_assert_ne!(by, report.identity.node);
        if let Some(known) = self.get_mut(report.identity, report.incarnation)
            && known.confirmed.len() < limits::CONFIRMATIONS
            && known.confirmed.insert(by)
        {
            rt.stats.confirmations += 1;
            self.arm(rt, timeout);
        }
    }

    fn arm(&self, rt: &mut Runtime, timeout: Timeout) {
        let active = self.active.values();
        let next = active.map(|suspicion| match timeout.needs_witnesses(suspicion) {
            true => timeout.deadline(suspicion).min(suspicion.next_round),
            false => timeout.deadline(suspicion),
        });
        if let Some(next) = next.min() {
            rt.schedule.replace(next, Timer::Suspicion);
        }
    }

    /// Removes the suspicions that have timed out. Returns each suspect with the timer that declares it dead.
    pub fn expire(
        &mut self,
        now: Instant,
        timeout: Timeout,
    ) -> Vec<(Identity, foca::Timer<Identity>)> {
        let mut expired = Vec::new();
        self.active.retain(|_, suspicion| {
            let is_due = timeout.deadline(suspicion) <= now;
            if is_due {
                expired.push((suspicion.identity, suspicion.timer.clone()));
            }
            !is_due
        });
        expired
    }

    /// Requests confirmations for the suspicions that lack them, and sets the timer.
    pub fn ask_witnesses(&mut self, rt: &mut Runtime, table: &Table, health: Health) {
        let timeout = Timeout::new(&rt.timing, table, health);
        for suspicion in self.active.values_mut() {
            if suspicion.next_round <= rt.now && timeout.needs_witnesses(suspicion) {
                suspicion.rounds += 1;
                suspicion.next_round = rt.now + rt.timing.witness * 2 * health.factor();
                if table.is_suspect_at(&suspicion.identity, suspicion.incarnation) {
                    witness::ask(rt, table, suspicion.identity, suspicion.incarnation, true);
                }
            }
        }
        self.arm(rt, timeout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_confirmation_shortens_the_time() {
        let (min, max) = (Duration::from_secs(1), Duration::from_secs(6));
        let times: Vec<_> = (0..5)
            .map(|confirmed| time_left(min, max, confirmed, 3).as_millis())
            .collect();
        assert_eq!(times, [6_000, 3_500, 2_037, 1_000, 1_000]);
        assert_eq!(time_left(min, max, 0, 0), min, "there are no witnesses");
    }
}
