//! Lets a job that a service depends on name services in its own `depends_on`, as in db, migrate, web.

use std::collections::{BTreeMap, BTreeSet};

use shoal_workload::Workload;

use super::Object;
use crate::apply::{dependencies, dependency_path};

/// Spells the paths in a job's `depends_on` as job names, which have an underscore for each slash.
pub(super) fn normalize(job: &mut crate::model::Job) {
    for name in &mut job.depends_on {
        *name = name.trim_start_matches('/').replace('/', "_");
    }
}

/// Moves those services to the `depends_on` of each service that needs the job. The ledger runs a job after the other
/// dependencies of such a service. A name that is both a job and a service keeps its usual meaning.
pub(super) fn hoist(objects: &mut [Object]) {
    let (mut services, mut jobs) = (BTreeSet::new(), BTreeMap::new());
    for object in objects.iter().filter(|it| it.sites.is_none()) {
        let path = dependency_path(&object.name);
        match &object.spec {
            Workload::Service(_) => _ = services.insert(path),
            Workload::Job(job) => _ = jobs.insert(path, job.depends_on.clone()),
            Workload::Lane(_) => {}
        }
    }
    let is_service = |path: &String| services.contains(path) && !jobs.contains_key(path);
    let mut needed = BTreeSet::new();
    for object in objects.iter_mut().filter(|it| it.sites.is_none()) {
        let Workload::Service(service) = &mut object.spec else {
            continue;
        };
        let mut seen = BTreeSet::from_iter(dependencies(service));
        let mut next = Vec::from_iter(seen.difference(&services).cloned());
        while let Some(job) = next.pop() {
            let parents = jobs
                .get(&job)
                .into_iter()
                .flatten()
                .map(|it| dependency_path(it));
            for path in parents.filter(|it| seen.insert(it.clone())) {
                match is_service(&path) {
                    true => service.depends_on.push(path[1..].to_owned()),
                    false => next.push(path),
                }
            }
            needed.insert(job);
        }
    }
    for object in objects {
        if let Workload::Job(job) = &mut object.spec
            && needed.contains(&dependency_path(&object.name))
        {
            job.depends_on
                .retain(|it| !is_service(&dependency_path(it)));
        }
    }
}

/// Puts each service with `sites` after those that it depends on, because their rollouts start one by one.
pub(super) fn order_rollouts(mut open: Vec<Object>) -> Vec<Object> {
    let mut sorted = Vec::new();
    loop {
        let names = BTreeSet::from_iter(
            open.iter()
                .filter_map(|it| Some(it.sites.as_ref()?.name.clone())),
        );
        let waits = |it: &Object| {
            it.sites.is_some()
                && matches!(&it.spec, Workload::Service(own) if dependencies(own).any(|path| names.contains(&path)))
        };
        let before = sorted.len();
        sorted.extend(open.extract_if(.., |it| !waits(it)));
        if sorted.len() == before {
            sorted.extend(open);
            return sorted;
        }
    }
}
