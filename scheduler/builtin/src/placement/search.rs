//! Ranks the candidates that pass a filter.
//!
//! An agent in an empty GROUP_BY group ranks first. An instance of a service then takes the agent with the fewest
//! instances of that service, and ties go round-robin. Other tasks take the first fit, which needs fewer accepts.

use std::cell::Cell;
use std::collections::BTreeSet;

use shoal_api::{AgentId, AgentInfo, InstanceId, Resources, Role};

use super::{Affinity, Filter, Fit, Needs};
use crate::fleet::Fleet;
use crate::limits::RANK_LOOKAHEAD;

/// An agent, and the resources on it that tasks may take.
#[derive(Clone, Debug)]
pub struct Target<'a> {
    pub agent: AgentId,
    pub info: &'a AgentInfo,
    pub free: Resources,
}

impl<'a> Target<'a> {
    /// A known agent with its [available](Fleet::available) resources.
    pub fn of(fleet: &'a dyn Fleet, agent: AgentId) -> Option<Target<'a>> {
        let (info, free) = (fleet.agent(agent)?, fleet.available(agent, None));
        Some(Target { agent, info, free })
    }

    /// Takes a fit that `filter` found on this target, and records the task there.
    pub fn take(&mut self, fit: &Fit, filter: &mut Filter<'_>) {
        self.free.subtract(&fit.resources).expect("a fit is free");
        self.record(filter);
    }

    /// Records a task on this target in `filter`.
    pub(crate) fn record(&self, filter: &mut Filter<'_>) {
        filter.add(self.agent, self.info);
        filter.volumes.create_on(self.agent);
    }
}

/// An offer or an agent that a search may choose.
pub trait Candidate {
    /// Its agent and resources.
    fn target(&self) -> &Target<'_>;

    /// Whether it takes tasks of this role.
    fn is_open_to(&self, role: &Role) -> bool;
}

impl Candidate for Target<'_> {
    fn target(&self) -> &Target<'_> {
        self
    }

    fn is_open_to(&self, _: &Role) -> bool {
        true
    }
}

/// What the earlier searches for one workload have found. It keeps the cost per task constant.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The highest load that was the best available. Loads only grow, so a candidate with this load ends a scan.
    floor: u32,
    /// Where a first-fit scan resumes.
    resume: usize,
    /// Whether no candidate in an empty GROUP_BY group is left.
    groups_are_filled: bool,
}

/// Searches one list of candidates, whose resources must not grow meanwhile.
#[derive(Debug, Default)]
pub struct Search {
    by_agent: BTreeSet<(AgentId, usize)>,
    /// Where the next round-robin scan begins.
    next: usize,
    /// Requests that no candidate has room for, so that a long queue is not compared with every candidate.
    exhausted: Vec<(Role, Resources)>,
    /// The agents that need one of the last free subnets for the tasks found so far, of any workload.
    new_subnets: Vec<AgentId>,
    /// The candidates that scans have examined. A planner adds its other work.
    pub(crate) work: usize,
}

impl Search {
    /// A search of these candidates.
    pub fn new(all: &[impl Candidate]) -> Search {
        Search {
            by_agent: all.iter().map(|one| one.target().agent).zip(0..).collect(),
            ..Search::default()
        }
    }

    /// Whether a request of the same role that was no larger has already found no room.
    pub(crate) fn is_exhausted(&self, needs: &Needs<'_>) -> bool {
        let mut all = self.exhausted.iter();
        all.any(|(role, least)| *role == needs.role && needs.resources.contains(least))
    }

