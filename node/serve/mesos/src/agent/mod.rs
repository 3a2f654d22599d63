//! The Mesos endpoints of an agent: its state, flags and metrics, the files of its tasks, and its
//! operator API.
//!
//! The data comes from the agent's own state machine at the time of the request, so no master is
//! needed.

mod access_log;
mod attached;
mod calls;
mod containers;
mod executors;
pub(super) mod files;
mod host;
mod port_forward;
pub mod relayed;
mod trash;

pub use executors::execute as execute_for_executor;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_agent::{AgentView, TaskView};
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::member::MemberStatus;
use shoal_api::{StatusUpdate, TaskKey, TaskState};
use shoal_auth::authorize::{Caller, List, Sight, user_of};
use shoal_gossip_shell::tags;
use shoal_host::telemetry::metrics::{catalogue, total};
use shoal_http::reply::{self, Reply};
use shoal_mesos::agent::{
    AgentState, Run, Stage, Usage, push_containers, push_statistics, state as write_state,
};
use shoal_mesos::listing::{Build, StatusEntry, TaskEntry};
use shoal_serve_core::lease::{self, Lease};
use shoal_serve_core::lines::Written;
use shoal_serve_core::listing::{self, aside, finished};
use shoal_serve_core::route::Door;
use shoal_serve_core::route::Own;
use shoal_serve_core::state::Api;

use crate::snapshot::{self, Part, Snapshot};

/// Answers a request to an agent's own endpoint.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    own: Own,
    request: Request<Incoming>,
) -> Reply {
    let asked = request.uri().query().map(str::to_owned);
    let asked = asked.as_deref();
    if own == Own::Flags {
        let flags = shoal_mesos::listing::flags(&api.facts.agent_flags);
        return listing::document(asked, flags);
    }
    let Some(window) = api.agent.get() else {
        return reply::text(
            StatusCode::SERVICE_UNAVAILABLE,
            "Agent has not finished recovery",
        );
    };
    let sight = api.policy.sight(caller);
    match own {
        Own::State => state(api, window, sight, asked).await,
        Own::Containers => in_containers(api, window, sight, asked, push_containers).await,
        // As in Mesos, a caller with access to this endpoint sees all tasks.
        Own::Statistics => {
            let all = sight.without_acls();
            in_containers(api, window, all, asked, push_statistics).await
        }
        Own::Snapshot => match window.view().await {
            Some(view) => snapshot::document(&metrics(api, window, &view), asked),
            None => stopping(),
        },
        Own::Operator => {
            let lease = Lease::of(api, Door::Agent, caller);
            let answer = lease.during(calls::answer(api, caller, window, request));
            answer.await.unwrap_or_else(lease::lapsed)
        }
        Own::Executor => executors::answer(window, request).await,
        Own::Files(which) => files::answer(api, caller, window, which, asked).await,
        Own::Flags => unreachable!("answered above"),
    }
}

fn stopping() -> Reply {
    reply::text(StatusCode::SERVICE_UNAVAILABLE, "The agent is stopping")
}

/// `/state`.
async fn state(api: &Arc<Api>, window: &AgentHandle, sight: Sight, asked: Option<&str>) -> Reply {
    let callback = match listing::callback(asked) {
        Ok(callback) => callback,
        Err(refusal) => return *refusal,
    };
    let Some(view) = window.view().await else {
        return stopping();
    };
    let (for_writer, window) = (Arc::clone(api), window.clone());
    let write = move || {
        let mut pieces = Vec::new();
        let shown = Shown(&sight, WORK);
        with_state(
            &for_writer,
            &window,
            &view,
            &BTreeMap::new(),
            shown,
            |state| {
                write_state(state, &mut |piece: Bytes| pieces.push(piece));
            },
        );
        pieces
    };
    match aside(api, write).await {
        Ok(Written { pieces, held }) => finished(callback, pieces, Some(held)),
        Err(refusal) => *refusal,
    }
}

