//! Shows a task, reads its logs, and kills it.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use shoal_api::task::Assignment;
use shoal_api::{FrameworkId, RunId, SlotState, TaskId};
use shoal_auth::authorize::{List, Object, Sight, user_of};
use shoal_auth::workload::Workload;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Refused, Request, State, jobs_framework, runs_framework};
use shoal_serve_core::visibility::Seen;
use shoal_v1::tasks::{KillTask, TaskList, TaskSummary};

use super::inside;
use super::{Call, Outcome, allowed, done, listing, logs, refusal, runs, task_list, unexpected};

fn bad(error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
}

/// The rows of all visible tasks with this id, the active ones first.
fn find(state: &State, sight: &Sight, task: &TaskId) -> Vec<TaskSummary> {
    let offers = &state.offers;
    let seen = Seen::new(state, sight);
    let mut found = Vec::new();
    for (id, _) in offers.frameworks() {
        let live = offers.find_task(id, task);
        if let Some(live) = live.filter(|live| seen.assigned(&live.row.assignment)) {
            found.push(task_list::task(state, live.key, live.row));
        }
    }
    for ended in offers.completed_tasks().rev() {
        let key = &ended.assignment.key;
        let framework = key.framework.as_str();
        let newer = found.iter().any(|row| row.framework == framework);
        if key.task == *task && !newer && seen.assigned(&ended.assignment) {
            found.push(task_list::completed(state, ended));
        }
    }
    found
}

/// Those that have not ended, if there are any.
fn running_first(mut rows: Vec<TaskSummary>) -> Vec<TaskSummary> {
    let runs = |row: &TaskSummary| !row.terminal;
    if rows.iter().any(runs) {
        rows.retain(runs);
    }
    rows
}

/// Resolves a name to one task.
pub(super) async fn resolve(
    call: &Call<'_>,
    task: &str,
    which: Which,
) -> Result<Meant, Box<Reply>> {
    let task = TaskId::new(task).map_err(|error| bad(error.to_string(), ""))?;
    let meant = look_up(call, task.clone(), which).await?;
    let framework = match &meant {
        Meant::Task(framework, _) => framework.clone(),
        Meant::NoTask(_) => runs_framework(),
    };
    let prefix = call.caller.prefix();
    match prefix.is_none_or(|it| it.covers_task(framework.as_str(), task.as_str())) {
        true => Ok(meant),
        false => Err(Box::new(refusal(&Refused::NoSuchTask(task)))),
    }
}

async fn look_up(call: &Call<'_>, task: TaskId, which: Which) -> Result<Meant, Box<Reply>> {
    let framework = call.parameter("framework");
    let framework = match framework {
        Some(text) => Some(FrameworkId::new(&text).map_err(|error| bad(error.to_string(), ""))?),
        None => None,
    };
    if let Some(framework) = framework {
        return Ok(Meant::Task(framework, task));
    }
    let view = call.view().await?;
    let found = find(&view.state, &call.sight(), &task);
    let found = match which {
        Which::Any => found,
        Which::Running => running_first(found),
    };
    match found.as_slice() {
        // An agent that schedules a job locally reports its tasks only after they have ended.
        [] if view.state.jobs.whereabouts(&task).is_some() => {
            Ok(Meant::Task(jobs_framework(), task))
        }
        [] => match waiting(&view.state, &task) {
            Some(slot) => Ok(Meant::NoTask(slot)),
            None => Err(Box::new(refusal(&Refused::NoSuchTask(task)))),
        },
        [one] => {
            let framework = FrameworkId::new(&one.framework).expect("a listed id is valid");
            Ok(Meant::Task(framework, task))
        }
        several => {
            let frameworks: Vec<&str> = several.iter().map(|row| row.framework.as_str()).collect();
            Err(Box::new(reply::problem(
                StatusCode::CONFLICT,
                format!("{} frameworks have a task {task}", several.len()),
                frameworks.join(", "),
                "select one as FRAMEWORK/TASK",
            )))
        }
    }
}

/// Whether an ACL allows the caller to access a task. ACLs select tasks by their user.
pub(super) async fn may_touch(
    call: &Call<'_>,
    list: List,
    meant: &Meant,
) -> Result<(), Box<Reply>> {
    if !call.api.policy.restricts(call.caller) {
        return Ok(());
    }
    let view = call.view().await?;
    let all = Sight::default();
    let user = match meant {
        Meant::Task(framework, task) => {
            let seen = Seen::new(&view.state, &all);
            let found = seen.assignment(framework, task.as_str());
            if let Some(found) = found.filter(|_| list == List::RunTasks) {
                may_manage(call, found)?;
            }
            found.map(user_of)
        }
        Meant::NoTask(slot) => runs::user_of(&view.state, slot.run),
    };
    call.may(list, user.map_or(Object::Everything, Object::Named))
}

/// Whether the caller's token may kill or enter a task with these privileges and secrets.
pub(super) fn may_manage(call: &Call<'_>, task: &Assignment) -> Result<(), Box<Reply>> {
    let workload = Workload::of_task(&task.spec, &task.framework_user);
    allowed(call.caller.may_run(&workload))
}