    /// The position of the best candidate that passes `filter` and `admits`, and what the task would take from it.
    pub fn find<C: Candidate>(
        &mut self,
        all: &[C],
        filter: &mut Filter<'_>,
        instance: InstanceId,
        admits: impl FnMut(&Filter<'_>, &C) -> bool,
    ) -> Option<(usize, Fit)> {
        self.share_subnets(filter);
        let found = self.scan(all, filter, instance, admits)?;
        self.take_subnet(filter, all[found.0].target().agent);
        Some(found)
    }

    /// Reserves a subnet for an agent if the workload needs one there. Returns false if none is left.
    pub(crate) fn take_subnet(&mut self, filter: &mut Filter<'_>, agent: AgentId) -> bool {
        self.share_subnets(filter);
        if filter.subnets.take(agent) {
            self.new_subnets.push(agent);
        }
        filter.subnets.allows(agent)
    }

    fn share_subnets(&self, filter: &mut Filter<'_>) {
        for agent in &self.new_subnets {
            filter.subnets.take(*agent);
        }
    }

    fn scan<C: Candidate>(
        &mut self,
        all: &[C],
        filter: &mut Filter<'_>,
        instance: InstanceId,
        mut admits: impl FnMut(&Filter<'_>, &C) -> bool,
    ) -> Option<(usize, Fit)> {
        let mut attempt = |filter: &Filter<'_>, at: usize| {
            let is_open = all[at].is_open_to(&filter.needs.role) && admits(filter, &all[at]);
            Some((
                at,
                is_open.then(|| filter.fit(instance, all[at].target()))??,
            ))
        };
        if let Some(Affinity::Only(agent)) = filter.affinity(instance) {
            let mut own = self.by_agent.range((agent, 0)..=(agent, usize::MAX));
            return own.find_map(|(_, at)| attempt(filter, *at));
        }
        let spreads = filter.needs.service.is_some();
        let start = if spreads {
            self.next
        } else {
            filter.progress.resume
        };
        let examined = Cell::new(0_usize);
        let turns = (start..all.len()).chain(0..start);
        let mut turns = turns.inspect(|_| examined.set(examined.get() + 1));
        let mut found = None;
        if filter.spread.has_groups() && !filter.progress.groups_are_filled {
            let is_empty = |at: &usize| filter.spread.is_in_empty_group(all[*at].target().info);
            found = (turns.clone().filter(is_empty)).find_map(|at| attempt(filter, at));
            filter.progress.groups_are_filled = found.is_none();
        }
        let found = found.or_else(|| match spreads {
            true => least_loaded(all, turns, filter, attempt),
            false => turns.find_map(|at| attempt(filter, at)),
        });
        self.work += examined.get();
        match &found {
            Some((at, _)) => (self.next, filter.progress.resume) = (at + 1, *at),
            None => self.note_exhausted(all, &filter.needs),
        }
        found
    }

    fn note_exhausted<C: Candidate>(&mut self, all: &[C], needs: &Needs<'_>) {
        let bare = Needs {
            service: None,
            ..needs.clone()
        };
        let mut open = all.iter().filter(|one| one.is_open_to(&bare.role));
        let has_room = |one: &C| bare.fit(&one.target().free, super::ANY_INSTANCE).is_some();
        if !self.is_exhausted(needs) && !open.any(has_room) {
            self.exhausted.push((bare.role, bare.resources.clone()));
        }
    }
}

/// The first of the fitting candidates that have the fewest tasks of the workload.
fn least_loaded(
    all: &[impl Candidate],
    turns: impl Iterator<Item = usize>,
    filter: &mut Filter<'_>,
    mut attempt: impl FnMut(&Filter<'_>, usize) -> Option<(usize, Fit)>,
) -> Option<(usize, Fit)> {
    // GROUP_BY reopens agents that it has rejected, and their load can be below the floor.
    let mut lookahead = usize::from(filter.spread.has_groups()) * RANK_LOOKAHEAD;
    let (mut least, mut best) = (u32::MAX, None);
    for at in turns {
        let load = match all[at].is_open_to(&filter.needs.role) {
            true => filter.load(all[at].target().agent),
            false => u32::MAX,
        };
        if load < least
            && let Some(found) = attempt(filter, at)
        {
            (least, best) = (load, Some(found));
        }
        if least <= filter.progress.floor {
            if least == 0 || lookahead == 0 {
                break;
            }
            lookahead -= 1;
        }
    }
    best.inspect(|_| filter.progress.floor = filter.progress.floor.max(least))
}
