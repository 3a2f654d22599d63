//! Probes all unverified members in bulk, once several of them are suspects.
//!
//! A member is unverified until it has answered this node. A holder of the key can announce thousands that do not
//! exist. At SWIM's one probe per period they would stay for as many periods, and real members would hardly be
//! probed. A bulk probe calls many at once, plus one verified member per period. That keeps real members under
//! observation, and their answers show that the silence of the rest is not a local fault.
//!
//! A member that does not answer becomes an ordinary suspect, and can refute.

use std::collections::BTreeMap;

use shoal_api::{Instant, NodeId};

use super::{Health, Suspicions};
use crate::admission::Challenges;
use crate::limits;
use crate::members::{Row, Table};
use crate::runtime::{Purpose, Runtime, Timer};

/// Unverified suspects that start a bulk probe.
const SILENT: usize = 2;
/// Calls without an answer after which a member is suspected.
const CALLS: u32 = 3;
/// Rounds of calls per probe period.
const ROUNDS: u32 = 32;

/// The state of a bulk probe; the default while none is running.
#[derive(Debug, Default)]
pub(crate) struct BulkProbe {
    /// Attempts and next deadline of each target. At most [`limits::BULK_PROBE_TARGETS`], plus one per period.
    called: BTreeMap<NodeId, (u32, Instant)>,
    /// When the next verified member is added.
    turn: Instant,
    has_answer: bool,
}

/// Counts the unverified suspects, up to [`SILENT`].
fn silent(table: &Table, suspicions: &Suspicions) -> usize {
    let suspects = suspicions.suspects();
    let rows = suspects.filter_map(|node| table.get(node));
    let silent = rows.filter(|row| row.is_up() && !row.verified);
    silent.take(SILENT).count()
}

impl BulkProbe {
    /// Whether a target has answered the running bulk probe.
    pub fn has_answer(&self) -> bool {
        self.has_answer
    }

    /// Forgets the attempts after a stall, because their answers may still be unread.
    pub fn restart(&mut self) {
        self.called.clear();
    }

    pub fn start_if_needed(rt: &mut Runtime, table: &Table, suspicions: &Suspicions) {
        if silent(table, suspicions) == SILENT {
            rt.schedule.ensure(rt.now, Timer::BulkProbe);
        }
    }

    /// Returns the targets of this round. Returns `None` and ends the bulk probe if no unverified suspect remains,
    /// or if this node is leaving and would miss the answers.
    pub fn begin_round(
        &mut self,
        rt: &mut Runtime,
        table: &Table,
        suspicions: &Suspicions,
    ) -> Option<Vec<NodeId>> {
        if silent(table, suspicions) == 0 || !rt.is_running() {
            *self = BulkProbe::default();
            return None;
        }
        self.add_targets(rt, table, suspicions);
        let now = rt.now;
        let called = self.called.iter();
        let mut due: Vec<(Instant, NodeId)> = called
            .filter(|(_, (_, due))| *due <= now)
            .map(|(node, (_, due))| (*due, *node))
            .collect();
        due.sort_unstable();
        due.truncate(limits::BULK_PROBE_BATCH);
        Some(due.into_iter().map(|(_, node)| node).collect())
    }

    /// Schedules the next round, replacing a timer that a new suspicion may have set.
    pub fn end_round(rt: &mut Runtime) {
        let next = rt.now + rt.timing.probe_period / ROUNDS;
        rt.schedule.replace(next, Timer::BulkProbe);
    }

    /// Adds unverified members, and one verified member per period.
    fn add_targets(&mut self, rt: &mut Runtime, table: &Table, suspicions: &Suspicions) {
        let (now, called) = (rt.now, &self.called);
        let free = |row: &&Row| {
            let node = row.member().id;
            row.is_up() && !row.leaving && !called.contains_key(&node) && !suspicions.has(node)
        };
        let room = limits::BULK_PROBE_TARGETS.saturating_sub(called.len());
        let others = table.others().filter(free);
        let silent = others.filter(|row| !row.verified).take(room);
        let mut new: Vec<NodeId> = silent.map(|row| row.member().id).collect();
        if self.turn <= now {
            let others = table.others().filter(free);
            let verified = others.filter(|row| row.verified);
            let verified: Vec<NodeId> = verified.map(|row| row.member().id).collect();
            if !verified.is_empty() {
                new.push(verified[rt.rng.below(verified.len() as u64) as usize]);
            }
            self.turn = now + rt.timing.probe_period;
        }
        let new = new.into_iter().map(|node| (node, (0, now)));
        self.called.extend(new);
    }

    /// Calls a target, or returns its row if it has missed all calls and must be suspected.
    pub fn call<'a>(
        &mut self,
        rt: &mut Runtime,
        table: &'a Table,
        challenges: &Challenges,
        node: NodeId,
    ) -> Option<&'a Row> {
        let (calls, _) = self.called.remove(&node)?;
        debug_assert!(calls <= CALLS);
        let row = table.get(node).filter(|row| row.is_up())?;
        if calls == CALLS && self.has_answer {
            return Some(row);
        }
        // While no target answers, the fault may be local, so the count starts again.
        let calls = calls % CALLS + 1;
        let again = rt.now + rt.timing.probe_rtt;
        self.called.insert(node, (calls, again));
        let target = row.identity();
        challenges.call(rt, target.address().into(), target);
        // The last attempt also uses a stream, if few are open.
        if calls == CALLS
            && rt.open_streams() < limits::STREAMS / 4
            && let Some(via) = rt.open_stream(target.address(), Purpose::Probe)
        {
            challenges.call(rt, via, target);
        }
        None
    }

    pub fn on_answer(&mut self, node: NodeId, health: &mut Health) {
        if self.called.remove(&node).is_some() {
            self.has_answer = true;
            health.improve();
        }
    }
}
