//! The documents of `/shoal/v1/plan-project`, which completes the services of a Compose project before they are applied.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use shoal_document::warning::{self, Severity, Warning};
use shoal_spec::read::MultiSite;
use shoal_workload::Workload;
use shoal_workload::model::{ImageDigest, Inspected, Pid, Volume};

/// `POST` of a [`ProjectRequest`] returns a [`ProjectPlan`]. A master before release 0.4 answers 404.
pub const PATH: &str = "/shoal/v1/plan-project";

/// The native keys of a service, with or without `sites`.
pub type Keys = Map<String, Value>;

/// The services of a Compose project, and native services with images.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProjectRequest {
    /// The project's name. Without it, there are no orphans.
    pub project: Option<String>,
    /// The definitions under Docker's rules, by absolute id. The contents of mounted files can be empty.
    pub services: BTreeMap<String, Keys>,
    /// The same services under the earlier rules. A service without an entry always gets Docker's rules.
    pub earlier: BTreeMap<String, Keys>,
    /// Whether unchanged services get Docker's rules too.
    pub docker_rules: bool,
    /// Whether the instances are replaced even if the definitions are unchanged.
    pub restart: bool,
    /// Whether the tags of all images are resolved again.
    pub pull: bool,
    /// The ids of the project's other services, which are no orphans: those of disabled profiles, for example.
    pub disabled: Vec<String>,
    /// For each id, the services whose volumes it mounts, and whether it does so read-only.
    pub volumes_from: BTreeMap<String, BTreeMap<String, bool>>,
}

/// What a client must do before it applies the services.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ProjectPlan {
    /// The ids of the services that keep the earlier rules.
    pub earlier: Vec<String>,
    /// The names of the NFS volumes that stay local.
    #[serde(default)]
    pub local_volumes: std::collections::BTreeSet<String>,
    /// Whether the cluster can store the key `expose`.
    #[serde(default)]
    pub stores_expose: bool,
    /// Whether the cluster can store the key `update.whole_batch`.
    #[serde(default)]
    pub stores_whole_batch: bool,
    /// Whether the cluster records the `origin` of an apply.
    #[serde(default)]
    pub stores_origin: bool,
    /// Whether the cluster can store the keys `volumes.subpath` and `volumes.on_write`.
    #[serde(default)]
    pub stores_seeds: bool,
    /// The full names of the networks within the caller's prefix that a deployed service has as internal.
    #[serde(default, skip_serializing_if = "std::collections::BTreeSet::is_empty")]
    pub internal_networks: std::collections::BTreeSet<String>,
    /// Present if the cluster translates Traefik's labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traefik: Option<shoal_compose::TraefikContext>,
    /// The keys to add to the other services, by id.
    pub additions: BTreeMap<String, Vec<ContainerAddition>>,
    /// The value of the key `digests`, by id.
    pub digests: BTreeMap<String, BTreeMap<String, ImageDigest>>,
    /// The entries of that key which have `architectures`, by id. They replace those in `digests`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placed_digests: BTreeMap<String, BTreeMap<String, ImageDigest>>,
    /// The ids of the services in which a recorded digest changes.
    pub moved: std::collections::BTreeSet<String>,
    /// The deployed services in the project's group that the request omits.
    pub orphans: Vec<Orphan>,
    /// Why the services must not be applied.
    pub refusals: Vec<String>,
    /// What could not be checked.
    pub warnings: Vec<String>,
    /// The effects that the definitions do not show.
    pub notes: Vec<String>,
    /// The same as `refusals`, `warnings` and `notes`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// The keys that one container gets from its image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerAddition {
    /// The name of the sidecar. Absent for the main container.
    pub sidecar: Option<String>,
    /// The value of `image.inspected`.
    pub inspected: Option<Inspected>,
    /// Whether to set `image.non_root`.
    pub non_root: bool,
    /// Whether to replace `pid = "host"` with `"private"`.
    #[serde(default)]
    pub private_pid: bool,
    /// More volumes. Each replaces the volume with the same path.
    pub volumes: Vec<Volume>,
}

/// A deployed service that is not in the project's file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Orphan {
    /// Its id.
    pub service: String,
    /// Whether its definition names this project. Only then does `--remove-orphans` remove it.
    pub recorded: bool,
    /// Why it must stop before the project is applied, if a successor would write to its volume.
    pub conflict: Option<String>,
    /// The id of that successor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
}

/// The keys of a definition, if it is a service.
pub fn keys(workload: &Workload, sites: Option<&MultiSite>) -> Option<Keys> {
    let Workload::Service(service) = workload else {
        return None;
    };
    sites
        .map(|it| it.definition.clone())
        .or_else(|| json!(service).as_object_mut().map(std::mem::take))
}

/// Whether the main container or a sidecar has an image.
pub fn has_image(keys: &Keys) -> bool {
    let mut sidecars = keys
        .get("sidecars")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    keys.contains_key("image") || sidecars.any(|(_, it)| it.get("image").is_some())
}

