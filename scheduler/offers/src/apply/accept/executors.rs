//! Launches tasks and task groups under an executor. Source: Mesos.
//!
//! An executor has a row in the task table, under an id that no framework can choose. It is launched with its first
//! task on an agent, and only that agent treats it as a task. Its exit reaches the framework as a FAILURE event, which
//! needs no acknowledgement.

use std::sync::Arc;

use shoal_api::executor::{Dismissal, Group, Host, Hosted};
use shoal_api::notice::Notice;
use shoal_api::task::Demand;
use shoal_api::{Exit, FrameworkInfo, LaunchIndex, Reason, TaskId, TaskKey, TaskSpec};

use crate::apply::accept::validation::{Pool, Rejection, admit_hosted};
use crate::model::{Context, Dropped, Effect, Outcome, Refusal, Standing, notices};
use crate::state::Offers;

impl Offers {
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
        admit_hosted(&self.tasks, framework, hosted, pool).map_err(|rejection| match rejection
            .reason
        {
            Reason::TaskInvalid => invalid(rejection.message),
            _ => rejection,
        })?;
        let executor = hosted.executor.id.executor();
        let running = self.tasks.executor(framework, &executor, pool.agent);
        let launch = match running {
            Some(running) => running.key.launch,
            None => self.launch_executor(context, info, hosted, pool, effects),
        };
        let first = LaunchIndex(self.counters.peek_launch(context));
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
        let found = self.tasks.executor(framework, executor, *agent);
        let Some(key) = found.map(|found| found.key.clone()) else {
            return Ok(Outcome::Dropped(Dropped::AlreadyEnded));
        };
        self.tasks.request_kill(context, &key, None, effects);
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
        self.frameworks
            .notify(&key.framework, effects, |_| Notice::ExecutorEnded {
                agent: row.assignment.agent,
                executor: key.task.executor(),
                exit,
            });
    }
}

fn reason(hosted: &Hosted) -> Reason {
    match hosted.grouped {
        true => Reason::TaskGroupInvalid,
        false => Reason::TaskInvalid,
    }
}
