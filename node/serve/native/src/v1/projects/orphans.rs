//! Finds the services that have left a project, and the new writers of their volumes.

use std::collections::BTreeMap;

use shoal_api::InstanceId;
use shoal_master::State;
use shoal_v1::projects::{Orphan, ProjectPlan, ProjectRequest};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::Service;

use super::additions;
use super::subject::{Definition, Subject, containers, split};

/// Storage that several services can mount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Storage {
    /// The full name of a volume, without a site.
    Named(String),
    /// A path of the agent, or an NFS export.
    Host(String),
}

/// The storage of a service, and whether the service can write to it.
fn storage(id: &str, service: &Service) -> BTreeMap<Storage, bool> {
    let mut all = BTreeMap::new();
    for volume in containers(service).into_values().flat_map(|it| it.volumes) {
        let own = match (volume.source, volume.host) {
            (Some(name), _) if name.contains('/') => {
                Storage::Named(format!("/{}", name.trim_start_matches('/')))
            }
            (Some(name), _) => Storage::Named(format!("{}/{name}", split(id).0)),
            (None, Some(path)) if path.starts_with('/') => Storage::Host(path),
            (None, _) => match volume.nfs.and_then(|it| shoal_api::nfs::export(&it).ok()) {
                Some(export) => Storage::Host(export),
                None => continue,
            },
        };
        *all.entry(own).or_default() |= !volume.read_only;
    }
    all
}

/// The full names of the volumes, paths and NFS exports to which a service can write.
pub fn written_storage(id: &str, service: &Service) -> Vec<String> {
    let written = storage(id, service).into_iter().filter(|it| it.1);
    written
        .map(|(Storage::Named(name) | Storage::Host(name), _)| name)
        .collect()
}

/// For each storage that gains a writer, that writer.
pub(super) fn new_writers<'a>(
    subjects: &[Subject<'a>],
    plan: &ProjectPlan,
) -> BTreeMap<Storage, &'a str> {
    let mut all = BTreeMap::new();
    for one in subjects {
        let before = one
            .deployed
            .map(|it| storage(one.id, &it.service))
            .unwrap_or_default();
        let after = storage(one.id, &additions::result(one, plan)).into_iter();
        let new = after.filter(|(it, writes)| *writes && before.get(it) != Some(&true));
        all.extend(new.map(|(it, _)| (it, one.id)));
    }
    all
}

/// The deployed services that came from a Compose file, and that the request omits.
pub(super) fn find(
    request: &ProjectRequest,
    deployed: &BTreeMap<String, Definition>,
    writers: &BTreeMap<Storage, &str>,
) -> Vec<Orphan> {
    let omitted = deployed
        .iter()
        .filter(|(id, _)| !request.services.contains_key(*id) && !request.disabled.contains(id));
    let all = omitted.filter_map(|(id, Definition { service, .. })| {
        let recorded = service.project.is_some() && service.project == request.project;
        // Release 0.3.0 recorded no project. A native service, such as a backup, shares a volume on purpose.
        let is_compose = recorded || service.image.as_ref().is_some_and(|it| it.0.docker_defaults);
        let conflict = storage(id, service).into_iter().filter(|it| it.1).find_map(|(own, _)| {
            let (successor, Storage::Named(name) | Storage::Host(name)) = (writers.get(&own)?, &own);
            Some((format!("{id} is not in the Compose file, and would write to the volume {name} together with {successor}"), (*successor).to_owned()))
        });
        let (conflict, successor) = conflict.unzip();
        is_compose.then(|| Orphan { service: id.clone(), recorded, conflict, successor })
    });
    all.collect()
}

/// Adds the orphans.
pub(super) fn plan(
    state: &State,
    request: &ProjectRequest,
    (subjects, deployed): (&[Subject<'_>], &BTreeMap<String, Definition>),
    plan: &mut ProjectPlan,
) {
    let writers = new_writers(subjects, plan);
    plan.orphans = find(request, deployed, &writers);
    if let Some(refusal) = stopping(state, &writers) {
        plan.add(refusal);
    }
}

/// Refuses a new writer while a task of another, removed service may still write to its volume.
fn stopping(state: &State, writers: &BTreeMap<Storage, &str>) -> Option<Warning> {
    let mut live = state
        .offers
        .tasks()
        .take_while(|_| !writers.is_empty())
        .filter(|it| it.row.holds());
    live.find_map(|task| {
        let spec = &task.row.assignment.spec;
        let named = spec.named_volumes().iter().map(|it| (&*it.name, it.read_only));
        let exports = shoal_api::nfs::mounts(&spec.demands).map(|it| (&*it.export, it.read_only));
        named.chain(exports).filter(|it| !it.1).find_map(|(name, _)| {
            let writer = match name.starts_with('/') {
                true => [name, split(name).0].iter().find_map(|it| writers.get(&Storage::Named((*it).to_owned())))?,
                false => writers.get(&Storage::Host(name.to_owned()))?,
            };
            let is_removed = state.services.service_of(InstanceId::parse(spec.id.as_str())?).is_none();
            // After a restore, a service takes its own tasks back.
            let own = spec.id.as_str().strip_prefix(&writer.trim_start_matches('/').replace('/', "_"));
            (is_removed && !own.is_some_and(|it| it.starts_with(['.', '_']))).then(|| {
                let message = format!("{writer}: a task of a removed service still uses the volume {name}; retry when it has stopped");
                Warning::refusal(Code::SecondWriter, message).about_service(writer).about(Kind::Volume, name)
            })
        })
    })
}
