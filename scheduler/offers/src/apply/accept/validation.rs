//! Validates tasks, task groups and executors against the task table and the offered resources. Source: Mesos.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::executor::Hosted;
use shoal_api::limits::{STATUS_MESSAGE_BYTES, TASKS_PER_ACCEPT};
use shoal_api::{
    AgentId, FormatLevel, FrameworkId, Reason, Resources, Role, TaskKey, TaskSpec, TaskState,
};

use crate::compat::level3;
use crate::limits;
use crate::model::notices;
use crate::state::tasks::{TaskRef, Tasks};

/// The subject of Mesos's message about insufficient resources, for a task outside a group.
const TASK: &str = "task and its executor is";

/// The merged resources of accepted offers, which share one agent and one role. Each launch takes from them.
pub(crate) struct Pool {
    pub(crate) agent: AgentId,
    pub(crate) role: Role,
    pub(crate) left: Resources,
    pub(crate) launched: Vec<TaskKey>,
    /// Set if the offers are still charged to the framework: their number minus the number of launches.
    pub(crate) surplus: Option<i64>,
}

impl Pool {
    /// Bounds the launches of one ACCEPT, because its stored outcome lists them all.
    pub(crate) fn check_count(&self, tasks: usize) -> Result<(), Rejection> {
        if self.launched.len() + tasks <= TASKS_PER_ACCEPT {
            return Ok(());
        }
        let message = format!("an accept launches at most {TASKS_PER_ACCEPT} tasks");
        Err(Rejection::invalid(message))
    }

    /// Checks that the pool contains `wanted`, and has `role` if the framework named one. `who` is the subject of the
    /// error message.
    fn check_fits(
        &self,
        wanted: &Resources,
        role: Option<&Role>,
        who: &str,
    ) -> Result<(), Rejection> {
        let role = role.unwrap_or(&self.role);
        if *role == self.role && self.left.contains(wanted) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "Total resources {} required by {who} more than available {}",
            notices::allocated(wanted, role),
            notices::allocated(&self.left, &self.role)
        )))
    }
}

/// Why a task is not launched.
pub(crate) struct Rejection {
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

impl Rejection {
    fn error(reason: Reason, message: &str) -> Rejection {
        Rejection {
            state: TaskState::Error,
            reason,
            message: message.to_owned(),
        }
    }

    fn invalid(message: String) -> Rejection {
        Rejection::error(Reason::TaskInvalid, &message)
    }

