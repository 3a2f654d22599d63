//! `GET /shoal/v1/tasks`, and the summary of a task that other routes share.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::job::JobRunId;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, FrameworkId, InstanceId, Resources, ServiceId, TaskId, TaskKey, TaskState, Timestamp,
};
use shoal_auth::authorize::Sight;
use shoal_client::resolve::Kind;
use shoal_http::reply::{self, Reply};
use shoal_master::{State, jobs_framework, runs_framework, services_framework};
use shoal_offers::{CompletedTask, Report, Standing, TaskRow};
use shoal_serve_core::visibility::Seen;
use shoal_v1::tasks::{ActiveTask, LaunchedTask, TaskAllocation, TaskList, TaskSummary};
use tokio::task::block_in_place;

use super::names::{agent_named, framework_named};
use super::paging::Paging;
use super::{Call, Outcome, resolve};

type TaskIds = BTreeSet<String>;

pub(super) async fn tasks(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let filter = block_in_place(|| task_filter(call, &view.state))?;
    let paging = Paging::of(call.query)?;
    let searches = call.parameter("q").is_some();
    let newest_first = match call.parameter("order").as_deref() {
        None => false,
        Some("newest") => true,
        Some(order) => return Err(invalid(order, "an order of tasks", "use `newest`")),
    };
    call.written(view, move |view| {
        let state = &view.state;
        let mut found = filter.select(state);
        if searches {
            found.retain(|task| task.matches(state, &paging));
        }
        if newest_first {
            found.sort_by_cached_key(|task| Reverse(task.age_rank()));
        }
        let (page, total) = paging.page(found);
        let tasks = page.iter().map(|task| task.summary(state)).collect();
        TaskList { tasks, total }
    })
    .await
}

/// The ids of the tasks that `name=` refers to.
pub(super) fn named_tasks(
    call: &Call<'_>,
    state: &State,
    sight: &Sight,
) -> Result<Option<TaskIds>, Box<Reply>> {
    let Some(name) = call.parameter("name") else {
        return Ok(None);
    };
    let resolved = resolve::resolve(state, sight, &name)?;
    let mut ids: TaskIds = resolved.tasks.into_iter().map(|task| task.id).collect();
    // A waiting task has no row, so its id must be taken from the resolved name.
    if resolved.kind == Kind::Task {
        ids.extend(resolved.name.rsplit('/').next().map(str::to_owned));
    }
    Ok(Some(ids))
}

fn task_filter(call: &Call<'_>, state: &State) -> Result<Filter, Box<Reply>> {
    let (agent, framework) = (call.parameter("agent"), call.parameter("framework"));
    let sight = call.sight();
    Ok(Filter {
        agent: agent.map(|name| agent_named(state, &name)).transpose()?,
        framework: framework
            .map(|name| framework_named(state, &sight, &name))
            .transpose()?,
        ids: named_tasks(call, state, &sight)?,
        states: match call.parameter("state") {
            Some(text) => States::parse(&text)?,
            None => States::Any,
        },
        all: call.parameter("all").is_some_and(|all| all != "false"),
        sight,
    })
}

fn invalid(text: &str, what: &str, hint: &str) -> Box<Reply> {
    let error = format!("'{text:.200}' is not {what}");
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
}

/// The parameter `state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum States {
    Any,
    Waiting,
    Only(TaskState),
}

impl States {
    fn parse(text: &str) -> Result<States, Box<Reply>> {
        let word = text.to_ascii_uppercase();
        let word = word.strip_prefix("TASK_").unwrap_or(&word);
        if word == "WAITING" {
            return Ok(States::Waiting);
        }
        let mut all = TaskState::ALL.into_iter();
        let state = all.find(|state| state.as_str().strip_prefix("TASK_") == Some(word));
        state.map(States::Only).ok_or_else(|| {
            let names = TaskState::ALL.map(TaskState::as_str).join(", ");
            invalid(text, "a task state", &format!("WAITING, {names}"))
        })
    }
}

struct Filter {
    agent: Option<AgentId>,
    framework: Option<FrameworkId>,
    ids: Option<TaskIds>,
    states: States,
    /// Includes the tasks that have ended.
    all: bool,
    sight: Sight,
}

impl Filter {
    /// The matching tasks: those that wait, those that have a row, and then the completed ones, oldest first.
    fn select<'a>(&self, state: &'a State) -> Vec<Found<'a>> {
        let seen = Seen::new(state, &self.sight);
        let has = |framework: &FrameworkId, id: &TaskId| {
            self.framework.as_ref().is_none_or(|only| only == framework)
                && (self.ids.as_ref()).is_none_or(|ids| ids.contains(id.as_str()))
        };
        let keeps = |task: &Assignment, state| {
            self.agent.is_none_or(|only| only == task.agent)
                && (self.states == States::Any || self.states == States::Only(state))
                && has(&task.key.framework, &task.key.task)
                && seen.assigned(task)
        };
        let mut found = Vec::new();
        if self.agent.is_none() && !matches!(self.states, States::Only(_)) {
            let framework = runs_framework();
            let slots = state.runs.waiting().filter(|slot| seen.run(slot.run));
            found.extend(slots.filter_map(|slot| {
                let spec = &state.runs.run(slot.run)?.spec;
                let id = slot.task_id(&spec.name).ok()?;
                has(&framework, &id).then(|| Found::Waiting(id, &spec.name, &spec.resources))
            }));
        }
        let all = self.all || matches!(self.states, States::Only(state) if state.is_terminal());
        let rows = state.offers.tasks().filter(|task| {
            let row = task.row;
            (all || !row.reported.is_terminal()) && keeps(&row.assignment, row.state_seen())
        });
        found.extend(rows.map(|task| Found::Row(task.key, task.row)));
        if all {
            let ended = state.offers.completed_tasks();
            let ended = ended.filter(|task| keeps(&task.assignment, task.state));
            found.extend(ended.map(Found::Completed));
        }
        found
    }
}

