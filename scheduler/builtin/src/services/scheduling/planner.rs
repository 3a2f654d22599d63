//! Chooses offers for pending instances, in steps of bounded work. Writes nothing.
//!
//! The unit of work is one offer that a search examines, or one instance that a filter counts.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::take;

use shoal_api::offer::Offer;
use shoal_api::{AgentId, InstanceId, Instant, Resources, ServiceId, Timestamp};

use super::preemption::HeldAgents;
use super::stateful;
use crate::limits::{PLACEMENT_WORK, PLACEMENTS_PER_OFFER, PLACEMENTS_PER_PLAN};
use crate::placement::{Candidate, Filter, FixedPorts, Needs, Progress, Search, Target};
use crate::plan::{Placement, Plan};
use crate::services::launch::{Definition, Open, definitions_of};
use crate::services::{Claim, Context, ServiceRow, Services};

/// A plan in progress. Every step must get the same ledger, moment and offers. The plan then does not depend on where
/// the steps end.
#[derive(Debug)]
pub struct Planner {
    backlog: Backlog,
    /// The position in the backlog at which the next step begins.
    next: usize,
    /// The progress within that definition, if a step ended there.
    cursor: Option<Cursor>,
    /// For each offer, its remaining resources and its tasks.
    offers: Vec<(Resources, Placement<Claim>)>,
    search: Search,
    held: HeldAgents,
    plan: Plan<Claim>,
    placed: usize,
    limit: usize,
}

/// The definitions that had pending instances when a plan began, in the order of their turns.
#[derive(Debug, Default)]
pub struct Backlog {
    turns: Vec<Turn>,
    /// The number of the newest instance at that time.
    newest: u64,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    priority: Reverse<i16>,
    service: u64,
    configured: Timestamp,
    /// The version of the service's goal.
    version: Timestamp,
}

/// What rebuilds the filter of a partly planned definition.
#[derive(Debug, Default)]
struct Cursor {
    /// Pending instances that have had their search.
    visited: usize,
    /// The position of the offer of each placed one.
    chosen: Vec<usize>,
    /// The same for the instances that this plan has placed for the service's other definition.
    siblings: Vec<usize>,
    avoided: BTreeSet<AgentId>,
    progress: Progress,
}

impl Cursor {
    /// Adds what the plan has placed so far to a filter that knows only the ledger.
    fn restore(&mut self, open: &[Open<'_>], filter: &mut Filter<'_>) {
        for at in &self.siblings {
            filter.add_to_limits(open[*at].target.agent, open[*at].target.info);
        }
        for at in &self.chosen {
            open[*at].target.record(filter);
        }
        filter.progress = take(&mut self.progress);
    }
}

impl Planner {
    /// A plan of at most `limit` tasks, and fewer if it gets few offers.
    pub fn new(services: &Services, now: Instant, limit: usize) -> Planner {
        let mut turns = Vec::from_iter(Turn::all(services, now));
        turns.sort_by_key(Turn::rank);
        let newest = services.counters.last_instance();
        Planner {
            backlog: Backlog { turns, newest },
            next: 0,
            cursor: None,
            offers: Vec::new(),
            search: Search::default(),
            held: HeldAgents::new(services, now),
            plan: Plan::default(),
            placed: 0,
            limit,
        }
    }

