//! The parts of a launch that are specific to sites, and the launch of a standby.

use std::sync::Arc;

use shoal_api::call::Launch;
use shoal_api::site::SiteTask;
use shoal_api::task::Demand;
use shoal_api::{AgentId, AgentInfo, InstanceId, Resources, ServiceId, TaskId, TaskSpec};

use super::{Definition, build, definitions_of, fallback};
use crate::placement::{FixedPorts, Needs};
use crate::services::{Delegation, ServiceRow};

/// The environment variable that is set in a standby.
const STANDBY_VARIABLE: &str = "SHOAL_STANDBY";

/// What the agent of a site service's task reports about it. `None` for other services.
pub(super) fn demand(
    service: &ServiceId,
    definition: Definition<'_>,
    ports: &[u16],
) -> Option<Demand> {
    let spec = definition.spec;
    spec.site()?;
    let on_host = spec.ports.iter().zip(ports);
    let on_host = on_host.filter(|(wanted, _)| wanted.has_host_port());
    let ports = on_host.map(|(wanted, port)| (wanted.name.clone().unwrap_or_default(), *port));
    let statuses = spec.readiness.iter().flat_map(|ready| &ready.statuses);
    Some(Demand::SiteTask(Arc::new(SiteTask {
        service: service.clone(),
        configured: definition.configured,
        is_standby: false,
        ports: ports.collect(),
        ready_statuses: statuses.copied().collect(),
    })))
}

/// A standby that is to be launched.
#[derive(Clone, Copy, Debug)]
pub struct Standby<'a> {
    pub service: (&'a ServiceId, &'a ServiceRow),
    /// Its value of `SHOAL_INSTANCE_INDEX`.
    pub index: u32,
    /// Makes its task id unique.
    pub serial: u64,
    /// The `created` number of its own directories of named volumes. No other copy has it.
    pub copy: u64,
    /// What it gets for local overrides.
    pub delegation: Option<Delegation<'a>>,
    /// Selects the current definition, or the one that an update replaces.
    pub config: u64,
    /// What its dynamic ports avoid.
    pub avoided_ports: &'a FixedPorts<'a>,
}

impl Standby<'_> {
    /// Its task or task group on an agent, with resources and ports out of `free`. `None` if it does not fit.
    pub fn launch(self, agent: (AgentId, &AgentInfo), free: &Resources) -> Option<Launch> {
        let (id, row) = self.service;
        let instance = InstanceId {
            service: row.number,
            number: self.serial,
        };
        let mut definition = definitions_of(row).find(|it| it.spec.config == self.config)?;
        (definition.index, definition.delegation) = (Some(self.index), self.delegation);
        let mut needs = Needs::service(definition.spec);
        needs.avoided_ports = Some(self.avoided_ports);
        let fit = needs.fit(free, instance)?;
        fallback::launch(definition, &fit.ports, agent.1, |definition, ports| {
            let resources = fit.resources.clone();
            let launch = build(id, definition, instance, ports, resources, agent)?;
            self.convert(launch, definition)
        })
    }

    /// Turns the launch of an instance into that of this standby.
    fn convert(self, mut launch: Launch, definition: Definition<'_>) -> Option<Launch> {
        let id = self.service.0;
        let path = id.as_str().trim_start_matches('/').replace('/', "_");
        let name = format!("{path}.standby-{}-{}", self.serial, self.index);
        if let Launch::Task { spec, .. } = &mut launch {
            make_standby(Arc::make_mut(spec), &name)?;
        } else if let Launch::Hosted(pod) = &mut launch {
            Arc::make_mut(&mut pod.executor).id = TaskId::new(&name).ok()?;
            for (task, container) in pod.tasks.iter_mut().zip(definition.spec.containers()) {
                let task = Arc::make_mut(task);
                task.environment
                    .extend([(Arc::from("MESOS_EXECUTOR_ID"), Arc::from(&*name))]);
                make_standby(task, &format!("{name}-{}", container.name))?;
            }
        }
        for task in fallback::tasks(&mut launch) {
            let mounts = shoal_api::named::mounts_mut(&mut Arc::make_mut(task).demands);
            mounts.iter_mut().for_each(|it| it.created = self.copy);
        }
        Some(launch)
    }
}

/// Turns the task of an instance into that of a standby.
fn make_standby(task: &mut TaskSpec, id: &str) -> Option<()> {
    task.id = TaskId::new(id).ok()?;
    let variables = [("MESOS_TASK_ID", id), (STANDBY_VARIABLE, "1")];
    let variables = variables.map(|(name, value)| (Arc::from(name), Arc::from(value)));
    task.environment.extend(variables);
    for demand in task.demands.iter_mut() {
        if let Demand::SiteTask(own) = demand {
            Arc::make_mut(own).is_standby = true;
        }
    }
    Some(())
}
