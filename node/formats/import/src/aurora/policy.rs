//! Converts the placement, health checks, updates and schedule of a job.

use serde_json::{Map, Value, json};
use shoal_document::sparse::merged;
use shoal_workload::model::KillFirst;

use super::container::literal;
use super::ports::{Ports, escape_each, word};
use super::processes::BASH;
use super::{Kind, duration, non_empty, refuse_zero, string};
use crate::field::Field;

const PREEMPTION: &str = "Shoal has no tiers; `priority.level` ranks services across all roles";
const UNSUPPORTED: [(&str, &str); 6] = [
    ("tier", PREEMPTION),
    ("production", PREEMPTION),
    ("priority", PREEMPTION),
    (
        "sla_policy",
        "set `update.min_healthy` to the share of instances that must stay healthy",
    ),
    ("enable_hooks", "Shoal's command line has no hooks"),
    ("task_links", "the console has no links of this kind"),
];

pub(super) fn convert<'a>(job: &Field<'a>, kind: Kind, ports: &mut Ports<'a>) -> Value {
    for (key, why) in UNSUPPORTED {
        job.get(key).unsupported(why);
    }
    let mut labels = Map::new();
    for entry in job.get("metadata").elements() {
        let value = entry.get("value").text().unwrap_or_default();
        if labels
            .insert(entry.get("key").required().to_owned(), value.into())
            .is_some()
        {
            entry.warn("replaces an earlier entry: a label has one value");
        }
    }
    let constraints = job.get("constraints").members();
    let constraints = Vec::from_iter(
        constraints
            .iter()
            .filter_map(|(name, it)| constraint(name, it, kind)),
    );
    let common =
        json!({ "owner": job.get("contact").text(), "labels": labels, "constraints": constraints });
    let failures = job.get("max_task_failures");
    let attempts = (failures.text() != Some("-1")).then(|| failures.count().unwrap_or(1).max(1));
    let (health, update) = (health(&job.get("health_check_config"), ports), update(job));
    let (shutdown, overlap) = (
        shutdown(&job.get("lifecycle"), ports),
        overlap(&job.get("cron_collision_policy")),
    );
    let (instances, partition) = (job.get("instances"), job.get("partition_policy"));
    let own = match kind {
        Kind::Service => json!({ "update": update }),
        Kind::AdHoc => json!({
            "oneshot": true,
            // Aurora's failure count never expires, so use the longest allowed period, a year.
            "restart": attempts.map(|it| json!({ "max_failures": it, "per_index": true, "within": "365d" })),
            // A rollback after one failure would stop the other instances.
            "update": { "auto_rollback": false },
        }),
        Kind::Cron => {
            if !health.is_null() {
                job.get("health_check_config")
                    .warn("not converted: a scheduled job has no health check; set `timeout`");
            }
            if shutdown.get("pre_stop").is_some() {
                job.get("lifecycle")
                    .warn("not converted: a scheduled job gets no ports");
            }
            return merged(common, cron(job, overlap, attempts));
        }
    };
    let unreachable = match (
        partition.get("reschedule").flag(),
        partition.get("delay_secs").number(),
    ) {
        (Some(false), _) => json!({ "replace": false }),
        (_, delay) => json!({ "replace_after": delay.map(duration) }),
    };
    let service = json!({
        "instances": instances.count(),
        "kill_first": KillFirst::HighestIndex,
        "health": health,
        "unreachable": unreachable,
    });
    [own, service, shutdown].into_iter().fold(common, merged)
}

