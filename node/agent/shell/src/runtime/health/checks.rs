//! Runs the checks that the agent requests, and reports their results, warnings and metrics.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use shoal_agent::image::ImageHealth;
use shoal_agent::{Agent, Input, explains_checks};
use shoal_api::check::{CheckKind, Found, Probe};
use shoal_api::secret::SecretPlace;
use shoal_api::task::Assignment;
use shoal_api::{Command, ContainerId, TaskKey, TaskSpec, Timestamp};
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::{AbortHandle, spawn_blocking};

use super::capture::CheckOutput;
use super::connect::Host;
use super::hooks;
use super::probe::{self, AgentFault, Report, Target};
use crate::exec::enter::Entry;
use crate::limits;
use crate::runtime::containerizer::content::launch_secrets::SecretValues;
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::pids::Pids;

/// The checks of all running tasks.
#[derive(Debug)]
pub struct Checks {
    launcher: Launcher,
    /// The latest run of each check.
    runs: BTreeMap<(TaskKey, CheckKind), (AbortHandle, Arc<CheckState>)>,
    /// The post-start and pre-stop hooks, which are cancelled like checks.
    hooks: BTreeMap<TaskKey, AbortHandle>,
    slots: Arc<Semaphore>,
    /// The address that the agent advertises.
    host: Option<Arc<Host>>,
}

/// What lasts between the runs of one check.
#[derive(Debug, Default)]
struct CheckState {
    image: OnceCell<ImageHealth>,
    /// `fallback` and `skipped` are each logged once, until the condition clears.
    fallback: AtomicBool,
    skipped: AtomicBool,
}

impl Checks {
    pub fn new(launcher: Launcher) -> Checks {
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let slots = usize::try_from(descriptors / limits::DESCRIPTORS_PER_PROBE);
        let slots = slots.unwrap_or(usize::MAX).clamp(1, limits::PROBES);
        Checks {
            launcher,
            runs: BTreeMap::new(),
            hooks: BTreeMap::new(),
            slots: Arc::new(Semaphore::new(slots)),
            host: None,
        }
    }

    /// Starts the post-start hooks of a process that started at `since`.
    pub fn post_start(&mut self, pids: &Pids, of: Arc<Assignment>, since: Timestamp) {
        let task = of.key.clone();
        let run = hooks::post_start(self.launcher.clone(), of, since, pids.get(&task));
        self.hooks.insert(task, tokio::spawn(run).abort_handle());
    }

    pub fn pre_stop(
        &mut self,
        pids: &Pids,
        task: TaskKey,
        container: ContainerId,
        of: Arc<Assignment>,
    ) {
        let sandbox = self.launcher.sandboxes.path(of.agent, &task, container);
        let run = hooks::pre_stop(self.launcher.clone(), of, sandbox, pids.get(&task));
        self.hooks.insert(task, tokio::spawn(run).abort_handle());
    }

    /// Aborts and forgets the checks and the hook of a task.
    pub fn cancel(&mut self, task: &TaskKey) {
        let all = (task.clone(), CheckKind::Health(0))..=(task.clone(), CheckKind::State);
        let keys: Vec<_> = self.runs.range(all).map(|(key, _)| key.clone()).collect();
        for (run, _) in keys.iter().filter_map(|key| self.runs.remove(key)) {
            run.abort();
        }
        if let Some(hook) = self.hooks.remove(task) {
            hook.abort();
        }
    }

    /// Runs one check of a task outside the agent's loop.
    pub(crate) fn probe(
        &mut self,
        agent: &Agent,
        pids: &Pids,
        (task, kind): (TaskKey, CheckKind),
        container: ContainerId,
        assignment: Arc<Assignment>,
    ) {
        let (launcher, pid) = (self.launcher.clone(), pids.get(&task));
        let host = match assignment.spec.networks() {
            [] if assignment.needs_network_namespace() => {
                Arc::new(Host::at(vec![[127, 0, 0, 1].into()]))
            }
            [] => {
                let advertised = || Arc::new(Host::named(&launcher.context.http.host));
                Arc::clone(self.host.get_or_insert_with(advertised))
            }
            _ => {
                let networks = agent.networks_of(&task).iter();
                let addresses = networks.flat_map(|network| &network.addresses);
                Arc::new(Host::at(addresses.copied().collect()))
            }
        };
        let sandbox = (launcher.sandboxes).path(assignment.agent, &task, container);
        let key = (task.clone(), kind);
        let state = self
            .runs
            .remove(&key)
            .map(|(_, state)| state)
            .unwrap_or_default();
        let (slots, own) = (Arc::clone(&self.slots), Arc::clone(&state));
        let run = tokio::spawn(async move {
            let pid = launcher.context.pid_of(&assignment, pid).await;
            let _slot = slots.acquire().await;
            let result = match own.resolve(&launcher, &assignment, kind).await {
                Ok(Some((probe, timeout))) => {
                    let check = (&assignment, &probe, timeout);
                    run(&launcher, check, sandbox, pid, &host).await
                }
                Ok(None) => Ok(Report {
                    found: Found::Command(Some(0)),
                    why: "the image has no HEALTHCHECK, so the check passes".to_owned(),
                    fallback: None,
                }),
                Err(fault) => Err(fault),
            };
            // An error means that the agent has stopped.
            let _stopped = (launcher.events.send(own.report(task, kind, result))).await;
        });
        self.runs.insert(key, (run.abort_handle(), state));
    }
}

