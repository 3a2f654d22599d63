//! A workload as release 0.2.0 stored it.
//!
//! A workload has that form if reading its Marathon or Chronos rendering gives the same tasks and policies as compiling
//! it. A new key therefore needs no rule here: the rendering omits it, and the results differ.

use shoal_api::isolation::Mount;
use shoal_api::job::JobSpec;
use shoal_api::service::ServiceSpec;
use shoal_api::task::Demand;
use shoal_api::{Feature, Timestamp};
use shoal_chronos::Dialect;
use shoal_marathon::App;
use shoal_workload::compile::{self, mount_point};

use crate::model::{Job, Service};

pub(crate) fn service(name: &str, service: &Service) -> Option<ServiceSpec> {
    // Only the definition holds these keys, so the comparison below would miss them.
    if service.snapshots.is_some()
        || !crate::model::keys_above(Feature::Workloads.level(), &serde_json::json!(service))
            .is_empty()
        || service.ports_with_publish_options().next().is_some()
        || service.tls_secrets().next().is_some()
    {
        return None;
    }
    let (id, compiled) = compile::service(name, service).ok()?;
    let (read, checked) = App::read_leniently(&id, &shoal_marathon::render(name, service));
    (checked.is_ok() && meaning(read.clone()) == meaning(compiled)).then_some(read)
}

pub(crate) fn job(name: &str, job: &Job, now: Timestamp) -> Option<shoal_chronos::Job> {
    let compiled = compile::job(name, job, now).ok()?;
    let read = shoal_chronos::read(&shoal_chronos::render(name, job), Dialect::Three, now).ok()?;
    let spec = JobSpec {
        definition: read.spec.definition.clone(),
        ..compiled.spec
    };
    (spec == read.spec && compiled.demands == read.demands).then_some(read)
}

/// A service without its spelling, and with its unordered lists sorted.
fn meaning(mut spec: ServiceSpec) -> ServiceSpec {
    (spec.config, spec.definition) = Default::default();
    for mapping in spec.ports.iter_mut().flat_map(|port| &mut port.mapping) {
        mapping.transports.sort();
    }
    let containers = spec.pod.iter_mut().flat_map(|pod| &mut pod.containers);
    containers.for_each(|one| sort(&mut one.demands));
    sort(&mut spec.demands);
    spec
}

fn sort(demands: &mut Vec<Demand>) {
    for mut demand in std::mem::take(demands) {
        if let Demand::Mounts(mounts) = &mut demand {
            for mounted in mounts {
                if let Mount::Host(path) = &mut mounted.what
                    && let Ok(normal) = mount_point(path)
                {
                    *path = normal.into();
                }
            }
        }
        if let Demand::Secrets(secrets) = demand {
            demands.extend(secrets.into_iter().map(|it| Demand::Secrets(vec![it])));
        } else if !matches!(demand, Demand::Kept(_)) {
            // `Kept` is skipped, because Marathon's reader ignores `cache` in an app.
            demands.push(demand);
        }
    }
    demands.sort_by_cached_key(|demand| format!("{demand:?}"));
}
