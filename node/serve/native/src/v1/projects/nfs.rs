//! Keeps the NFS volumes of a Compose project local if they already have data on an agent.
//!
//! Release 0.3.0 ignored `driver_opts`. Mounting the export would hide what a service has written since.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_api::Feature;
use shoal_auth::authorize::Sight;
use shoal_master::State;
use shoal_v1::projects::{Keys, ProjectPlan, ProjectRequest};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::Volume;

use super::subject::{Definition, Subject, containers, split};

/// Lists those volumes in the plan. Returns the request with local volumes in their place.
pub(super) fn keep_local(
    state: &State,
    sight: &Sight,
    request: &ProjectRequest,
    deployed: &BTreeMap<String, Definition>,
    plan: &mut ProjectPlan,
) -> ProjectRequest {
    let mut request = request.clone();
    let Some(group) = request.project.as_ref().map(|it| format!("/{it}")) else {
        return request;
    };
    let mut wanted = Vec::new();
    for (id, keys) in request
        .services
        .iter_mut()
        .filter(|it| split(it.0).0 == group)
    {
        let is_global = keys.get("instances").is_some_and(|it| it == "all");
        wanted.extend(
            volumes(keys)
                .into_iter()
                .map(|(name, it)| (id, is_global, name, it)),
        );
    }
    let old = Vec::from_iter(deployed.values().flat_map(mounts));
    for (id, _, name, volume) in &wanted {
        let full = match name.contains('/') {
            true => format!("/{}", name.trim_start_matches('/')),
            false => format!("{group}/{name}"),
        };
        let exists = sight.covers(&full) && exists(state, &full);
        let own = deployed.get(*id).map(mounts).unwrap_or_default();
        let is_in_use = own.iter().any(|it| {
            volume["path"] == it.path
                && !it.anonymous
                && (it.size.is_some() || it.source.as_ref().is_some_and(|it| is_same(it, name)))
        });
        let is_remote = old
            .iter()
            .any(|it| it.nfs.is_some() && it.name.as_ref() == Some(name));
        if !state.level().supports(Feature::Nfs) {
            plan.local_volumes.insert(name.clone());
        } else if (is_in_use || exists && !is_remote) && plan.local_volumes.insert(name.clone()) {
            let message = format!(
                "the volume {full} already exists, so it stays local and its NFS options are ignored; to use the export, copy the data there and rename the volume"
            );
            plan.add(
                Warning::note(Code::VolumeStaysLocal, message)
                    .about_service(id)
                    .about(Kind::Volume, full),
            );
        }
    }
    for (_, is_global, name, volume) in wanted
        .into_iter()
        .filter(|it| plan.local_volumes.contains(&it.2))
    {
        let (path, read_only) = (
            volume["path"].take(),
            volume["read_only"].as_bool().unwrap_or(false),
        );
        *volume = match is_global {
            true => json!({ "path": path, "size": "1GiB" }),
            false => json!({ "path": path, "source": name, "read_only": read_only }),
        };
    }
    request
}

fn mounts(definition: &Definition) -> Vec<Volume> {
    let all = containers(&definition.service).into_values();
    all.flat_map(|it| it.volumes).collect()
}

/// Whether an agent has a named volume, or its copy for one site.
fn exists(state: &State, name: &str) -> bool {
    let has = |name: &str| state.services.volumes.named.get(name).is_some();
    let mut sites = state.offers.agents().filter_map(|(_, it)| it.info.site());
    has(name)
        || sites.any(|site| {
            let site = site.to_ascii_lowercase().replace('_', "-");
            has(&format!("{name}/{site}"))
        })
}

/// Whether `source` is the local form of a Compose volume. A subpath is appended, and `sites` removes the slashes.
fn is_same(source: &str, name: &str) -> bool {
    let flat = |it: &str| format!("{}.", it.trim_start_matches('/').replace('/', "."));
    flat(source).starts_with(&flat(name))
}

/// The NFS volumes of a service and its sidecars, with their names.
fn volumes(keys: &mut Keys) -> Vec<(String, &mut Value)> {
    let mut all = Vec::new();
    for (key, value) in keys {
        match (key.as_str(), value) {
            ("volumes", Value::Array(list)) => {
                for volume in list.iter_mut().filter(|it| it.get("nfs").is_some()) {
                    if let Some(name) = volume["name"].as_str().map(str::to_owned) {
                        all.push((name, volume));
                    }
                }
            }
            ("sidecars", Value::Object(sidecars)) => {
                all.extend(
                    sidecars
                        .values_mut()
                        .filter_map(Value::as_object_mut)
                        .flat_map(volumes),
                );
            }
            _ => {}
        }
    }
    all
}

/// Refuses a service that would get a local volume instead of its export.
pub(super) fn on_old_agent(subject: &Subject<'_>) -> Option<String> {
    let export = mounts(&subject.wanted).into_iter().find_map(|it| it.nfs)?;
    Some(format!(
        "{}: its agents are too old to mount {export}; upgrade them first",
        subject.id
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_renamed_volume_leaves_its_local_data() {
        assert!(is_same("data", "data") && is_same("data.sub", "data") && is_same("a.b", "a/b"));
        assert!(!is_same("data", "data-nfs") && !is_same("database", "data"));
    }
}
