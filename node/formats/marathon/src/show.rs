//! Renders services for Marathon clients. It writes only keys that marathon-python knows, because
//! that client fails on any other. Source: Marathon.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Map, Value, json};
use shoal_api::check::Found;
use shoal_api::extension::Extension;
use shoal_api::network::Joined;
use shoal_api::service::{DeploymentId, uuid};
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::services::{
    Action, ActionKind, DeploymentRow, Failure, HealthRow, InstanceRow, Placed, ServiceRow,
    volume_id,
};

use crate::app::stored;
use crate::defaults::{show_ports, with_defaults};
use crate::task_stats::{Counts, task_stats};

/// The optional parts of an app's response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Embed {
    /// Its tasks.
    pub tasks: bool,
    /// Its last failed task.
    pub failure: bool,
    /// The results of its readiness checks, during a deployment.
    pub readiness: bool,
    /// Its `taskStats`, with lifetimes up to this time.
    pub stats: Option<Timestamp>,
}

impl Embed {
    /// Parses the `embed` parameters of a query, ignoring prefixes such as `apps.`.
    pub fn parse<'a>(names: impl IntoIterator<Item = &'a str>, now: Timestamp) -> Embed {
        let mut embed = Embed::default();
        for name in names {
            match name.rsplit('.').next().unwrap_or_default() {
                "tasks" => embed.tasks = true,
                "lastTaskFailure" => embed.failure = true,
                "readiness" => embed.readiness = true,
                "taskStats" => embed.stats = Some(now),
                "failures" => (embed.tasks, embed.failure) = (true, true),
                _ => {}
            }
        }
        embed
    }

    /// Everything but the statistics.
    pub const ALL: Embed = Embed {
        tasks: true,
        failure: true,
        readiness: true,
        stats: None,
    };
}

/// An app's definition, with its service ports.
pub fn definition(id: &ServiceId, spec: &ServiceSpec, version: Timestamp) -> Map<String, Value> {
    let mut app = stored(spec);
    app.remove(Extension::KEY);
    app.insert("id".to_owned(), json!(id.as_str()));
    app.insert("instances".to_owned(), json!(spec.instances));
    app.insert("version".to_owned(), json!(version.to_string()));
    show_ports(&mut app, spec);
    with_defaults(app)
}

/// One version of an app, without its status.
pub fn version(
    id: &ServiceId,
    spec: &ServiceSpec,
    version: Timestamp,
    scaled: Timestamp,
    configured: Timestamp,
) -> Value {
    let mut app = definition(id, spec, version);
    app.insert("versionInfo".to_owned(), version_info(scaled, configured));
    Value::Object(app)
}

fn version_info(scaled: Timestamp, configured: Timestamp) -> Value {
    json!({
        "lastScalingAt": scaled.to_string(),
        "lastConfigChangeAt": configured.to_string(),
    })
}

/// The deployment to report for each app. That is the newest, because each starts after its
/// predecessor has ended.
#[derive(Clone, Debug)]
pub struct Deploying<'a>(BTreeMap<&'a ServiceId, DeploymentId>);

impl Deploying<'_> {
    /// Finds the deployments of all apps.
    pub fn of(services: &Services) -> Deploying<'_> {
        let mut newest = BTreeMap::new();
        for (id, row) in services.deployments() {
            for action in row.steps.iter().flatten() {
                newest.insert(&action.service, id);
            }
        }
        Deploying(newest)
    }
}

/// An app's definition and its status.
pub fn app(
    services: &Services,
    deploying: &Deploying<'_>,
    (id, row): (&ServiceId, &ServiceRow),
    embed: Embed,
) -> Value {
    let mut app = definition(id, &row.spec, row.version);
    let mut put = |key: &str, value: Value| drop(app.insert(key.to_owned(), value));
    put("versionInfo", version_info(row.scaled, row.configured));
    let instances = services.instances_of(row.number);
    let counts = Counts::of(instances.filter_map(|(_, row)| row.placed()));
    put("tasksStaged", json!(counts.staged));
    put("tasksRunning", json!(counts.running));
    put("tasksHealthy", json!(counts.healthy));
    put("tasksUnhealthy", json!(counts.unhealthy));
    if let Some(now) = embed.stats {
        put("taskStats", task_stats(services, row, now));
    }
    let deployment = deploying.0.get(id);
    let shown = deployment.map(|id| json!({ "id": id.to_string() }));
    put("deployments", Value::from_iter(shown));
    if embed.readiness {
        let found = deployment.map(|_| readiness(services, id, row));
        put("readinessCheckResults", json!(found.unwrap_or_default()));
    }
    if embed.tasks {
        put("tasks", Value::from(tasks(services, id, row)));
    }
    if let Some(failure) = row.failure.as_ref().filter(|_| embed.failure) {
        put("lastTaskFailure", last_failure(id, failure));
    }
    Value::Object(app)
}

