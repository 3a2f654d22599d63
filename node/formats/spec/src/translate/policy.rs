//! How a service is updated, scaled and restarted. Shoal's own policies are stored as `SHOAL_` labels.

use serde::Serialize;
use serde_json::{Value, json};

use super::output::{At, Output, seconds};
use crate::model::{Autoscale, Instances, KillFirst, Percent, Service, Update};

/// The fields whose names differ between apps and pods.
pub(super) struct Fields {
    upgrade: &'static str,
    /// The first delay, the factor and the longest delay.
    backoff: [&'static str; 3],
}

pub(super) const OF_APPS: Fields = Fields {
    upgrade: "upgradeStrategy",
    backoff: ["backoffSeconds", "backoffFactor", "maxLaunchDelaySeconds"],
};

pub(super) const OF_PODS: Fields = Fields {
    upgrade: "upgrade",
    backoff: [
        "backoff/backoff",
        "backoff/backoffFactor",
        "backoff/maxLaunchDelay",
    ],
};

fn text(value: impl Serialize) -> Option<String> {
    match json!(value) {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

fn label(out: &mut Output, name: &str, key: &str, value: impl Serialize) {
    out.set(
        &At::default(),
        &format!("labels/SHOAL_{name}"),
        key,
        text(value),
    );
}

pub(super) fn labels(out: &mut Output, service: &Service) {
    let root = At::default();
    out.set(&root, "labels", "labels", &service.labels);
    for name in service
        .labels
        .keys()
        .filter(|name| name.starts_with("SHOAL_"))
    {
        let why = "labels that start with SHOAL_ are reserved; use `update`, `autoscale`, `restart`, `notify` or `priority`";
        out.refuse(&root.join("", "labels").item(name), "", why);
    }
    let is_everywhere = service.instances == Some(Instances::All);
    label(
        out,
        "KIND",
        "instances",
        is_everywhere.then_some("everywhere"),
    );
    update(out, &service.update);
    notify(out, service);
    if let Some(scale) = &service.autoscale {
        let why = "cannot be combined with `instances = \"all\"`";
        out.refuse_any(&root, &[("autoscale", is_everywhere)], why);
        autoscale(out, scale);
    }
    if let Some(priority) = &service.priority {
        out.refuse_any(
            &root,
            &[("priority.level", priority.level.is_none())],
            "is required",
        );
        label(out, "PRIORITY", "priority.level", priority.level);
        label(out, "PRIORITY_KEEP", "priority.keep", priority.keep);
    }
    let restart = &service.restart;
    let finished = (restart.on_success == Some(false)).then_some("done");
    label(out, "RESTART_FINISHED", "restart.on_success", finished);
    label(
        out,
        "RESTART_FAILURES",
        "restart.max_failures",
        restart.max_failures,
    );
    label(
        out,
        "RESTART_WITHIN_SECONDS",
        "restart.within",
        restart.within.map(seconds),
    );
    label(out, "RESTART_OFFLINE", "restart.offline", restart.offline);
    if restart.within.is_some() && restart.max_failures.is_none() {
        out.refuse(&root, "restart.within", "needs `max_failures`");
    }
}

fn notify(out: &mut Output, service: &Service) {
    let events: Vec<String> = service.notify.iter().filter_map(text).collect();
    let events = (!events.is_empty()).then(|| events.join(","));
    label(out, "NOTIFY", "notify", events);
    label(out, "NOTIFY_OWNER", "owner", &service.owner);
}

fn update(out: &mut Output, update: &Update) {
    if update.auto_rollback == Some(false) && update.max_failures.is_some() {
        let why = "cannot be false with `max_failures`; set `on_failure = \"pause\"`";
        out.refuse(&At::default(), "update.auto_rollback", why);
    }
    let auto_rollback = update.auto_rollback.unwrap_or(true);
    let auto_rollback = update.max_failures.is_none().then_some(auto_rollback);
    label(
        out,
        "UPDATE_AUTO_ROLLBACK",
        "update.auto_rollback",
        auto_rollback,
    );
    label(
        out,
        "UPDATE_FAILURES",
        "update.max_failures",
        update.max_failures,
    );
    label(
        out,
        "UPDATE_LIMIT_SECONDS",
        "update.timeout",
        update.timeout.map(seconds),
    );
    label(
        out,
        "UPDATE_WATCH_SECONDS",
        "update.watch",
        update.watch.map(seconds),
    );
    label(
        out,
        "UPDATE_WHEN_FAILED",
        "update.on_failure",
        update.on_failure,
    );
    label(out, "UPDATE_BATCH", "update.batch", update.batch);
    let steps: Vec<String> = update.canaries.iter().filter_map(text).collect();
    let steps = (!steps.is_empty()).then(|| steps.join(","));
    label(out, "UPDATE_STOPS", "update.canaries", steps);
}

fn autoscale(out: &mut Output, scale: &Autoscale) {
    let at = At::default().join("", "autoscale");
    match scale.max {
        None => out.refuse(&at, "max", "is required"),
        Some(max) if scale.min > Some(max) => out.refuse(&at, "max", "is less than `min`"),
        Some(_) => {}
    }
    if scale.cpu.is_none() && scale.memory.is_none() && scale.query.is_none() {
        out.refuse(&at, "", "set at least one of `cpu`, `memory` and `query`");
    }
    if scale.query.is_some() != scale.per_instance.is_some() {
        out.refuse(&at, "", "set both `query` and `per_instance`, or neither");
    }
    if scale
        .window
        .is_some_and(|window| window.seconds() > 86_400.0)
    {
        out.refuse(&at, "window", "must be at most 1d");
    }
    let percent = |share: Option<Percent>| share.map(|share| share.0.to_string());
    label(out, "SCALE_MIN", "autoscale.min", scale.min);
    label(out, "SCALE_MAX", "autoscale.max", scale.max);
    label(
        out,
        "SCALE_CPU_PERCENT",
        "autoscale.cpu",
        percent(scale.cpu),
    );
    label(
        out,
        "SCALE_MEMORY_PERCENT",
        "autoscale.memory",
        percent(scale.memory),
    );
    label(out, "SCALE_QUERY", "autoscale.query", &scale.query);
    let each = scale.per_instance.map(|each| each.to_string());
    label(out, "SCALE_PER_INSTANCE", "autoscale.per_instance", each);
    label(
        out,
        "SCALE_WINDOW_SECONDS",
        "autoscale.window",
        scale.window.map(seconds),
    );
    label(
        out,
        "SCALE_TOLERANCE_PERCENT",
        "autoscale.tolerance",
        percent(scale.tolerance),
    );
    label(
        out,
        "SCALE_PACE_PERCENT",
        "autoscale.max_step",
        percent(scale.max_step),
    );
}

/// Sets Marathon's own policies, in the app or in a pod's `scheduling`.
pub(super) fn scheduling(out: &mut Output, service: &Service, at: &At, fields: &Fields) {
    let update = &service.update;
    // Marathon applies the defaults for persistent volumes only if the whole object is absent.
    if update.min_healthy.is_some() || update.surge.is_some() {
        let at = at.join(fields.upgrade, "update");
        let (min_healthy, surge) = service.default_capacities();
        for (field, key, share) in [
            (
                "minimumHealthCapacity",
                "min_healthy",
                update.min_healthy.unwrap_or(min_healthy),
            ),
            (
                "maximumOverCapacity",
                "surge",
                update.surge.unwrap_or(surge),
            ),
        ] {
            out.refuse_any(&at, &[(key, share.0 > 100.0)], "must be at most 100%");
            out.set(&at, field, key, share.0 / 100.0);
        }
    }
    let (backoff, [delay, factor, max_delay]) = (&service.backoff, fields.backoff);
    out.set(at, delay, "backoff.delay", backoff.delay.map(seconds));
    out.set(at, factor, "backoff.factor", backoff.factor);
    out.set(
        at,
        max_delay,
        "backoff.max_delay",
        backoff.max_delay.map(seconds),
    );
    let is_invalid = |factor: f64| !(1.0..=1000.0).contains(&factor);
    let invalid = [("backoff.factor", backoff.factor.is_some_and(is_invalid))];
    out.refuse_any(at, &invalid, "must be between 1 and 1000");
    let selection = service.kill_first.map(|first| match first {
        KillFirst::Youngest => "YOUNGEST_FIRST",
        KillFirst::Oldest => "OLDEST_FIRST",
    });
    out.set(at, "killSelection", "kill_first", selection);
    unreachable(out, service, at);
}

fn unreachable(out: &mut Output, service: &Service, at: &At) {
    let (at, own) = (
        at.join("unreachableStrategy", "unreachable"),
        &service.unreachable,
    );
    let times = [
        ("replace_after", own.replace_after.is_some()),
        ("give_up_after", own.give_up_after.is_some()),
    ];
    if own.replace == Some(false) {
        out.refuse_any(&at, &times, "has no effect with `replace = false`");
        out.set(&at, "", "", "disabled");
    } else if own.replace.is_some() || times.iter().any(|(_, is_set)| *is_set) {
        let replace = own.replace_after.unwrap_or_default();
        let give_up = own.give_up_after.unwrap_or(replace);
        let why = "must not be shorter than `replace_after`";
        out.refuse_any(&at, &[("give_up_after", give_up < replace)], why);
        out.name(&at, "", "");
        out.set(
            &at,
            "inactiveAfterSeconds",
            "replace_after",
            seconds(replace),
        );
        out.set(
            &at,
            "expungeAfterSeconds",
            "give_up_after",
            seconds(give_up),
        );
    }
}
