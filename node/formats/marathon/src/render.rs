//! Renders a native service as a Marathon app or pod: for Marathon's API, and for the ledger below format level 3.
//!
//! Release 0.2.0 stored this JSON and hashed it to decide on restarts, so the output for its keys must never change. Keys
//! that Marathon's format lacks are omitted.

mod container;
mod policy;

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_document::sparse::{merged, pruned};
use shoal_workload::model::{Constraint, Container, NetworkMode, Service, Short, Volume};

use crate::fields::number;

/// The app or pod for a valid service.
pub fn render(name: &str, service: &Service) -> Map<String, Value> {
    let service = &*service.with_implied_network();
    let (main, mode) = (
        service.main_container(),
        NetworkMode::of(&service.network.0),
    );
    let all = Vec::from_iter([&main].into_iter().chain(service.sidecars.values()));
    let networks = service.network.0.iter().map(|Short(one)| match mode {
        NetworkMode::Host | NetworkMode::None => json!({ "mode": "host" }),
        NetworkMode::Bridge => json!({ "mode": "container/bridge", "labels": one.labels }),
        NetworkMode::Cni => json!({ "mode": "container", "name": one.name, "labels": one.labels }),
    });
    let secrets = all.iter().flat_map(|one| one.secrets());
    let common = json!({
        "id": absolute(name),
        "role": service.role,
        "labels": merged(json!(service.labels), policy::labels(service)),
        "networks": Value::from_iter(networks),
        "secrets": Value::from_iter(secrets.map(|name| (name, json!({ "source": name })))),
    });
    let own = if service.is_pod() {
        pod(service, &all, mode)
    } else {
        app(service, &main, mode)
    };
    let mut out = pruned(merged(common, own));
    // Without the list, Marathon adds a port.
    if !service.is_pod() && main.ports.is_empty() {
        match mode.is_mapped() {
            true => out.entry("container").or_insert(Value::Null)["portMappings"] = json!([]),
            false => _ = out.insert("portDefinitions".to_owned(), json!([])),
        }
    }
    // Even an empty extension marks the service as native, so that a changed secret restarts it.
    let extension = service.extension();
    if extension != Extension::default() || out.contains_key("secrets") {
        out.insert(Extension::KEY.to_owned(), json!(extension));
    }
    out
}

fn absolute(name: &str) -> String {
    format!("/{}", name.strip_prefix('/').unwrap_or(name))
}

fn app(service: &Service, main: &Container, mode: NetworkMode) -> Value {
    let mut app = merged(
        container::of_app(main, mode),
        json!({
            "instances": service.count(),
            "readinessChecks": service.ready.as_ref().map(|it| [container::readiness(main, it)]),
            "constraints": Value::from_iter(service.constraints.iter().map(Constraint::words)),
            "dependencies": Value::from_iter(service.depends_on.iter().map(|it| absolute(&it.replace('_', "/")))),
            "acceptedResourceRoles": service.resource_roles,
            "upgradeStrategy": policy::upgrade(service),
            "backoffSeconds": service.backoff.delay.map(policy::seconds),
            "backoffFactor": service.backoff.factor,
            "maxLaunchDelaySeconds": service.backoff.max_delay.map(policy::seconds),
        }),
    );
    let mut volumes = Vec::new();
    for volume in &main.volumes {
        let mode = if volume.read_only { "RO" } else { "RW" };
        let mut mount =
            json!({ "containerPath": volume.path, "hostPath": volume.host, "mode": mode });
        if let Some(name) = &volume.secret {
            mount = json!({ "containerPath": volume.path, "secret": name.trim_start_matches('/') });
        } else if volume.size.is_none() || volume.is_direct() {
            mount["persistent"] = persistent(volume);
        } else {
            // A persistent volume is a directory in the sandbox. A second entry mounts that directory at the path.
            volumes
                .push(json!({ "containerPath": volume.name(), "persistent": persistent(volume) }));
            mount["hostPath"] = volume.name().into();
        }
        volumes.push(mount);
    }
    app["container"]["volumes"] = volumes.into();
    merged(app, policy::replacement(service))
}

fn persistent(volume: &Volume) -> Value {
    json!({
        "size": volume.size.map(|it| it.0 as u64),
        "type": volume.disk_type,
        "profileName": volume.disk_profile,
        "maxSize": volume.max_size.map(|it| it.0 as u64),
        "constraints": Value::from_iter(volume.disk_constraints.iter().map(Constraint::words)),
    })
}

fn pod(service: &Service, all: &[&Container], mode: NetworkMode) -> Value {
    let pod = service.pod.clone().unwrap_or_default();
    let main = pod.main.as_deref().unwrap_or(Extension::MAIN);
    let names = [main]
        .into_iter()
        .chain(service.sidecars.keys().map(String::as_str));
    let mut containers = Vec::from_iter(
        names
            .zip(all)
            .map(|(name, own)| container::of_pod(name, own, mode)),
    );
    let volumes = pod_volumes(all, &mut containers);
    let constraints = (service.constraints.iter())
        .map(|it| json!({ "fieldName": it.field, "operator": it.operator, "value": it.value }));
    let scheduling = json!({
        "placement": { "constraints": Value::from_iter(constraints), "acceptedResourceRoles": service.resource_roles },
        "upgrade": policy::upgrade(service),
        "backoff": {
            "backoff": service.backoff.delay.map(policy::seconds),
            "backoffFactor": service.backoff.factor,
            "maxLaunchDelay": service.backoff.max_delay.map(policy::seconds),
        },
    });
    json!({
        "scaling": { "instances": service.count() },
        "executorResources": {
            "cpus": pod.cpus.unwrap_or_default(),
            "mem": number(pod.memory.unwrap_or_default().0),
            "disk": number(pod.disk.unwrap_or_default().0),
        },
        "linuxInfo": { "ipcInfo": container::ipc(pod.ipc, pod.shm_size) },
        "containers": containers,
        "volumes": volumes,
        "scheduling": merged(scheduling, policy::replacement(service)),
    })
}

/// Declares the volumes of a pod, and adds their mounts to its containers.
fn pod_volumes(all: &[&Container], containers: &mut [Value]) -> Vec<Value> {
    let sized = all
        .iter()
        .flat_map(|it| &it.volumes)
        .filter(|it| it.size.is_some());
    let sized = BTreeSet::from_iter(sized.map(Volume::name));
    let (mut volumes, mut declared) = (Vec::new(), BTreeSet::new());
    for (position, own) in all.iter().enumerate() {
        let mounts = own.volumes.iter().enumerate().map(|(index, volume)| {
            let secret = volume.secret.as_ref().map(|it| it.trim_start_matches('/'));
            let name = match volume.host.is_some() || secret.is_some() {
                true => format!("mount-{position}-{index}"),
                false => volume.name(),
            };
            // The first mount with a size declares a persistent volume, and the others refer to it.
            if (volume.size.is_some() || !sized.contains(&name)) && declared.insert(name.clone()) {
                let (host, persistent) = (&volume.host, persistent(volume));
                volumes.push(json!({ "name": name, "host": host, "secret": secret, "persistent": persistent }));
            }
            json!({ "name": name, "mountPath": volume.path, "readOnly": volume.read_only })
        });
        containers[position]["volumeMounts"] = mounts.collect();
    }
    volumes
}
