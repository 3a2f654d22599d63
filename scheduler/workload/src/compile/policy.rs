//! How a service is updated, scaled, restarted and ranked.

use std::sync::Arc;

use shoal_api::policy::{Attempts, Finished, Offline, Priority, Restarts};
use shoal_api::scaling::{Measure, Scaling};
use shoal_api::service::{Backoff, ServiceKind, Share, Trial, Unreachable, Upgrade, Verdict};
use shoal_builtin::limits::{SITE_GIVE_UP_AFTER, SITE_REPLACE_AFTER};

use super::key::Key;
use crate::defaults::{ERROR_RATE_WATCH, SINGLE_INSTANCE, UPDATE_WATCH};
use crate::limits::{
    ERROR_RATE_WATCH_MIN, INSTANCES, QUERY_BYTES, SNAPSHOT_INTERVAL, SNAPSHOTS_KEPT, STOPS,
};
use crate::model::{self, Autoscale, Duration, Instances, OnFailure, Percent, Service, Update};

const YEAR: Duration = Duration(31_557_600_000);

fn thousandths(key: &Key, name: &str, value: Percent, least: f64, most: f64) -> u32 {
    (key.within(name, value, Percent(least)..=Percent(most)).0 * 10.0).round() as u32
}

fn share(own: model::Share) -> Share {
    match own {
        model::Share::Count(count) => Share::Count(count),
        model::Share::Percent(Percent(0.0)) => Share::Count(0),
        model::Share::Percent(it) => Share::Part(((it.0 * 10.0).round() as u16).max(1)),
    }
}

pub(super) fn kind(root: &Key, service: &Service) -> ServiceKind {
    let is_system = service.instances == Some(Instances::All);
    let most = service
        .autoscale
        .as_ref()
        .and_then(|it| it.max)
        .max(Some(service.count()));
    let why = format!("must be at most 1 with the label {SINGLE_INSTANCE}");
    root.refuse_if(service.is_single() && most > Some(1), "instances", &why);
    match &service.autoscale {
        Some(own) => {
            root.refuse_if(
                is_system,
                "autoscale",
                "cannot be combined with `instances = \"all\"`",
            );
            ServiceKind::Scaled(Arc::new(scaling(&root.at("autoscale"), own)))
        }
        None if is_system => ServiceKind::Everywhere,
        None => ServiceKind::Counted,
    }
}

fn scaling(key: &Key, own: &Autoscale) -> Scaling {
    key.refuse_if(own.max.is_none(), "max", "is required");
    key.refuse_if(own.min > own.max, "max", "is less than `min`");
    let target =
        |name, value: Option<Percent>| value.map(|it| thousandths(key, name, it, 1.0, 1000.0));
    let mut measures = Vec::from_iter(target("cpu", own.cpu).map(Measure::Cpu));
    measures.extend(target("memory", own.memory).map(Measure::Memory));
    match (own.query.as_deref().map(str::trim), own.per_instance) {
        (Some(text), Some(each)) => {
            let why = format!("must be a PromQL expression of at most {QUERY_BYTES} bytes");
            key.refuse_if(!(1..=QUERY_BYTES).contains(&text.len()), "query", &why);
            let each = (key.within("per_instance", each, 0.001..=1e12) * 1000.0).round() as u64;
            measures.push(Measure::Query {
                text: text.into(),
                each,
            });
        }
        (None, None) => key.refuse_if(
            measures.is_empty(),
            "",
            "set at least one of `cpu`, `memory` and `query`",
        ),
        _ => key.refuse("", "set both `query` and `per_instance`, or neither"),
    }
    let window = own.window.unwrap_or(Duration(60_000));
    Scaling {
        least: key.within("min", own.min.unwrap_or(1), 1..=INSTANCES as u32),
        most: key.within("max", own.max.unwrap_or(1), 1..=INSTANCES as u32),
        measures,
        window: key
            .within("window", window, Duration(0)..=Duration(86_400_000))
            .to_std(),
        tolerance: thousandths(
            key,
            "tolerance",
            own.tolerance.unwrap_or(Percent(10.0)),
            0.0,
            100.0,
        ) as u16,
        pace: thousandths(
            key,
            "max_step",
            own.max_step.unwrap_or(Percent(100.0)),
            1.0,
            10_000.0,
        ),
    }
}

