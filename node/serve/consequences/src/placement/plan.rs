//! Tries the placement of several definitions together.
//!
//! The instances that would be removed or replaced release their resources first. Services are then placed in the
//! planner's order.

use std::cmp::Reverse;

use shoal_api::job::{JobName, JobSpec};
use shoal_api::service::ServiceKind;
use shoal_api::task::Demand;
use shoal_api::{AgentId, Amount, InstanceId, Resource, Resources, ServiceId, ServiceSpec, Value};
use shoal_builtin::Fleet;
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Fit, Needs, Obstacle, Search, Target};
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_master::State;
use shoal_v1::placement::{Forecast, Placement, Shortfall, Unplaced};

use super::Cluster;
use crate::limits::PLAN_ATTEMPTS;

/// What would be applied.
#[derive(Debug, Default)]
pub struct Changes<'a> {
    /// The services that would be created or updated.
    pub services: Vec<Change<'a>>,
    /// The services that would be removed.
    pub removed: Vec<&'a ServiceRow>,
    /// The jobs that would be created or updated.
    pub jobs: Vec<(JobName, JobSpec, Vec<Demand>)>,
}

/// A service's new definition.
#[derive(Debug)]
pub struct Change<'a> {
    /// The service id.
    pub id: ServiceId,
    /// The new definition.
    pub spec: ServiceSpec,
    /// The service as it is now.
    pub old: Option<&'a ServiceRow>,
    /// Whether its instances are replaced even if the definition is the same.
    pub restarts: bool,
}

/// What would not fit if the changes were applied to `cluster`, which is a copy of `state`.
pub fn forecast(state: &State, cluster: Cluster<'_>, mut changes: Changes<'_>) -> Forecast {
    let fleet = state.fleet();
    let mut trial = Trial::new(cluster, &fleet);
    changes
        .services
        .sort_by_key(|change| (Reverse(change.spec.level()), change.id.clone()));
    for row in &changes.removed {
        trial.release(state, row, &placed(state, row));
    }
    let services = changes.services.iter();
    let stalled: Vec<_> = services
        .clone()
        .map(|change| trial.surge(state, change))
        .collect();
    let kept: Vec<_> = services
        .clone()
        .map(|change| trial.keep(state, change))
        .collect();
    // Resources were released since the last search.
    trial.search = Search::new(&trial.cluster.agents);
    let mut unplaced = Vec::new();
    for ((change, kept), stalled) in services.zip(kept).zip(stalled) {
        let stalled = stalled.map(|placement| (Shortfall::Surge, placement));
        let outgrown = change
            .old
            .and_then(|row| trial.grow(&row.goal.spec, &change.spec, &kept));
        let home = state
            .services
            .directory_agent(&change.id, &change.spec, &fleet);
        let found = outgrown
            .or(trial.place(&change.spec, &kept, home))
            .or(stalled);
        unplaced.extend(found.map(|(shortfall, placement)| Unplaced {
            name: change.id.to_string(),
            shortfall,
            may_preempt: change.spec.priority.is_some() && !placement.permanent,
            placement,
        }));
    }
    for (name, spec, demands) in &changes.jobs {
        let mut filter = Filter::new(Needs::job(spec, demands), &fleet, []);
        unplaced.extend(trial.obstacles(&mut filter).map(|placement| Unplaced {
            name: name.to_string(),
            shortfall: Shortfall::Run,
            may_preempt: false,
            placement,
        }));
    }
    Forecast {
        unplaced,
        complete: trial.attempts < PLAN_ATTEMPTS,
    }
}

/// The instances of a service that have an agent and are not stopping, oldest first.
fn placed(state: &State, row: &ServiceRow) -> Vec<(InstanceId, AgentId)> {
    let all = state.services.instances_of(row.number);
    let all = all.filter_map(|(id, one)| Some((id, one.placed()?)));
    // The instances of a dark site most likely still run.
    let is_dark = state.services.sites.is_dark(row.number);
    let staying = all.filter(|(_, it)| it.fate == Fate::Stays && (is_dark || it.lost.is_none()));
    staying.map(|(id, placed)| (id, placed.agent)).collect()
}

