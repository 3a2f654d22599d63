//! Launches tasks and task groups under an executor. Source: Mesos.
//!
//! An executor has a row in the task table, under an id that no framework can choose. It is launched with its first
//! task on an agent, and only that agent treats it as a task. Its exit reaches the framework as a FAILURE event, which
//! needs no acknowledgement.

use std::sync::Arc;

use shoal_api::executor::{Group, Host, Hosted};
use shoal_api::task::Demand;
use shoal_api::{FrameworkInfo, LaunchIndex, Reason, TaskId, TaskSpec};

use crate::apply::accept::validation::{Pool, Rejection, validate_hosted};
use crate::model::{Context, Effect};
use crate::state::Offers;

impl Offers {
    /// Launches tasks atomically, and their executor first if it is not running.
    pub(crate) fn launch_hosted(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        hosted: &Hosted,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let level = context.header.level();
        if let Err(mut rejection) = validate_hosted(&self.tasks, framework, hosted, pool, level) {
            if hosted.grouped && rejection.reason == Reason::TaskInvalid {
                rejection.reason = Reason::TaskGroupInvalid;
            }
            return Err(rejection);
        }
        let executor = hosted.executor.id.executor();
        let running = self.tasks.executor(framework, &executor, pool.agent);
        let launch = match running {
            Some(running) => running.key.launch,
            None => {
                let mut spec = TaskSpec::clone(&hosted.executor);
                spec.id = TaskId::of_executor(&executor, pool.agent);
                spec.demands.push(Demand::Framework(info.raw.clone()));
                let key = self.launch(context, info, Arc::new(spec), pool, effects);
                key.launch
            }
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
            let key = self.launch(context, info, Arc::new(spec), pool, effects);
            pool.launched.push(key);
        }
        if hosted.grouped {
            effects.push(Effect::GroupLaunched { tasks });
        }
        Ok(())
    }
}