/// Empties the mounted files of a service.
pub fn clear_contents(keys: &mut Keys) {
    fn clear(value: &mut Value) {
        for (key, inner) in value.as_object_mut().into_iter().flatten() {
            match (key.as_str(), inner) {
                ("content" | "base64", Value::String(text)) => text.clear(),
                ("templates", _) => {}
                (_, inner) => clear(inner),
            }
        }
        value.as_array_mut().into_iter().flatten().for_each(clear);
    }
    for key in ["volumes", "sidecars"] {
        keys.get_mut(key).into_iter().for_each(clear);
    }
}

impl ProjectRequest {
    /// Adds a service. That of a project loses the contents of its mounted files, which `earlier` has too.
    pub fn add(&mut self, id: String, mut keys: Keys) {
        if keys.contains_key("project") {
            clear_contents(&mut keys);
        }
        self.services.insert(id, keys);
    }
}

impl ProjectPlan {
    /// Adds a finding, and its text to the list of its severity.
    pub fn add(&mut self, finding: Warning) {
        let messages = match finding.severity {
            Severity::Refusal => &mut self.refusals,
            Severity::Warning => &mut self.warnings,
            Severity::Note => &mut self.notes,
        };
        messages.push(finding.line());
        self.findings.push(finding);
    }

    /// The findings of one severity. Those of a master before release 0.5 name no service.
    pub fn reported(&self, severity: Severity) -> Vec<Warning> {
        let messages = match severity {
            Severity::Refusal => &self.refusals,
            Severity::Warning => &self.warnings,
            Severity::Note => &self.notes,
        };
        warning::received(severity, messages, &self.findings)
    }

    /// Gives each job in `depends_on`, such as a migration, its service's build of their common image.
    pub(crate) fn pin_jobs<'a>(all: impl Iterator<Item = (&'a str, &'a mut Workload)>) {
        let (mut references, mut jobs) = (BTreeMap::new(), Vec::new());
        for (name, workload) in all {
            match workload {
                Workload::Service(service) => {
                    for path in &service.depends_on {
                        let job = path.trim_start_matches('/').replace('/', "_");
                        references.extend(service.digests.iter().map(|(image, it)| {
                            ((job.clone(), image.clone()), it.reference(image))
                        }));
                    }
                }
                Workload::Job(job) => jobs.extend(
                    job.image
                        .as_mut()
                        .filter(|it| it.0.is_pinnable())
                        .map(|it| (name, &mut it.0.name)),
                ),
                Workload::Lane(_) => {}
            }
        }
        for (job, image) in jobs {
            if let Some(reference) = references.remove(&(job.to_owned(), image.clone())) {
                *image = reference;
            }
        }
    }

    /// Adds the keys for the service `id` to its definition.
    ///
    /// # Errors
    /// The result is no service.
    pub fn complete(
        &self,
        id: &str,
        workload: &mut Workload,
        sites: Option<&mut MultiSite>,
    ) -> serde_json::Result<()> {
        let Workload::Service(service) = workload else {
            return Ok(());
        };
        let all = self.additions.get(id);
        let entries = self
            .digests
            .get(id)
            .into_iter()
            .chain(self.placed_digests.get(id))
            .flatten();
        let digests = BTreeMap::from_iter(entries.map(|(name, it)| (name.clone(), it.clone())));
        if let Some(all) = all {
            *service = completed(service, all)?;
        }
        service.digests = digests.clone();
        if let Some(sites) = sites {
            sites.definition = completed(&sites.definition, all.map_or(&[][..], Vec::as_slice))?;
            match Some(digests).filter(|it| !it.is_empty()) {
                Some(digests) => sites
                    .definition
                    .insert("digests".to_owned(), json!(digests)),
                None => sites.definition.remove("digests"),
            };
        }
        Ok(())
    }
}

/// A service, or its keys, with these additions.
///
/// # Errors
/// The result does not have that type.
pub fn completed<T: Serialize + serde::de::DeserializeOwned>(
    service: &T,
    additions: &[ContainerAddition],
) -> serde_json::Result<T> {
    let mut keys = json!(service);
    for one in additions {
        let container = match &one.sidecar {
            Some(name) => &mut keys["sidecars"][name],
            None => &mut keys,
        };
        if let Some(image) = container["image"].as_object_mut() {
            image.remove("inspected");
            image.extend(
                one.inspected
                    .iter()
                    .map(|it| ("inspected".to_owned(), json!(it))),
            );
            image.extend(one.non_root.then(|| ("non_root".to_owned(), json!(true))));
        }
        if one.private_pid {
            container["pid"] = json!(Pid::Private);
        }
        for volume in &one.volumes {
            let mut all = container["volumes"].as_array().cloned().unwrap_or_default();
            match all.iter_mut().find(|it| it["path"] == volume.path) {
                Some(own) => *own = json!(volume),
                None => all.push(json!(volume)),
            }
            container["volumes"] = all.into();
        }
    }
    serde_json::from_value(keys)
}