/// A task of the list, before it is described.
enum Found<'a> {
    /// With its id, its name and its resources.
    Waiting(TaskId, &'a str, &'a Resources),
    Row(&'a TaskKey, &'a TaskRow),
    Completed(&'a CompletedTask),
}

impl Found<'_> {
    fn matches(&self, state: &State, paging: &Paging) -> bool {
        let task: &Assignment = match self {
            Found::Waiting(id, name, _) => return paging.matches(&[id.as_str(), name]),
            Found::Row(_, row) => &row.assignment,
            Found::Completed(task) => &task.assignment,
        };
        let id = task.key.task.as_str();
        let agent = state.offers.agent(task.agent);
        let agent = agent.map_or("", |row| row.info.name.as_str());
        // The id of a service's task has its path, with underscores for slashes.
        let path = format!("/{}", id.replace('_', "/"));
        paging.matches(&[id, &path, &task.spec.name, agent])
    }

    /// Greater for a newer task. A waiting task is newer than all others.
    fn age_rank(&self) -> (bool, Option<Timestamp>) {
        match self {
            Found::Waiting(..) => (true, None),
            Found::Row(_, row) => (false, Some(start_of(&row.statuses, row.launched))),
            Found::Completed(task) => (false, Some(start_of(&task.statuses, task.ended))),
        }
    }

    fn summary(&self, state: &State) -> TaskSummary {
        match self {
            Found::Waiting(id, name, resources) => TaskSummary {
                state: "WAITING".to_owned(),
                ..unplaced(state, (&runs_framework(), id), name, resources)
            },
            Found::Row(key, row) => task(state, key, row),
            Found::Completed(task) => completed(state, task),
        }
    }
}

/// A task that has a row.
pub(super) fn task(state: &State, key: &TaskKey, row: &TaskRow) -> TaskSummary {
    let instance = InstanceId::parse(key.task.as_str());
    let instance = instance.filter(|_| key.framework == services_framework());
    TaskSummary {
        state: row.state_seen().as_str().to_owned(),
        terminal: row.reported.is_terminal(),
        active: Some(ActiveTask {
            killed: row.kill.is_some(),
            orphan: row.standing == Standing::Orphan,
            index: instance.and_then(|id| state.services.index_of(id)),
        }),
        ..placed(state, &row.assignment, &row.statuses, row.launched)
    }
}

/// A task whose end has been acknowledged.
pub(super) fn completed(state: &State, task: &CompletedTask) -> TaskSummary {
    TaskSummary {
        state: task.state.as_str().to_owned(),
        terminal: true,
        ..placed(state, &task.assignment, &task.statuses, task.ended)
    }
}

fn start_of(reports: &[Report], otherwise: Timestamp) -> Timestamp {
    reports.first().map_or(otherwise, |first| first.timestamp)
}

/// `time` is its start time if it has no report.
fn placed(state: &State, task: &Assignment, reports: &[Report], time: Timestamp) -> TaskSummary {
    let (key, last) = (&task.key, reports.last());
    let agent = state.offers.agent(task.agent);
    let end = last.filter(|report| report.state.is_terminal());
    let of_framework = |framework| (key.framework == framework).then_some(key.task.as_str());
    let service = of_framework(services_framework()).and_then(ServiceId::of_task);
    let standby = task.spec.site_task().filter(|own| own.is_standby);
    let run = of_framework(jobs_framework()).and_then(JobRunId::parse);
    let job = run.and_then(|run| state.jobs.numbered(run.job));
    let ids = (&key.framework, &key.task);
    TaskSummary {
        service: (service.map(|id| id.to_string())).or(standby.map(|own| own.service.to_string())),
        job: job.map(|(name, _)| name.to_string()),
        launched: Some(LaunchedTask {
            agent: task.agent.to_string(),
            agent_name: agent.map(|row| row.info.name.to_string()),
            launch: key.launch.to_string(),
            exit: last.and_then(|report| report.exit).map(Into::into),
            healthy: last.and_then(|report| report.source.findings().healthy),
            message: last.map(|report| report.message.to_string()),
            start_time: Some(start_of(reports, time).as_seconds()),
            end_time: end.map(|report| report.timestamp.as_seconds()),
        }),
        ..unplaced(state, ids, &task.spec.name, &task.spec.resources)
    }
}

fn unplaced(
    state: &State,
    (framework, id): (&FrameworkId, &TaskId),
    name: &str,
    resources: &Resources,
) -> TaskSummary {
    let row = state.offers.framework(framework);
    TaskSummary {
        id: id.as_str().to_owned(),
        name: name.to_owned(),
        framework: framework.as_str().to_owned(),
        framework_name: row.map_or_else(|| framework.to_string(), |row| row.info.name.to_string()),
        resources: resources.to_string(),
        allocation: TaskAllocation::of(&[resources]),
        ..TaskSummary::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_written_in_any_case_and_with_or_without_its_prefix() {
        let running = States::Only(TaskState::Running);
        assert_eq!(States::parse("running").unwrap(), running);
        assert_eq!(States::parse("TASK_RUNNING").unwrap(), running);
        assert_eq!(States::parse("Waiting").unwrap(), States::Waiting);
        assert_eq!(States::parse("asleep").unwrap_err().status(), 400);
    }
}
