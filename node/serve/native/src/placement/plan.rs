//! Tries the placement of several definitions together.
//!
//! The instances that would be removed or replaced release their resources first. Services are then placed in the
//! planner's order, round-robin over the agents.

use std::cmp::Reverse;

use shoal_api::job::JobName;
use shoal_api::service::{ServiceKind, TaskTemplate};
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec};
use shoal_builtin::Fleet;
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_master::State;
use shoal_v1::placement::{Forecast, Placement, Shortfall, Unplaced};

use super::{Cluster, Siblings, Workload};
use crate::limits::PLAN_ATTEMPTS;

/// What would be applied.
#[derive(Debug, Default)]
pub struct Changes<'a> {
    /// The services that would be created or updated.
    pub services: Vec<Change<'a>>,
    /// The services that would be removed.
    pub removed: Vec<&'a ServiceRow>,
    /// The jobs that would be created or updated.
    pub jobs: Vec<(JobName, TaskTemplate)>,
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
}

/// What would not fit if the changes were applied to `cluster`, which is a copy of `state`.
pub fn forecast(state: &State, cluster: Cluster<'_>, mut changes: Changes<'_>) -> Forecast {
    let mut trial = Trial::new(cluster);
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
    let mut unplaced = Vec::new();
    for ((change, kept), stalled) in services.zip(kept).zip(stalled) {
        let stalled = stalled.map(|placement| (Shortfall::Surge, placement));
        let found = trial.place(&change.spec, &kept).or(stalled);
        unplaced.extend(found.map(|(shortfall, placement)| Unplaced {
            name: change.id.to_string(),
            shortfall,
            may_preempt: change.spec.priority.is_some() && !placement.permanent,
            placement,
        }));
    }
    for (name, task) in &changes.jobs {
        let workload = Workload::Job(task);
        let siblings = trial.cluster.no_siblings(workload);
        unplaced.extend(
            trial
                .obstacles(workload, &siblings)
                .map(|placement| Unplaced {
                    name: name.to_string(),
                    shortfall: Shortfall::Run,
                    may_preempt: false,
                    placement,
                }),
        );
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
    let staying = all.filter(|(_, placed)| placed.fate == Fate::Stays && placed.lost.is_none());
    staying.map(|(id, placed)| (id, placed.agent)).collect()
}

/// A cluster on which instances are placed and removed.
#[derive(Debug)]
pub(super) struct Trial<'a> {
    cluster: Cluster<'a>,
    /// The agent at which the next search begins.
    next: usize,
    attempts: usize,
}

