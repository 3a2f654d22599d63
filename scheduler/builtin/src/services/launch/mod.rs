//! Builds the tasks of an instance from its definition: ports, checks and environment. Writes nothing.

mod check_target;
mod docker_rules;
pub(super) mod fallback;
mod networks;
mod pods;
pub(super) mod standby;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::check::{Check, HealthCheck, Probe};
use shoal_api::network::Outside;
use shoal_api::service::{ProbePort, ServiceCheck, ServiceHealth, ServiceProbe};
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, AgentInfo, InstanceId, Instant, Range, Resource, Resources, ServiceId, ServiceSpec,
    TaskSpec, Timestamp, Value, host_ports,
};

use super::{Claim, Context, ServiceRow, Services, Volumes};
use crate::placement::FixedPorts;
use crate::placement::spread::Spread;
use crate::plan::Placement;
use fallback::Delegation;

/// The default address of checks.
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The environment variable that holds the index of an instance.
pub const INDEX_VARIABLE: &str = "SHOAL_INSTANCE_INDEX";

/// An offer with the placements that a plan has made on it.
pub(crate) type Open<'a> = crate::plan::Open<'a, Claim>;

/// Builds the unbuilt tasks of a placement on `agent`. Returns false if it has dropped an instance that is not pending.
pub fn build_tasks(
    services: &Services,
    now: Context<'_>,
    agent: AgentId,
    placement: &mut Placement<Claim>,
) -> bool {
    let (mut is_current, info) = (true, now.fleet.agent(agent));
    for (claim, resources) in std::mem::take(&mut placement.unbuilt) {
        let (instance, ports) = (claim.instance, &claim.ports);
        let Some(((id, definition), info)) = services.pending_definition(instance, now).zip(info)
        else {
            is_current = false;
            continue;
        };
        if let Some(launch) = launch(id, definition, instance, ports, resources, (agent, info)) {
            placement.launches.push(launch);
            placement.claims.push(claim);
        }
    }
    is_current
}

/// The definition that a pending instance will run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Definition<'a> {
    pub(crate) spec: &'a ServiceSpec,
    pub(crate) version: Timestamp,
    pub(crate) configured: Timestamp,
    /// The index of the instance, once one is chosen.
    pub(crate) index: Option<u32>,
    /// What its tasks get for local overrides, once it is being placed.
    pub(crate) delegation: Option<Delegation<'a>>,
    /// Where its predecessor is recorded. A standby has none.
    pub(crate) volumes: Option<&'a Volumes>,
}

impl Definition<'_> {
    /// The environment variable that gives a task its index.
    fn index_variable(&self) -> Option<(Arc<str>, Arc<str>)> {
        let index = self.index?.to_string();
        Some((Arc::from(INDEX_VARIABLE), Arc::from(index)))
    }
}

impl Services {
    /// The pending instances of one definition, each with that definition and its index.
    pub(super) fn pending<'d>(
        &'d self,
        row: &ServiceRow,
        definition: Definition<'d>,
    ) -> impl Iterator<Item = (InstanceId, Definition<'d>)> {
        let all = self.instances.identified(row.number);
        all.filter_map(move |(id, instance, identity)| {
            let is_own = instance.configured == definition.configured;
            let index = identity.map(|identity| identity.index);
            let definition = Definition {
                index,
                volumes: Some(&self.volumes),
                ..definition
            };
            (is_own && instance.is_pending()).then_some((id, definition))
        })
    }

    /// The newest and the former definition of each service with instances that are ready for placement.
    pub(super) fn pending_definitions(
        &self,
        now: Instant,
    ) -> impl Iterator<Item = (&ServiceId, &ServiceRow, Definition<'_>)> {
        let all = self.waiting(now);
        all.flat_map(|(id, row)| definitions_of(row).map(move |one| (id, row, one)))
    }

    /// The service and the definition of an instance, if it is pending.
    fn pending_definition(
        &self,
        instance: InstanceId,
        now: Context<'_>,
    ) -> Option<(&ServiceId, Definition<'_>)> {
        let pending = self.instance(instance).filter(|it| it.is_pending())?;
        let (id, row) = self.service_of(instance)?;
        let mut definition = definitions_of(row).find(|it| it.configured == pending.configured)?;
        definition.index = self.index_of(instance);
        definition.volumes = Some(&self.volumes);
        definition.delegation = self.delegation((id, row), definition.configured, *now);
        Some((id, definition))
    }
}

/// The newest definition of a service, and the one that it replaces.
pub(super) fn definitions_of(row: &ServiceRow) -> impl Iterator<Item = Definition<'_>> {
    let goal = &row.goal;
    let former = goal.former.as_ref();
    let former = former.map(|it| (&it.spec, it.version, it.configured));
    let all = [(&goal.spec, goal.version, goal.configured)]
        .into_iter()
        .chain(former);
    all.map(|(spec, version, configured)| Definition {
        spec,
        version,
        configured,
        index: None,
        delegation: None,
        volumes: None,
    })
}

