//! Launches tasks and task groups under an executor. Source: Mesos.
//!
//! An executor has a row in the task table, under an id that no framework can choose. It is launched with its first
//! task on an agent, and only that agent treats it as a task. Its exit reaches the framework as a FAILURE event, which
//! needs no acknowledgement.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::executor::{Dismissal, Group, Host, Hosted};
use shoal_api::limits::STATUS_MESSAGE_BYTES;
use shoal_api::notice::Notice;
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, ExecutorId, Exit, FrameworkId, FrameworkInfo, LaunchIndex, Reason, Resources, Role,
    TaskId, TaskKey, TaskSpec,
};

use crate::apply::accept::launch::{Pool, Rejection, TASK};
use crate::limits;
use crate::model::{Context, Dropped, Effect, Outcome, Refusal, Standing, notices};
use crate::state::Offers;
use crate::state::query::{TaskRef, least_key};

impl Offers {
    /// The executor, if it is live.
    fn executor(
        &self,
        framework: &FrameworkId,
        executor: &ExecutorId,
        agent: AgentId,
    ) -> Option<TaskRef<'_>> {
        let id = TaskId::of_executor(executor, agent);
        self.find_task(framework, &id)
            .filter(|found| found.row.holds())
    }

    /// Launches tasks atomically, and their executor first if it is not running.
    pub(crate) fn place_hosted(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        hosted: &Hosted,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let invalid = |why: String| Rejection {
            reason: reason(hosted),
            ..Rejection::invalid(why)
        };
        self.admit_hosted(framework, hosted, pool)
            .map_err(|rejection| match rejection.reason {
                Reason::TaskInvalid => invalid(rejection.message),
                _ => rejection,
            })?;
        let executor = hosted.executor.id.executor();
        let running = self.executor(framework, &executor, pool.agent);
        let launch = match running {
            Some(running) => running.key.launch,
            None => self.launch_executor(context, info, hosted, pool, effects),
        };
        let first = LaunchIndex(self.coming_number(context));
        let tasks = u32::try_from(hosted.tasks.len()).unwrap_or(u32::MAX);
        for spec in &hosted.tasks {
            let mut spec = TaskSpec::clone(spec);
            spec.demands.push(Demand::Host(Host {
                executor: executor.clone(),
                launch,
                group: hosted.grouped.then_some(Group { first, tasks }),
            }));
            let key = self.launch(context, info, framework, Arc::new(spec), pool);
            notices::runs_changed(pool.agent, key.clone(), effects);
            pool.launched.push(key);
        }
        if hosted.grouped {
            effects.push(Effect::GroupLaunched { tasks });
        }
        Ok(())
    }

    fn launch_executor(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        hosted: &Hosted,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> LaunchIndex {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let mut spec = TaskSpec::clone(&hosted.executor);
        spec.id = TaskId::of_executor(&spec.id.executor(), pool.agent);
        spec.demands.push(Demand::Framework(info.raw.clone()));
        let key = self.launch(context, info, framework, Arc::new(spec), pool);
        let launch = key.launch;
        notices::runs_changed(pool.agent, key, effects);
        launch
    }

    /// Validates tasks and their executor, in the same order as Mesos.
    fn admit_hosted(
        &self,
        framework: &FrameworkId,
        hosted: &Hosted,
        pool: &Pool,
    ) -> Result<(), Rejection> {
        let Hosted {
            agent,
            executor,
            tasks,
            ..
        } = hosted;
        if let Some(why) = &hosted.denied {
            return Err(Rejection {
                reason: match hosted.grouped {
                    true => Reason::TaskGroupUnauthorized,
                    false => Reason::TaskUnauthorized,
                },
                ..Rejection::invalid(why.to_string())
            });
        }
        pool.check_count(tasks.len())?;
        let mut ids = BTreeSet::new();
        let mut wanted = Resources::new();
        let mut add = |resources: &Resources| {
            let added = wanted.add(resources);
            added.map_err(|_| Rejection::invalid(overlap(hosted, &pool.role)))
        };
        for spec in tasks {
            if !ids.insert(&spec.id) {
                let message = format!("Task has duplicate ID: {}", spec.id);
                return Err(Rejection::invalid(message));
            }
            self.check_spec(framework, agent, spec, pool)
                .map_err(|rejection| of_member(hosted, spec, rejection))?;
            add(&spec.resources)?;
        }
        if let Some(why) = &executor.unsupported {
            return Err(Rejection::unsupported(why));
        }
        match self.executor(framework, &executor.id.executor(), pool.agent) {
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
        pool.check_room(&wanted, hosted.role.as_ref(), who)?;
        if hosted.grouped && !self.are_held_alike(framework, hosted, pool.agent) {
            return Err(Rejection::invalid(
                "If set, the value of 'share_cgroups' must be the same for all tasks in each task group and \
                 under a single executor"
                    .to_owned(),
            ));
        }
        if self.tasks.len() + tasks.len() >= limits::TASKS {
            return Err(Rejection::full());
        }
        Ok(())
    }

    /// Whether a group has the same `share_cgroups` setting as its executor's existing tasks. Source: Mesos.
    fn are_held_alike(&self, framework: &FrameworkId, hosted: &Hosted, agent: AgentId) -> bool {
        let executor = hosted.executor.id.executor();
        if self.executor(framework, &executor, agent).is_none() {
            return true;
        }
        let apart = hosted.tasks.iter().any(|spec| spec.is_apart());
        let mut others = self.tasks_of_agent(agent).filter(|task| {
            let host = task.row.assignment.spec.host();
            task.key.framework == *framework && host.is_some_and(|host| host.executor == executor)
        });
        // All tasks of an executor have the same setting, so one is enough.
        let other = others.next();
        other.is_none_or(|task| task.row.assignment.spec.is_apart() == apart)
    }

    /// SHUTDOWN. As in Mesos, the call is dropped if the executor is unknown.
    pub(crate) fn dismiss(
        &mut self,
        context: &Context<'_>,
        dismissal: &Dismissal,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let Dismissal {
            framework,
            stream,
            agent,
            executor,
        } = dismissal;
        self.check_stream(framework, *stream)?;
        let found = self.executor(framework, executor, *agent);
        let Some(key) = found.map(|found| found.key.clone()) else {
            return Ok(Outcome::Dropped(Dropped::AlreadyEnded));
        };
        self.order_kill(context, &key, None, effects);
        Ok(Outcome::Done)
    }

    /// Sends a FAILURE event for an executor.
    pub(crate) fn tell_executor_ended(
        &self,
        key: &TaskKey,
        exit: Option<Exit>,
        effects: &mut Vec<Effect>,
    ) {
        let row = self.tasks.get(key).expect("the caller found the executor");
        if row.standing == Standing::Abandoned {
            return;
        }
        let framework = self.frameworks.get(&key.framework);
        notices::tell(&key.framework, framework, effects, |_| {
            Notice::ExecutorEnded {
                agent: row.assignment.agent,
                executor: key.task.executor(),
                exit,
            }
        });
    }

    /// All live executors, in order of agent.
    pub fn executors(&self) -> impl Iterator<Item = TaskRef<'_>> {
        let keys = self.derived.executors.iter();
        keys.map(|((_, key), ())| TaskRef {
            key,
            row: self.tasks.get(key).expect("indexed tasks exist"),
        })
    }

    /// The ids of a framework's executors on an agent, in order.
    pub(crate) fn executors_on(&self, agent: AgentId, framework: &FrameworkId) -> Vec<ExecutorId> {
        if self.derived.executors.is_empty() {
            return Vec::new();
        }
        let from = (agent, least_key(framework));
        let own = self.derived.executors.range(from..);
        own.take_while(|((on, key), ())| *on == agent && key.framework == *framework)
            .map(|((_, key), ())| key.task.executor())
            .collect()
    }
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

fn reason(hosted: &Hosted) -> Reason {
    match hosted.grouped {
        true => Reason::TaskGroupInvalid,
        false => Reason::TaskInvalid,
    }
}
