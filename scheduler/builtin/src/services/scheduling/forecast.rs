//! Predicts where the replacements of migrating instances fit. Writes nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, InstanceId, Instant, ServiceSpec};

use crate::fleet::Fleet;
use crate::placement::{Cause, Filter, Needs, Search, Target};
use crate::services::instances::is_inactive;
use crate::services::{Fate, Placed, Services};

/// The agents that may take replacements, and the capacity that the placements predicted so far leave on them.
pub struct Forecast<'a> {
    pub(crate) services: &'a Services,
    pub(crate) fleet: &'a dyn Fleet,
    now: Instant,
    pub(crate) targets: Vec<Target<'a>>,
    /// The predicted agent of each instance that moves.
    moved: BTreeMap<InstanceId, AgentId>,
}

impl std::fmt::Debug for Forecast<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.moved.fmt(f)
    }
}

/// Why no agent can take a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoPlacement {
    /// The obstacle on the agent that comes closest; `None` if no agent is schedulable.
    pub obstacle: Option<Cause>,
    /// Whether it would not fit even if the schedulable agents were empty.
    pub is_permanent: bool,
}

impl<'a> Forecast<'a> {
    /// A forecast in which the agents that pass `is_target` may take replacements.
    pub fn new(
        services: &'a Services,
        fleet: &'a dyn Fleet,
        now: Instant,
        is_target: impl Fn(AgentId) -> bool,
    ) -> Forecast<'a> {
        let agents = fleet.agents().into_iter().filter(|id| is_target(*id));
        let targets = agents.filter_map(|agent| Target::of(fleet, agent));
        Forecast {
            services,
            fleet,
            now,
            targets: targets.collect(),
            moved: BTreeMap::new(),
        }
    }

    /// Places a replacement for each instance, the largest first. Returns the instances that find no agent.
    pub fn replace(&mut self, instances: &[InstanceId]) -> BTreeMap<InstanceId, NoPlacement> {
        let services = self.services;
        let numbers: BTreeSet<u64> = instances.iter().map(|id| id.service).collect();
        let rows = numbers
            .into_iter()
            .filter_map(|service| Some((service, &*services.numbered(service)?.goal.spec)));
        let mut rows: Vec<(u64, &ServiceSpec)> = rows.collect();
        rows.sort_by_key(|(_, spec)| {
            let wanted = &spec.task.resources;
            let size = (wanted.scalar("cpus"), wanted.scalar("mem"));
            (spec.task.constraints.is_empty(), Reverse(size))
        });
        let (mut unplaced, mut search) = (BTreeMap::new(), Search::new(&self.targets));
        for (service, spec) in rows {
            let mut filter = self.filter(service, spec, |id| {
                services.instances.is_migrating(id) || instances.contains(&id)
            });
            let mut cause = None;
            for id in instances.iter().filter(|id| id.service == service) {
                if cause.is_none()
                    && let Some((at, _)) = search.find(&self.targets, &mut filter, *id, |_, _| true)
                {
                    self.take(at, spec, *id);
                    filter.add(self.targets[at].agent, self.targets[at].info);
                } else {
                    unplaced.insert(*id, *cause.get_or_insert_with(|| self.cause(&filter, *id)));
                }
            }
        }
        unplaced
    }

    /// The instances of a service that are neither stopping nor inactive.
    pub(super) fn placements(
        &self,
        service: u64,
        spec: &ServiceSpec,
    ) -> impl Iterator<Item = (InstanceId, &Placed)> {
        self.services.instances_of(service).filter_map(|(id, row)| {
            let placed = row.placed().filter(|placed| placed.fate == Fate::Stays)?;
            (!is_inactive(placed, spec, self.now)).then_some((id, placed))
        })
    }

    /// A service's filter without the instances that are about to leave.
    pub(crate) fn filter(
        &self,
        service: u64,
        spec: &'a ServiceSpec,
        leaves: impl Fn(InstanceId) -> bool,
    ) -> Filter<'a> {
        let agents = self.placements(service, spec).filter_map(|(id, placed)| {
            let moved = self.moved.get(&id).copied();
            moved.or((!leaves(id)).then_some(placed.agent))
        });
        let mut filter = Filter::new(Needs::service(spec), self.fleet, agents);
        let id = self.services.lookup(service).map(|(id, _)| id);
        if let Some(agent) = id.and_then(|id| self.services.directory_agent(id, spec, self.fleet)) {
            filter.stay_on(agent);
        }
        filter
    }

    /// Takes the resources of a replacement from a target.
    pub(crate) fn take(&mut self, at: usize, spec: &ServiceSpec, instance: InstanceId) {
        let target = &mut self.targets[at];
        let fit = Needs::service(spec).fit(&target.free, instance);
        let wanted = fit.expect("the target fits").resources;
        target.free.subtract(&wanted).expect("the target has them");
        self.moved.insert(instance, target.agent);
    }

    fn cause(&self, filter: &Filter<'_>, id: InstanceId) -> NoPlacement {
        let all = self.targets.iter();
        let obstacles = all.filter_map(|target| Cause::of(&filter.check(id, target).err()?));
        let alone = Filter::new(filter.needs.clone(), self.fleet, []);
        let could_fit = self.targets.iter().any(|target| {
            let free = target.info.resources.clone();
            alone.fit(id, &Target { free, ..*target }).is_some()
        });
        NoPlacement {
            obstacle: obstacles.max(),
            is_permanent: !could_fit,
        }
    }
}
