//! `/metrics/snapshot`: the metrics that Mesos tools read, under their Mesos names, as one flat
//! object.
//!
//! The values come from one view of the ledger. Metrics that every Mesos has but that have no
//! equivalent here are zero. The others are omitted.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::{Amount, FrameworkId, FrameworkInfo, Resource, Resources, Role, TaskState, Value};
use shoal_host::clock;
use shoal_host::telemetry::metrics::{Spread, catalogue, total};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::{State, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::listing::{RoleEntry, Sum, role_entries};
use shoal_offers::{FrameworkRow, Presence};
use shoal_serve_core::listing;
use shoal_serve_core::moment::Moment;
use shoal_serve_core::state::Api;

/// Names and values, in order of name.
pub type Snapshot = Vec<(String, f64)>;

/// The scalar resources that have metrics.
const AMOUNTS: [&str; 4] = ["cpus", "disk", "gpus", "mem"];

/// Answers on a master.
pub async fn answer(api: &Arc<Api>, master: &Mailbox, asked: Option<&str>) -> Reply {
    let found = match listing::view(master).await {
        Ok(view) => of_master(api, master, view).await,
        Err(refusal) => return *refusal,
    };
    match found {
        Ok(found) => document(&found, asked),
        Err(refusal) => *refusal,
    }
}

/// Computes a master's metrics from one view, on a blocking thread.
///
/// # Errors
/// 503: that thread has failed.
pub async fn of_master(
    api: &Arc<Api>,
    master: &Mailbox,
    view: View,
) -> Result<Snapshot, Box<Reply>> {
    let room = Arc::clone(&api.scrapes).acquire_owned().await;
    let filters = master.filters().await;
    let api = Arc::clone(api);
    let counted = tokio::task::spawn_blocking(move || {
        let _room = room;
        counted(&api, &view, &filters)
    });
    counted.await.map_err(|_| {
        let why = "Cannot collect the metrics; try again";
        Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, why))
    })
}

/// A snapshot as JSON. The parameter `timeout` is validated but unused, because nothing here is
/// slow.
pub fn document(snapshot: &Snapshot, asked: Option<&str>) -> Reply {
    if let Some(timeout) = query(asked, "timeout")
        && let Err(why) = shoal_mesos::duration::parse(&timeout)
    {
        let shown: String = timeout.chars().take(64).collect();
        let why = format!("Invalid timeout '{shown}': {why}.\n");
        return reply::text(StatusCode::BAD_REQUEST, why);
    }
    let flat: BTreeMap<&str, f64> = snapshot
        .iter()
        .map(|(name, value)| (name.as_str(), *value))
        .collect();
    let text = serde_json::to_string(&flat).expect("names and numbers are JSON");
    listing::document(asked, text)
}

fn counted(api: &Api, view: &View, filters: &BTreeMap<Role, usize>) -> Snapshot {
    let mut found = BTreeMap::new();
    for (role, count) in filters {
        let name = format!("allocator/mesos/offer_filters/roles/{role}/active");
        found.insert(name, *count as f64);
    }
    amounts(&view.state, &mut found);
    agents(&view.state, &mut found);
    frameworks(&view.state, &mut found);
    tasks(&view.state, &mut found);
    by_framework(&view.state, &mut found);
    allocator(&view.state, &mut found);
    let tally = api.board.events().tally();
    conduct(&view.state, |id| tally.framework(id), &mut found);
    for (name, count) in tally.named() {
        found.insert(format!("master/{name}"), count as f64);
    }
    durations(tally.allocations() as f64, &mut found);
    let leading = api.board.leadership().is_some_and(|l| l.leading);
    let mut put = |name: &str, value: f64| found.insert(format!("master/{name}"), value);
    put("elected", f64::from(u8::from(leading)));
    put("uptime_secs", uptime(api));
    put(
        "outstanding_offers",
        view.state.offers.offers().count() as f64,
    );
    let streams = api.operator_streams.count() as f64;
    put("operator_event_stream_subscribers", streams);
    put("dropped_messages", total(&catalogue::LEDGER_DROPPED));
    let voters = view.membership.voters.len() as f64;
    found.insert("registrar/log/ensemble_size".to_owned(), voters);
    found.insert("registrar/log/recovered".to_owned(), 1.0);
    system(&mut found);
    for name in WITHOUT_COUNTERPART {
        found.entry(name.to_owned()).or_insert(0.0);
    }
    found.into_iter().collect()
}

