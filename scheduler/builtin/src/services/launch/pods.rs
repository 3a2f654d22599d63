//! Builds the launch of a pod instance: one task group, under an executor that the agent implements itself.
//!
//! Each container gets the resources that it requests, with their reservation terms. The executor gets the rest,
//! including the volumes, which all containers can share.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::call::{AgentName, Launch};
use shoal_api::executor::Hosted;
use shoal_api::pod::Container;
use shoal_api::service::{ServiceCheck, ServicePort};
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, AgentInfo, InstanceId, Resources, ServiceId, ServiceSpec, TaskId, TaskSpec, Terms,
    host_ports,
};

use super::check_target::direct_to_host;
use super::{Definition, check, env_name, health_check, name_of, networks, standby};
use crate::services::volumes::reservations::is_volume;
use crate::services::{on_their_terms, with_ports};

/// The launch parameters that all containers of an instance share.
struct Instance<'a> {
    service: &'a ServiceId,
    id: InstanceId,
    /// The container ports, in the order of the service's ports.
    inside: Vec<u16>,
    networks: Option<Demand>,
    restart: Option<Demand>,
    /// The environment variables of every container.
    variables: Vec<(Arc<str>, Arc<str>)>,
    /// `PORT_NAME` for each endpoint. Marathon sets these only for apps, so a pod's own variables override them.
    port_variables: Vec<(Arc<str>, Arc<str>)>,
}

/// The task group of an instance. `None` if the pod is invalid, which validation of its definition rules out.
pub(crate) fn launch(
    service: &ServiceId,
    definition: Definition<'_>,
    id: InstanceId,
    ports: &[u16],
    resources: Resources,
    (agent, info): (AgentId, &AgentInfo),
) -> Option<Launch> {
    let spec = definition.spec;
    let executor = id.executor(service).ok()?;
    let variable = |name: &str, value: &str| (Arc::from(name), Arc::from(value));
    let mut variables: Vec<(Arc<str>, Arc<str>)> = vec![
        (Arc::from("HOST"), Arc::clone(&info.http.host)),
        variable("MARATHON_APP_VERSION", &definition.version.to_string()),
        variable("MESOS_EXECUTOR_ID", executor.as_str()),
    ];
    variables.extend(definition.index_variable());
    variables.extend(endpoints(spec, ports));
    let inside = networks::container_ports(spec, ports);
    let port_variables = spec.ports.iter().zip(&inside).filter_map(|(wanted, port)| {
        let name = format!("PORT_{}", env_name(wanted.name.as_deref()?));
        Some(variable(&name, &port.to_string()))
    });
    let instance = Instance {
        service,
        id,
        port_variables: port_variables.collect(),
        inside,
        networks: networks::demand(spec, ports),
        restart: spec.restart_demand(),
        variables,
    };
    let (mut tasks, mut left, mut first) = (Vec::new(), resources, 0);
    for container in spec.containers() {
        let next = first + usize::from(container.ports);
        let held = host_ports_of(spec.ports.get(first..next)?, ports.get(first..next)?);
        let wanted = host_ports::draw(with_ports(&container.task.resources, &held)?, &left)?;
        let own = take(&mut left, &wanted)?;
        let readiness = spec.readiness.as_ref().filter(|_| tasks.is_empty());
        let mut demands = container.demands.clone();
        if let Some(readiness) = readiness {
            let (probe, pace) = (readiness.probe.clone(), readiness.pace);
            demands.push(check(&ServiceCheck { probe, pace }, &instance.inside)?);
        }
        demands.extend(spec.site().cloned().map(Arc::new).map(Demand::Site));
        demands.extend(standby::demand(service, definition, ports));
        let mut task = task(&instance, container, own, demands)?;
        direct_to_host(&mut task.demands, spec, &info.version);
        tasks.push(Arc::new(task));
        first = next;
    }
    let mut rest = take(&mut left, &spec.pod.as_ref()?.overhead)?;
    rest.add(&left).ok()?;
    Some(Launch::Hosted(Box::new(Hosted {
        agent: AgentName::Id(agent),
        role: None,
        executor: Arc::new(executor_spec(executor, &instance, rest)),
        tasks,
        grouped: true,
        denied: None,
    })))
}

/// The executor has no command, because the agent implements it.
fn executor_spec(id: TaskId, instance: &Instance<'_>, resources: Resources) -> TaskSpec {
    TaskSpec {
        id,
        name: Arc::from(name_of(instance.service)),
        resources,
        command: None,
        environment: shoal_api::Environment::default(),
        user: None,
        kill_grace: None,
        unsupported: None,
        raw: Bytes::new(),
        demands: instance.restart.iter().cloned().collect(),
    }
}

/// The host ports among `ports`.
fn host_ports_of(wanted: &[ServicePort], ports: &[u16]) -> Vec<u16> {
    let all = wanted.iter().zip(ports);
    let held = all.filter(|(wanted, _)| wanted.has_host_port());
    held.map(|(_, port)| *port).collect()
}

