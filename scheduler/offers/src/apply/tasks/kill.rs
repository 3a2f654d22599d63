//! KILL and SHUTDOWN. The request stays in the task's row until the agent reports a terminal state.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::{AgentName, ReconcileTask};
use shoal_api::executor::Dismissal;
use shoal_api::notice::Notice;
use shoal_api::{Bug, FrameworkId, StreamId, TaskId, TaskState};

use crate::model::{Context, Dropped, Effect, Outcome, Refusal};
use crate::state::Offers;

impl Offers {
    /// Requests a kill. For an unknown task, the framework receives a reconciliation update.
    pub(crate) fn kill(
        &mut self,
        context: &Context<'_>,
        (framework, stream): (&FrameworkId, Option<StreamId>),
        task: &Arc<str>,
        agent: Option<AgentName>,
        grace: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        self.frameworks.check_caller(framework, stream)?;
        let found = TaskId::new(task)
            .ok()
            .and_then(|id| self.find_task(framework, &id));
        let Some(found) = found else {
            let asked = ReconcileTask {
                task: Arc::clone(task),
                agent,
            };
            let row = self.frameworks.get(framework).expect("a checked framework");
            let status = self.reconcile_one(&row.info, framework, &asked, context.wall());
            self.frameworks
                .notify(framework, effects, |_| Notice::Update(status));
            return Ok(Outcome::Dropped(Dropped::Answered));
        };
        let on = found.row.assignment.agent;
        if agent.is_some_and(|agent| agent != AgentName::Id(on)) {
            return Ok(Outcome::Dropped(Dropped::WrongAgent));
        }
        if !found.row.holds() {
            let key = found.key.clone();
            if context.bugs.has(Bug::KillOverwritesEnd) {
                self.update_task(&key, |row| row.reported = TaskState::Killed);
            }
            return Ok(Outcome::Dropped(Dropped::AlreadyEnded));
        }
        let key = found.key.clone();
        self.tasks.request_kill(context, &key, grace, effects);
        Ok(Outcome::Done)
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
}