/// Metrics that Mesos tools expect, and that are reported as zero: the queues of its libraries, its
/// registrar, and messages that Shoal never sends.
const WITHOUT_COUNTERPART: [&str; 28] = [
    "allocator/event_queue_dispatches",
    "allocator/mesos/event_queue_dispatches",
    "master/event_queue_dispatches",
    "master/event_queue_http_requests",
    "master/event_queue_messages",
    "master/http_cache_hits",
    "master/invalid_executor_to_framework_messages",
    "master/invalid_framework_to_executor_messages",
    "master/invalid_operation_status_update_acknowledgements",
    "master/invalid_operation_status_updates",
    "master/invalid_status_update_acknowledgements",
    "master/invalid_status_updates",
    "master/messages_authenticate",
    "master/messages_deactivate_framework",
    "master/messages_operation_status_update",
    "master/messages_unregister_slave",
    "master/messages_update_slave",
    "master/recovery_slave_removals",
    "master/slave_removals/reason_unregistered",
    "master/slave_shutdowns_canceled",
    "master/slave_shutdowns_completed",
    "master/slave_shutdowns_scheduled",
    "master/slave_unreachable_canceled",
    "master/slave_unreachable_scheduled",
    "master/valid_operation_status_updates",
    "registrar/queued_operations",
    "registrar/registry_size_bytes",
    "registrar/state_fetch_ms",
];

/// Adds the latencies, in milliseconds. A batch of the Raft log counts as a store of the Mesos
/// registrar. The allocator is not timed separately.
fn durations(allocations: f64, found: &mut BTreeMap<String, f64>) {
    let stored = Spread::of(&catalogue::DISK_SECONDS);
    let timed = "allocator/mesos/allocation_run";
    found.insert(format!("{timed}s"), allocations);
    for kind in ["ms", "latency_ms"] {
        found.insert(format!("{timed}_{kind}"), 0.0);
        found.insert(format!("{timed}_{kind}/count"), allocations);
        for (name, _) in stored.parts {
            found.insert(format!("{timed}_{kind}/{name}"), 0.0);
        }
    }
    found.insert("registrar/state_store_ms/count".to_owned(), stored.count);
    for (name, seconds) in stored.parts {
        found.insert(format!("registrar/state_store_ms/{name}"), seconds * 1e3);
        if name == "p50" {
            // In Mesos, this is the latest value.
            found.insert("registrar/state_store_ms".to_owned(), seconds * 1e3);
        }
    }
}

/// The node's uptime in seconds.
pub fn uptime(api: &Api) -> f64 {
    (clock::calendar().as_seconds() - api.board.started().as_seconds()).max(0.0)
}

/// Which of the resources are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Non-revocable resources.
    Lasting,
    /// Revocable resources.
    Revocable,
}

/// Adds the total, the used amount and their ratio, for each part and resource name.
pub fn push_amounts(
    prefix: &str,
    total: impl Fn(Part, &str) -> f64,
    used: impl Fn(Part, &str) -> f64,
    found: &mut BTreeMap<String, f64>,
) {
    for (part, word) in [(Part::Lasting, ""), (Part::Revocable, "revocable_")] {
        for name in AMOUNTS {
            // An empty sum is negative zero. Adding zero normalizes it.
            let (total, used) = (total(part, name) + 0.0, used(part, name) + 0.0);
            let share = if total > 0.0 { used / total } else { 0.0 };
            let kinds = [("total", total), ("used", used), ("percent", share)];
            for (kind, value) in kinds {
                found.insert(format!("{prefix}/{name}_{word}{kind}"), value);
            }
        }
    }
}