/// Takes `wanted` from `left`, with its reservation terms. `None` if too little is left.
fn take(left: &mut Resources, wanted: &Resources) -> Option<Resources> {
    let taken = on_their_terms(wanted, &left.filter(|one| !is_volume(one)))?;
    left.subtract(&taken).ok()?;
    let plain = taken.on_terms(|_| Terms::default()).ok()?;
    (plain == *wanted).then_some(taken)
}

/// Where all containers of a pod listen: in their own networks, if they have some, and on their
/// machine. Source: Marathon.
fn endpoints(spec: &ServiceSpec, ports: &[u16]) -> Vec<(Arc<str>, Arc<str>)> {
    let mut variables = Vec::new();
    for (wanted, port) in spec.ports.iter().zip(ports) {
        let Some(name) = wanted.name.as_deref().map(env_name) else {
            continue;
        };
        let mut push = |kind: &str, port: u16| {
            variables.push((format!("{kind}_{name}").into(), port.to_string().into()));
        };
        let inside = networks::inside(wanted, *port);
        push("ENDPOINT", inside);
        if wanted.has_host_port() {
            push("EP_HOST", *port);
        }
        if wanted.mapping.is_some() {
            push("EP_CONTAINER", inside);
        }
    }
    variables
}

/// The task of one container.
fn task(
    instance: &Instance<'_>,
    container: &Container,
    resources: Resources,
    mut demands: Vec<Demand>,
) -> Option<TaskSpec> {
    let template = &container.task;
    let (service, name) = (instance.service, &container.name);
    let id = instance.id.container_task(service, name).ok()?;
    if !template.uris.is_empty() {
        demands.push(Demand::Uris(template.uris.clone()));
    }
    demands.extend(template.image.clone().map(Demand::Image));
    demands.extend(instance.networks.clone());
    demands.extend(instance.restart.clone());
    // Checks run inside the container's network.
    if let Some(health) = &container.health {
        demands.push(health_check(health, &instance.inside)?);
    }
    if let Some(own) = &container.check {
        demands.push(check(own, &instance.inside)?);
    }
    // As in Marathon, the scheduler's variables override those of a pod. An app's own variables override the
    // scheduler's.
    let mut environment = instance.port_variables.clone();
    environment.extend(template.environment.iter().cloned());
    environment.extend(template.context.iter().cloned());
    environment.push((Arc::from("MESOS_TASK_ID"), Arc::from(id.as_str())));
    environment.extend(instance.variables.iter().cloned());
    Some(TaskSpec {
        id,
        name: Arc::from(format!("{name}.{}", name_of(service))),
        resources,
        command: Some(template.command.clone()),
        environment: environment.into(),
        user: template.user.clone(),
        kill_grace: template.kill_grace,
        unsupported: None,
        raw: Bytes::new(),
        demands: demands.into(),
    })
}

#[cfg(test)]
mod tests {

    use shoal_api::network::{Mapping, Network, Outside, Transport};
    use shoal_api::pod::Pod;
    use shoal_api::{Amount, Disk, Reservation, Resource, Role, Timestamp, Value, Volume};

    use super::*;
    use crate::services::tests::sidecars::{in_site, readiness};
    use crate::services::tests::{World, id, spec};

    /// Two containers with a port each.
    fn pod() -> ServiceSpec {
        let mut spec = spec(1, 1);
        let container = |name: &str| Container {
            name: Arc::from(name),
            task: spec.task.clone(),
            ports: 1,
            health: None,
            check: None,
            demands: Vec::new(),
        };
        let containers = vec![container("front-end"), container("back")];
        let mut port = spec.ports[0].clone();
        port.name = Some(Arc::from("admin-ui"));
        spec.ports.push(port);
        spec.task.resources = Resources::parse("cpus:2.1;mem:64").unwrap();
        let overhead = Resources::parse("cpus:0.1").unwrap();
        spec.pod = Some(Box::new(Pod {
            containers,
            overhead,
        }));
        spec
    }

    /// The launch of a pod with these ports and resources.
    fn launched(spec: &ServiceSpec, ports: &[u16], resources: Resources) -> Option<Hosted> {
        let definition = Definition {
            index: Some(0),
            delegation: None,
            volumes: None,
            spec,
            version: Timestamp::default(),
            configured: Timestamp::default(),
        };
        let instance = InstanceId {
            service: 1,
            number: 2,
        };
        let (agent, info) = World::new(1).agents.list.remove(0);
        let (service, place) = (id("/shop/web"), (agent, &info));
        match launch(&service, definition, instance, ports, resources, place)? {
            Launch::Hosted(hosted) => Some(*hosted),
            other => panic!("{other:?}"),
        }
    }

