//! One container, as the fields of an app or as a container of a pod.

use serde_json::{Value, json};
use shoal_document::sparse::merged;
use shoal_workload::defaults::{CPUS, HEALTH_FAILURES, HEALTH_GRACE, MEMORY};
use shoal_workload::model::{
    Check, Command, Container, EnvValue, Health, Image, Ipc, Limit, NetworkMode, Port, PortRef,
    Protocol, Pull, Ready, Runtime, Short, Size,
};

use super::policy::seconds;
use crate::fields::number;

pub(super) fn of_app(own: &Container, mode: NetworkMode) -> Value {
    let mut app = json!({
        "container": { "linuxInfo": linux(own) },
        "taskKillGracePeriodSeconds": own.kill_timeout.map(seconds),
        "healthChecks": Value::from_iter(own.health.0.iter().filter(|it| !it.image).map(|it| app_health(own, it))),
        "check": own.check.as_ref().map(|it| nested(it, app_port(own, it))),
    });
    match own.command_line() {
        Command::Shell(line) => app["cmd"] = line.into(),
        Command::Exec(words) => app["args"] = words.into(),
    }
    if let Some(Short(image)) = &own.image {
        let is_mesos = image.runtime == Some(Runtime::Mesos);
        app["container"]["type"] = json!(if is_mesos { "MESOS" } else { "DOCKER" });
        app["container"]["docker"] = json!({
            "image": image.name,
            "forcePullImage": image.pull == Some(Pull::Always),
            "privileged": image.privileged,
            "parameters": Value::from_iter(image.options().map(|(key, value)| json!({ "key": key, "value": value }))),
            "pullConfig": pull_config(image),
        });
    }
    let has_fixed = own.ports.values().any(|port| port.host_port() > Some(0));
    let ports = own.ordered_ports().into_iter().map(|(name, own)| {
        let numbers = match mode.is_mapped() {
            true => json!({ "hostPort": own.host_port(), "servicePort": own.service_port }),
            false => json!({ "port": if has_fixed { own.host_port() } else { own.service_port } }),
        };
        merged(port(name, own, mode), numbers)
    });
    if mode.is_mapped() {
        app["container"]["portMappings"] = ports.collect();
    } else {
        app["portDefinitions"] = ports.collect();
        app["requirePorts"] = json!(has_fixed.then_some(true));
    }
    merged(merged(app, resources(own)), shared(own, "env", "fetch"))
}

pub(super) fn of_pod(name: &str, own: &Container, mode: NetworkMode) -> Value {
    let image = own.image.as_ref().map(|image| &image.0);
    let endpoints = own.ordered_ports().into_iter().map(|(name, own)| {
        let protocols = Value::from_iter(Protocol::names(own.protocol).split(','));
        merged(
            port(name, own, mode),
            json!({ "protocol": protocols, "hostPort": own.host_port() }),
        )
    });
    let check = |it: &Check| {
        nested(
            it,
            json!({ "endpoint": own.checked_port(it).map(|(_, name)| name) }),
        )
    };
    let container = json!({
        "name": name,
        "exec": {
            "command": command(&own.command_line()),
            "overrideEntrypoint": image.and_then(|it| it.override_entrypoint.then_some(true)),
        },
        "image": image.map(|image| json!({
            "kind": "DOCKER",
            "id": image.name,
            "forcePull": (image.pull == Some(Pull::Always)).then_some(true),
            "pullConfig": pull_config(image),
        })),
        "resources": resources(own),
        "linuxInfo": linux(own),
        "labels": own.labels,
        "lifecycle": { "killGracePeriodSeconds": own.kill_timeout.map(seconds) },
        "endpoints": Value::from_iter(endpoints),
        "healthCheck": own.health.0.iter().find(|it| !it.image).map(|it| merged(check(&it.into()), tolerance(it))),
        "check": own.check.as_ref().map(check),
    });
    merged(container, shared(own, "environment", "artifacts"))
}

fn command(command: &Command) -> Value {
    match command {
        Command::Shell(line) => json!({ "shell": line }),
        Command::Exec(words) => json!({ "argv": words }),
    }
}

fn pull_config(image: &Image) -> Value {
    json!({ "secret": image.auth_secret.as_ref().map(|it| it.trim_start_matches('/')) })
}

fn resources(own: &Container) -> Value {
    json!({
        "cpus": own.cpus.unwrap_or(CPUS),
        "mem": number(own.memory.unwrap_or(MEMORY).0),
        "disk": own.disk.map(|disk| number(disk.0)),
        "gpus": own.gpus,
    })
}