    /// Plans until `budget` is used up. The last step returns the plan, whose tasks are mostly
    /// [unbuilt](crate::services::build_tasks), and the part of the backlog that it covers.
    pub fn step<'a>(
        &mut self,
        services: &Services,
        now: Context<'a>,
        offers: impl IntoIterator<Item = &'a Offer>,
        budget: usize,
    ) -> Option<(Plan<Claim>, Backlog)> {
        assert!(budget > 0, "a step must make progress");
        let (mut open, fixed) = (Open::all(offers, now.fleet), FixedPorts::new(services));
        if self.offers.is_empty() {
            self.search = Search::new(&open);
            self.limit = self
                .limit
                .min(PLACEMENTS_PER_PLAN.max(PLACEMENTS_PER_OFFER * open.len()));
        }
        for (one, (free, placement)) in open.iter_mut().zip(take(&mut self.offers)) {
            (one.target.free, one.placement) = (free, placement);
        }
        self.search.work = 0;
        while let Some(turn) = self.backlog.turns.get(self.next).copied() {
            if self.placed >= self.limit {
                self.plan.deferred += 1;
                break;
            }
            if self.search.work >= budget {
                self.offers = open
                    .into_iter()
                    .map(|it| (it.target.free, it.placement))
                    .collect();
                return None;
            }
            let (id, row, definition) = turn.find(services, now).expect("the ledger is the same");
            let spec = definition.spec;
            if spec.is_resident() {
                let tasks = spec.containers().len().max(1);
                let most = PLACEMENTS_PER_PLAN.min(self.limit - self.placed) / tasks;
                let (service, bound) = ((id, row, definition), (most, &mut self.plan));
                let offers = (&mut open[..], &mut self.search, &fixed);
                let placed = tasks * stateful::place(services, service, offers, now, bound);
                self.placed += placed;
                self.search.work += open.len() + placed * PLACEMENT_WORK;
            } else if self.cursor.is_none() && self.search.is_exhausted(&Needs::service(spec)) {
                self.plan.unplaced += 1;
            } else {
                let offers = (&mut open[..], &fixed);
                self.cursor =
                    self.place_instances(services, (row, definition), offers, now, budget);
            }
            self.search.work += PLACEMENT_WORK;
            self.next += usize::from(self.cursor.is_none());
        }
        let mut plan = take(&mut self.plan).finish(open);
        if self.placed > PLACEMENTS_PER_PLAN {
            // Agents with consecutive instances share a slice, so that applying it touches few chunks of the tables.
            plan.placements.sort_by_cached_key(|it| {
                let first = it.unbuilt.first()?.0.instance;
                Some((
                    Reverse(services.numbered(first.service)?.goal.spec.level()),
                    first,
                ))
            });
        }
        self.backlog.turns.truncate(self.next);
        Some((plan, take(&mut self.backlog)))
    }

