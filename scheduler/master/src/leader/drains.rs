//! The leader's part of drains and rebalancing: decides when a drain stops the remaining tasks, and when a move is
//! given up.

use std::collections::BTreeMap;

use shoal_api::{AgentId, InstanceId, Instant};
use shoal_builtin::services::{Move, transfers};

use super::scans::Deadlines;
use crate::ledger::drains::progress::{
    InstanceProgress, Step, below_minimum, progress, staying, step_of,
};
use crate::ledger::drains::volumes::{awaits_volumes, next_move};
use crate::ledger::drains::{DrainCommand, DrainRow};
use crate::ledger::state::{LedgerCommand, State};
use crate::limits::{MOVE_STALL, PLACEMENT_PATIENCE, REBALANCE_MOVES, UNMOVED_INSTANCES};
use crate::replication::Replica;
use crate::replication::proposals::Decision;

/// Timers for conditions that may be transient. A new leader restarts them.
#[derive(Debug, Default)]
pub(crate) struct DrainSupervisor {
    /// Since when each instance on a draining agent has been blocked.
    blocked: BTreeMap<InstanceId, Instant>,
    /// Since when the replacement in each move has waited for its target.
    unplaced: BTreeMap<InstanceId, Instant>,
    /// Since when each service with moves has had an instance for which no agent has room.
    crowded: BTreeMap<u64, Instant>,
    /// Since when each service has had this number of moves left.
    moves_left: BTreeMap<(u64, usize), Instant>,
}

/// Keeps a timer running for each of these keys, and drops the others.
fn track<K: Ord>(timers: &mut BTreeMap<K, Instant>, keys: impl Iterator<Item = K>, now: Instant) {
    let running = keys.map(|key| {
        let since = timers.get(&key).copied().unwrap_or(now);
        (key, since)
    });
    *timers = running.collect();
}

impl DrainSupervisor {
    fn drains(&mut self, state: &State, now: Instant) -> Vec<DrainCommand> {
        let all = progress(state, now, None);
        let blocked = all.iter().filter(|one| one.step.is_blocked());
        track(&mut self.blocked, blocked.map(|one| one.instance), now);
        let mut by_agent: BTreeMap<AgentId, Vec<InstanceProgress>> = BTreeMap::new();
        for one in all {
            by_agent.entry(one.agent).or_default().push(one);
        }
        let commands = state.migrating_drains().filter_map(|(agent, row)| {
            let instances = by_agent.remove(&agent).unwrap_or_default();
            self.drain(state, (agent, row), &instances, now)
        });
        commands.collect()
    }

    fn drain(
        &self,
        state: &State,
        (agent, row): (AgentId, &DrainRow),
        instances: &[InstanceProgress],
        now: Instant,
    ) -> Option<DrainCommand> {
        let movable = instances.iter();
        let movable = movable.filter(|one| {
            !matches!(
                one.step,
                Step::Volumes | Step::Directories(_) | Step::System
            )
        });
        let is_overdue = row.deadline() <= now;
        let is_unmarked =
            |one: &InstanceProgress| !state.services.instances.is_migrating(one.instance);
        if (row.safe || !is_overdue) && movable.clone().any(is_unmarked) {
            return Some(DrainCommand::Refresh(agent));
        }
        if !is_overdue && !movable.clone().all(|one| self.is_stuck(one, now)) {
            return None;
        }
        let mut endangered = below_minimum(state, agent).into_iter();
        let may_recover = |service| is_recovering(state, service) || is_updating(state, service);
        let waits = |service| row.safe || (!is_overdue && may_recover(service));
        if endangered.any(waits) || awaits_volumes(state, agent, row, now) {
            return None;
        }
        let reasons = movable.take(UNMOVED_INSTANCES).map(|one| {
            let reason = one.step.describe(state);
            match one.step.is_blocked() {
                true => (one.instance, reason),
                false => (one.instance, format!("the deadline passed: {reason}")),
            }
        });
        Some(DrainCommand::Finish {
            agent,
            deadline: row.deadline(),
            reasons: reasons.collect(),
        })
    }