/// `/containers` and `/monitor/statistics`.
async fn in_containers(
    api: &Arc<Api>,
    window: &AgentHandle,
    sight: Sight,
    asked: Option<&str>,
    write: fn(&AgentState<'_>, &mut dyn FnMut(Bytes)),
) -> Reply {
    let callback = match listing::callback(asked) {
        Ok(callback) => callback,
        Err(refusal) => return *refusal,
    };
    let Some(seen) = window.snapshot().await else {
        return stopping();
    };
    let (for_writer, window) = (Arc::clone(api), window.clone());
    let write = move || {
        let mut pieces = Vec::new();
        let usage = window.measure(&seen.pids);
        let shown = Shown(&sight, &[List::ViewContainers]);
        with_state(&for_writer, &window, &seen.view, &usage, shown, |state| {
            write(state, &mut |piece: Bytes| pieces.push(piece));
        });
        pieces
    };
    match aside(api, write).await {
        Ok(Written { pieces, held }) => finished(callback, pieces, Some(held)),
        Err(refusal) => *refusal,
    }
}

/// Filters a listing of an agent's tasks. It shows a task if all of these ACLs let the caller see
/// it. For a hidden task, at most its framework is shown.
#[derive(Clone, Copy)]
struct Shown<'a>(&'a Sight, &'a [List]);

/// A task is inside an executor of a framework.
const WORK: &[List] = &[List::ViewFrameworks, List::ViewExecutors, List::ViewTasks];

impl Shown<'_> {
    fn has(&self, task: &TaskView) -> bool {
        let Shown(sight, lists) = self;
        let assignment = &task.assignment;
        lists.iter().all(|list| {
            let user = match *list == List::ViewFrameworks {
                true => &assignment.framework_user,
                false => user_of(assignment),
            };
            sight.sees(*list, user)
        })
    }

    fn has_framework(&self, task: &TaskView) -> bool {
        let Shown(sight, lists) = self;
        let list = List::ViewFrameworks;
        lists.contains(&list) && sight.sees(list, &task.assignment.framework_user)
    }
}

/// Calls a function with the agent's state, as its listings show it.
fn with_state<T>(
    api: &Api,
    window: &AgentHandle,
    view: &AgentView,
    usage: &BTreeMap<TaskKey, Usage>,
    shown: Shown<'_>,
    then: impl FnOnce(&AgentState<'_>) -> T,
) -> T {
    let master = master_host(api);
    then(&AgentState {
        id: view.agent,
        info: &window.info,
        started: api.board.started(),
        master: master.as_deref(),
        flags: match shown.0.sees_all(List::ViewFlags) {
            true => &api.facts.agent_flags,
            false => &[],
        },
        build: Build::default(),
        runs: view
            .tasks
            .iter()
            .filter(|task| shown.has(task) || shown.has_framework(task))
            .map(|task| Run {
                usage: usage.get(&task.assignment.key).cloned(),
                hidden: !shown.has(task),
                ..run(window, task, shown.0)
            })
            .collect(),
    })
}

/// The host of a master that is alive according to the gossip.
fn master_host(api: &Api) -> Option<String> {
    let members = api.board.members();
    let alive = members.iter().filter(|m| m.status == MemberStatus::Alive);
    let mut masters = alive.filter(|member| tags::roles(member).master);
    masters
        .find_map(tags::http)
        .map(|http| http.host.to_string())
}

fn run<'a>(window: &AgentHandle, task: &'a TaskView, sight: &Sight) -> Run<'a> {
    let assignment = &task.assignment;
    Run {
        task: TaskEntry {
            framework: &assignment.key.framework,
            spec: &assignment.spec,
            agent: assignment.agent,
            address: window.info.http.ip(),
            container: task.container,
            role: &assignment.role,
            state: task.state,
            statuses: task.updates.iter().map(status).collect(),
            launched: task
                .updates
                .first()
                .map(|update| update.timestamp)
                .unwrap_or_default(),
            hides_values: sight.hides_values(),
        },
        stage: match (task.forgotten, task.state.is_terminal()) {
            (true, _) => Stage::Completed,
            (false, true) => Stage::Terminated,
            (false, false) => Stage::Launched,
        },
        framework_name: &assignment.framework_name,
        framework_user: &assignment.framework_user,
        directory: window.directory(task),
        usage: None,
        hidden: false,
    }
}