impl<'a> Trial<'a> {
    pub(super) fn new(cluster: Cluster<'a>) -> Trial<'a> {
        Trial {
            cluster,
            next: 0,
            attempts: 0,
        }
    }

    fn position(&self, agent: AgentId) -> Option<usize> {
        self.cluster
            .agents
            .binary_search_by_key(&agent, |one| one.id)
            .ok()
    }

    fn release(&mut self, state: &State, row: &ServiceRow, instances: &[(InstanceId, AgentId)]) {
        let fleet = state.fleet();
        for (instance, agent) in instances {
            let mut held = fleet.available(*agent, Some(*instance));
            if let Some(at) = self.position(*agent)
                && held.subtract(&fleet.available(*agent, None)).is_ok()
                && self.cluster.agents[at].free.add(&held).is_ok()
            {
                self.cluster.charge(Workload::Service(&row.goal.spec), -1);
            }
        }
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

    /// Why a rolling update could not start its first instance, if it may not stop an old one before that.
    fn surge(&mut self, state: &State, change: &Change<'_>) -> Option<Placement> {
        let (row, spec) = (change.old?, &change.spec);
        let instances = state.services.instances_of(row.number);
        let old: Vec<_> = instances.filter_map(|(_, one)| one.placed()).collect();
        let (least, _) = spec.upgrade.bounds(spec.instances);
        let must_surge = row.goal.spec.config != spec.config
            && spec.kind != ServiceKind::Everywhere
            && !spec.is_resident()
            && (1..=least as usize).contains(&old.len())
            && old.iter().all(|placed| placed.serves());
        if !must_surge {
            return None;
        }
        let agents: Vec<AgentId> = old.iter().map(|placed| placed.agent).collect();
        let siblings = self.siblings(spec, &agents);
        self.obstacles(Workload::Service(spec), &siblings)
    }

    fn siblings<'s>(&self, spec: &'s ServiceSpec, agents: &[AgentId]) -> Siblings<'s>
    where
        'a: 's,
    {
        let mut siblings = self.cluster.no_siblings(Workload::Service(spec));
        for at in agents.iter().filter_map(|agent| self.position(*agent)) {
            self.add_sibling(spec, &mut siblings, at);
        }
        siblings
    }

    fn add_sibling(&self, spec: &ServiceSpec, siblings: &mut Siblings<'_>, at: usize) {
        let agent = &self.cluster.agents[at];
        siblings.spread.add(agent.info);
        if spec.kind == ServiceKind::Everywhere {
            siblings.occupied.insert(agent.id);
        }
    }

    /// The reasons, if no agent can start the next task. Offers to other frameworks do not last, so they do not count.
    fn obstacles(&mut self, workload: Workload<'_>, siblings: &Siblings<'_>) -> Option<Placement> {
        let fits = self.find(workload, siblings).is_some();
        (!fits && self.attempts < PLAN_ATTEMPTS).then(|| self.cluster.explain(workload, siblings))
    }

    /// Places the instances that a service needs besides those on `kept`. Returns what is missing, and why.
    pub(super) fn place(
        &mut self,
        spec: &ServiceSpec,
        kept: &[AgentId],
    ) -> Option<(Shortfall, Placement)> {
        let (workload, mut siblings) = (Workload::Service(spec), self.siblings(spec, kept));
        let wanted = match spec.kind == ServiceKind::Everywhere && spec.instances > 0 {
            true => self.matching_agents(spec, kept).max(1),
            false => spec.instances,
        };
        for count in kept.len() as u32..wanted {
            let Some(at) = self.find(workload, &siblings) else {
                let missing = wanted - count;
                let placement = self.obstacles(workload, &siblings)?;
                return Some((Shortfall::Instances { missing, wanted }, placement));
            };
            let free = &mut self.cluster.agents[at].free;
            let taken = workload.claim(free).expect("the instance fits");
            free.subtract(&taken).expect("the claim is free");
            self.cluster.charge(workload, 1);
            self.add_sibling(spec, &mut siblings, at);
            self.next = at + 1;
        }
        None
    }

    /// How many instances a system service would have if every agent had room.
    fn matching_agents(&self, spec: &ServiceSpec, kept: &[AgentId]) -> u32 {
        let mut siblings = self.siblings(spec, kept);
        for at in 0..self.cluster.agents.len() {
            if self.is_eligible(at, Workload::Service(spec), &siblings) {
                self.add_sibling(spec, &mut siblings, at);
            }
        }
        siblings.occupied.len() as u32
    }

    fn is_eligible(&self, at: usize, workload: Workload<'_>, siblings: &Siblings<'_>) -> bool {
        let agent = &self.cluster.agents[at];
        agent.unavailable.is_none()
            && agent.supports(workload)
            && !siblings.occupied.contains(&agent.id)
            && siblings.spread.allows(agent.info)
    }

    /// The next agent that can start a task.
    fn find(&mut self, workload: Workload<'_>, siblings: &Siblings<'_>) -> Option<usize> {
        if self.attempts >= PLAN_ATTEMPTS || !self.cluster.over_quota(workload).is_empty() {
            return None;
        }
        let count = self.cluster.agents.len();
        (self.next..count).chain(0..self.next).find(|at| {
            self.attempts += 1;
            self.is_eligible(*at, workload, siblings)
                && workload.claim(&self.cluster.agents[*at].free).is_some()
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
        && one.task_level() == other.task_level()
        && ports(one) == ports(other)
}
