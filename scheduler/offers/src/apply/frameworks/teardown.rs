//! Framework removal. The tasks are killed, and hold their resources until their agents confirm. The id cannot
//! subscribe again.

use shoal_api::{Bug, FrameworkId, TaskKey};

use crate::model::{
    CompletedFramework, Connection, Context, Effect, Outcome, Refusal, RemovalCause, Standing,
};
use crate::state::Offers;

impl Offers {
    pub(crate) fn remove_framework(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        cause: RemovalCause,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        if self.frameworks.completed().contains(framework) {
            return Err(Refusal::FrameworkRemoved);
        }
        let row = self
            .frameworks
            .get(framework)
            .ok_or(Refusal::UnknownFramework)?;
        match cause {
            RemovalCause::Teardown { stream } => {
                self.check_stream(framework, stream)?;
            }
            RemovalCause::FailoverTimeout { deadline } => {
                let still = matches!(row.connection, Connection::Disconnected { deadline: own, .. }
                    if own == deadline);
                if !still || context.now() < deadline {
                    return Err(Refusal::OldTimer);
                }
            }
            RemovalCause::Operator => {}
        }
        self.withdraw_offers_of(framework, effects);
        self.operations.remove_framework(framework);
        self.inverse.remove_framework(framework);
        let row = self.frameworks.remove(framework).expect("it was found");
        if !context.bugs.has(Bug::TasksOutliveFramework) {
            self.abandon_tasks(context, framework, effects);
        }
        if let Some((stream, holder)) = row.stream() {
            effects.push(Effect::StreamEnded {
                framework: framework.clone(),
                stream,
                holder,
            });
        }
        let completed = CompletedFramework {
            info: row.info,
            order: self.counters.take(1, |next| &mut next.completed),
            cause,
            registered: row.registered,
            ended: context.wall(),
        };
        self.frameworks.record_completed(framework, completed);
        effects.push(Effect::framework_changed(framework));
        effects.push(Effect::FrameworkGone {
            framework: framework.clone(),
        });
        Ok(Outcome::Done)
    }

    /// Kills the live tasks, and completes the terminal ones without an acknowledgement.
    fn abandon_tasks(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        effects: &mut Vec<Effect>,
    ) {
        let tasks: Vec<(TaskKey, bool)> = self
            .held_by(framework)
            .map(|task| (task.key.clone(), task.row.holds()))
            .collect();
        for (key, holds) in tasks {
            if !holds {
                self.finish(context, &key, effects);
                continue;
            }
            self.update_task(&key, |row| {
                row.standing = Standing::Abandoned;
                row.pending.clear();
            });
            self.tasks.request_kill(context, &key, None, effects);
        }
    }
}