fn last_failure(id: &ServiceId, failure: &Failure) -> Value {
    json!({
        "appId": id.as_str(),
        "host": &*failure.host,
        "message": &*failure.message,
        "slaveId": failure.agent.as_ref().map(AgentId::to_string),
        "state": failure.state.as_str(),
        "taskId": &*failure.task,
        "timestamp": failure.at.to_string(),
        "version": failure.version.to_string(),
    })
}

/// Which of an app's newest instances have been ready. Source: Marathon.
fn readiness(services: &Services, id: &ServiceId, row: &ServiceRow) -> Vec<Value> {
    if row.goal.spec.readiness.is_none() {
        return Vec::new();
    }
    let kept = stored(&row.goal.spec);
    let name = kept
        .get("readinessChecks")
        .and_then(|checks| checks[0]["name"].as_str());
    let instances = services.instances_of(row.number);
    let new = instances.filter(|(_, one)| one.configured == row.goal.configured);
    let placed = new.filter_map(|(own, one)| Some((own, one.placed()?)));
    let found = placed.map(|(own, placed)| {
        json!({
            "name": name.unwrap_or("readinessCheck"),
            "taskId": format!("{}._app.1", own.name(id)),
            "ready": placed.ready,
        })
    });
    found.collect()
}

/// The tasks of an app that are placed on an agent.
pub fn tasks(services: &Services, id: &ServiceId, row: &ServiceRow) -> Vec<Value> {
    let instances = services.instances_of(row.number);
    let placed = instances.filter_map(|(own, instance)| {
        let placed = instance.placed()?;
        Some(task(services, (id, row), own, instance, placed))
    });
    placed.collect()
}

/// One task.
pub fn task(
    services: &Services,
    (id, row): (&ServiceId, &ServiceRow),
    own: InstanceId,
    instance: &InstanceRow,
    placed: &Placed,
) -> Value {
    // An instance of an older version may still have sidecars.
    let main = placed.containers.first().map_or("_app", |one| &one.name);
    let name = format!("{}.{main}.1", own.name(id));
    let mut task = json!({
        "id": name,
        "appId": id.as_str(),
        "host": &*placed.host,
        "ports": placed.machine_ports(&row.spec),
        "servicePorts": row.spec.ports.iter().map(|port| port.port).collect::<Vec<u16>>(),
        "slaveId": placed.agent.to_string(),
        "state": placed.state.as_str(),
        "stagedAt": placed.staged.to_string(),
        "version": instance.version.to_string(),
        "ipAddresses": addresses(&placed.host, &placed.networks),
        "healthCheckResults": [],
        "localVolumes": local_volumes(services, (id, row), own),
        "role": row.spec.holding.role.as_str(),
    });
    if let Some(started) = placed.started {
        task["startedAt"] = json!(started.to_string());
    }
    if placed.checked {
        // Only the combined result is known, so each health check reports it.
        let mut result = health(services.instances.health(own));
        result["alive"] = json!(placed.healthy == Some(true));
        result["instanceId"] = json!(own.name(id));
        let checks = row.goal.definition(instance.configured).health.iter();
        task["healthCheckResults"] = checks.map(|_| result.clone()).collect();
    }
    if let Some(found) = placed.found {
        task["checkResult"] = check_result(found);
    }
    task
}

