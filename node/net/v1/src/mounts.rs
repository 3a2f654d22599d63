//! What a Compose project has deployed. Its translation keeps the volumes that hold data, and the mounts of unchanged services.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize as _;
use serde_json::Value;
use shoal_compose::Storage;
use shoal_workload::compile;
use shoal_workload::model::Service;

use crate::projects::Keys;

/// The part of a cluster that decides what the mounts of a project become.
#[derive(Debug, Default)]
pub struct Deployed {
    /// The keys of the project's deployed services, by id. Those whose file has nothing to keep can be missing.
    pub services: BTreeMap<String, Keys>,
    /// The full names of the named volumes.
    pub volumes: BTreeSet<String>,
}

/// The volumes of a service and its sidecars.
pub fn volumes(keys: &Keys) -> Vec<&Value> {
    let sidecars = keys
        .get("sidecars")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let lists = sidecars
        .filter_map(|(_, it)| it.get("volumes"))
        .chain(keys.get("volumes"));
    lists.filter_map(Value::as_array).flatten().collect()
}

/// `None` if a site variable stands for a value that is no string.
fn service(keys: &Keys) -> Option<Service> {
    let mut keys = keys.clone();
    keys.remove("sites");
    Service::deserialize(&keys).ok()
}

/// Whether an unchanged file can close a port or a network of this service: it has Traefik's labels, an internal network,
/// or a network of another project.
pub(crate) fn may_close(keys: &Keys) -> bool {
    service(keys).is_none_or(|own| {
        let (mut networks, mut labels) = (own.private_network.0.iter(), own.labels.keys());
        networks.any(|it| it.0.internal || it.0.name.contains('/'))
            || labels.any(|it| it.to_ascii_lowercase().starts_with("traefik."))
    })
}

impl Deployed {
    /// Whether a completed definition has the tasks, the ports and the labels of its deployed service.
    pub(crate) fn has_same_exposure(&self, id: &str, new: &Keys) -> bool {
        let old = self.services.get(id).and_then(service);
        self.has_same_tasks(id, new)
            && old.zip(service(new)).is_none_or(|(old, new)| {
                old.all_ports().eq(new.all_ports()) && old.labels == new.labels
            })
    }

    pub(crate) fn storage(&self, project: &str) -> Storage {
        let mut storage = Storage {
            volumes: self.volumes.clone(),
            ..Storage::default()
        };
        for (id, keys) in &self.services {
            for volume in volumes(keys) {
                let has = |key: &str| volume.get(key).is_some();
                let Some(source) = volume["source"].as_str() else {
                    let target = volume["path"].as_str().filter(|_| has("files"));
                    storage
                        .copies
                        .extend(target.map(|it| (id.clone(), it.to_owned())));
                    continue;
                };
                let name = Storage::full_name(project, source);
                let is_waiting = volume["on_write"] == true;
                // The volume of `./a/b.conf` is `dir-a.b.conf`, and has the entry `b.conf`.
                let is_file = volume["subpath"].as_str().is_some_and(|it| {
                    source
                        .strip_suffix(it)
                        .is_some_and(|rest| rest == "dir-" || rest.ends_with('.'))
                });
                storage.files.extend(is_file.then(|| name.clone()));
                storage.seeded.extend(is_waiting.then(|| name.clone()));
                storage.volumes.extend((!is_waiting).then_some(name));
            }
        }
        storage
    }

    /// Whether a deployed service has a scratch copy, and therefore no mounts of an earlier release.
    pub(crate) fn has_scratch(&self, id: &str) -> bool {
        let all = self.services.get(id).map(volumes).unwrap_or_default();
        all.iter().any(|it| it["scratch"] == true)
    }

    /// Whether a completed definition would leave the instances of its deployed service running, if no digest changes.
    pub(crate) fn has_same_tasks(&self, id: &str, new: &Keys) -> bool {
        let Some(old) = self.services.get(id) else {
            return false;
        };
        let [old, new] = [old, new].map(|it| {
            let mut keys = it.clone();
            keys.retain(|key, _| key != "digests" && key != "sites");
            keys
        });
        let config = |keys: &Keys| {
            let service = Service::deserialize(keys).ok()?;
            Some(compile::service(id, &service).ok()?.1.config)
        };
        old == new || config(&old).is_some_and(|it| Some(it) == config(&new))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_scale_keeps_the_tasks_and_a_waiting_volume_does_not_exist() {
        let keys = |instances: u32, content: &str| {
            let file = json!({ "content": content });
            let keys = json!({ "image": "i", "instances": instances, "volumes": [
                { "path": "/etc/app", "files": { "a": file } },
                { "path": "/a", "source": "dir-a.conf", "subpath": "a.conf", "file": file, "on_write": true },
                { "path": "/b", "source": "dir-data", "subpath": "db" },
            ] });
            keys.as_object().cloned().unwrap()
        };
        let deployed = Deployed {
            services: [("/shop/web".to_owned(), keys(1, "x"))].into(),
            ..Deployed::default()
        };
        assert!(deployed.has_same_tasks("/shop/web", &keys(2, "x")));
        assert!(!deployed.has_same_tasks("/shop/web", &keys(1, "y")));
        assert!(!deployed.has_same_tasks("/shop/new", &keys(1, "x")));
        let storage = deployed.storage("shop");
        assert_eq!(Vec::from_iter(storage.volumes), ["/shop/dir-data"]);
        assert_eq!(Vec::from_iter(&storage.seeded), ["/shop/dir-a.conf"]);
        assert_eq!(storage.files, storage.seeded);
        assert!(
            storage
                .copies
                .contains(&("/shop/web".to_owned(), "/etc/app".to_owned()))
        );
    }
}