/// Allocates the ports of an instance from `free`. Returns all of them, and those that are host ports.
pub(crate) fn choose_ports(
    free: &Resources,
    spec: &ServiceSpec,
    instance: InstanceId,
    avoided: Option<&FixedPorts<'_>>,
) -> Option<(Vec<u16>, Vec<u16>)> {
    let unreserved = |name: &str| match free.get(name) {
        Some(Value::Ranges(ranges)) => &ranges[..],
        Some(Value::Scalar(_) | Value::Set(_)) | None => &[],
    };
    let (ranges, on_request) = (unreserved("ports"), unreserved(host_ports::NAME));
    // A TCP and a UDP mapping can share one host port.
    let mut taken = Vec::from_iter(FixedPorts::of(spec).collect::<BTreeSet<u16>>());
    let is_free = |port: u16| {
        let port = u64::from(port);
        ranges
            .iter()
            .chain(on_request)
            .any(|range| (range.begin..=range.end).contains(&port))
    };
    if !taken.iter().all(|port| is_free(*port)) {
        return None;
    }
    let total: u64 = ranges.iter().map(|range| range.end - range.begin + 1).sum();
    // Each instance starts at another offset, so that a released port is not reused immediately.
    let start = instance.number.wrapping_mul(0x9e37_79b9) % total.max(1);
    let all = (0..total).filter_map(|at| nth(ranges, (start + at) % total));
    let is_preferred = |port: &u16| avoided.is_none_or(|it| !it.contains(*port));
    let mut candidates = all.clone().filter(is_preferred).chain(all);
    let mut ports = Vec::with_capacity(spec.ports.len());
    for port in &spec.ports {
        ports.push(match port.outside() {
            Outside::Number(port) => port,
            Outside::Any => {
                let chosen = candidates.find(|port| !taken.contains(port))?;
                taken.push(chosen);
                chosen
            }
            // Without a container port, it listens on the service port.
            Outside::Nothing => networks::inside(port, port.port),
        });
    }
    Some((ports, taken))
}

/// Adds host ports to resources.
pub(crate) fn with_ports(resources: &Resources, ports: &[u16]) -> Option<Resources> {
    let all = ports.iter().map(|port| {
        let number = u64::from(*port);
        let range = Range {
            begin: number,
            end: number,
        };
        Resource::plain("ports", Value::Ranges(vec![range]))
    });
    let mut wanted = Resources::from_list(all).ok()?;
    wanted.add(resources).ok()?;
    Some(wanted)
}

fn nth(ranges: &[Range], mut at: u64) -> Option<u16> {
    for range in ranges {
        let length = range.end - range.begin + 1;
        if at < length {
            return u16::try_from(range.begin + at).ok();
        }
        at -= length;
    }
    None
}

/// The launch of an instance on an agent. That of a site service includes its previous release.
pub(crate) fn launch(
    service: &ServiceId,
    definition: Definition<'_>,
    instance: InstanceId,
    ports: &[u16],
    resources: Resources,
    agent: (AgentId, &AgentInfo),
) -> Option<Launch> {
    fallback::launch(definition, ports, agent.1, |definition, ports| {
        let resources = resources.clone();
        build(service, definition, instance, ports, resources, agent)
    })
}

/// The launch of one definition, without a previous release.
fn build(
    service: &ServiceId,
    definition: Definition<'_>,
    instance: InstanceId,
    ports: &[u16],
    resources: Resources,
    target @ (agent, info): (AgentId, &AgentInfo),
) -> Option<Launch> {
    let mut launch = if definition.spec.is_pod() {
        pods::launch(service, definition, instance, ports, resources, target)?
    } else {
        let host = &info.http.host;
        let mut spec = task_spec(service, definition, instance, ports, resources, host)?;
        check_target::direct_to_host(&mut spec.demands, definition.spec, &info.version);
        Launch::Task {
            agent: AgentName::Id(agent),
            spec: Arc::new(spec),
        }
    };
    docker_rules::annotate(&mut launch, definition, instance.service, agent);
    docker_rules::complete(&mut launch, service, definition);
    Some(launch)
}