/// The fields that have one form in apps and pods, apart from the two names.
fn shared(own: &Container, env: &str, fetch: &str) -> Value {
    let memory = own.limits.memory.map(|limit| match limit {
        Limit::At(size) => number(size.0),
        Limit::Unlimited => json!("unlimited"),
    });
    let variables = own.env.iter().map(|(name, value)| match value {
        EnvValue::Text(text) => (name, json!(text)),
        EnvValue::Secret(from) => (
            name,
            json!({ "secret": from.secret.trim_start_matches('/') }),
        ),
    });
    let downloads = own.fetch.iter().map(|Short(it)| {
        json!({
            "uri": it.url, "destPath": it.path, "extract": it.extract != Some(false),
            "executable": it.executable, "cache": it.cache,
        })
    });
    json!({
        "user": own.user,
        "tty": own.tty.then_some(true),
        "resourceLimits": { "cpus": own.limits.cpus, "mem": memory },
        env: Value::from_iter(variables),
        fetch: Value::from_iter(downloads),
    })
}

fn linux(own: &Container) -> Value {
    let seccomp = own.seccomp.as_deref().map(|profile| match profile {
        "unconfined" => json!({ "unconfined": true }),
        name => json!({ "profileName": name }),
    });
    json!({ "seccomp": seccomp, "ipcInfo": ipc(own.ipc, own.shm_size) })
}

pub(super) fn ipc(ipc: Option<Ipc>, shm_size: Option<Size>) -> Value {
    let mode = ipc.or(shm_size.map(|_| Ipc::Private)).map(|ipc| match ipc {
        Ipc::Private => "PRIVATE",
        Ipc::Shared => "SHARE_PARENT",
    });
    json!({ "mode": mode, "shmSize": shm_size.map(|size| size.0 as u64) })
}

fn port(name: &str, own: &Port, mode: NetworkMode) -> Value {
    json!({
        "name": name,
        "labels": own.labels,
        "protocol": Protocol::names(own.protocol),
        "containerPort": mode.is_mapped().then(|| own.container.unwrap_or(0)),
        "networkNames": own.network.as_slice(),
    })
}

fn pace(check: &Check) -> Value {
    json!({
        "intervalSeconds": seconds(check.interval()),
        "timeoutSeconds": seconds(check.timeout()),
        "delaySeconds": seconds(check.delay()),
    })
}

fn scheme(check: &Check) -> &'static str {
    if check.tls { "HTTPS" } else { "HTTP" }
}

fn tolerance(health: &Health) -> Value {
    json!({
        "gracePeriodSeconds": seconds(health.grace.unwrap_or(HEALTH_GRACE)),
        "maxConsecutiveFailures": health.failures.unwrap_or(HEALTH_FAILURES),
    })
}

fn app_port(own: &Container, check: &Check) -> Value {
    match check.port {
        Some(PortRef::Number(number)) => json!({ "port": number }),
        Some(PortRef::Name(_)) | None => {
            json!({ "portIndex": own.checked_port(check).map(|it| it.0) })
        }
    }
}

fn app_health(own: &Container, health: &Health) -> Value {
    let check = Check::from(health);
    let protocol = if check.tcp { "TCP" } else { scheme(&check) };
    let mut probe = match &check.command {
        Some(line) => json!({ "protocol": "COMMAND", "command": { "value": line } }),
        None => merged(
            app_port(own, &check),
            json!({ "protocol": protocol, "path": check.http }),
        ),
    };
    probe["ipProtocol"] = json!(health.ipv6.then_some("IPv6"));
    merged(merged(probe, pace(&check)), tolerance(health))
}

/// A check in the form that has one of the objects `http`, `tcp` and `exec`.
fn nested(check: &Check, port: Value) -> Value {
    let probe = match (&check.command, &check.http) {
        (Some(own), _) => json!({ "exec": { "command": command(own) } }),
        (None, Some(path)) => {
            json!({ "http": merged(port, json!({ "path": path, "scheme": scheme(check) })) })
        }
        (None, None) => json!({ "tcp": port }),
    };
    merged(probe, pace(check))
}

pub(super) fn readiness(own: &Container, ready: &Ready) -> Value {
    let check = Check::from(ready);
    let probe = json!({
        "protocol": scheme(&check),
        "path": check.http,
        "portName": own.checked_port(&check).map(|(_, name)| name),
        "httpStatusCodesForReady": ready.statuses,
    });
    merged(probe, pace(&check))
}