    /// Whether waiting will not help this instance to migrate.
    fn is_stuck(&self, one: &InstanceProgress, now: Instant) -> bool {
        let since = self.blocked.get(&one.instance);
        matches!(one.step, Step::Unplaceable(cause) if cause.is_permanent)
            || since.is_some_and(|since| *since + PLACEMENT_PATIENCE <= now)
    }

    fn moves(&mut self, state: &State, now: Instant) -> Option<DrainCommand> {
        let moves: Vec<_> = state.services.instances.moves().collect();
        let mut left: BTreeMap<u64, usize> = BTreeMap::new();
        for one in &moves {
            *left.entry(one.instance.service).or_default() += 1;
        }
        track(&mut self.moves_left, left.clone().into_iter(), now);
        let unplaced = moves.iter().map(|one| one.instance).filter(|id| {
            matches!(
                step_of(state, *id, now),
                Step::Placing | Step::OverQuota | Step::GivenUp
            )
        });
        track(&mut self.unplaced, unplaced, now);
        let crowded = left.keys().filter(|it| awaits_room(state, **it, now));
        track(&mut self.crowded, crowded.copied(), now);
        let reasons = moves.iter().filter_map(|one| {
            let service = one.instance.service;
            let unplaced = self.unplaced.get(&one.instance);
            let offers = &state.offers;
            let is_stalled = self.moves_left[&(service, left[&service])] + MOVE_STALL <= now;
            let reason = if state.services.serving_replacement(one.instance).is_some() {
                // The service's minimum needs both instances. One stops only to make room for an index without a task.
                let since = self.crowded.get(&service)?;
                (is_stalled && *since + PLACEMENT_PATIENCE <= now && frees_room(state, one))
                    .then_some("another instance of its service needs the room")?
            } else if offers.agent(one.to).is_none() || offers.orders(one.to).is_some() {
                "the target agent is no longer schedulable"
            } else if unplaced.is_some_and(|since| *since + PLACEMENT_PATIENCE <= now) {
                "its replacement could not be placed on the target agent"
            } else if is_stalled {
                "no replacement became healthy in time"
            } else {
                return None;
            };
            Some((one.instance, reason.to_owned()))
        });
        let reasons: Vec<_> = reasons.take(REBALANCE_MOVES).collect();
        (!reasons.is_empty()).then_some(DrainCommand::Abandon(reasons))
    }

    pub(super) fn supervise(&mut self, replica: &mut Replica, deadlines: &mut Deadlines) {
        let now = deadlines.ledger_time;
        let mut commands = self.drains(&replica.state, now);
        commands.extend(self.moves(&replica.state, now));
        if replica.state.migrating_drains().next().is_some() || !self.moves_left.is_empty() {
            deadlines.repeat();
        }
        if let Some(start) = next_move(&replica.state).map(transfers::start) {
            replica.decide(LedgerCommand::Services(start), Decision::Other);
        }
        for command in commands {
            replica.decide(LedgerCommand::Drains(command), Decision::Other);
        }
    }
}

/// Whether an instance of the service is pending, and no backoff delays it.
fn awaits_room(state: &State, service: u64, now: Instant) -> bool {
    let mut instances = state.services.instances_of(service);
    (state.services.numbered(service)).is_some_and(|row| row.delay.until <= now)
        && instances.any(|(_, row)| row.placed().is_none())
}

/// Whether both agents of a move accept new tasks. Cancelling the move may stop the instance on either.
fn frees_room(state: &State, one: &Move) -> bool {
    let source = (state.services.instance(one.instance)).and_then(|row| row.placed());
    let accepts = |agent| state.offers.orders(agent).is_none();
    accepts(one.to) && source.is_some_and(|it| accepts(it.agent))
}

/// Whether an instance of the service is starting on a schedulable agent, so that waiting adds healthy instances.
fn is_recovering(state: &State, service: u64) -> bool {
    let instances = state.services.instances_of(service);
    instances.filter_map(|(_, row)| staying(row)).any(|placed| {
        !placed.serves() && placed.lost.is_none() && state.offers.orders(placed.agent).is_none()
    })
}

/// Whether an update of the service is unfinished. Replacements use its new definition, so a rollback may unblock them.
fn is_updating(state: &State, service: u64) -> bool {
    let goal = state.services.numbered(service).map(|row| &row.goal);
    goal.is_some_and(|goal| goal.former.is_some() && !goal.spec.has_volumes())
}
