//! Adds the rules for continuous readiness, the image's health check and sidecars to a compiled service.

use shoal_api::ServiceSpec;
use shoal_api::supervision::{ContinuousReadiness, HealthOverrides, Rule};
use shoal_api::task::Demand;

use super::key::Key;
use crate::defaults::HEALTH_FAILURES;
use crate::model::{Duration, Health, Service};

pub(super) fn add(root: &Key, service: &Service, spec: &mut ServiceSpec) {
    let mut readiness = readiness(&root.at("ready"), service, spec);
    let pod = service.pod.clone().unwrap_or_default();
    let containers = match &mut spec.pod {
        Some(pod) => Vec::from_iter(pod.containers.iter_mut().map(|it| &mut it.demands)),
        None => vec![&mut spec.demands],
    };
    let sidecars = service.sidecars.values().map(|it| &it.health);
    let checks = [&service.health].into_iter().chain(sidecars);
    for (demands, health) in containers.into_iter().zip(checks) {
        let rules = [
            readiness.take(),
            health.0.iter().find(|it| it.image).map(image_health),
            pod.restart_sidecars
                .then_some(Rule::RestartSidecars(spec.backoff)),
            pod.stop_sidecars_last.then_some(Rule::StopSidecarsLast),
        ];
        demands.extend(rules.into_iter().flatten().map(Demand::from));
    }
}

fn readiness(key: &Key, service: &Service, spec: &ServiceSpec) -> Option<Rule> {
    let ready = service.ready.as_ref()?;
    let why = "has no effect without `continuous = true`";
    key.refuse_if(
        ready.failures.is_some() && !ready.continuous,
        "failures",
        why,
    );
    key.refuse_if(ready.failures == Some(0), "failures", "must be at least 1");
    ready
        .continuous
        .then_some(Rule::Readiness(ContinuousReadiness {
            statuses: spec.readiness.as_ref()?.statuses.clone(),
            failures: ready.failures.unwrap_or(HEALTH_FAILURES),
        }))
}

fn image_health(health: &Health) -> Rule {
    Rule::ImageHealth(HealthOverrides {
        interval: health.interval.map(Duration::to_std),
        timeout: health.timeout.map(Duration::to_std),
        grace: health.grace.map(Duration::to_std),
        failures: health.failures,
    })
}