/// Runs a probe once, within a timeout.
pub(crate) async fn run(
    launcher: &Launcher,
    (assignment, probe, timeout): (&Arc<Assignment>, &Probe, Duration),
    sandbox: PathBuf,
    pid: Option<u32>,
    host: &Host,
) -> Result<Report, AgentFault> {
    let (mut identity, mut exec) = (None, None);
    let (mut probe, mut lacking, output) = (probe.clone(), None, CheckOutput::default());
    if let Probe::Command {
        command,
        environment,
    } = &mut probe
    {
        match secrets(launcher, assignment).await {
            Ok(given) => {
                let variables = given.variables.iter();
                environment.splice(
                    ..0,
                    variables.map(|(name, to)| (name.as_str().into(), to.as_str().into())),
                );
            }
            Err(fault) => lacking = Some(fault),
        }
        let (launcher, task, sandbox) = (launcher.clone(), Arc::clone(assignment), sandbox.clone());
        let prepared = blocking(move || {
            let identity = launcher.context.isolation.run_as.identity(&task)?;
            let exec = pid.map(|pid| launcher.check_entry(&task, pid, &sandbox));
            Ok((identity, exec.transpose()?.flatten()))
        });
        (identity, exec) = prepared.await?;
        complete_entry(exec.as_mut(), &assignment.spec, command)?;
    }
    let target = Target {
        assignment,
        sandbox: &sandbox,
        agent: &launcher.context.http,
        host,
        identity: identity.as_ref(),
        pid,
        exec: exec
            .as_ref()
            .map(|entry| (&*launcher.context.fork_server, entry)),
        output: &output,
    };
    let mut report = probe::execute(target, &probe, timeout).await?;
    if report.found.is_good() {
        return Ok(report);
    }
    // A failure without the task's variables says nothing about the task.
    let has_variables = assignment
        .spec
        .secrets()
        .any(|it| matches!(it.place, SecretPlace::Variable(_)));
    if let Some(fault) = lacking.filter(|_| has_variables) {
        return Err(fault);
    }
    if explains_checks(&assignment.key)
        && let Ok(given) = secrets(launcher, assignment).await
    {
        let text = output.text(&given.values);
        if !text.is_empty() {
            report.why = format!("{}: {text}", report.why);
        }
    }
    Ok(report)
}

/// Lets the children of a post-start hook outlive it. Fails for a container without an `entry`,
/// because its command would otherwise run on the host.
fn complete_entry(
    entry: Option<&mut Entry>,
    task: &TaskSpec,
    command: &Command,
) -> Result<(), AgentFault> {
    if let Some(entry) = entry {
        let hooks = task.settings().post_start;
        entry.keeps_children = hooks.iter().any(|it| it.command == *command);
    } else if task.image().is_some() {
        return Err(AgentFault("the container has no process".to_owned()));
    }
    Ok(())
}

async fn secrets(
    launcher: &Launcher,
    task: &Arc<Assignment>,
) -> Result<Arc<SecretValues>, AgentFault> {
    if task.spec.secrets().next().is_none() {
        return Ok(Arc::default());
    }
    let (context, task) = (launcher.context.clone(), Arc::clone(task));
    blocking(move || context.given_secrets(&task)).await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, AgentFault> {
    let result = spawn_blocking(work).await;
    result
        .unwrap_or_else(|error| Err(error.to_string()))
        .map_err(AgentFault)
}

impl CheckState {
    /// The probe of a check, and its timeout. `None` if it is the image's check and the image has none.
    async fn resolve(
        &self,
        launcher: &Launcher,
        of: &Arc<Assignment>,
        kind: CheckKind,
    ) -> Result<Option<(Probe, Duration)>, AgentFault> {
        let (probe, pace) = of.spec.probe(kind).expect("it has such a check");
        if !probe.is_of_image() {
            return Ok(Some((probe.clone(), pace.timeout)));
        }
        let (context, own) = (launcher.context.clone(), Arc::clone(of));
        let read = move || {
            context
                .image_health(&own)
                .map_err(|why| format!("cannot read the image's HEALTHCHECK: {why}"))
        };
        let health = self.image.get_or_try_init(|| blocking(read)).await?;
        let (task, timing) = (
            of.key.clone(),
            health.timing(of.spec.supervision().image_health),
        );
        // An error means that the agent has stopped.
        let _stopped = launcher
            .events
            .send(Input::ImageHealth { task, kind, timing })
            .await;
        let environment = Vec::new();
        let probe = health.command().map(|command| Probe::Command {
            command,
            environment,
        });
        Ok(probe.zip(Some(timing.timeout)))
    }

    /// Logs and counts a result, and converts it into the agent's input.
    fn report(&self, task: TaskKey, kind: CheckKind, result: Result<Report, AgentFault>) -> Input {
        let was_skipped = self.skipped.swap(result.is_err(), Ordering::Relaxed);
        let report = match result {
            Ok(report) => report,
            Err(AgentFault(error)) => {
                counter(&catalogue::AGENT_CHECKS_SKIPPED, &[]).increment(1);
                if !was_skipped {
                    tracing::warn!(%task, error, "the agent cannot run a check; the task's health is unchanged");
                }
                return Input::NotProbed { task, kind };
            }
        };
        let warning = report.fallback.filter(|_| report.found.is_good());
        let was_logged = self.fallback.swap(warning.is_some(), Ordering::Relaxed);
        let warning = warning.map(|why| {
            counter(&catalogue::AGENT_CHECK_FALLBACKS, &[]).increment(1);
            format!(
                "the check passes only on loopback ({why}): listen on $HOST or on all addresses"
            )
        });
        if let Some(warning) = warning.as_ref().filter(|_| !was_logged) {
            tracing::warn!(%task, "{warning}");
        }
        Input::Probed {
            task,
            kind,
            found: report.found,
            why: Arc::from(warning.unwrap_or(report.why)),
        }
    }
}
