//! Starts a run of a site job on the holder that also runs its schedule, so that the two do not overlap.

use http::StatusCode;
use shoal_agent::{AgentView, Manual, TaskView};
use shoal_api::local::is_manual;
use shoal_api::task::Exit;
use shoal_api::{TaskKey, TaskState};
use shoal_client::resolve::Kind;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_v1::local::LocalRun;
use tokio::sync::Mutex;

use super::{Control, Outcome, conflict, problem};
use crate::limits;

/// Requests take turns, so that each recognizes its own run.
static TURN: Mutex<()> = Mutex::const_new(());

fn runs<'a>(view: &'a AgentView, pin: &TaskKey) -> impl Iterator<Item = &'a TaskView> {
    view.tasks.iter().filter(move |it| {
        it.assignment
            .spec
            .local_run()
            .is_some_and(|run| run.pin == *pin)
    })
}

impl Control {
    pub(super) async fn run_job(&self, name: &str) -> Outcome {
        let name = self.find(Kind::Job, name)?;
        let mut holders = self
            .site
            .jobs
            .iter()
            .filter(|it| it.name == name)
            .flat_map(|it| &it.holders);
        let first = holders.find_map(|node| self.member_up(*node));
        if let Some(member) = first.filter(|it| self.is_direct() && it.name != self.name()) {
            return self.pass_on(member, limits::NEIGHBOUR_RESPONSE).await;
        }
        let _turn = TURN.lock().await;
        let before = self.view().await?;
        let mut live = before
            .tasks
            .iter()
            .filter(|it| !it.state.is_terminal())
            .map(|it| &it.assignment);
        let Some(pin) = live.find(|it| {
            it.spec
                .local_job()
                .is_some_and(|job| job.name.as_str() == name)
        }) else {
            let hint = "`shoal site status` lists its agents; a disabled job has none";
            return Err(conflict(
                format!("no agent that is up holds job {name}"),
                hint,
            ));
        };
        self.may_manage(pin)?;
        if runs(&before, &pin.key).any(|it| !it.state.is_terminal()) {
            return Err(conflict(
                format!("job {name} has an active run on agent {}", self.name()),
                "wait until it ends",
            ));
        }
        self.window
            .notes
            .request(Manual::RunJob(pin.key.clone()))
            .await;
        let is_new = |task: &&TaskView| {
            task.assignment
                .spec
                .local_run()
                .is_some_and(|run| is_manual(run.due) && run.attempt == 0)
                && before
                    .tasks
                    .iter()
                    .all(|old| old.assignment.key != task.assignment.key)
        };
        let started = self.wait_for(limits::LOCAL_RUN_START, |view| {
            runs(view, &pin.key).find(is_new).cloned()
        });
        let hint = "another run has just started, the job is being replaced, or the disk is full; try again";
        let refused = || {
            conflict(
                format!("agent {} did not start a run of job {name}", self.name()),
                hint,
            )
        };
        Ok(self.describe_run(&started.await.ok_or_else(refused)?))
    }

    pub(super) async fn show_run(&self, id: &str) -> Outcome {
        if let Some(agent) = query(self.parts.uri.query(), "agent")
            .filter(|it| self.is_direct() && *it != self.name())
        {
            return self
                .pass_on(self.member_named(&agent)?, limits::NEIGHBOUR_RESPONSE)
                .await;
        }
        let (view, sight) = (self.view().await?, self.api.policy.sight(&self.caller));
        let found = view.tasks.iter().find(|it| {
            let own = &it.assignment;
            own.key.task.as_str() == id
                && own.spec.local_run().is_some_and(|run| is_manual(run.due))
                && sight.task(own)
        });
        let unknown = || {
            problem(
                StatusCode::NOT_FOUND,
                format!("agent {} does not know run {id:.200}", self.name()),
                "",
            )
        };
        Ok(self.describe_run(found.ok_or_else(unknown)?))
    }

    fn describe_run(&self, task: &TaskView) -> Reply {
        let last = task.updates.last();
        let state = match task.state {
            TaskState::Finished => "succeeded",
            TaskState::Killed => "killed",
            state => {
                if state.is_terminal() {
                    "failed"
                } else {
                    "running"
                }
            }
        };
        let run = LocalRun {
            task: task.assignment.key.task.to_string(),
            agent: self.name(),
            state: state.to_owned(),
            exit_code: last.and_then(|it| it.exit).map(|exit| match exit {
                Exit::Code(code) => code,
                Exit::Signal(signal) => signal.saturating_add(128),
            }),
            message: last.map(|it| it.message.to_string()).unwrap_or_default(),
        };
        reply::json(StatusCode::OK, &run)
    }
}
