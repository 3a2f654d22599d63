//! Takes back the unanswered offers of external frameworks that a service, job or run needs.
//!
//! The need is a trial plan on the offers that a rescind would allow, so work that fits nowhere takes nothing.
//! Between external frameworks, [`Allocation::rescind_hoarded`] decides.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::offer::Offer;
use shoal_api::{AgentId, FrameworkId, Instant};
use shoal_builtin::Plan;
use shoal_builtin::services::{Moment, Planner};
use shoal_offers::RescindCause;
use shoal_offers::allocator::limits::BUILT_IN_PATIENCE;

use super::allocation::{Allocation, rescind};
use super::{numbered, planned_frameworks};
use crate::leader::jobs::JobDispatcher;
use crate::ledger::built_in::{is_built_in, jobs_framework, runs_framework};
use crate::limits::PLANNING_WORK;
use crate::replication::Replica;

/// The built-in frameworks that wait for resources in unanswered offers. A new leader counts from zero.
#[derive(Debug, Default)]
pub(super) struct Unanswered {
    /// In ledger time.
    needed_since: BTreeMap<FrameworkId, Instant>,
}

impl Unanswered {
    /// Rescinds the offers that a framework has needed for [`BUILT_IN_PATIENCE`].
    pub(super) fn rescind_needed(
        &mut self,
        replica: &mut Replica,
        allocation: &mut Allocation,
        jobs: &JobDispatcher,
        time: Instant,
    ) {
        let mut overdue = BTreeSet::new();
        for framework in planned_frameworks() {
            let since = self.needed_since.remove(&framework).unwrap_or(time);
            let rows = &replica.state.offers;
            if !rows
                .framework(&framework)
                .is_some_and(|it| it.wants_offers())
            {
                continue;
            }
            // A framework that got its offer during the wait has not had its time to answer.
            let held = rows
                .offers()
                .filter(|it| it.made <= since && !is_built_in(&it.offer.framework));
            let mut held = Vec::from_iter(held.map(|it| &it.offer));
            if held.is_empty() {
                continue;
            }
            let offers = numbered(allocation.offers_without(&held, &framework, &replica.state));
            let agents = needed_agents(replica, jobs, &framework, &offers, time);
            held.retain(|it| agents.contains(&it.agent));
            if time.since(since) >= BUILT_IN_PATIENCE {
                overdue.extend(held.iter().map(|it| it.id));
            } else if !held.is_empty() {
                self.needed_since.insert(framework, since);
            }
        }
        rescind(replica, Vec::from_iter(overdue), RescindCause::Hoarded);
    }
}

/// The agents on which a built-in framework would place tasks if it had these offers.
fn needed_agents(
    replica: &Replica,
    jobs: &JobDispatcher,
    framework: &FrameworkId,
    offers: &[Offer],
    time: Instant,
) -> BTreeSet<AgentId> {
    let (state, fleet) = (&replica.state, replica.state.fleet());
    if *framework == runs_framework() {
        return used_agents(&shoal_builtin::plan(&state.runs, &fleet, offers), offers);
    }
    if *framework == jobs_framework() {
        return used_agents(&jobs.plan_jobs(replica, offers), offers);
    }
    let now = Moment {
        level: state.level(),
        ..Moment::new(time, replica.wall)
    };
    let tasks = replica.config.tuning.slice_tasks;
    let mut planner = Planner::new(&state.services, time, usize::MAX);
    match planner.step(
        &state.services,
        now.with(&fleet),
        offers,
        PLANNING_WORK * tasks,
    ) {
        Some((plan, _)) => used_agents(&plan, offers),
        // A backlog that one step cannot plan counts as needing every agent.
        None => offers.iter().map(|it| it.agent).collect(),
    }
}

fn used_agents<C>(plan: &Plan<C>, offers: &[Offer]) -> BTreeSet<AgentId> {
    let used = BTreeSet::from_iter(plan.placements.iter().map(|it| it.offer));
    let used = offers.iter().filter(|it| used.contains(&it.id));
    used.map(|it| it.agent).collect()
}