pub(super) fn check_error_rate(key: &Key, service: &Service) {
    if let Some(rate) = service.update.max_error_rate {
        key.refuse_if(rate >= Percent(100.0), "", "must be less than 100%");
        let is_unrouted = service.all_ports().all(|(_, it)| it.hostnames.is_empty());
        let why = "needs a port with `hostnames`, because the ingress measures the rate";
        key.refuse_if(is_unrouted, "", why);
    }
}

pub(super) fn trial(key: &Key, own: &Update) -> Trial {
    let (counts, rolls_back) = (own.max_failures.is_some(), own.auto_rollback != Some(false));
    let why = "cannot be false with `max_failures`; set `on_failure = \"pause\"`";
    key.refuse_if(counts && !rolls_back, "auto_rollback", why);
    let stops = Vec::from_iter(own.canaries.iter().copied().map(share));
    let why = format!("must have at most {STOPS} steps, and none of them can be 0");
    key.refuse_if(
        stops.len() > STOPS || stops.contains(&Share::Count(0)),
        "canaries",
        &why,
    );
    let batch = own.batch.map(share);
    key.refuse_if(
        batch == Some(Share::Count(0)),
        "batch",
        "must be more than 0",
    );
    let time = |name, value: Option<Duration>| {
        value.map(|it| key.within(name, it, Duration(0)..=YEAR).to_std())
    };
    let (watch, pauses) = (
        time("watch", own.watch).or(own.max_error_rate.map(|_| ERROR_RATE_WATCH)),
        own.on_failure == Some(OnFailure::Pause),
    );
    if let Some(watch) = watch.filter(|_| own.max_error_rate.is_some()) {
        let why = "cannot be false with `max_error_rate`; set `on_failure = \"pause\"`";
        key.refuse_if(!rolls_back, "auto_rollback", why);
        let why = format!("must be at least {ERROR_RATE_WATCH_MIN:?} with `max_error_rate`");
        key.refuse_if(watch < ERROR_RATE_WATCH_MIN, "watch", &why);
        let why = format!("must be longer than `watch`, which is {watch:?}");
        key.refuse_if(
            own.timeout.is_some_and(|it| it.to_std() <= watch),
            "timeout",
            &why,
        );
    }
    Trial {
        failures: own.max_failures,
        limit: time("timeout", own.timeout),
        watch: watch.or(counts.then_some(UPDATE_WATCH)).unwrap_or_default(),
        verdict: match rolls_back && !counts {
            true => Verdict::Guarded {
                watch: watch.unwrap_or(UPDATE_WATCH),
                pauses,
            },
            false if pauses => Verdict::Pause,
            false => Verdict::Undo,
        },
        stops,
        batch,
    }
}

pub(super) fn upgrade(key: &Key, service: &Service) -> Upgrade {
    let (min_healthy, surge) = service.capacities();
    let [minimum, surplus] =
        [("min_healthy", min_healthy), ("surge", surge)].map(|(name, Percent(share))| {
            key.refuse_if(share > 100.0, name, "must be at most 100%");
            key.refuse_if(
                service.is_single() && share > 0.0,
                name,
                &format!("must be 0 with the label {SINGLE_INSTANCE}"),
            );
            (share / 100.0 * 1000.0).round() as u16
        });
    key.refuse_if(
        service.is_persistent() && surplus > 0,
        "surge",
        "must be 0 with persistent volumes",
    );
    Upgrade { minimum, surplus }
}