pub(super) async fn task(call: &Call<'_>, task: &str) -> Outcome {
    let task = TaskId::new(task).map_err(|error| bad(error.to_string(), ""))?;
    let view = call.view().await?;
    let tasks = find(&view.state, &call.sight(), &task);
    match tasks.len() {
        0 => Err(Box::new(refusal(&Refused::NoSuchTask(task)))),
        total => Ok(listing(&view, &TaskList { tasks, total })),
    }
}

pub(super) async fn task_kill(call: &Call<'_>, task: &str) -> Outcome {
    let kill: KillTask = call.json()?;
    let grace = match kill.grace {
        Some(seconds) => Some(
            Duration::try_from_secs_f64(seconds)
                .map_err(|_| bad("grace must be a number of seconds", ""))?,
        ),
        None => None,
    };
    let meant = resolve(call, task, Which::Running).await?;
    may_touch(call, List::RunTasks, &meant).await?;
    let request = match meant {
        Meant::Task(framework, task) => Request::KillTask {
            framework,
            task,
            grace,
        },
        Meant::NoTask(WaitingSlot { run, count: 1, .. }) => Request::KillRun(run),
        Meant::NoTask(WaitingSlot { run, count, .. }) => {
            return Err(Box::new(reply::problem(
                StatusCode::CONFLICT,
                format!(
                    "task {task} is waiting for resources with {count} other tasks of run {run}"
                ),
                "",
                format!("kill the whole run: POST /shoal/v1/runs/{run}/kill"),
            )));
        }
    };
    done(&call.master.ask(request).await)
}

pub(super) async fn task_logs(call: &Call<'_>, task: &str) -> Outcome {
    let logs::Query {
        file,
        mut offset,
        length,
        since,
        times,
    } = logs::Query::parse(call.query)?;
    if times {
        return inside::log_times(call, task, &file, offset).await;
    }
    let meant = resolve(call, task, Which::Any).await?;
    may_touch(call, List::AccessSandboxes, &meant).await?;
    let (framework, id) = match meant {
        Meant::Task(framework, task) => (framework, task),
        Meant::NoTask(slot) => return logs::respond(Ok(logs::nothing(slot.ended))),
    };
    if let Some(seconds) = since {
        let (_, task) = inside::launched(call, task, Which::Any, List::AccessSandboxes).await?;
        offset = inside::offset_of(call, &task, &file, seconds).await?;
    }
    let request = Request::ReadFile {
        framework,
        task: id,
        file: Arc::from(file),
        offset,
        length,
    };
    match call.master.ask(request).await {
        Answer::File(piece) => logs::respond(piece),
        Answer::Refused(refused) => Err(Box::new(refusal(&refused))),
        Answer::Done
        | Answer::State(_)
        | Answer::RunCreated(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::Explained(_) => Err(Box::new(unexpected())),
    }
}

/// Which tasks a name can refer to if several frameworks have a task with that id.
#[derive(Clone, Copy, Debug)]
pub(super) enum Which {
    /// Any of them, because a task that has ended still has its files.
    Any,
    /// Those that have not ended, if there are any.
    Running,
}

/// What a name resolves to.
pub(super) enum Meant {
    /// A task.
    Task(FrameworkId, TaskId),
    /// A slot of a run that has no task, or never had one.
    NoTask(WaitingSlot),
}

/// A slot of a run without a task.
pub(super) struct WaitingSlot {
    run: RunId,
    /// How many slots the run has.
    count: u32,
    /// It will never have a task.
    ended: bool,
}

/// The slot of that id, if a run has one.
pub(super) fn slot_named(state: &State, task: &TaskId) -> Option<shoal_api::Slot> {
    waiting(state, task)?;
    shoal_api::Slot::of_task(task)
}

/// The slot of that id.
fn waiting(state: &State, task: &TaskId) -> Option<WaitingSlot> {
    let slot = shoal_api::Slot::of_task(task)?;
    let run = state.runs.run(slot.run)?;
    let row = state.runs.slot(slot)?;
    let named = slot.task_id(&run.spec.name).ok()?;
    (named == *task).then_some(WaitingSlot {
        run: slot.run,
        count: run.spec.count,
        ended: matches!(row.state, SlotState::Ended { .. }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_runs_goes_before_those_that_ended() {
        let row = |framework: &str, terminal: bool| TaskSummary {
            framework: framework.to_owned(),
            terminal,
            ..TaskSummary::default()
        };
        let (old, new) = (row("a", true), row("b", false));
        let found = running_first(vec![old.clone(), new.clone()]);
        assert_eq!((found.len(), &found[0]), (1, &new));
        let all_ended = vec![old, row("c", true)];
        assert_eq!(running_first(all_ended.clone()), all_ended);
        let both_run = vec![new, row("c", false)];
        assert_eq!(running_first(both_run.clone()), both_run);
    }
}
