//! Runs the pre-stop hook of a task, as a command check runs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use shoal_agent::Input;
use shoal_api::check::Probe;
use shoal_api::task::Assignment;
use shoal_api::{ContainerId, TaskKey};
use shoal_host::telemetry::metrics::{catalogue, counter};

use super::checks;
use super::drive::Driver;
use super::prepare::Workshop;
use super::probe::AgentFault;
use super::reach::Host;

impl Driver {
    /// Runs the hook outside the agent's loop, and reports its end whatever its result.
    pub(super) fn pre_stop(&mut self, task: TaskKey, container: ContainerId, of: Arc<Assignment>) {
        let workshop = self.preparer.workshop.clone();
        let pid = self.pids.get(&task).copied();
        let sandbox = workshop.sandboxes.path(of.agent, &task, container);
        let hook = tokio::spawn(async move {
            let pid = workshop.around.first(&of, pid).await;
            let task = of.key.clone();
            let result = match run(&workshop, &of, sandbox, pid).await {
                Ok(()) => "ok",
                Err((result, error)) => {
                    tracing::warn!(%task, error, "the pre-stop hook failed; stopping the task");
                    result
                }
            };
            counter(&catalogue::TASK_HOOKS, &[result]).increment(1);
            // An error means that the agent has stopped.
            let _stopped = workshop.events.send(Input::PreStopped { task }).await;
        });
        self.checks.hooks.insert(task, hook.abort_handle());
    }
}

/// An error is the label of the metric, and the cause.
async fn run(
    workshop: &Workshop,
    task: &Arc<Assignment>,
    sandbox: PathBuf,
    pid: Option<u32>,
) -> Result<(), (&'static str, String)> {
    let lifecycle = task.spec.lifecycle().expect("the task has a hook");
    let probe = Probe::Command {
        command: lifecycle.pre_stop.clone().expect("the task has a hook"),
        environment: Vec::new(),
    };
    let (timeout, begun) = (lifecycle.pre_stop_timeout, Instant::now());
    let host = Host::at(Vec::new());
    match checks::run(workshop, (task, &probe, timeout), sandbox, pid, &host).await {
        Ok(report) if report.found.is_good() => Ok(()),
        Ok(report) if begun.elapsed() >= timeout => Err(("timeout", report.why)),
        Ok(report) => Err(("failed", report.why)),
        Err(AgentFault(why)) => Err(("failed", why)),
    }
}