/// The amount of a scalar resource.
pub fn scalar(part: Part, resources: &Resources, name: &str) -> f64 {
    let own = |resource: &&Resource| resource.is_revocable() == (part == Part::Revocable);
    let own = resources.named(name).filter(own);
    let amounts = own.map(|resource| match resource.value {
        Value::Scalar(amount) => amount.as_f64(),
        Value::Ranges(_) | Value::Set(_) => 0.0,
    });
    amounts.sum()
}

fn amounts(state: &State, found: &mut BTreeMap<String, f64>) {
    let offers = &state.offers;
    let listed = || offers.agents().filter(|(_, row)| !row.is_unreachable());
    let total = |part: Part, name: &str| {
        listed()
            .map(|(_, row)| scalar(part, &row.info.resources, name))
            .sum()
    };
    let mut held: BTreeMap<(Part, &str), f64> = BTreeMap::new();
    let all = offers.tasks().chain(offers.executors());
    for task in all.filter(|task| task.row.holds()) {
        let resources = &task.row.assignment.spec.resources;
        for part in [Part::Lasting, Part::Revocable] {
            for name in AMOUNTS {
                *held.entry((part, name)).or_default() += scalar(part, resources, name);
            }
        }
    }
    let used = |part: Part, name: &str| {
        let known = AMOUNTS.into_iter().find(|known| *known == name);
        let held = known.and_then(|name| held.get(&(part, name)));
        held.copied().unwrap_or(0.0)
    };
    push_amounts("master", total, used, found);
}

fn agents(state: &State, found: &mut BTreeMap<String, f64>) {
    let (mut connected, mut disconnected, mut unreachable) = (0_u32, 0_u32, 0_u32);
    let mut idle = 0_u32;
    for (id, row) in state.offers.agents() {
        match row.presence {
            Presence::Connected { .. }
            | Presence::Full { .. }
            | Presence::ReadOnly { .. }
            | Presence::ShuttingDown { .. } => {
                connected += 1;
                idle += u32::from(state.offers.orders(id).is_some());
            }
            Presence::Disconnected { .. } => disconnected += 1,
            Presence::Unreachable { .. } => unreachable += 1,
        }
    }
    for (name, count) in [
        ("active", connected - idle),
        ("connected", connected),
        ("inactive", disconnected + idle),
        ("disconnected", disconnected),
        ("unreachable", unreachable),
    ] {
        found.insert(format!("master/slaves_{name}"), f64::from(count));
    }
}

fn frameworks(state: &State, found: &mut BTreeMap<String, f64>) {
    let all = state.offers.frameworks().count();
    let frameworks = state.offers.frameworks();
    let connected = frameworks.filter(|(_, row)| row.stream().is_some()).count();
    for (name, count) in [
        ("active", connected),
        ("connected", connected),
        ("inactive", all - connected),
        ("disconnected", all - connected),
    ] {
        found.insert(format!("master/frameworks_{name}"), count as f64);
    }
}