    /// The task table has reached its limit.
    fn full() -> Rejection {
        let message = format!("the ledger has {} tasks already", limits::TASKS);
        Rejection::invalid(message)
    }
}

/// Validates a command task, in the same order as Mesos.
pub(crate) fn validate_task(
    tasks: &Tasks,
    framework: &FrameworkId,
    launch: &Launch,
    pool: &Pool,
) -> Result<Arc<TaskSpec>, Rejection> {
    let (agent, spec, role) = match launch {
        Launch::Task { agent, spec } => (agent, spec, None),
        Launch::TaskIn { role, agent, spec } => (agent, spec, Some(role)),
        Launch::Hosted(_) => unreachable!("executor launches are validated separately"),
        Launch::Invalid { why, .. } => return Err(Rejection::invalid(why.to_string())),
        Launch::InvalidGroup { why, .. } => {
            return Err(Rejection::error(Reason::TaskGroupInvalid, why));
        }
        Launch::Unauthorized { why, .. } => {
            return Err(Rejection::error(Reason::TaskUnauthorized, why));
        }
    };
    check_spec(tasks, framework, agent, spec, pool)?;
    if spec.command.is_none() {
        return Err(Rejection::invalid(
            "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present"
                .to_owned(),
        ));
    }
    pool.check_fits(&spec.resources, role, TASK)?;
    if tasks.len() >= limits::TASKS {
        return Err(Rejection::full());
    }
    Ok(Arc::clone(spec))
}

/// The checks that apply to every task, with or without an executor.
fn check_spec(
    tasks: &Tasks,
    framework: &FrameworkId,
    agent: &AgentName,
    spec: &TaskSpec,
    pool: &Pool,
) -> Result<(), Rejection> {
    if let Some(taken) = tasks.with_id(framework, &spec.id).next() {
        let why = match taken.row.unreachable_since {
            None => "Task has duplicate ID",
            Some(_) => "Task reuses the ID of an unreachable task",
        };
        return Err(Rejection::invalid(format!("{why}: {}", spec.id)));
    }
    if *agent != AgentName::Id(pool.agent) {
        return Err(Rejection::invalid(format!(
            "Task uses invalid agent {} while agent {} is expected",
            agent_text(agent),
            pool.agent
        )));
    }
    if spec.resources.is_empty() {
        return Err(Rejection::invalid("Task uses no resources".to_owned()));
    }
    match &spec.unsupported {
        Some(why) => Err(Rejection::error(Reason::Unsupported, why)),
        None => Ok(()),
    }
}

fn agent_text(agent: &AgentName) -> String {
    match agent {
        AgentName::Id(id) => id.to_string(),
        AgentName::Foreign(text) => text.to_string(),
    }
}

/// Validates tasks and their executor, in the same order as Mesos.
pub(crate) fn validate_hosted(
    tasks: &Tasks,
    framework: &FrameworkId,
    hosted: &Hosted,
    pool: &Pool,
    level: FormatLevel,
) -> Result<(), Rejection> {
    let (agent, executor) = (&hosted.agent, &hosted.executor);
    if let Some(why) = &hosted.denied {
        let reason = match hosted.grouped {
            true => Reason::TaskGroupUnauthorized,
            false => Reason::TaskUnauthorized,
        };
        return Err(Rejection::error(reason, why));
    }
    pool.check_count(hosted.tasks.len())?;
    let mut ids = BTreeSet::new();
    let mut wanted = Resources::new();
    let mut add = |resources: &Resources| {
        let added = wanted.add(resources);
        added.map_err(|_| Rejection::invalid(overlap(hosted, &pool.role)))
    };
    for spec in &hosted.tasks {
        if !ids.insert(&spec.id) {
            let message = format!("Task has duplicate ID: {}", spec.id);
            return Err(Rejection::invalid(message));
        }
        check_spec(tasks, framework, agent, spec, pool)
            .map_err(|rejection| of_member(hosted, spec, rejection))?;
        add(&spec.resources)?;
    }
    if let Some(why) = &executor.unsupported {
        return Err(Rejection::error(Reason::Unsupported, why));
    }
    let running = tasks.executor(framework, &executor.id.executor(), pool.agent);
    match &running {
        Some(running) if running.row.assignment.spec.raw != executor.raw => {
            return Err(Rejection::invalid(format!(
                "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID. Executor \
                 '{}' runs on agent {}",
                executor.id, pool.agent
            )));
        }
        Some(_) => {}
        None => add(&executor.resources)?,
    }
    let who = match hosted.grouped {
        true => "task group and its executor are",
        false => TASK,
    };
    pool.check_fits(&wanted, hosted.role.as_ref(), who)?;
    if hosted.grouped && !cgroups_match(tasks, framework, hosted, pool.agent) {
        return Err(Rejection::invalid(
            "If set, the value of 'share_cgroups' must be the same for all tasks in each task group and \
             under a single executor"
                .to_owned(),
        ));
    }
    if !fits_table(tasks.len() + hosted.tasks.len(), running.is_some(), level) {
        return Err(Rejection::full());
    }
    Ok(())
}

/// Whether the task table can hold `rows`, and one more for an executor that must start.
fn fits_table(rows: usize, executor_runs: bool, level: FormatLevel) -> bool {
    let needs_row = !executor_runs || level3::counts_running_executors_twice(level);
    rows + usize::from(needs_row) <= limits::TASKS
}

/// Whether a group has the same `share_cgroups` setting as its executor's existing tasks. Source: Mesos.
fn cgroups_match(tasks: &Tasks, framework: &FrameworkId, hosted: &Hosted, agent: AgentId) -> bool {
    let executor = hosted.executor.id.executor();
    if tasks.executor(framework, &executor, agent).is_none() {
        return true;
    }
    let apart = hosted.tasks.iter().any(|spec| spec.is_apart());
    let mut others = tasks
        .on_agent(agent)
        .filter(TaskRef::is_task)
        .filter(|task| {
            let host = task.row.assignment.spec.host();
            task.key.framework == *framework && host.is_some_and(|host| host.executor == executor)
        });
    // All tasks of an executor have the same setting, so one is enough.
    let other = others.next();
    other.is_none_or(|task| task.row.assignment.spec.is_apart() == apart)
}

/// Names the invalid task in the rejection that its whole group receives. Source: Mesos.
fn of_member(hosted: &Hosted, spec: &TaskSpec, rejection: Rejection) -> Rejection {
    if !hosted.grouped || rejection.reason != Reason::TaskInvalid {
        return rejection;
    }
    let message = format!("Task '{}' is invalid: {}", spec.id, rejection.message);
    Rejection {
        message,
        ..rejection
    }
}

/// The error for tasks and an executor that request the same ports, set items or volumes. Source: Mesos.
fn overlap(hosted: &Hosted, role: &Role) -> String {
    let executor = notices::allocated(&hosted.executor.resources, role);
    let tasks = hosted.tasks.iter();
    let tasks: Vec<String> = tasks
        .map(|spec| notices::allocated(&spec.resources, role))
        .collect();
    let tasks = tasks.join(", ");
    let mut text = match hosted.grouped {
        true => format!(
            "There are overlapping resources in the task group's task resources [ {tasks} ] and/or executor \
             resources {executor}"
        ),
        false => format!(
            "There are overlapping resources in the task resources {tasks} and executor resources {executor}"
        ),
    };
    // Every task of the group receives a copy.
    text.truncate(text.floor_char_boundary(STATUS_MESSAGE_BYTES));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_of_a_running_executor_gets_the_last_row_from_level_4() {
        for (executor_runs, level, most) in [
            (true, 4, 2_000_000),
            (false, 4, 1_999_999),
            (true, 3, 1_999_999),
            (false, 3, 1_999_999),
        ] {
            assert!(fits_table(most, executor_runs, FormatLevel(level)));
            assert!(!fits_table(most + 1, executor_runs, FormatLevel(level)));
        }
    }
}
