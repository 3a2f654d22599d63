//! LAUNCH: turns pooled resources into tasks.

use std::sync::Arc;

use shoal_api::call::Launch;
use shoal_api::task::Assignment;
use shoal_api::{FrameworkId, FrameworkInfo, TaskKey, TaskSpec, TaskState};
use shoal_ledger::Sealed;

use crate::apply::accept::validation::{Pool, Rejection, validate_task};
use crate::model::{Context, Effect, Standing, TaskRow, notices};
use crate::state::Offers;

impl Offers {
    /// Validates a launch and adds its tasks.
    pub(crate) fn apply_launch(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        launch: &Launch,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if let Launch::Hosted(hosted) = launch {
            return self.launch_hosted(context, info, hosted, pool, effects);
        }
        pool.check_count(launch.tasks())?;
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let spec = validate_task(&self.tasks, framework, launch, pool)?;
        let key = self.launch(context, info, spec, pool, effects);
        pool.launched.push(key);
        Ok(())
    }

    /// Adds a validated task, takes its resources from the pool, and notifies its agent.
    pub(crate) fn launch(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        spec: Arc<TaskSpec>,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> TaskKey {
        pool.left
            .subtract(&spec.resources)
            .expect("the task was found to fit");
        let key = TaskKey {
            framework: info.id.clone().expect("a row's framework has an id"),
            task: spec.id.clone(),
            launch: self.counters.take_launch(context),
        };
        let assignment = Assignment {
            key: key.clone(),
            agent: pool.agent,
            role: pool.role.clone(),
            spec,
            framework_user: Arc::clone(&info.user),
            framework_name: Arc::clone(&info.name),
        };
        let row = TaskRow {
            assignment: Sealed::new(Arc::new(assignment)),
            reported: TaskState::Staging,
            sequence: 0,
            statuses: Vec::new(),
            pending: Vec::new(),
            kill: None,
            unreachable_since: None,
            standing: Standing::Launched,
            launched: context.wall(),
        };
        match &mut pool.surplus {
            None => self.allocations.charge_task(&row),
            Some(surplus) => *surplus -= 1,
        }
        self.tasks.insert(key.clone(), row);
        notices::runs_changed(pool.agent, key.clone(), effects);
        key
    }

    pub(crate) fn reject(
        &self,
        context: &Context<'_>,
        framework: &FrameworkId,
        launch: &Launch,
        rejection: Rejection,
        effects: &mut Vec<Effect>,
    ) {
        let (tasks, agent): (Vec<Arc<str>>, _) = match launch {
            Launch::Task { agent, spec } | Launch::TaskIn { agent, spec, .. } => {
                (vec![Arc::from(spec.id.as_str())], agent)
            }
            Launch::Hosted(hosted) => {
                let ids = hosted.tasks.iter().map(|spec| Arc::from(spec.id.as_str()));
                (ids.collect(), &hosted.agent)
            }
            Launch::Invalid { task, agent, .. }
            | Launch::InvalidGroup { task, agent, .. }
            | Launch::Unauthorized { task, agent, .. } => (vec![Arc::clone(task)], agent),
        };
        let (state, reason) = (rejection.state, rejection.reason);
        let message: Arc<str> = Arc::from(rejection.message);
        for task in tasks {
            let (agent, message) = (Some(agent.clone()), Arc::clone(&message));
            let status =
                notices::master_status(task, agent, state, reason, message, context.wall());
            self.frameworks.send_status(framework, status, effects);
        }
    }
}
