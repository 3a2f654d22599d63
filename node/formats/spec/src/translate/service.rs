//! A service as a Marathon app or pod.

use serde_json::{Value, json};
use shoal_api::extension::Extension;
use shoal_marathon::App;

use super::output::{At, Output, number};
use super::ports::Mode;
use super::{KeyError, Translated, checks, container, extension, messages, policy, ports, volumes};
use crate::defaults::{NO_NETWORK, port_variable};
use crate::model::{Constraint, Container, EnvValue, Instances, Service};

pub(super) fn translate(name: &str, service: &Service) -> Result<Translated, Vec<KeyError>> {
    let (mut out, root) = (Output::default(), At::default());
    let is_pod = service.pod.is_some() || !service.sidecars.is_empty();
    let id = path(&mut out, &root, name);
    out.set(&root, "id", "", id);
    out.set(&root, "role", "role", &service.role);
    policy::labels(&mut out, service);
    let mode = ports::networks(&mut out, &service.network.0);
    let instances = match service.instances {
        Some(Instances::Count(count)) => count,
        Some(Instances::All) => 1,
        None => (service.autoscale.as_ref())
            .and_then(|scale| scale.min)
            .unwrap_or(1),
    };
    match is_pod {
        true => pod(&mut out, service, mode, instances),
        false => app(&mut out, service, mode, instances),
    }
    extension::of_service(&mut out, service);
    let definition = out.finish()?;
    let read = match is_pod {
        true => App::read_named_pod(&definition),
        false => App::read_named(&definition),
    };
    read.map_err(|problem| messages::of_marathon(&out, problem))?;
    Ok(Translated { is_pod, definition })
}

/// The absolute path of a service or a group. Marathon would resolve `..`, so two names could mean one service.
fn path(out: &mut Output, at: &At, name: &str) -> String {
    let name = name.strip_prefix('/').unwrap_or(name);
    if name.split('/').any(|part| matches!(part, "" | "." | "..")) {
        let why = format!("invalid name `{name}`: write one such as `web` or `shop/web`");
        out.refuse(at, "", why);
    }
    format!("/{name}")
}

fn app(out: &mut Output, service: &Service, mode: Mode, instances: u32) {
    let (root, mut own) = (At::default(), service.container());
    out.set(&root, "instances", "instances", instances);
    let mut imply = |name: String, value: String| {
        own.env.entry(name).or_insert(EnvValue::Text(value));
    };
    // Marathon's `PORT_NAME` is the host port, but a task must listen on the container port.
    for (name, port) in &service.ports {
        if let Some(number) = port.container.filter(|number| *number != 0) {
            imply(port_variable(name), number.to_string());
        }
    }
    if mode == Mode::None {
        imply(NO_NETWORK.0.to_owned(), NO_NETWORK.1.to_owned());
        if service.env.contains_key(NO_NETWORK.0) {
            let why = format!("\"none\" sets {}; remove it from `env`", NO_NETWORK.0);
            out.refuse(&root, "network", why);
        }
    }
    container::of_app(out, &own);
    ports::of_app(out, &own.ports, mode);
    checks::of_app(out, service);
    volumes::of_app(out, &own.volumes);
    let constraints = service.constraints.iter().map(Constraint::words);
    out.set(
        &root,
        "constraints",
        "constraints",
        Vec::from_iter(constraints),
    );
    for (index, name) in service.depends_on.iter().enumerate() {
        let at = root.join(&format!("dependencies/{index}"), "depends_on");
        let at = at.item(index);
        let path = path(out, &at, name);
        out.set(&at, "", "", path);
    }
    let roles = &service.resource_roles;
    out.set(&root, "acceptedResourceRoles", "resource_roles", roles);
    policy::scheduling(out, service, &root, &policy::OF_APPS);
}

fn pod(out: &mut Output, service: &Service, mode: Mode, instances: u32) {
    let (root, pod) = (At::default(), service.pod.clone().unwrap_or_default());
    let unsupported = [
        ("ready", service.ready.is_some()),
        ("depends_on", !service.depends_on.is_empty()),
    ];
    out.refuse_any(&root, &unsupported, container::NOT_IN_PODS);
    if mode == Mode::None {
        out.refuse(
            &root,
            "network",
            format!("\"none\" {}", container::NOT_IN_PODS),
        );
    }
    out.set(&root, "scaling/instances", "instances", instances);
    let at = root.join("executorResources", "pod");
    out.set(&at, "cpus", "cpus", pod.cpus.unwrap_or_default());
    out.set(
        &at,
        "mem",
        "memory",
        number(pod.memory.unwrap_or_default().0),
    );
    out.set(&at, "disk", "disk", number(pod.disk.unwrap_or_default().0));
    container::ipc(out, &root.join("", "pod"), pod.ipc, pod.shm_size);

    let main = pod.main.as_deref().unwrap_or(Extension::MAIN);
    let own = Container {
        labels: Default::default(),
        ..service.container()
    };
    let mut all = vec![(root.join("containers/0", ""), &own)];
    out.set(&root, "containers/0/name", "pod.main", main);
    for (name, sidecar) in &service.sidecars {
        let at = root.join(&format!("containers/{}", all.len()), "sidecars");
        let at = at.item(name);
        if name == main {
            let why = format!("`{main}` is the service's own container; rename this sidecar");
            out.refuse(&at, "", why);
        }
        out.set(&at, "name", "", name);
        out.name(&at, "", "");
        all.push((at, sidecar));
    }
    out.name(&root, "containers", "sidecars");
    for (at, one) in &all {
        container::of_pod(out, at, one);
        ports::of_pod(out, at, &one.ports, mode);
        checks::of_pod(out, at, one);
    }
    volumes::of_pod(out, &all);
    pod_scheduling(out, service);
}

fn pod_scheduling(out: &mut Output, service: &Service) {
    let at = At::default().join("scheduling", "");
    let constraints = service.constraints.iter().map(|one| {
        let mut object = json!({ "fieldName": one.field, "operator": one.operator });
        if let Some(value) = &one.value {
            object["value"] = json!(value);
        }
        object
    });
    let constraints: Vec<Value> = constraints.collect();
    out.set(&at, "placement/constraints", "constraints", constraints);
    let roles = &service.resource_roles;
    out.set(
        &at,
        "placement/acceptedResourceRoles",
        "resource_roles",
        roles,
    );
    policy::scheduling(out, service, &at, &policy::OF_PODS);
}
