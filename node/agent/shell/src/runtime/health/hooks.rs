//! Runs the post-start and pre-stop hooks of a task, as a command check runs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use shoal_agent::Input;
use shoal_api::Timestamp;
use shoal_api::check::Probe;
use shoal_api::container::{Hook, Setting};
use shoal_api::task::{Assignment, Demand};
use shoal_host::telemetry::metrics::{catalogue, counter};

use super::checks;
use super::connect::Host;
use super::probe::AgentFault;
use crate::limits;
use crate::runtime::containerizer::launcher::Launcher;

/// Runs the hooks in order until one fails, and reports the result.
pub(crate) async fn post_start(
    launcher: Launcher,
    of: Arc<Assignment>,
    since: Timestamp,
    pid: Option<u32>,
) {
    let result = run_post_start(&launcher, &of, pid).await;
    let label = result.as_ref().map_or_else(|(label, _)| *label, |()| "ok");
    counter(&catalogue::POST_START_HOOKS, &[label]).increment(1);
    let input = Input::PostStarted(of.key.clone(), since, result.map_err(|(_, why)| why.into()));
    // An error means that the agent has stopped.
    let _stopped = launcher.events.send(input).await;
}

/// Runs the hook, and reports its end whatever its result.
pub(crate) async fn pre_stop(
    launcher: Launcher,
    of: Arc<Assignment>,
    sandbox: PathBuf,
    pid: Option<u32>,
) {
    let pid = launcher.context.pid_of(&of, pid).await;
    let task = of.key.clone();
    let lifecycle = of.spec.lifecycle().expect("the task has a hook");
    let probe = Probe::Command {
        command: lifecycle.pre_stop.clone().expect("the task has a hook"),
        environment: Vec::new(),
    };
    let hook = (&of, &probe, lifecycle.pre_stop_timeout);
    let result = match run(&launcher, hook, sandbox, pid).await {
        Ok(()) => "ok",
        Err((result, error)) => {
            tracing::warn!(%task, error, "the pre-stop hook failed; stopping the task");
            result
        }
    };
    counter(&catalogue::TASK_HOOKS, &[result]).increment(1);
    // An error means that the agent has stopped.
    let _stopped = launcher.events.send(Input::PreStopped { task }).await;
}

async fn run_post_start(
    launcher: &Launcher,
    task: &Arc<Assignment>,
    pid: Option<u32>,
) -> Result<(), (&'static str, String)> {
    let pid = launcher.context.pid_of(task, pid).await;
    for (number, hook) in (1..).zip(task.spec.settings().post_start) {
        let probe = Probe::Command {
            command: hook.command.clone(),
            environment: hook.environment.clone(),
        };
        let sandbox = launcher
            .sandboxes
            .path(task.agent, &task.key, task.container());
        let hook = (&with_settings(task, hook), &probe, limits::POST_START);
        let result = run(launcher, hook, sandbox, pid).await;
        result
            .map_err(|(label, why)| (label, format!("post_start hook {number} failed: {why}")))?;
    }
    Ok(())
}

/// The task with the user and the working directory of a hook. A later setting replaces an earlier one.
fn with_settings(task: &Assignment, hook: &Hook) -> Arc<Assignment> {
    let settings = [
        hook.user.clone().map(Setting::ImageUser),
        hook.working_dir.clone().map(Setting::WorkingDir),
    ];
    let mut task = task.clone();
    Arc::make_mut(&mut task.spec)
        .demands
        .push(Demand::Container(settings.into_iter().flatten().collect()));
    Arc::new(task)
}

/// An error is the label of the metric, and the cause.
async fn run(
    launcher: &Launcher,
    (task, probe, timeout): (&Arc<Assignment>, &Probe, Duration),
    sandbox: PathBuf,
    pid: Option<u32>,
) -> Result<(), (&'static str, String)> {
    let begun = Instant::now();
    let host = Host::at(Vec::new());
    match checks::run(launcher, (task, probe, timeout), sandbox, pid, &host).await {
        Ok(report) if report.found.is_good() => Ok(()),
        Ok(report) if begun.elapsed() >= timeout => Err(("timeout", report.why)),
        Ok(report) => Err(("failed", report.why)),
        Err(AgentFault(why)) => Err(("failed", why)),
    }
}