/// Adds the allocator's metrics, in total and by role.
fn allocator(state: &State, found: &mut BTreeMap<String, f64>) {
    let moment = Moment::of_rows(state);
    let roles = role_entries(&moment);
    let amount = |sum: &Sum, name: &str| match sum.named().get(name) {
        Some(Value::Scalar(amount)) => amount.as_f64(),
        Some(_) | None => 0.0,
    };
    let taken = |entry: &RoleEntry<'_>, name: &str| {
        amount(&entry.allocated, name) + amount(&entry.offered, name)
    };
    let totals = AMOUNTS.map(|name| {
        let total = found.get(&format!("master/{name}_total"));
        (name, total.copied().unwrap_or(0.0))
    });
    for (name, total) in totals {
        let all: f64 = roles.values().map(|entry| taken(entry, name)).sum();
        let prefix = format!("allocator/mesos/resources/{name}");
        found.insert(format!("{prefix}/total"), total);
        found.insert(format!("{prefix}/offered_or_allocated"), all + 0.0);
    }
    let with_offers = state.offers.consumption();
    for (role, entry) in &roles {
        let shares = totals.iter().filter(|(_, total)| *total > 0.0);
        let shares = shares.map(|(name, total)| taken(entry, name) / total);
        let name = format!("allocator/mesos/roles/{role}/shares/dominant");
        found.insert(name, shares.fold(0.0, f64::max));
        let prefix = format!("allocator/mesos/quota/roles/{role}/resources");
        for name in entry.consumed.named().keys() {
            let consumed = amount(&entry.consumed, name);
            found.insert(format!("{prefix}/{name}/consumed"), consumed);
        }
        let Some(quota) = entry.quota else { continue };
        let held = with_offers.get(role);
        for (kind, amounts) in [("guarantee", &quota.guarantees), ("limit", &quota.limits)] {
            for (name, set) in amounts.iter() {
                found.insert(format!("{prefix}/{name}/{kind}"), set.as_f64());
                let consumed = amount(&entry.consumed, name);
                found.insert(format!("{prefix}/{name}/consumed"), consumed);
                let held = held.and_then(|held| held.get(name));
                found.insert(
                    format!("{prefix}/{name}/offered_or_allocated"),
                    held.map_or(0.0, Amount::as_f64),
                );
            }
        }
    }
}

/// Adds the task counts by state. Terminal states count only the tasks that the ledger retains.
fn tasks(state: &State, found: &mut BTreeMap<String, f64>) {
    let mut counts: BTreeMap<TaskState, u64> = BTreeMap::new();
    for task in state.offers.tasks() {
        *counts.entry(task.row.state_seen()).or_default() += 1;
    }
    for task in state.offers.completed_tasks() {
        *counts.entry(task.state).or_default() += 1;
    }
    for (state, name) in STATES {
        let count = counts.get(&state).copied().unwrap_or(0);
        found.insert(format!("master/tasks_{name}"), count as f64);
    }
}

/// Adds the metrics of each framework that can be computed from the ledger's current state.
fn by_framework(state: &State, found: &mut BTreeMap<String, f64>) {
    let mut counts: BTreeMap<(&FrameworkId, TaskState), u64> = BTreeMap::new();
    for task in state.offers.tasks() {
        let key = (&task.key.framework, task.row.state_seen());
        *counts.entry(key).or_default() += 1;
    }
    for task in state.offers.completed_tasks() {
        let key = (&task.assignment.key.framework, task.state);
        *counts.entry(key).or_default() += 1;
    }
    let yes = |yes: bool| f64::from(u8::from(yes));
    for (id, info, row) in with_completed(state) {
        let prefix = prefix(id, info);
        let mut put = |name: &str, value: f64| found.insert(format!("{prefix}/{name}"), value);
        put(
            "subscribed",
            yes(row.is_some_and(|row| row.stream().is_some())),
        );
        for role in &info.roles {
            let is_suppressed = row.is_some_and(|row| row.suppressed.contains(role));
            put(&format!("roles/{role}/suppressed"), yes(is_suppressed));
        }
        for (state, name) in STATES {
            let kind = match state.is_terminal() {
                true => "terminal",
                false => "active",
            };
            let count = counts.get(&(id, state)).copied().unwrap_or(0);
            put(&format!("tasks/{kind}/task_{name}"), count as f64);
        }
        // Mesos has the name, though no task is ever in that state.
        put("tasks/active/task_unknown", 0.0);
    }
}

/// Adds the counts of each framework's calls and events by type, and the number of calls from each
/// principal.
fn conduct(
    state: &State,
    counts: impl Fn(&FrameworkId) -> Vec<(String, u64)>,
    found: &mut BTreeMap<String, f64>,
) {
    for (id, info, row) in with_completed(state) {
        let prefix = prefix(id, info);
        for (name, count) in counts(id) {
            let count = count as f64;
            if name == "calls"
                && row.is_some()
                && let Some(principal) = &info.principal
            {
                for kind in ["received", "processed"] {
                    let name = format!("frameworks/{principal}/messages_{kind}");
                    *found.entry(name).or_default() += count;
                }
            }
            found.insert(format!("{prefix}/{name}"), count);
        }
    }
}

