//! Finds what refers to a secret, so that a deletion does not break it by accident.

use std::collections::BTreeMap;
use std::fmt;

use shoal_api::job::JobName;
use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{RunId, ServiceId, ServiceSpec, TaskId};
use shoal_client::secrets::SecretName;
use shoal_master::State;

/// Something that refers to a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reference {
    /// An app or a pod.
    Service(ServiceId),
    /// A job.
    Job(JobName),
    /// A lane.
    Lane(String),
    /// An unfinished run.
    Run(RunId),
    /// A live task.
    Task(TaskId),
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reference::Service(id) => write!(f, "service {id}"),
            Reference::Job(name) => write!(f, "job {name}"),
            Reference::Lane(name) => write!(f, "lane {name}"),
            Reference::Run(id) => write!(f, "run {id}"),
            Reference::Task(id) => write!(f, "task {id}"),
        }
    }
}

/// The services, jobs and unfinished runs that refer to a secret; without any, the live tasks that do.
pub fn to(state: &State, name: &SecretName) -> Vec<Reference> {
    let is_it = |secret: &Secret| is_named(secret, name);
    let mut found = Vec::new();
    for (id, row) in state.services.services() {
        // During an update, instances of the previous definition can still be launched.
        let former = row.goal.former.iter().map(|former| &former.spec);
        if former
            .chain([&row.spec, &row.goal.spec])
            .any(|spec| service_uses(spec, name))
        {
            found.push(Reference::Service(id.clone()));
        }
    }
    for (job, row) in state.jobs.jobs() {
        if row.spec.secrets.iter().any(is_it) {
            found.push(Reference::Job(job.clone()));
        }
    }
    for (run, row) in state.runs.runs() {
        if row.unfinished > 0 && state.runs.secrets(*run).iter().any(is_it) {
            found.push(Reference::Run(*run));
        }
    }
    if found.is_empty() {
        let live = state.offers.tasks().filter(|task| task.row.holds());
        let tasks = live.filter(|task| task.row.assignment.spec.secrets().any(is_it));
        found.extend(tasks.map(|task| Reference::Task(task.key.task.clone())));
    }
    found
}

/// Whether a task's secret is this cluster secret.
pub fn is_named(secret: &Secret, name: &SecretName) -> bool {
    secret.kv_path().is_none() && secret.name.parse().as_ref() == Ok(name)
}

/// Whether a demand refers to a secret.
pub fn demand_uses(demand: &Demand, name: &SecretName) -> bool {
    matches!(demand, Demand::Secrets(all) if all.iter().any(|it| is_named(it, name)))
}

/// Whether the tasks or the routes of a service refer to a secret.
pub fn service_uses(spec: &ServiceSpec, name: &SecretName) -> bool {
    let containers = spec.containers().iter().flat_map(|one| &one.demands);
    let mut demands = spec.demands.iter().chain(containers);
    demands.any(|it| demand_uses(it, name)) || ingress_uses(spec, name)
}

/// Whether the routes of a service refer to a secret.
pub fn ingress_uses(spec: &ServiceSpec, name: &SecretName) -> bool {
    let mut all = tls_secrets(spec).into_values().chain(password_files(spec));
    all.any(|it| it.parse().as_ref() == Ok(name))
}

/// The secrets that hold the certificates of a service, by the name of the port.
pub fn tls_secrets(spec: &ServiceSpec) -> BTreeMap<String, String> {
    let decoded = shoal_workload::Decoded::of(spec);
    let secrets = decoded.native().map(|it| it.tls_secrets.clone());
    secrets.unwrap_or_default()
}

/// The secrets that hold the users of a service's basic authentication.
pub fn password_files(spec: &ServiceSpec) -> Vec<String> {
    let decoded = shoal_workload::Decoded::of(spec);
    let names = decoded.all_http().filter_map(|it| it.basic_auth.clone());
    names.collect()
}