/// A cluster on which instances are placed and removed.
pub(crate) struct Trial<'a> {
    cluster: Cluster<'a>,
    fleet: &'a dyn Fleet,
    search: Search,
    attempts: usize,
}

impl<'a> Trial<'a> {
    pub(crate) fn new(cluster: Cluster<'a>, fleet: &'a dyn Fleet) -> Trial<'a> {
        Trial {
            search: Search::new(&cluster.agents),
            cluster,
            fleet,
            attempts: 0,
        }
    }

    fn position(&self, agent: AgentId) -> Option<usize> {
        self.cluster
            .agents
            .binary_search_by_key(&agent, |one| one.target.agent)
            .ok()
    }

    fn release(&mut self, state: &State, row: &ServiceRow, instances: &[(InstanceId, AgentId)]) {
        let fleet = state.fleet();
        for (instance, agent) in instances {
            let mut held = fleet.available(*agent, Some(*instance));
            if let Some(at) = self.position(*agent)
                && held.subtract(&fleet.available(*agent, None)).is_ok()
                && self.cluster.agents[at].target.free.add(&held).is_ok()
            {
                self.cluster.charge(&Needs::service(&row.goal.spec), -1);
            }
        }
    }

    /// Returns the quota of instances that are lost with their agents.
    pub(crate) fn vacate(&mut self, spec: &ServiceSpec, instances: usize) {
        self.cluster
            .charge(&Needs::service(spec), -(instances as i64));
    }

    /// Releases the instances that a change would stop, and returns the agents of the others.
    fn keep(&mut self, state: &State, change: &Change<'_>) -> Vec<AgentId> {
        let Some(row) = change.old else {
            return Vec::new();
        };
        let spec = &change.spec;
        if spec.is_resident() {
            // An instance returns to its volumes, where its resources stay reserved.
            let homes = state
                .services
                .homes_of(row.number)
                .filter(|(_, home)| !home.doomed);
            return homes.map(|(_, home)| home.agent).collect();
        }
        let mut kept = placed(state, row);
        let is_system = spec.kind == ServiceKind::Everywhere && spec.instances > 0;
        let count = match has_same_needs(&row.goal.spec, spec) {
            true if is_system => kept.len(),
            true => kept.len().min(spec.instances as usize),
            false => 0,
        };
        self.release(state, row, &kept.split_off(count));
        kept.into_iter().map(|(_, agent)| agent).collect()
    }

    /// Enlarges the reservations of a service whose volumes are on `homes`. Returns what does not fit there, and why.
    fn grow(
        &mut self,
        old: &ServiceSpec,
        new: &ServiceSpec,
        homes: &[AgentId],
    ) -> Option<(Shortfall, Placement)> {
        let more = new
            .task
            .resources
            .iter()
            .filter_map(|Resource { name, .. }| {
                let more = new.task.resources.scalar(name).0 - old.task.resources.scalar(name).0;
                (more > 0).then(|| Resource::plain(name, Value::Scalar(Amount(more))))
            });
        let more = Resources::from_list(more)
            .ok()
            .filter(|_| new.is_resident() && new.instances > 0)?;
        let mut full = homes.to_vec();
        full.retain(|agent| {
            self.position(*agent)
                .is_some_and(|at| self.cluster.agents[at].target.free.subtract(&more).is_err())
        });
        full.first()?;
        let filter = Filter::new(Needs::new(&more, &[]), self.fleet, []);
        let placement =
            self.cluster
                .summarize(&filter.needs, |it| match full.contains(&it.agent) {
                    true => filter.check(ANY_INSTANCE, it).err().unwrap_or_default(),
                    false => vec![(Obstacle::VolumesElsewhere, Amount(0))],
                });
        let (missing, wanted) = (full.len() as u32, new.instances.max(homes.len() as u32));
        Some((Shortfall::Instances { missing, wanted }, placement))
    }

    /// Why a rolling update could not start its first instance, if it may not stop an old one before that.
    fn surge(&mut self, state: &State, change: &Change<'_>) -> Option<Placement> {
        let (row, spec) = (change.old?, &change.spec);
        let instances = state.services.instances_of(row.number);
        let old: Vec<_> = instances.filter_map(|(_, one)| one.placed()).collect();
        let (least, _) = spec.upgrade.bounds(spec.instances);
        let must_surge = (change.restarts || row.goal.spec.config != spec.config)
            && spec.kind != ServiceKind::Everywhere
            && !spec.has_volumes()
            && (1..=least as usize).contains(&old.len())
            && old.iter().all(|placed| placed.serves());
        if !must_surge {
            return None;
        }
        let agents = old.iter().map(|placed| placed.agent);
        self.obstacles(&mut Filter::new(Needs::service(spec), self.fleet, agents))
    }

    /// The reasons, if no agent can start the next task. Offers to other frameworks do not last, so they do not count.
    fn obstacles(&mut self, filter: &mut Filter<'_>) -> Option<Placement> {
        let fits = self.find(filter).is_some();
        (!fits && self.attempts < PLAN_ATTEMPTS).then(|| self.cluster.explain(filter))
    }

    /// Places the instances that a service needs besides those on `kept`. `home` is the agent of its host directories.
    /// Returns what is missing, and why.
    pub(crate) fn place(
        &mut self,
        spec: &ServiceSpec,
        kept: &[AgentId],
        home: Option<AgentId>,
    ) -> Option<(Shortfall, Placement)> {
        let filter = || Filter::new(Needs::service(spec), self.fleet, kept.iter().copied());
        let wanted = match spec.kind == ServiceKind::Everywhere && spec.instances > 0 {
            true => (kept.len() as u32 + self.vacant_agents(filter())).max(1),
            false => spec.instances,
        };
        let mut filter = filter();
        home.into_iter().for_each(|it| filter.stay_on(it));
        for count in kept.len() as u32..wanted {
            let Some((at, fit)) = self.find(&mut filter) else {
                let (missing, placement) = (wanted - count, self.obstacles(&mut filter)?);
                return Some((Shortfall::Instances { missing, wanted }, placement));
            };
            self.cluster.agents[at].target.take(&fit, &mut filter);
            self.cluster.charge(&filter.needs, 1);
        }
        None
    }

    /// How many more instances a system service would have if every agent had room.
    fn vacant_agents(&self, mut filter: Filter<'_>) -> u32 {
        let mut count = 0;
        for one in &self.cluster.agents {
            let Target { agent, info, .. } = one.target;
            if one.unavailable.is_none() && filter.allows(ANY_INSTANCE, agent, info) {
                filter.add(agent, info);
                count += 1;
            }
        }
        count
    }

    /// The agent on which the planner would start the next task.
    fn find(&mut self, filter: &mut Filter<'_>) -> Option<(usize, Fit)> {
        if self.attempts >= PLAN_ATTEMPTS || !self.cluster.over_quota(&filter.needs).is_empty() {
            return None;
        }
        (self.search).find(&self.cluster.agents, filter, ANY_INSTANCE, |_, _| {
            self.attempts += 1;
            true
        })
    }
}

/// Whether an instance of one definition fits wherever an instance of the other runs.
fn has_same_needs(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let ports = |spec: &ServiceSpec| {
        spec.ports
            .iter()
            .map(|port| port.outside())
            .collect::<Vec<_>>()
    };
    one.task.resources == other.task.resources
        && one.task.constraints == other.task.constraints
        && one.holding == other.holding
        && one.named_volumes().eq(other.named_volumes())
        && one.task_level() == other.task_level()
        && ports(one) == ports(other)
}