/// The frameworks that have metrics. As in Mesos, these include the completed ones, which have no row.
fn with_completed(
    state: &State,
) -> impl Iterator<Item = (&FrameworkId, &FrameworkInfo, Option<&FrameworkRow>)> {
    let current = state.offers.frameworks();
    let completed = state.offers.completed_frameworks();
    let current = current.map(|(id, row)| (id, &*row.info, Some(row)));
    current.chain(completed.map(|(id, row)| (id, &*row.info, None)))
}

/// The prefix of a framework's metric names.
fn prefix(id: &FrameworkId, info: &FrameworkInfo) -> String {
    format!("master/frameworks/{}/{id}", encoded(&info.name))
}

/// Encodes a name for use in a metric name. Source: libprocess.
fn encoded(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for byte in name.bytes() {
        match matches!(byte, b' '..=b'\x7f') && !br#"$&+,/:;=?@ "<>#%{}|\^~[]`"#.contains(&byte) {
            true => text.push(char::from(byte)),
            false => text += &format!("%{byte:02X}"),
        }
    }
    text
}

const STATES: [(TaskState, &str); 13] = [
    (TaskState::Staging, "staging"),
    (TaskState::Starting, "starting"),
    (TaskState::Running, "running"),
    (TaskState::Killing, "killing"),
    (TaskState::Unreachable, "unreachable"),
    (TaskState::Finished, "finished"),
    (TaskState::Failed, "failed"),
    (TaskState::Killed, "killed"),
    (TaskState::Lost, "lost"),
    (TaskState::Error, "error"),
    (TaskState::Dropped, "dropped"),
    (TaskState::Gone, "gone"),
    (TaskState::GoneByOperator, "gone_by_operator"),
];

/// `/system/stats.json`: the system metrics under their older names.
pub fn stats() -> String {
    let mut found = BTreeMap::new();
    system(&mut found);
    let old = |(name, value): (String, f64)| {
        let name = name.trim_start_matches("system/");
        let name = match name.starts_with("load_") {
            true => format!("avg_{name}"),
            false => name.to_owned(),
        };
        (name, value)
    };
    let stats: BTreeMap<String, f64> = found.into_iter().map(old).collect();
    serde_json::to_string(&stats).expect("names and numbers are JSON")
}

/// Adds the host's system metrics. Values that the kernel does not provide are omitted.
pub fn system(found: &mut BTreeMap<String, f64>) {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    found.insert("system/cpus_total".to_owned(), cpus as f64);
    let loads = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let names = ["load_1min", "load_5min", "load_15min"];
    for (name, load) in names.iter().zip(loads.split(' ')) {
        if let Ok(load) = load.parse() {
            found.insert(format!("system/{name}"), load);
        }
    }
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    for (name, key) in [
        ("mem_total_bytes", "MemTotal:"),
        ("mem_free_bytes", "MemFree:"),
    ] {
        let line = memory.lines().find_map(|line| line.strip_prefix(key));
        let number = line.and_then(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
        if let Some(kilobytes) = number {
            found.insert(format!("system/{name}"), kilobytes * 1024.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded_as_by_libprocess() {
        assert_eq!(encoded("shoal-runs_1.0"), "shoal-runs_1.0");
        assert_eq!(encoded("a b/\u{e9}~"), "a%20b%2F%C3%A9%7E");
    }

    #[test]
    fn a_timeout_has_to_be_one() {
        let status = |asked| document(&Vec::new(), asked).status();
        for asked in [None, Some("timeout=5secs"), Some("jsonp=a&timeout=0ns")] {
            assert_eq!(status(asked), StatusCode::OK, "{asked:?}");
        }
        assert_eq!(status(Some("timeout=soon")), StatusCode::BAD_REQUEST);
    }
}
