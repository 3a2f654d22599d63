//! Predicts where the replacements of migrating instances fit. Writes nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, AgentInfo, InstanceId, Instant, Resources, ServiceSpec};

use super::settle::is_inactive;
use super::{Fate, Obstacle, Placed, Services, reserved};
use crate::fleet::Fleet;
use crate::spread::Spread;

/// The agents that may take replacements, and the capacity that the placements predicted so far leave on them.
pub struct Forecast<'a> {
    pub(super) services: &'a Services,
    pub(super) fleet: &'a dyn Fleet,
    now: Instant,
    pub(super) targets: Vec<Target<'a>>,
    /// The predicted agent of each instance that moves.
    moved: BTreeMap<InstanceId, AgentId>,
}

pub(super) struct Target<'a> {
    pub(super) agent: AgentId,
    pub(super) info: &'a AgentInfo,
    pub(super) free: Resources,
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
    pub obstacle: Option<Obstacle>,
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
        let targets = agents.filter_map(|agent| {
            let (info, free) = (fleet.agent(agent)?, fleet.available(agent, None));
            Some(Target { agent, info, free })
        });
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
        let mut unplaced = BTreeMap::new();
        for (service, spec) in rows {
            let mut spread = self.spread(service, spec, |id| {
                services.is_migrating(id) || instances.contains(&id)
            });
            let mut cause = None;
            for id in instances.iter().filter(|id| id.service == service) {
                match cause
                    .is_none()
                    .then(|| self.best_fit(spec, *id, &spread))
                    .flatten()
                {
                    Some(at) => {
                        self.take(at, spec, *id);
                        spread.add(self.targets[at].info);
                    }
                    None => {
                        let cause = cause.get_or_insert_with(|| self.cause(spec, *id, &spread));
                        unplaced.insert(*id, *cause);
                    }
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

    /// The state of a service's constraints without the instances that are about to leave.
    pub(super) fn spread(
        &self,
        service: u64,
        spec: &'a ServiceSpec,
        leaves: impl Fn(InstanceId) -> bool,
    ) -> Spread<'a> {
        let agents = self.placements(service, spec).filter_map(|(id, placed)| {
            let moved = self.moved.get(&id).copied();
            self.fleet
                .agent(moved.or((!leaves(id)).then_some(placed.agent))?)
        });
        Spread::new(&spec.task.constraints, agents).in_region(self.fleet.home_region())
    }

    /// Takes the resources of a replacement from a target.
    pub(super) fn take(&mut self, at: usize, spec: &ServiceSpec, instance: InstanceId) {
        let target = &mut self.targets[at];
        let (_, wanted) = reserved::fit(&target.free, spec, instance).expect("the target fits");
        target.free.subtract(&wanted).expect("the target has them");
        self.moved.insert(instance, target.agent);
    }

    fn best_fit(&self, spec: &ServiceSpec, id: InstanceId, spread: &Spread<'_>) -> Option<usize> {
        let fitting = self.targets.iter().enumerate().filter(|(_, target)| {
            spread.allows(target.info) && reserved::fit(&target.free, spec, id).is_some()
        });
        let best = fitting.min_by_key(|(_, target)| target.free.scalar("cpus"));
        best.map(|(at, _)| at)
    }

    fn cause(&self, spec: &ServiceSpec, id: InstanceId, spread: &Spread<'_>) -> NoPlacement {
        let obstacles = self.targets.iter().map(|target| {
            if !spread.allows(target.info) {
                return Obstacle::Constraint;
            }
            let is_scarce = |name: &&str| {
                reserved::amount(&target.free, name, spec) < spec.task.resources.scalar(name)
            };
            let scarce = ["cpus", "mem", "disk", "gpus"].into_iter().find(is_scarce);
            Obstacle::Scarce(scarce.unwrap_or("ports"))
        });
        let alone = Spread::new(&spec.task.constraints, []).in_region(self.fleet.home_region());
        let could_fit = self.targets.iter().any(|target| {
            alone.allows(target.info) && reserved::fit(&target.info.resources, spec, id).is_some()
        });
        NoPlacement {
            obstacle: obstacles.max(),
            is_permanent: !could_fit,
        }
    }
}