/// The leader reads `snapshots` from the definition, so it is only validated.
pub(super) fn check_snapshots(key: &Key, service: &Service) {
    let Some(own) = &service.snapshots else {
        return;
    };
    let why = "needs a persistent or named volume; add one to `volumes`";
    key.refuse_if(!service.is_persistent() && !service.awaits_write(), "", why);
    key.within("keep", own.keep.unwrap_or(1), 1..=SNAPSHOTS_KEPT);
    let is_short = own
        .every
        .is_some_and(|it| key.time("every", it) < SNAPSHOT_INTERVAL);
    let why = format!("must be at least {}s", SNAPSHOT_INTERVAL.as_secs());
    key.refuse_if(is_short, "every", &why);
}

pub(super) fn backoff(key: &Key, own: &model::Backoff) -> Backoff {
    Backoff {
        first: key.time("delay", own.delay.unwrap_or(Duration(1_000))),
        factor: (key.within("factor", own.factor.unwrap_or(1.15), 1.0..=1000.0) * 1000.0).round()
            as u32,
        most: key.time("max_delay", own.max_delay.unwrap_or(Duration(300_000))),
    }
}

pub(super) fn unreachable(key: &Key, service: &Service) -> Unreachable {
    let own = &service.unreachable;
    for (name, time, least) in [
        ("replace_after", own.replace_after, SITE_REPLACE_AFTER),
        ("give_up_after", own.give_up_after, SITE_GIVE_UP_AFTER),
    ] {
        let Some(time) = time else { continue };
        key.refuse_if(
            own.replace == Some(false),
            name,
            "has no effect with `replace = false`",
        );
        let why = format!(
            "must be at least {}m with `site`; for a faster replacement, set `standby` and `takeover_after`",
            least.as_secs() / 60
        );
        key.refuse_if(
            key.time(name, time) < least && service.site.is_some(),
            name,
            &why,
        );
    }
    if service.writes_nfs() && !service.is_persistent() && own.replace.is_none() {
        let why = "must be true for `standby`, `replace_after` or `give_up_after`, because an unreachable instance may still write to its NFS volume";
        key.refuse_if(
            service.standby > Some(0) || *own != Default::default(),
            "replace",
            why,
        );
        return Unreachable::Wait;
    }
    if own.replace == Some(false) || service.is_persistent() && *own == Default::default() {
        return Unreachable::Wait;
    }
    let why = "an instance with a persistent volume cannot be replaced; remove this key";
    key.refuse_if(service.is_persistent(), "", why);
    let inactive = own.replace_after.unwrap_or_default().to_std();
    let expunge = own.give_up_after.map_or(inactive, Duration::to_std);
    key.refuse_if(
        expunge < inactive,
        "give_up_after",
        "must not be shorter than `replace_after`",
    );
    Unreachable::Replace { inactive, expunge }
}

pub(super) fn priority(key: &Key, own: &model::Priority) -> Priority {
    key.refuse_if(own.level.is_none(), "level", "is required");
    Priority {
        level: key.within(
            "level",
            own.level.unwrap_or(0),
            -Priority::MOST..=Priority::MOST,
        ),
        keep: own.keep.map_or(Share::Count(0), share),
    }
}

pub(super) fn restarts(key: &Key, own: &model::Restart, kind: &ServiceKind) -> Restarts {
    let shrinks = own.on_success == Some(false);
    let why = "cannot be false with `autoscale` or `instances = \"all\"`";
    key.refuse_if(shrinks && *kind != ServiceKind::Counted, "on_success", why);
    key.refuse_if(
        own.max_failures == Some(0),
        "max_failures",
        "must be at least 1",
    );
    key.refuse_if(
        own.within.is_some() && own.max_failures.is_none(),
        "within",
        "needs `max_failures`",
    );
    let within = own.within.unwrap_or(Duration(3_600_000));
    let within = key.within("within", within, Duration(1)..=YEAR).to_std();
    Restarts {
        finished: if shrinks {
            Finished::Done
        } else {
            Finished::Again
        },
        limit: own
            .max_failures
            .map(|failures| Attempts { failures, within }),
        offline: match own.offline {
            None | Some(model::Offline::Keep) => Offline::Keep,
            Some(model::Offline::Restart) => Offline::Restart,
            Some(model::Offline::Wait) => Offline::Wait,
        },
    }
}
