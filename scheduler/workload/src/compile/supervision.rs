//! Adds the rules for continuous readiness, the image's health check and sidecars to a compiled service.

use shoal_api::ServiceSpec;
use shoal_api::policy::Finished;
use shoal_api::service::ServiceKind;
use shoal_api::supervision::{ContinuousReadiness, HealthOverrides, Rule};
use shoal_api::task::Demand;

use super::key::Key;
use crate::defaults::HEALTH_FAILURES;
use crate::model::{Duration, Health, KillFirst, Service};

pub(super) fn add(root: &Key, service: &Service, spec: &mut ServiceSpec) {
    let mut readiness = readiness(&root.at("ready"), service, spec);
    let completion = completion(root, service, spec);
    let mut order = order(root, service, spec);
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
            order.take(),
            health.0.iter().find(|it| it.image).map(image_health),
            pod.restart_sidecars
                .then_some(Rule::RestartSidecars(spec.backoff)),
            pod.stop_sidecars_last.then_some(Rule::StopSidecarsLast),
            (service.master_lease().map(Rule::Lease))
                .or(service.is_exclusive().then_some(Rule::Exclusive)),
        ];
        demands.extend(
            rules
                .into_iter()
                .chain(completion.clone())
                .flatten()
                .map(Demand::from),
        );
    }
}

/// Call it after the configuration is hashed, so that changing these keys replaces no instance.
pub(super) fn add_index_rules(root: &Key, service: &Service, spec: &mut ServiceSpec) {
    let is_system = spec.kind == ServiceKind::Everywhere;
    if service.kill_first == Some(KillFirst::HighestIndex) {
        let why = "cannot be \"highest_index\" with `instances = \"all\"`";
        root.refuse_if(is_system, "kill_first", why);
        spec.demands.push(Rule::HighestIndex.into());
    }
    if service.update.check_start == Some(false) {
        spec.demands.push(Rule::NoStartCheck.into());
    }
    if service.update.whole_batch {
        let why = "needs `instances = \"all\"` and `update.batch`";
        let lacks_batch = service.update.batch.is_none();
        root.refuse_if(!is_system || lacks_batch, "update.whole_batch", why);
        spec.demands.push(Rule::WholeBatch.into());
    }
    if service.restart.per_index {
        let why = "cannot be combined with `site` or `instances = \"all\"`";
        root.refuse_if(
            is_system || service.site.is_some(),
            "restart.per_index",
            why,
        );
        spec.demands.push(Rule::PerIndex.into());
    }
}

fn order(root: &Key, service: &Service, spec: &ServiceSpec) -> Option<Rule> {
    let paths = Vec::from_iter(service.wait_for_start.iter().filter_map(|name| {
        let at = service.depends_on.iter().position(|it| it == name);
        let at = root.accept(
            "wait_for_start",
            at.ok_or(format!("`{name}` is not in `depends_on`; add it there")),
        )?;
        spec.dependencies.get(at).cloned()
    }));
    let is_implied = spec.main_settings().docker_rules && !spec.dependencies.is_empty();
    (is_implied || !paths.is_empty()).then_some(Rule::Ordered(paths))
}

/// The rules of a service whose instances finish.
fn completion(root: &Key, service: &Service, spec: &mut ServiceSpec) -> [Option<Rule>; 2] {
    let restart = &service.restart;
    if service.oneshot {
        let why = "cannot be combined with `autoscale`, `instances = \"all\"` or `restart.on_success = true`";
        root.refuse_if(
            spec.kind != ServiceKind::Counted || restart.on_success == Some(true),
            "oneshot",
            why,
        );
        spec.restarts.finished = Finished::Done;
    }
    let finishes = spec.restarts.finished == Finished::Done;
    let is_idle = restart.on_apply.is_some() && !finishes;
    root.refuse_if(
        is_idle,
        "restart.on_apply",
        "needs `on_success = false` or `oneshot`",
    );
    let runs_again = restart.on_apply.unwrap_or(!service.oneshot);
    [
        service.oneshot.then_some(Rule::Oneshot),
        match runs_again {
            true => (finishes && spec.main_settings().docker_rules).then_some(Rule::StartsOnApply),
            false => Some(Rule::StaysFinished),
        },
    ]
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
