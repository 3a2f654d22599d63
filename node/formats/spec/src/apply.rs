//! The route that creates and updates services and jobs, and its documents.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shoal_document::warning::Warning;
use shoal_marathon::absolute;
use shoal_workload::Workload;

use crate::model::{Job, Lane, Service};
use crate::origin::Origin;

/// `POST` of an [`Apply`] returns [`Applied`]. A master of release 0.1.0 answers 404.
pub const PATH: &str = "/shoal/v1/apply";

/// Services, jobs and lanes to create or update: from format level 3, all or none.
/// Variables and the `source` of templates are already resolved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ApplyRequest")]
pub struct Apply {
    /// The services, by name. Those that change share one deployment, which follows their `depends_on`.
    pub service: BTreeMap<String, Service>,
    /// The jobs, by name.
    pub job: BTreeMap<String, Job>,
    /// The lanes, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lane: BTreeMap<String, Lane>,
    /// Whether to cancel even a deployment that changes other services, removes one, or has the same definitions.
    pub force: bool,
    /// The instance indexes, such as `0-2,5`, to which the update of a single service is limited.
    pub indexes: Option<String>,
    /// Whether only services that depend on each other share a deployment. `indexes` then applies to each service.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub separate_deployments: bool,
    /// Where the files of a Compose project come from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}

impl Apply {
    /// Adds a definition of a file, in which unrelated services roll back alone.
    pub fn add(&mut self, name: String, workload: Workload) {
        match workload {
            Workload::Service(service) => _ = self.service.insert(name, *service),
            Workload::Job(job) => _ = self.job.insert(name, *job),
            Workload::Lane(lane) => _ = self.lane.insert(name, *lane),
        }
        self.separate_deployments = self.service.len() > 1;
    }
}

/// What a request to apply definitions has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ApplyResult")]
pub struct Applied {
    /// What happened to each service, by its id.
    pub services: BTreeMap<String, Outcome>,
    /// What happened to each job, by its name.
    pub jobs: BTreeMap<String, Outcome>,
    /// What happened to each lane, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lanes: BTreeMap<String, Outcome>,
    /// The first deployment of the services. If none of them changed, it is an earlier one: in progress, ended or pruned.
    pub deployment: Option<String>,
    /// The version that this deployment created.
    pub version: Option<String>,
    /// The deployment of each service, by its id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deployments: BTreeMap<String, AppliedDeployment>,
    /// The settings that were accepted, but cannot take full effect in this cluster now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same as `warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// The deployment that rolls out a service. It is an earlier one if the request did not need a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedDeployment {
    /// Its id.
    pub deployment: String,
    /// The version that it created.
    pub version: String,
}

/// What happened to a service or a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ApplyOutcome")]
pub enum Outcome {
    /// It did not exist.
    Created,
    /// Its definition was replaced.
    Updated,
    /// It already had an equivalent definition.
    Unchanged,
}

impl Outcome {
    /// `is_same` is `None` if the object does not exist.
    pub fn of(is_same: Option<bool>) -> Outcome {
        match is_same {
            None => Outcome::Created,
            Some(true) => Outcome::Unchanged,
            Some(false) => Outcome::Updated,
        }
    }
}

/// The top-level keys in which two definitions differ, sorted.
pub fn differing_keys(old: &Value, new: &Value) -> Vec<String> {
    let all = [old, new].into_iter().filter_map(Value::as_object);
    let all: BTreeSet<String> = all.flat_map(|table| table.keys().cloned()).collect();
    all.into_iter().filter(|key| old[key] != new[key]).collect()
}

/// Groups the services that depend on each other, because only one deployment can order them. Every other definition is
/// alone. `service` returns the absolute id and the definition of a service. Services that name the same job are
/// grouped too, so that it runs once: `is_job` says whether a path means a job.
pub fn batches<T>(
    definitions: &[T],
    service: impl Fn(&T) -> Option<(&str, &Service)>,
    is_job: impl Fn(&str) -> bool,
) -> Vec<Vec<&T>> {
    let needs = |one: &T, other: &T| {
        let both = service(one).zip(service(other));
        both.is_some_and(|((_, definition), (id, other))| {
            depends_on(definition, id)
                || dependencies(definition)
                    .any(|path| dependencies(other).any(|it| it == path) && is_job(&path))
        })
    };
    let mut batches: Vec<Vec<&T>> = Vec::new();
    for one in definitions {
        let is_related =
            |batch: &mut Vec<&T>| batch.iter().any(|it| needs(one, it) || needs(it, one));
        let mut batch: Vec<&T> = batches.extract_if(.., is_related).flatten().collect();
        batch.push(one);
        batches.push(batch);
    }
    batches
}

/// The absolute path of a name in `depends_on`. The name of a job has an underscore for each slash.
pub fn dependency_path(name: &str) -> String {
    absolute("", &name.replace('_', "/"))
}

/// The absolute paths in the `depends_on` of a service.
pub fn dependencies(service: &Service) -> impl Iterator<Item = String> {
    service.depends_on.iter().map(|name| dependency_path(name))
}

/// Whether a service depends on `other`, or on a group that contains it.
fn depends_on(service: &Service, other: &str) -> bool {
    dependencies(service).any(|need| {
        let rest = other.strip_prefix(&need);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    })
}

/// Refuses an update that adds the first sidecar or removes the last. Call it only below format level 3.
///
/// # Errors
/// The problem, and a hint with the fix.
pub fn check_sidecars(id: &str, was_pod: bool, is_pod: bool) -> Result<(), (String, String)> {
    let error = match (was_pod, is_pod) {
        (false, true) => format!("an update cannot add the first sidecar to {id}"),
        (true, false) => format!("an update cannot remove the last sidecar of {id}"),
        (false, false) | (true, true) => return Ok(()),
    };
    let hint = format!(
        "upgrade the cluster and run `shoal upgrade finalize`, or run `shoal stop --wait {id}` and apply the \
         file again, which moves its persistent volumes to the trash"
    );
    Err((error, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_last_sidecar_are_refused_with_the_fix() {
        assert_eq!(check_sidecars("/a", true, true), Ok(()));
        assert_eq!(check_sidecars("/a", false, false), Ok(()));
        for (was_pod, problem) in [(false, "add the first"), (true, "remove the last")] {
            let (error, hint) = check_sidecars("/a", was_pod, !was_pod).unwrap_err();
            assert!(error.contains(problem), "{error}");
            assert!(hint.contains("`shoal stop --wait /a`"), "{hint}");
        }
    }
}