    /// Places the instances of a definition without volumes. Returns where to resume if the budget ends first.
    fn place_instances(
        &mut self,
        services: &Services,
        (row, definition): (&ServiceRow, Definition<'_>),
        (open, fixed): (&mut [Open<'_>], &FixedPorts<'_>),
        now: Context<'_>,
        budget: usize,
    ) -> Option<Cursor> {
        let (spec, search) = (definition.spec, &mut self.search);
        let tasks = spec.containers().len().max(1);
        let (mut filter, closed) = (services.filter(row, spec, now), self.held.closed_to(spec));
        filter.needs.avoided_ports = Some(fixed);
        let mut cursor = self.cursor.take().unwrap_or_default();
        if cursor.visited == 0 {
            let offered = open.iter().filter(|it| it.is_open_to(&spec.holding.role));
            let offered = offered.filter(|it| !closed.contains(&it.target.agent));
            let targets = offered.map(|it| &it.target);
            cursor.avoided = services.avoided_agents((row, definition), &filter, targets, now);
            cursor.siblings = siblings(open, row);
            let reads_agents = filter.is_system
                || spec.site().is_some()
                || row.goal.former.is_some()
                || !cursor.avoided.is_empty();
            search.work += row.goal.instances as usize + usize::from(reads_agents) * open.len();
        }
        cursor.restore(open, &mut filter);
        let mut awaited = services.awaited_agents(row, spec, now);
        awaited.retain(|it| !cursor.avoided.contains(&it.agent));
        let first = cursor.visited;
        for (instance, own) in services.pending(row, definition).skip(first) {
            if self.placed + tasks > self.limit {
                self.plan.deferred += 1;
                break;
            }
            if search.work >= budget && cursor.visited > first {
                cursor.progress = take(&mut filter.progress);
                return Some(cursor);
            }
            cursor.visited += 1;
            search.work += PLACEMENT_WORK;
            let avoided = &cursor.avoided;
            services.prefer((instance, own), &mut filter, open, &[avoided, &closed], now);
            let found = search.find(&*open, &mut filter, instance, |filter, one| {
                let agent = one.target.agent;
                let is_emptier = |it: &Target<'_>| filter.load(it.agent) < filter.load(agent);
                let is_better = |it| is_emptier(it) && filter.fit(instance, it).is_some();
                let is_avoided = avoided.contains(&agent) && !filter.is_assigned(instance);
                !is_avoided
                    && !closed.contains(&agent)
                    && (filter.is_assigned(instance) || !awaited.iter().any(is_better))
            });
            let Some((at, fit)) = found else {
                self.plan.unplaced += 1;
                match filter.affinity(instance) {
                    Some(_) => continue,
                    None => break,
                }
            };
            open[at].target.take(&fit, &mut filter);
            let claim = Claim {
                instance,
                ports: fit.ports,
                home: None,
            };
            open[at].placement.unbuilt.push((claim, fit.resources));
            cursor.chosen.push(at);
            self.placed += tasks;
        }
        None
    }
}

/// The position of the offer of each instance that a plan has placed so far for a service with two definitions.
pub(super) fn siblings(open: &[Open<'_>], row: &ServiceRow) -> Vec<usize> {
    if row.goal.former.is_none() {
        return Vec::new();
    }
    Vec::from_iter(planned(open).filter(|it| it.1 == row.number).map(|it| it.0))
}

/// For each instance that a plan has placed so far, the position of its offer and the number of its service.
pub(super) fn planned(open: &[Open<'_>]) -> impl Iterator<Item = (usize, u64)> {
    open.iter().enumerate().flat_map(|(at, one)| {
        let unbuilt = one.placement.unbuilt.iter().map(|it| &it.0);
        let claims = unbuilt.chain(&one.placement.claims);
        claims.map(move |claim| (at, claim.instance.service))
    })
}

impl Backlog {
    /// Whether one of its services has changed, or an instance has begun to wait whose turn is not after all of them.
    pub fn is_outdated(&self, services: &Services, now: Instant) -> bool {
        let has_changed = |turn: &Turn| {
            let service = turn.service;
            let id = |number| InstanceId { service, number };
            let newer = id(self.newest + 1)..=id(u64::MAX);
            let mut newer = services.instances.pending(newer);
            let row = services.numbered(service);
            newer.next().is_some() || row.is_none_or(|it| it.goal.version != turn.version)
        };
        let overtakes = |turn: Turn| {
            let found = self.turns.binary_search_by_key(&turn.rank(), Turn::rank);
            found.is_err_and(|at| at < self.turns.len())
        };
        self.turns.iter().any(has_changed) || Turn::all(services, now).any(overtakes)
    }
}

impl Turn {
    fn all(services: &Services, now: Instant) -> impl Iterator<Item = Turn> {
        services
            .pending_definitions(now)
            .map(|(_, row, definition)| Turn {
                priority: Reverse(definition.spec.level()),
                service: row.number,
                configured: definition.configured,
                version: row.goal.version,
            })
    }

    /// The highest priority goes first, and then the oldest service.
    fn rank(&self) -> (Reverse<i16>, u64) {
        (self.priority, self.service)
    }

    fn find<'a>(
        &self,
        services: &'a Services,
        now: Context<'_>,
    ) -> Option<(&'a ServiceId, &'a ServiceRow, Definition<'a>)> {
        let service = self.service;
        let (id, row) = services.lookup(service)?;
        let mut definition = definitions_of(row).find(|it| it.configured == self.configured)?;
        definition.delegation = services.delegation((id, row), self.configured, *now);
        Some((id, row, definition))
    }
}

/// Plans in one step.
#[cfg(test)]
pub(crate) fn place<'a>(
    services: &Services,
    now: Context<'a>,
    offers: impl IntoIterator<Item = &'a Offer>,
) -> Plan<Claim> {
    let mut planner = Planner::new(services, now.time, usize::MAX);
    planner.step(services, now, offers, usize::MAX).unwrap().0
}