fn cron(job: &Field<'_>, overlap: &str, attempts: Option<u64>) -> Value {
    let (instances, partition) = (job.get("instances"), job.get("partition_policy"));
    refuse_zero(&instances);
    if instances.count() > Some(1) {
        instances.warn("not converted: each run of a scheduled job has one task");
    }
    if attempts.is_none() {
        job.get("max_task_failures")
            .unsupported("set `retries` to a number");
    }
    partition
        .get("delay_secs")
        .unsupported("`delivery` has no delay");
    let delivery = match partition.get("reschedule").flag() {
        Some(false) => "at-most-once",
        Some(true) | None => "at-least-once",
    };
    json!({
        "schedule": job.get("cron_schedule").text(),
        "overlap": overlap,
        "retries": attempts.map(|it| it - 1),
        "delivery": delivery,
        // Aurora skips the times that pass while it has no scheduler.
        "catch_up": "none",
    })
}

fn overlap(policy: &Field<'_>) -> &'static str {
    match non_empty(policy).map(str::to_ascii_uppercase).as_deref() {
        None | Some("KILL_EXISTING") => return "replace",
        // Aurora treats the deprecated RUN_OVERLAP as CANCEL_NEW.
        Some("CANCEL_NEW" | "RUN_OVERLAP") => {}
        Some(_) => policy.error("expected KILL_EXISTING or CANCEL_NEW"),
    }
    "skip"
}

fn constraint(name: &str, field: &Field<'_>, kind: Kind) -> Option<String> {
    let (name, value) = (
        if name == "host" { "hostname" } else { name },
        literal(field),
    );
    if name == "dedicated" {
        field.warn("the attribute does not keep other work off these agents; reserve their resources for a role");
    }
    if let Some(limit) = value.strip_prefix("limit:") {
        if !limit.trim().parse::<u32>().is_ok_and(|it| it > 0) {
            field.error("expected a limit of at least 1");
        }
        // The single task of a scheduled job meets every limit.
        return (kind != Kind::Cron).then(|| format!("max {} per {name}", limit.trim()));
    }
    let (sign, values) = value.strip_prefix('!').map_or(('=', value), |it| ('!', it));
    Some(match values.contains(',') {
        true => format!(
            "{name} {sign}~ {}",
            escape_each(values, r"\.+*?()|[]{}^$").replace(',', "|")
        ),
        false => format!("{name} {sign}= {values}"),
    })
}

fn health<'a>(config: &Field<'a>, ports: &mut Ports<'a>) -> Value {
    let seconds = |key, default| duration(config.get(key).number().unwrap_or(default));
    let timing = json!({
        "grace": seconds("initial_interval_secs", 15.0),
        "interval": seconds("interval_secs", 10.0),
        "timeout": seconds("timeout_secs", 1.0),
        // Aurora counts the failures that it tolerates.
        "failures": config.get("max_consecutive_failures").count().unwrap_or(0) + 1,
    });
    let successes = config.get("min_consecutive_successes");
    if successes.count() > Some(1) {
        successes.unsupported("one success makes an instance healthy");
    }
    let probe = probe(&config.get("health_checker"), ports);
    if probe.is_null() {
        return probe;
    }
    let (grace, interval) = (
        config.get("initial_interval_secs"),
        config.get("interval_secs"),
    );
    refuse_zero(&interval);
    refuse_zero(&config.get("timeout_secs"));
    // The behaviour differs from Aurora's only if the grace period covers a second check.
    if grace.number().unwrap_or(15.0) > interval.number().unwrap_or(10.0) {
        grace.warn("`health.grace` ends at the first success; raise `health.failures` to tolerate a later failure");
    }
    merged(timing, probe)
}

