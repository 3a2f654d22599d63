//! A service with a constant load that starts with too many instances, and agents that report its usage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::scaling::{Measure, Scaling};
use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Resources, ServiceId, TaskState};
use shoal_builtin::Services;
use shoal_builtin::services::{Fate, ServiceRow, Wanted};
use shoal_controllers::autoscaler::{Autoscaler, Effect, Readings, Usage};
use shoal_master::Request;

use super::{Feature, Phase};
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::builtin::steady_service;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::services::change;

/// The instances that the load needs.
pub(crate) const NEEDED: u32 = 3;
/// The load in megabytes. An instance requests two, and should use one.
const LOAD: f64 = NEEDED as f64 - 0.8;
const MEASURE: Measure = Measure::Memory(500);

/// Whether a service has that load.
pub(crate) fn has_load(row: &ServiceRow) -> bool {
    row.spec
        .kind
        .scaling()
        .is_some_and(|it| it.measures == [MEASURE])
}

/// The running instances of a service share its load.
fn usage(services: &Services) -> Vec<(AgentId, String, Usage)> {
    let mut all = Vec::new();
    for (service, row, _) in services
        .definitions
        .autoscaled()
        .filter(|(_, row, _)| has_load(row))
    {
        let placed = services
            .instances_of(row.number)
            .filter_map(|(id, it)| Some((id, it.placed()?)));
        let running = Vec::from_iter(
            placed.filter(|(_, it)| it.state == TaskState::Running && it.fate == Fate::Stays),
        );
        let usage = Usage {
            megabytes: LOAD / running.len() as f64,
            ..Usage::default()
        };
        all.extend(
            running
                .into_iter()
                .map(|(id, it)| (it.agent, it.tasks(id, service)[0].to_string(), usage)),
        );
    }
    all
}

impl Simulated for Autoscaler {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Readings>) {
        let Effect::Measure(mut agents, _) = effect else {
            return world.count_effect("autoscaled services");
        };
        // During the faults, half of the agents are silent for 20 seconds of every 30.
        let period = world.queue.now().as_nanos() / 10_000_000_000;
        agents.retain(|it| {
            period % 3 == 1 || it.number % 2 == period / 3 % 2 || !world.injects(1000)
        });
        let (host, mut used) = (tasks.host, BTreeMap::new());
        for (agent, task, usage) in usage(&world.newest.1.services) {
            if agents.contains(&agent) {
                used.insert(task, usage);
            } else if world.bug == Some(Bug::SilentAgentIsIdle) {
                used.insert(task, Usage::default());
            }
        }
        tasks.spawn(world, Duration::from_secs(1), move |world| Readings {
            at: world.hosts.clock(host, world.queue.now()),
            tasks: used,
            values: BTreeMap::new(),
        });
    }
}

impl Cluster {
    /// Creates the service.
    pub(super) fn operate_autoscaler(&mut self) -> Option<Request> {
        let (whole, id) = (
            self.whole.as_mut()?,
            ServiceId::new("/scaled").expect("it is a path"),
        );
        if whole.phase != Phase::Operating
            || !whole.features.has(Feature::Services)
            || self.newest.1.services.service(&id).is_some()
        {
            return None;
        }
        let mut spec = steady_service(&mut whole.rng, NEEDED + 1);
        spec.task.resources = Resources::parse("cpus:0.01;mem:2").expect("it is well formed");
        spec.kind = ServiceKind::Scaled(Arc::new(Scaling {
            least: 1,
            most: NEEDED + 1,
            measures: vec![MEASURE],
            window: Duration::from_secs(1),
            tolerance: 100,
            pace: 1000,
        }));
        Some(Request::ChangeServices(change(
            &id,
            None,
            Wanted::Spec(Box::new(spec)),
        )))
    }
}
