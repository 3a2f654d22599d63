//! Renders pods for Marathon clients: definitions, and the status of instances and containers.
//! Source: Marathon.

use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_api::pod::Container;
use shoal_api::service::{ProbePort, ServiceProbe};
use shoal_api::{InstanceId, Resources, ServiceId, ServiceSpec, TaskState, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::services::{
    ContainerRow, Failure, Fate, HealthRow, InstanceRow, Placed, ServiceRow,
};

use crate::app::{TASK, stored};
use crate::defaults::with_defaults;
use crate::fields::number;
use crate::show::local_volumes;

/// A pod's definition, with its defaults.
pub fn definition(id: &ServiceId, spec: &ServiceSpec, version: Timestamp) -> Map<String, Value> {
    let mut pod = stored(spec);
    pod.remove(Extension::KEY);
    pod.insert("id".to_owned(), json!(id.as_str()));
    pod.insert("version".to_owned(), json!(version.to_string()));
    let scaling = json!({ "kind": "fixed", "instances": spec.instances });
    pod.insert("scaling".to_owned(), scaling);
    with_defaults(pod)
}

/// The status of a pod and of its placed instances.
pub fn status(services: &Services, (id, row): (&ServiceId, &ServiceRow), now: Timestamp) -> Value {
    let all = services.instances_of(row.number);
    let placed = all.filter_map(|(own, one)| instance(services, (id, row), own, one));
    let instances: Vec<Value> = placed.collect();
    let stable = instances.iter().filter(|one| one["status"] == "STABLE");
    let status = match stable.count() >= row.spec.instances as usize {
        true => "STABLE",
        false => "DEGRADED",
    };
    // Timestamps sort chronologically as strings.
    let since = instances
        .iter()
        .filter_map(|one| one["statusSince"].as_str());
    let since = since.max().map_or_else(|| now.to_string(), str::to_owned);
    let failure = row.failure.as_deref();
    let history = failure.and_then(|failure| termination(id, failure));
    json!({
        "id": id.as_str(),
        "spec": definition(id, &row.spec, row.version),
        "status": status,
        "statusSince": since,
        "lastUpdated": now.to_string(),
        "lastChanged": since,
        "instances": instances,
        "terminationHistory": Value::from_iter(history),
    })
}

/// A past definition of a pod, in the form of a status without instances.
pub fn past_status(id: &ServiceId, spec: &ServiceSpec, version: Timestamp) -> Value {
    json!({
        "id": id.as_str(),
        "spec": definition(id, spec, version),
        "status": "TERMINAL",
        "statusSince": version.to_string(),
        "lastUpdated": version.to_string(),
        "lastChanged": version.to_string(),
        "instances": [],
        "terminationHistory": [],
    })
}

/// The last instance that stopped unexpectedly.
fn termination(id: &ServiceId, failure: &Failure) -> Option<Value> {
    let instance = InstanceId::parse(&failure.task)?;
    Some(json!({
        "instanceID": instance.name(id),
        "startedAt": failure.began.to_string(),
        "terminatedAt": failure.at.to_string(),
        "message": &*failure.message,
        "containers": [{
            "containerId": &*failure.task,
            "lastKnownState": failure.state.as_str(),
            "termination": { "message": &*failure.message },
        }],
    }))
}

/// The status of one instance, if it is placed.
pub fn instance(
    services: &Services,
    (id, row): (&ServiceId, &ServiceRow),
    own: InstanceId,
    instance: &InstanceRow,
) -> Option<Value> {
    let placed = instance.placed()?;
    let spec: &ServiceSpec = row.goal.definition(instance.configured);
    let (status, why) = state(placed);
    let since = placed.containers.iter().map(|one| one.since).max();
    let since = since.unwrap_or(placed.staged).to_string();
    let (mut containers, mut first) = (Vec::new(), 0);
    for one in &placed.containers {
        let mut all = spec.containers().iter();
        let known = all.find(|known| known.name == one.name);
        let next = first + known.map_or(0, |known| usize::from(known.ports));
        let endpoints = (first..next).filter_map(|at| endpoint((spec, placed), (known, one), at));
        let mut shown = container((id, own), one, known);
        shown["endpoints"] = endpoints.collect();
        containers.push(shown);
        first = next;
    }
    let mut shown = json!({
        "id": own.name(id),
        "status": status,
        "statusSince": since,
        "conditions": [],
        "agentHostname": &*placed.host,
        "agentId": placed.agent.to_string(),
        "resources": amounts(&spec.task.resources),
        "networks": networks(spec, placed),
        "containers": containers,
        "specReference": format!("/v2/pods{id}::versions/{}", instance.version),
        "localVolumes": local_volumes(services, (id, row), own),
        "lastUpdated": since,
        "lastChanged": since,
        "role": spec.holding.role.as_str(),
    });
    if let Some(why) = why {
        shown["message"] = json!(why);
    }
    Some(shown)
}

/// The addresses of an instance: those in its networks, or else its host's.
fn networks(spec: &ServiceSpec, placed: &Placed) -> Value {
    if spec.networks.is_empty() {
        return json!([{ "addresses": [&*placed.host] }]);
    }
    let all = placed.networks.iter().map(|network| {
        let addresses = network.addresses.iter().map(ToString::to_string);
        json!({ "name": &*network.name, "addresses": addresses.collect::<Vec<String>>() })
    });
    all.collect()
}

/// The status of an instance, and the reason if it is degraded. Source: Marathon.
fn state(placed: &Placed) -> (&'static str, Option<&'static str>) {
    match placed.state {
        TaskState::Unreachable => ("DEGRADED", Some("pod instance has become unreachable")),
        _ if placed.fate == Fate::Ends => ("TERMINAL", None),
        TaskState::Staging | TaskState::Starting => ("STAGING", None),
        TaskState::Running if placed.checked && placed.healthy != Some(true) => {
            ("DEGRADED", Some("at least one container is not healthy"))
        }
        TaskState::Running => ("STABLE", None),
        TaskState::Killing
        | TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Error
        | TaskState::Lost
        | TaskState::Dropped
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => ("TERMINAL", None),
    }
}

fn container(
    (id, own): (&ServiceId, InstanceId),
    row: &ContainerRow,
    known: Option<&Container>,
) -> Value {
    let since = row.since.to_string();
    let mut shown = json!({
        "name": &*row.name,
        "status": row.state.as_str(),
        "statusSince": since,
        "containerId": format!("{}.{}.1", own.name(id), row.name),
        "lastUpdated": since,
        "lastChanged": since,
    });
    if !row.message.is_empty() {
        shown["message"] = json!(&*row.message);
    }
    if row.state.is_terminal() {
        shown["termination"] = json!({ "message": &*row.message });
    } else if let Some(known) = known {
        shown["resources"] = amounts(&known.task.resources);
    }
    // A container has no health before it has started.
    let health = row.health.as_ref().filter(|_| row.started.is_some());
    shown["conditions"] = Value::from_iter(health.map(|health| condition(row, health)));
    shown
}

fn condition(row: &ContainerRow, health: &HealthRow) -> Value {
    let changed = match row.healthy {
        Some(true) => health.last_good,
        Some(false) => health.last_bad,
        None => None,
    };
    let changed = changed.unwrap_or(row.since).to_string();
    json!({
        "name": "healthy",
        "value": (row.healthy == Some(true)).to_string(),
        "reason": match row.healthy {
            Some(_) => "health-reported-by-mesos",
            None => "health-unreported-by-mesos",
        },
        "lastChanged": changed,
        "lastUpdated": changed,
    })
}

/// The endpoint at index `at` of an instance. It has the container's health if the health check
/// uses this port.
fn endpoint(
    (spec, placed): (&ServiceSpec, &Placed),
    (known, row): (Option<&Container>, &ContainerRow),
    at: usize,
) -> Option<Value> {
    let (port, own) = (spec.ports.get(at)?, placed.ports.get(at)?);
    let mut shown = json!({ "name": port.name.as_deref() });
    if port.has_host_port() {
        shown["allocatedHostPort"] = json!(own);
    }
    let health = known.and_then(|known| known.health.as_ref());
    let looked_at = health.and_then(|health| match &health.probe {
        ServiceProbe::Http { port, .. }
        | ServiceProbe::Https { port, .. }
        | ServiceProbe::Tcp { port } => Some(*port),
        ServiceProbe::Command(_) => None,
    });
    let is_it = looked_at == Some(ProbePort::Index(at as u16));
    if let Some(healthy) = row.healthy.filter(|_| is_it) {
        shown["healthy"] = json!(healthy);
    }
    Some(shown)
}

/// All four resources, including those that are 0. Source: Marathon.
fn amounts(resources: &Resources) -> Value {
    let amounts = TASK.iter().map(|(name, _, _)| {
        let amount = resources.scalar(name).as_f64();
        ((*name).to_owned(), number(amount))
    });
    Value::Object(amounts.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::check::Findings;
    use shoal_api::network::Joined;
    use shoal_api::{AgentId, Instant, Origin};
    use shoal_builtin::ServicesCommand;
    use shoal_builtin::services::{Claim, Moment, Others, Seen, ServiceChange, Wanted};

    use super::*;
    use crate::App;

    fn pod() -> Value {
        json!({ "id": "/web", "containers": [
            { "name": "one", "exec": { "command": { "shell": "a" } }, "resources": {} },
            {
                "name": "two", "exec": { "command": { "shell": "b" } }, "resources": { "mem": 32 },
                "endpoints": [{ "name": "http" }],
                "healthCheck": { "tcp": { "endpoint": "http" } },
            },
        ]})
    }

    /// The status of a pod whose one instance runs in these networks.
    fn running(pod: &Value, networks: &[Joined]) -> Value {
        let app = App::read_named_pod(pod.as_object().unwrap()).unwrap();
        let (id, mut services, mut out) = (app.id.clone(), Services::default(), Vec::new());
        let (now, has_home) = (
            Moment::new(Instant::ZERO, Timestamp::from_nanos(1_000_000_000)),
            app.spec.is_resident(),
        );
        let change = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service: app.id,
                known: None,
                wanted: Wanted::Spec(Box::new(app.spec)),
            }],
            groups: Vec::new(),
            others: Others::Respect,
        };
        services
            .apply(now.without_agents(), change, &mut out)
            .unwrap();
        let shown = |services: &Services| {
            let row = services.service(&id).unwrap();
            status(services, (&id, row), now.wall)
        };
        assert_eq!(shown(&services)["instances"], json!([]));
        let number = services.service(&id).unwrap().number;
        let (instance, _) = services.instances_of(number).next().unwrap();
        let agent = AgentId {
            origin: Origin(1),
            number: 0,
        };
        let claim = Claim {
            instance,
            ports: vec![31_000],
            home: has_home.then_some(instance),
        };
        services.placed(&claim, agent, &Arc::from("10.0.0.1"), now, &mut out);
        for name in ["one", "two"] {
            let task = instance.container_task(&id, name).unwrap();
            let seen = Seen {
                reason: None,
                task: &Arc::from(task.as_str()),
                state: TaskState::Running,
                findings: Findings {
                    healthy: (name == "two").then_some(true),
                    check: None,
                },
                message: &Arc::from(""),
                networks,
            };
            services.observe(instance, &seen, now, &mut out);
        }
        shown(&services)
    }

    #[test]
    fn an_instance_is_shown_with_its_containers() {
        let pod = running(&pod(), &[]);
        assert_eq!(
            (&pod["status"], &pod["spec"]["scaling"]["instances"]),
            (&json!("STABLE"), &json!(1))
        );
        let one = &pod["instances"][0];
        assert_eq!(one["resources"]["mem"], 192);
        assert_eq!(one["networks"], json!([{ "addresses": ["10.0.0.1"] }]));
        assert_eq!(
            (&one["role"], &one["localVolumes"]),
            (&json!("*"), &json!([]))
        );
        let two = &one["containers"][1];
        assert_eq!(
            (&two["name"], &two["status"]),
            (&json!("two"), &json!("TASK_RUNNING"))
        );
        let endpoint = json!([{ "name": "http", "allocatedHostPort": 31_000, "healthy": true }]);
        assert_eq!(two["endpoints"], endpoint);
        assert_eq!(two["conditions"][0]["value"], "true");
        assert_eq!(one["containers"][0]["conditions"], json!([]));
    }

    #[test]
    fn what_an_instance_has_for_itself_is_shown() {
        let mut pod = pod();
        pod["networks"] = json!([{ "mode": "container/bridge" }]);
        pod["volumes"] = json!([{ "name": "data", "persistent": { "size": 1 } }]);
        pod["containers"][0]["volumeMounts"] = json!([{ "name": "data", "mountPath": "in" }]);
        pod["containers"][1]["endpoints"][0]["containerPort"] = json!(80);
        let joined = Joined {
            name: Arc::from("mesos-bridge"),
            addresses: vec![[10, 9, 0, 2].into()],
            ports: Vec::new(),
            is_local: true,
        };
        let shown = running(&pod, &[joined]);
        let one = &shown["instances"][0];
        let network = json!([{ "name": "mesos-bridge", "addresses": ["10.9.0.2"] }]);
        assert_eq!(one["networks"], network);
        assert_eq!(one["localVolumes"][0]["containerPath"], "data");
        assert_eq!(one["role"], "marathon");
        let endpoint = &one["containers"][1]["endpoints"][0];
        assert_eq!(endpoint["allocatedHostPort"], 31_000);
    }
}