fn status(update: &StatusUpdate) -> StatusEntry<'_> {
    StatusEntry {
        state: update.state,
        source: update.source.clone(),
        reason: update.reason,
        message: &update.message,
        timestamp: update.timestamp,
        update: Some(update.id),
        exit: update.exit,
    }
}

/// An agent's metrics by Mesos' names.
fn metrics(api: &Api, window: &AgentHandle, view: &AgentView) -> Snapshot {
    let mut found = BTreeMap::new();
    let (info, status) = (&window.info, *window.status.borrow());
    let live = || view.tasks.iter().filter(|task| !task.state.is_terminal());
    let used = |part: Part, name: &str| {
        let resources = live().map(|task| &task.assignment.spec.resources);
        resources
            .map(|held| snapshot::scalar(part, held, name))
            .sum()
    };
    let all = |part: Part, name: &str| match part {
        Part::Lasting => snapshot::scalar(part, &info.resources, name),
        // Tasks may hold more revocable resources than the agent currently offers.
        Part::Revocable => view.lent.scalar(name).as_f64().max(used(part, name)),
    };
    snapshot::push_amounts("slave", all, used, &mut found);
    let mut put = |name: &str, value: f64| found.insert(format!("slave/{name}"), value);
    put("registered", f64::from(u8::from(status.connected)));
    put("uptime_secs", snapshot::uptime(api));
    put("recovery_errors", 0.0);
    let running = live().count();
    put("executors_running", running as f64);
    put("executors_terminated", (view.tasks.len() - running) as f64);
    put("container_launch_errors", total(&catalogue::AGENT_REFUSED));
    put("executors_preempted", status.counters.preempted as f64);
    let counters = &status.counters;
    let first = counters.updates_sent - counters.updates_resent;
    put("valid_status_updates", first as f64);
    let mut frameworks: Vec<_> = live().map(|t| &t.assignment.key.framework).collect();
    frameworks.dedup();
    put("frameworks_active", frameworks.len() as f64);
    for (state, name) in [
        (TaskState::Staging, "staging"),
        (TaskState::Starting, "starting"),
        (TaskState::Running, "running"),
        (TaskState::Killing, "killing"),
        (TaskState::Finished, "finished"),
        (TaskState::Failed, "failed"),
        (TaskState::Killed, "killed"),
        (TaskState::Lost, "lost"),
        (TaskState::Gone, "gone"),
        (TaskState::Error, "error"),
    ] {
        let count = view.tasks.iter().filter(|task| task.state == state).count();
        put(&format!("tasks_{name}"), count as f64);
    }
    snapshot::system(&mut found);
    for name in WITHOUT_COUNTERPART {
        found.entry(name.to_owned()).or_insert(0.0);
    }
    found.into_iter().collect()
}

/// Metrics without an equivalent that Mesos tools expect. They are reported as zero.
const WITHOUT_COUNTERPART: [&str; 19] = [
    "containerizer/fetcher/cache_size_total_bytes",
    "containerizer/fetcher/cache_size_used_bytes",
    "containerizer/fetcher/task_fetches_failed",
    "containerizer/fetcher/task_fetches_succeeded",
    "containerizer/mesos/container_destroy_errors",
    "containerizer/mesos/provisioner/remove_container_errors",
    "gc/path_removals_failed",
    "gc/path_removals_pending",
    "gc/path_removals_succeeded",
    "resource_provider_manager/events/disconnect",
    "resource_provider_manager/events/subscribe",
    "resource_provider_manager/subscribed",
    "slave/executor_directory_max_allowed_age_secs",
    "slave/executors_registering",
    "slave/executors_terminating",
    "slave/invalid_framework_messages",
    "slave/invalid_status_updates",
    "slave/recovery_time_secs",
    "slave/valid_framework_messages",
];