fn task_spec(
    service: &ServiceId,
    definition: Definition<'_>,
    instance: InstanceId,
    ports: &[u16],
    resources: Resources,
    host: &Arc<str>,
) -> Option<TaskSpec> {
    let spec = definition.spec;
    let id = instance.task_id(service).ok()?;
    let mut demands = Vec::new();
    if !spec.task.uris.is_empty() {
        demands.push(Demand::Uris(spec.task.uris.clone()));
    }
    demands.extend(spec.task.image.clone().map(Demand::Image));
    demands.extend(
        spec.demands
            .iter()
            .filter(|it| !it.is_for_masters())
            .cloned(),
    );
    demands.extend(spec.restart_demand());
    demands.extend(standby::demand(service, definition, ports));
    demands.extend(networks::demand(spec, ports));
    // Checks run inside the instance's network.
    let inside = networks::container_ports(spec, ports);
    for health in &spec.health {
        demands.push(health_check(health, &inside)?);
    }
    if let Some(own) = &spec.check {
        demands.push(check(own, &inside)?);
    }
    if let Some(readiness) = &spec.readiness {
        demands.push(Demand::Check(Check {
            probe: probe(&readiness.probe, LOOPBACK, &inside)?,
            pace: readiness.pace,
        }));
    }
    let variable = |name: &str, value: &str| (Arc::from(name), Arc::from(value));
    let mut environment = spec.task.context.clone();
    environment.push(variable(
        "MARATHON_APP_VERSION",
        &definition.version.to_string(),
    ));
    environment.push(variable("MESOS_TASK_ID", id.as_str()));
    environment.push((Arc::from("HOST"), Arc::clone(host)));
    environment.extend(definition.index_variable());
    environment.extend(port_variables(spec, ports));
    if shoal_api::container::Settings::among(&spec.demands).image_environment {
        environment.retain(|(name, _)| &**name != "PORT");
    }
    environment.extend(spec.task.environment.iter().cloned());
    Some(TaskSpec {
        id,
        name: Arc::from(name_of(service)),
        resources,
        command: Some(spec.task.command.clone()),
        environment: environment.into(),
        user: spec.task.user.clone(),
        kill_grace: spec.task.kill_grace,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: demands.into(),
    })
}

/// The task name: the path in reverse, as in DNS. Source: Marathon.
fn name_of(service: &ServiceId) -> String {
    let name = service.as_str().trim_start_matches('/').split('/').rev();
    let name: Vec<&str> = name.collect();
    name.join(".")
}

/// The health check of an instance with these container ports.
fn health_check(health: &ServiceHealth, ports: &[u16]) -> Option<Demand> {
    Some(Demand::HealthCheck(HealthCheck {
        probe: probe(&health.probe, health.host, ports)?,
        pace: health.pace,
        grace: health.grace,
        failures: match health.failures {
            0 => u32::MAX,
            failures => failures,
        },
    }))
}

/// The informational check of an instance with these container ports.
pub(super) fn check(check: &ServiceCheck, ports: &[u16]) -> Option<Demand> {
    Some(Demand::Check(Check {
        probe: probe(&check.probe, LOOPBACK, ports)?,
        pace: check.pace,
    }))
}

/// A port name in the form that environment variables use.
pub(super) fn env_name(name: &str) -> String {
    name.to_ascii_uppercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

/// The `PORT*` environment variables. Source: Marathon.
fn port_variables(spec: &ServiceSpec, ports: &[u16]) -> Vec<(Arc<str>, Arc<str>)> {
    let mut variables = Vec::new();
    let mut push = |name: String, value: String| variables.push((name.into(), value.into()));
    let Some(first) = ports.first() else {
        return variables;
    };
    push("PORT".to_owned(), first.to_string());
    let all: Vec<String> = ports.iter().map(u16::to_string).collect();
    push("PORTS".to_owned(), all.join(","));
    for (at, (port, wanted)) in ports.iter().zip(&spec.ports).enumerate() {
        push(format!("PORT{at}"), port.to_string());
        let own = wanted.mapping.as_ref().map(|mapping| mapping.inside);
        let number = match own.unwrap_or(wanted.port) {
            0 => *port,
            number => number,
        };
        push(format!("PORT_{number}"), port.to_string());
        if let Some(name) = &wanted.name {
            push(format!("PORT_{}", env_name(name)), port.to_string());
        }
    }
    variables
}

/// Resolves the port of a probe against the ports of an instance.
fn probe(probe: &ServiceProbe, host: IpAddr, ports: &[u16]) -> Option<Probe> {
    let at = |port: &ProbePort| {
        let number = match port {
            ProbePort::Index(index) => *ports.get(usize::from(*index))?,
            ProbePort::Number(number) => *number,
        };
        Some((host, number).into())
    };
    Some(match probe {
        ServiceProbe::Command(command) => Probe::Command {
            command: command.clone(),
            environment: Vec::new(),
        },
        ServiceProbe::Http { port, path } => Probe::Http {
            to: at(port)?,
            path: Arc::clone(path),
        },
        ServiceProbe::Https { port, path } => Probe::Https {
            to: at(port)?,
            path: Arc::clone(path),
        },
        ServiceProbe::Tcp { port } => Probe::Tcp { to: at(port)? },
    })
}

/// How many of these agents satisfy the constraints of a system service.
pub fn places<'a>(spec: &ServiceSpec, agents: impl IntoIterator<Item = &'a AgentInfo>) -> u32 {
    let spread = Spread::new(&spec.task.constraints);
    let fit = agents.into_iter().filter(|agent| spread.allows(agent));
    u32::try_from(fit.count()).unwrap_or(u32::MAX)
}
