//! The roll call: once several members are silent that never answered this node, all such members are called.
//!
//! Who comes by itself proves that it is there (see `doorstep`). Of the others a node is told, and whoever has
//! the key can tell it of thousands that never were. SWIM probes one member in each period: those would stay
//! for as many periods, and whoever lives would hardly be probed meanwhile. So many are called at a time, and
//! in each period one that has answered before. That one keeps its turn, and its answer shows that the silence
//! of the others is not this node's own fault.
//!
//! Who does not answer is suspected as any other, and may refute.

use std::collections::BTreeMap;

use shoal_api::{Instant, NodeId};

use crate::limits;
use crate::machine::{Membership, Phase};
use crate::members::table::Row;
use crate::runtime::schedule::Timer;

/// Silent members that never answered, from which on the roll is called.
const SILENT: usize = 2;
/// Calls without an answer after which a member is suspected.
const CALLS: u32 = 3;
/// Looks at the roll in one period of SWIM's probes.
const LOOKS: u32 = 32;
/// Suspects up to which others are asked about those among them that never answered.
const FEW: usize = 8;

/// The roll call that is under way, if one is.
#[derive(Debug, Default)]
pub(crate) struct RollCall {
    /// Who was called and has not answered: how often, and when it is called again. At most
    /// [`limits::CALLED`], and one for each period.
    called: BTreeMap<NodeId, (u32, Instant)>,
    /// When the next one is called that has answered before.
    turn: Instant,
    /// Somebody answered.
    heard: bool,
}

impl RollCall {
    /// Whether others are silent that never answered, and this node hears somebody.
    pub fn is_heard(&self) -> bool {
        self.heard
    }

    /// This process stood still: answers may wait to be read.
    pub fn begin_anew(&mut self) {
        self.called.clear();
    }
}

impl Membership {
    /// Members that this node suspects, and that never answered it: so many, or [`SILENT`].
    fn silent(&self) -> usize {
        let suspects = self.suspicions.suspects();
        let rows = suspects.filter_map(|node| self.table.get(node));
        let silent = rows.filter(|row| row.is_up() && !row.proven);
        silent.take(SILENT).count()
    }

    /// Calls the roll if there is reason to.
    pub(crate) fn consider_roll_call(&mut self) {
        if self.silent() == SILENT {
            self.schedule.ensure(self.now, Timer::RollCall);
        }
    }

    /// Calls those whose turn it is, until nobody is silent any more. Who has left hears no answer.
    pub(crate) fn call_roll(&mut self) {
        if self.silent() == 0 || self.phase != Phase::Running {
            self.roll_call = RollCall::default();
            return;
        }
        self.enlist();
        let now = self.now;
        let called = self.roll_call.called.iter();
        let mut due: Vec<(Instant, NodeId)> = called
            .filter(|(_, (_, due))| *due <= now)
            .map(|(node, (_, due))| (*due, *node))
            .collect();
        due.sort_unstable();
        for (_, node) in due.into_iter().take(limits::CALLS_AT_ONCE) {
            self.call_again(node);
        }
        let next = now + self.timing.probe_period / LOOKS;
        // Who was just accused may have set it, too.
        self.schedule.replace(next, Timer::RollCall);
    }

    /// Adds members that never answered, and in each period one that has.
    fn enlist(&mut self) {
        let (now, called) = (self.now, &self.roll_call.called);
        let free = |row: &&Row| {
            let node = row.member().id;
            row.is_up() && !row.leaving && !called.contains_key(&node) && !self.suspicions.has(node)
        };
        let room = limits::CALLED.saturating_sub(called.len());
        let others = self.table.others().filter(free);
        let silent = others.filter(|row| !row.proven).take(room);
        let mut new: Vec<NodeId> = silent.map(|row| row.member().id).collect();
        if self.roll_call.turn <= now {
            let others = self.table.others().filter(free);
            let proven = others.filter(|row| row.proven);
            let proven: Vec<NodeId> = proven.map(|row| row.member().id).collect();
            if !proven.is_empty() {
                new.push(proven[self.dice.below(proven.len() as u64) as usize]);
            }
            self.roll_call.turn = now + self.timing.probe_period;
        }
        let new = new.into_iter().map(|node| (node, (0, now)));
        self.roll_call.called.extend(new);
    }

    /// Calls a member once more, or suspects it.
    fn call_again(&mut self, node: NodeId) {
        let Some((calls, _)) = self.roll_call.called.remove(&node) else {
            return;
        };
        let Some(row) = self.table.get(node).filter(|row| row.is_up()) else {
            return;
        };
        let (identity, incarnation, proven) = (row.identity(), row.incarnation, row.proven);
        if calls == CALLS && self.roll_call.heard {
            self.accuse(identity, incarnation);
            if !proven && self.suspicions.count() > FEW {
                self.suspicions.ask_nobody_about(node);
            }
            return;
        }
        // While nobody answers, all are called anew.
        let calls = calls % CALLS + 1;
        let again = self.now + self.timing.probe_rtt;
        self.roll_call.called.insert(node, (calls, again));
        self.call_there(identity.address().into(), identity);
        if calls == CALLS {
            self.open_call(identity);
        }
    }

    /// A member answered a call.
    pub(crate) fn note_present(&mut self, node: NodeId) {
        self.table.prove(node);
        if self.roll_call.called.remove(&node).is_some() {
            self.roll_call.heard = true;
            self.health.improve();
        }
    }
}