/// The command or the request of a health check. Null if the task has no check.
fn probe<'a>(checker: &Field<'a>, ports: &mut Ports<'a>) -> Value {
    let (shell, http) = (checker.get("shell"), checker.get("http"));
    let [path, body, status] =
        ["endpoint", "expected_response", "expected_response_code"].map(|key| http.get(key));
    if shell.is_set() {
        // Thermos reads `.thermos_profile` only for processes.
        let command = format!(
            "unset BASH_ENV; {BASH} -c {}",
            ports.command(&shell.get("shell_command"))
        );
        return json!({ "command": command });
    }
    let Some(port) = ports.find("health") else {
        return Value::Null;
    };
    if checker.is_set() && !http.is_set() {
        checker.warn("has neither `http` nor `shell`, so the default HTTP check applies");
    }
    if !body.is_set() || body.text().is_some() {
        body.warn(
            "not converted: the check tests the status of the response, and ignores its body",
        );
    } else if status.count().unwrap_or(0) == 0 {
        body.warn(
            "not converted: Aurora accepts any response, and Shoal only a status from 200 to 399",
        );
    }
    status.unsupported("every status from 200 to 399 passes");
    let path = match string(&path) {
        None => "/health",
        Some("") => "/",
        Some(_) => literal(&path),
    };
    json!({ "http": path, "port": port })
}

/// The requests with which Thermos asks a task to exit.
fn shutdown<'a>(lifecycle: &Field<'a>, ports: &mut Ports<'a>) -> Value {
    let http = lifecycle.get("http");
    let steps = [
        ("graceful_shutdown", "/quitquitquit"),
        ("shutdown", "/abortabortabort"),
    ]
    .map(|(step, path)| {
        (
            string(&http.get(&format!("{step}_endpoint"))).unwrap_or(path),
            http.get(&format!("{step}_wait_secs")).count().unwrap_or(5),
        )
    });
    let port = ports.find(string(&http.get("port")).unwrap_or("health"));
    let Some(port) = port.filter(|_| http.is_set() || !lifecycle.is_set()) else {
        return json!({});
    };
    let port = ports.number(port);
    let lines = steps.map(|(path, wait)| {
        let path = word(path.trim_start_matches('/'));
        // Thermos waits after any response, including an error status.
        format!("if curl -sg -m 1 --noproxy localhost -X POST http://localhost:{port}/{path}; then sleep {wait}; fi")
    });
    let timeout: u64 = steps.iter().map(|(_, wait)| wait + 2).sum();
    json!({ "pre_stop": lines.join("\n"), "pre_stop_timeout": duration(timeout as f64) })
}

fn update(job: &Field<'_>) -> Value {
    const ROLLING: &str =
        "`update.batch` limits the instances in progress; `update.canaries` pauses between batches";
    let config = job.get("update_config");
    for (key, why) in [
        (
            "max_per_shard_failures",
            "every failure counts towards `update.max_failures`",
        ),
        ("wait_for_batch_completion", ROLLING),
        ("pulse_interval_secs", "an update needs no heartbeat"),
        ("sla_aware", "set `update.min_healthy`"),
    ] {
        config.get(key).unsupported(why);
    }
    let failures = config.get("max_total_failures");
    if failures.count() > Some(0) {
        failures.warn("`update.max_failures` also counts repeated failures of one instance");
    }
    let strategy = config.get("update_strategy");
    // Only the strategies that wait for a whole batch have this key.
    if strategy.get("autopause_after_batch").is_set() {
        strategy.warn(&format!("only the batch size is converted: {ROLLING}"));
    }
    let sizes = strategy.get("batch_sizes");
    let smallest = sizes.elements().iter().filter_map(Field::count).min();
    sizes.unsupported("all batches have the smallest of these sizes");
    let batch = smallest
        .or(strategy.get("batch_size").count())
        .or(config.get("batch_size").count());
    let (batch, instances) = (
        batch.unwrap_or(1),
        job.get("instances").count().unwrap_or(1).max(1),
    );
    json!({
        "batch": batch,
        // Aurora stops an instance before it starts the replacement.
        "surge": "0%",
        "min_healthy": format!("{}%", instances.saturating_sub(batch) * 100 / instances),
        "watch": duration(config.get("watch_secs").number().unwrap_or(45.0)),
        "max_failures": failures.count().unwrap_or(0),
        "on_failure": (config.get("rollback_on_failure").flag() == Some(false)).then_some("pause"),
    })
}
