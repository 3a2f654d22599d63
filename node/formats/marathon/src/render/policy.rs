//! The policies of a service. Those that Marathon lacks are `SHOAL_` labels.

use serde_json::{Value, json};
use shoal_document::sparse::pruned;
use shoal_workload::model::{Duration, Instances, KillFirst, Percent, Service};

use crate::fields::number;

pub(super) fn seconds(time: Duration) -> Value {
    number(time.seconds())
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(list) => Vec::from_iter(list.iter().map(text)).join(","),
        other => other.to_string(),
    }
}

pub(super) fn labels(service: &Service) -> Value {
    let (update, restart) = (&service.update, &service.restart);
    let scale = service.autoscale.clone().unwrap_or_default();
    let priority = service.priority.clone().unwrap_or_default();
    let percent = |share: Option<Percent>| share.map(|share| share.0.to_string());
    let labels = [
        json!({
            "UPDATE_AUTO_ROLLBACK": update.max_failures.is_none().then_some(update.auto_rollback != Some(false)),
            "UPDATE_FAILURES": update.max_failures,
            "UPDATE_LIMIT_SECONDS": update.timeout.map(seconds),
            "UPDATE_WATCH_SECONDS": update.watch.map(seconds),
            "UPDATE_WHEN_FAILED": update.on_failure,
            "UPDATE_BATCH": update.batch,
            "UPDATE_STOPS": update.canaries,
            "NOTIFY": service.notify,
            "NOTIFY_OWNER": service.owner,
            "PRIORITY": priority.level,
            "PRIORITY_KEEP": priority.keep,
            "RESTART_FINISHED": (restart.on_success == Some(false)).then_some("done"),
            "RESTART_FAILURES": restart.max_failures,
            "RESTART_WITHIN_SECONDS": restart.within.map(seconds),
            "RESTART_OFFLINE": restart.offline,
        }),
        json!({
            "KIND": (service.instances == Some(Instances::All)).then_some("everywhere"),
            "SCALE_MIN": scale.min,
            "SCALE_MAX": scale.max,
            "SCALE_CPU_PERCENT": percent(scale.cpu),
            "SCALE_MEMORY_PERCENT": percent(scale.memory),
            "SCALE_QUERY": scale.query,
            "SCALE_PER_INSTANCE": scale.per_instance.map(|each| each.to_string()),
            "SCALE_WINDOW_SECONDS": scale.window.map(seconds),
            "SCALE_TOLERANCE_PERCENT": percent(scale.tolerance),
            "SCALE_PACE_PERCENT": percent(scale.max_step),
        }),
    ];
    let labels = labels.into_iter().flat_map(pruned);
    labels
        .map(|(name, value)| (format!("SHOAL_{name}"), text(&value)))
        .collect()
}

/// Marathon applies the defaults for persistent volumes only if the whole object is absent.
pub(super) fn upgrade(service: &Service) -> Option<Value> {
    service.update.min_healthy.or(service.update.surge)?;
    let (min_healthy, surge) = service.capacities();
    Some(
        json!({ "minimumHealthCapacity": min_healthy.0 / 100.0, "maximumOverCapacity": surge.0 / 100.0 }),
    )
}

/// `killSelection` and `unreachableStrategy`.
pub(super) fn replacement(service: &Service) -> Value {
    let own = &service.unreachable;
    let replace = own.replace_after.unwrap_or_default();
    let strategy = (*own != Default::default()).then(|| match own.replace {
        Some(false) => json!("disabled"),
        Some(true) | None => json!({
            "inactiveAfterSeconds": seconds(replace),
            "expungeAfterSeconds": seconds(own.give_up_after.unwrap_or(replace)),
        }),
    });
    let selection = service.kill_first.map(|first| match first {
        KillFirst::Youngest | KillFirst::HighestIndex => "YOUNGEST_FIRST",
        KillFirst::Oldest => "OLDEST_FIRST",
    });
    json!({ "killSelection": selection, "unreachableStrategy": strategy })
}