    fn value<'a>(task: &'a TaskSpec, name: &str) -> Option<&'a str> {
        task.environment.first(name)
    }

    #[test]
    fn an_instance_is_one_group_with_all_its_ports() {
        let (spec, ports) = (pod(), [31_000, 31_001]);
        let all = with_ports(&spec.task.resources, &ports).unwrap();
        let hosted = launched(&spec, &ports, all).unwrap();
        assert!(hosted.grouped && hosted.executor.command.is_none());
        assert_eq!(hosted.executor.resources.to_string(), "cpus:0.1");
        let names: Vec<&str> = hosted.tasks.iter().map(|task| &*task.name).collect();
        assert_eq!(names, ["front-end.web.shop", "back.web.shop"]);
        let back = &hosted.tasks[1];
        assert_eq!(
            back.resources.to_string(),
            "cpus:1; mem:32; ports:[31001-31001]"
        );
        assert_eq!(value(back, "ENDPOINT_HTTP"), Some("31000"));
        assert_eq!(value(back, "EP_HOST_ADMIN_UI"), Some("31001"));
        assert_eq!(value(back, "EP_CONTAINER_ADMIN_UI"), None);
        assert_eq!(value(back, "MESOS_TASK_ID"), Some(back.id.as_str()));
        let less = Resources::parse("cpus:2.1;mem:63;ports:[31000-31001]").unwrap();
        assert!(launched(&spec, &ports, less).is_none());
    }

    #[test]
    fn all_containers_are_in_the_site_and_the_first_is_checked_for_readiness() {
        let (mut spec, ports) = (pod(), [31_000, 31_001]);
        spec.readiness = Some(readiness());
        spec.demands = vec![in_site()];
        let all = with_ports(&spec.task.resources, &ports).unwrap();
        let hosted = launched(&spec, &ports, all).unwrap();
        for (task, is_checked) in hosted.tasks.iter().zip([true, false]) {
            assert_eq!(task.check().is_some(), is_checked);
            assert_eq!(task.site(), spec.site());
            assert_eq!(task.site_task().unwrap().ports.len(), 2);
        }
    }

    #[test]
    fn containers_are_in_the_same_networks() {
        let mut spec = pod();
        spec.networks = vec![Network::default()];
        for (at, outside) in [(0, Outside::Any), (1, Outside::Nothing)] {
            spec.ports[at].mapping = Some(Mapping {
                outside,
                inside: 80 + at as u16,
                transports: vec![Transport::Tcp],
                network: None,
            });
        }
        let ports = [31_000, 81];
        let all = with_ports(&spec.task.resources, &ports[..1]).unwrap();
        let hosted = launched(&spec, &ports, all).unwrap();
        let [front, back] = &hosted.tasks[..] else {
            panic!("{hosted:?}");
        };
        assert_eq!(front.networks(), back.networks());
        let leads = &front.networks()[0].ports;
        assert_eq!(
            (leads.len(), leads[0].host, leads[0].container),
            (1, 31_000, 80)
        );
        assert_eq!(back.resources.to_string(), "cpus:1; mem:32");
        for (name, expected) in [
            ("ENDPOINT_HTTP", Some("80")),
            ("EP_HOST_HTTP", Some("31000")),
            ("EP_CONTAINER_HTTP", Some("80")),
            ("ENDPOINT_ADMIN_UI", Some("81")),
            ("PORT_ADMIN_UI", Some("81")),
            ("EP_HOST_ADMIN_UI", None),
        ] {
            assert_eq!(value(back, name), expected, "{name}");
        }
    }

    #[test]
    fn containers_split_the_reservation_and_the_executor_holds_the_volumes() {
        let role = Role::new("shop").unwrap();
        let reserved = Terms {
            reservations: vec![Reservation::fixed(role)],
            ..Terms::default()
        };
        let volume = Volume {
            id: Arc::from("v"),
            principal: None,
            container_path: Arc::from("data"),
            created: 0,
        };
        let kept = Terms {
            disk: Some(Disk {
                source: None,
                volume: Some(volume),
            }),
            ..reserved.clone()
        };
        let spec = pod();
        let own = Resources::parse("cpus:1.5;mem:64").unwrap();
        let mut all = own.on_terms(|_| reserved.clone()).unwrap();
        let disk = Resource::on(Arc::from("disk"), Value::Scalar(Amount(64_000)), kept);
        all.add(&Resources::from_list([disk]).unwrap()).unwrap();
        all.add(&Resources::parse("cpus:0.6;ports:[31000-31001]").unwrap())
            .unwrap();
        let hosted = launched(&spec, &[31_000, 31_001], all.clone()).unwrap();
        let reserved_cpus = |task: &TaskSpec| {
            let reserved = task.resources.filter(|one| one.terms.is_some());
            reserved.scalar("cpus")
        };
        assert_eq!(reserved_cpus(&hosted.tasks[0]), Amount(1000));
        assert_eq!(reserved_cpus(&hosted.tasks[1]), Amount(500));
        assert_eq!(hosted.executor.resources.scalar("disk"), Amount(64_000));
        let mut sum = hosted.executor.resources.clone();
        for task in &hosted.tasks {
            sum.add(&task.resources).unwrap();
        }
        assert_eq!(sum, all, "resources are conserved");
    }
}