/// The persistent volumes of a task, with their ids on its agent. Source: Marathon.
pub(crate) fn local_volumes(
    services: &Services,
    (id, row): (&ServiceId, &ServiceRow),
    own: InstanceId,
) -> Value {
    let volumes = &row.spec.holding.volumes;
    let home = services
        .volumes
        .home_of(own)
        .filter(|_| !volumes.is_empty());
    let all = home.into_iter().flat_map(|home| {
        volumes.iter().enumerate().map(move |(at, volume)| {
            json!({
                "runSpecId": id.as_str(),
                "containerPath": &*volume.path,
                "uuid": uuid(home.service, home.number),
                "persistenceId": volume_id(home, at),
            })
        })
    });
    all.collect()
}

/// The results of health checks. An agent reports a success only after failures.
fn health(row: Option<&HealthRow>) -> Value {
    let Some(row) = row else {
        return json!({ "consecutiveFailures": 0 });
    };
    let mut result = json!({ "consecutiveFailures": row.failures });
    for (key, at) in [
        ("firstSuccess", row.first_good),
        ("lastSuccess", row.last_good),
        ("lastFailure", row.last_bad),
    ] {
        if let Some(at) = at {
            result[key] = json!(at.to_string());
        }
    }
    if row.last_bad.is_some() {
        result["lastFailureCause"] = json!(&*row.cause);
    }
    result
}

/// The result of a check. A value that is not known yet is omitted. Source: Marathon.
fn check_result(found: Found) -> Value {
    match found {
        Found::Command(Some(code)) => json!({ "command": { "exitCode": code } }),
        Found::Http(Some(status)) => json!({ "http": { "statusCode": status } }),
        Found::Tcp(Some(taken)) => json!({ "tcp": { "succeeded": taken } }),
        Found::Command(None) | Found::Http(None) | Found::Tcp(None) => json!({}),
    }
}

/// The addresses of a task in its networks, or else its host's name if that is an IP address.
pub fn addresses(host: &str, networks: &[Joined]) -> Value {
    let own = networks.iter().flat_map(|network| &network.addresses);
    let machine = host.parse::<IpAddr>().ok();
    let machine = machine.filter(|_| networks.is_empty());
    let all = own.copied().chain(machine).map(|address| {
        let protocol = if address.is_ipv4() { "IPv4" } else { "IPv6" };
        json!({ "ipAddress": address.to_string(), "protocol": protocol })
    });
    all.collect()
}

/// An action with the app or the pod that it is for.
fn shown_action(action: &Action) -> Value {
    let verb = match action.kind {
        ActionKind::Start => "Start",
        ActionKind::Stop => "Stop",
        ActionKind::Scale => "Scale",
        ActionKind::Restart => "Restart",
    };
    let id = action.service.as_str();
    match action.pod {
        true => json!({ "action": format!("{verb}Pod"), "pod": id }),
        false => json!({ "action": format!("{verb}Application"), "app": id }),
    }
}

/// The steps of a deployment.
pub fn steps(steps: &[Vec<Action>]) -> Value {
    let step = |step: &Vec<Action>| {
        let actions: Vec<Value> = step.iter().map(shown_action).collect();
        json!({ "actions": actions })
    };
    steps.iter().map(step).collect()
}

/// One deployment.
pub fn deployment(services: &Services, id: DeploymentId, row: &DeploymentRow) -> Value {
    let total = row.steps.len();
    // A finished deployment is reported at its last step.
    let current = (row.current as usize + 1).min(total.max(1));
    let under_way = row.steps.get(current - 1).into_iter().flatten();
    let under_way = under_way.map(|action| {
        let service = services.service(&action.service);
        let service = service.filter(|service| service.number == action.number);
        let found = service.map(|service| readiness(services, &action.service, service));
        let mut shown = shown_action(action);
        shown["readinessCheckResults"] = json!(found.unwrap_or_default());
        shown
    });
    let (mut apps, mut pods) = (Vec::new(), Vec::new());
    for (id, before) in &row.before {
        let now = services.service(id).map(|row| &row.spec);
        let spec = now.or(before.as_ref());
        match spec.is_some_and(|spec| spec.is_pod()) {
            true => pods.push(id.as_str()),
            false => apps.push(id.as_str()),
        }
    }
    json!({
        "id": id.to_string(),
        "version": row.version.to_string(),
        "affectedApps": apps,
        "affectedPods": pods,
        "steps": steps(&row.steps),
        "currentActions": under_way.collect::<Vec<_>>(),
        "currentStep": current,
        "totalSteps": total,
    })
}
