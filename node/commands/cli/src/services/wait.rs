//! `--wait`: follows a deployment until its instances are stable, it fails, or it is rolled back.

use std::io::{self, IsTerminal, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::limits::CRASH_ROUND;
use shoal_spec::stability::{Detector, Stability};
use shoal_v1::deployments::{Deployment, DeploymentList, PATH};
use shoal_v1::rollouts::{ROLLOUTS_PATH, Rollout, Rollouts};
use shoal_v1::traffic::{self, ServiceTraffic};
use shoal_v1::warning::Code;

use super::deployments::how_far;
use crate::limits::{
    FAILURE_LINES, LOG_GROUP_MEMBERS, PROGRESS_PAUSE, PROGRESS_REPEAT, PROTECTION_WAIT,
};
use crate::output::{printable, say, warn};
use crate::response::parse;
use crate::task_log::Log;

/// The interval between the first polls.
const POLL: Duration = Duration::from_millis(100);

const CRASH_HINT: &str = "`shoal status SERVICE` shows the failures, and `shoal logs SERVICE` the output; \
                          apply a corrected file, or run `shoal rollback SERVICE`";

/// Waits for a deployment, and shows its progress. A failure includes the last output of the failed task.
///
/// # Errors
/// The deployment failed, is paused or timed out, or its instances crash. Waiting never changes the deployment.
pub(super) fn wait(client: &Client, deployment: &str, timeout: Duration) -> Result<(), Failure> {
    conclude(client, deployment, Instant::now() + timeout).map_err(|mut failure| {
        if failure.exit == Exit::Failed {
            failure.error += &last_output(client, deployment).unwrap_or_default();
        }
        failure
    })
}

/// Waits until the services that use these changed secrets have restarted.
///
/// # Errors
/// A restart was rolled back, or has not ended in time.
pub(super) fn secret_restarts(
    client: &Client,
    secrets: &[&str],
    timeout: Duration,
) -> Result<(), Failure> {
    let (began, mut line) = (Instant::now(), Line::default());
    loop {
        let is_late = began.elapsed() >= timeout;
        let mut open = match client.get(ROLLOUTS_PATH) {
            // The next leader continues the restarts.
            Err(failure) if failure.exit == Exit::NoMaster && !is_late => {
                sleep(POLL);
                continue;
            }
            response => parse::<Rollouts>(response?)?.secret_restarts,
        };
        open.retain(|it| secrets.contains(&it.secret.as_str()));
        let Some(first) = open.iter().max_by_key(|it| it.rolled_back) else {
            return Ok(());
        };
        let subject = format!(
            "the restart of {} for the secret {}",
            first.service, first.secret
        );
        let hint = format!("`shoal status {}` shows its state", first.service);
        if first.rolled_back {
            let why = format!("{subject} failed, so the service keeps the earlier value");
            return Err(failed(why, &hint));
        } else if is_late {
            return Err(failed(
                format!("timed out waiting for {subject}, which continues"),
                &hint,
            ));
        }
        line.show(&subject, began.elapsed());
        sleep(POLL);
    }
}

/// `None` if no task has failed, or its logs are empty or not permitted.
fn last_output(client: &Client, deployment: &str) -> Option<String> {
    let row: Deployment = parse(client.get(&format!("{PATH}/{deployment}")).ok()?).ok()?;
    let task = row
        .services
        .iter()
        .take(LOG_GROUP_MEMBERS)
        .find_map(|service| {
            let mut history = super::history::fetch(client, service)
                .ok()?
                .history
                .into_iter();
            history.find(|it| it.version == row.version)?.failed_task
        })?;
    let mut text = String::new();
    for file in ["stdout", "stderr"] {
        let (mut log, mut bytes) = (Log::new(file), Vec::new());
        log.start_at(None, Some(FAILURE_LINES));
        log.copy_to(client, &task, &mut bytes).ok()?;
        for line in String::from_utf8_lossy(&bytes).lines() {
            text += &format!("\n  {file} | {:.500}", printable(line));
        }
    }
    (!text.is_empty()).then(|| format!("\nlast output of {task}:{text}"))
}

fn conclude(client: &Client, deployment: &str, deadline: Instant) -> Result<(), Failure> {
    let Some(why) = follow(client, deployment, deadline)? else {
        let done = client.get(&format!("{ROLLOUTS_PATH}?deployment={deployment}"));
        if let Ok(done) = done.and_then(parse::<Rollouts>) {
            await_protection(client, &done.newly_protected, deadline);
            warn_of_unconfirmed_limits(client, done.rollouts);
        }
        return Ok(());
    };
    let Some(rollback) = rollback_of(client, deployment, &why) else {
        let why = format!("deployment {deployment} failed: {why}");
        return Err(failed(why, "`shoal services` shows what is running"));
    };
    let outcome = match follow(client, &rollback, deadline) {
        Ok(None) => "was rolled back".to_owned(),
        Ok(Some(why)) => format!("its rollback was interrupted ({why})"),
        Err(failure) => format!("is being rolled back ({})", failure.error),
    };
    Err(failed(
        format!("deployment {deployment} failed and {outcome}: {why}"),
        "`shoal status SERVICE` shows the failures, and `shoal history SERVICE` lists the versions",
    ))
}

fn traffic_of(client: &Client, service: &str) -> Result<ServiceTraffic, Failure> {
    parse(client.get(&format!("{}/{}", traffic::PATH, encode(service)))?)
}

/// A change of only a route's options ends at once, before the agents have received it.
fn await_protection(client: &Client, services: &[String], deadline: Instant) {
    let deadline = deadline.min(Instant::now() + PROTECTION_WAIT);
    for service in services {
        let why = loop {
            let why = match traffic_of(client, service) {
                Ok(it) if it.outdated_agents == 0 => break None,
                Ok(it) => format!(
                    "{} of {} ingress agents have not reported it, and may use the earlier rules until they reconnect",
                    it.outdated_agents, it.agents
                ),
                Err(failure) => failure.error,
            };
            if Instant::now() >= deadline {
                break Some(why);
            }
            sleep(POLL);
        };
        if let Some(why) = why {
            let message = format!("the new protection of {service} is unconfirmed: {why}");
            warn(Code::RouteUnprotected, message);
        }
    }
}

/// Missing measurements never fail an update, so its success does not prove that `update.max_error_rate` was met.
fn warn_of_unconfirmed_limits(client: &Client, rollouts: Vec<Rollout>) {
    for rollout in rollouts {
        let Some(limit) = rollout.max_error_percent else {
            continue;
        };
        let service = &rollout.service;
        let found = traffic_of(client, service);
        if let Some(why) = found.map_or_else(|it| Some(it.error), |it| it.unconfirmed) {
            warn(
                Code::ErrorRateUnmeasured,
                format!(
                    "{service} was updated, but its max_error_rate of {limit}% is unconfirmed: {why}"
                ),
            );
        }
    }
}

fn failed(why: String, hint: &str) -> Failure {
    Failure::new(Exit::Failed, why, hint)
}

/// Polls a deployment until it ends. Returns the reason if it ended as failed.
fn follow(client: &Client, id: &str, deadline: Instant) -> Result<Option<String>, Failure> {
    let (began, mut succeeded) = (Instant::now(), None::<Instant>);
    let (mut line, mut detector) = (Line::default(), Detector::default());
    let poll = || -> Result<_, Failure> {
        let row: Deployment = parse(client.get(&format!("{PATH}/{id}"))?)?;
        Ok((row, rollouts(client, Some(id))?.unwrap_or_default()))
    };
    loop {
        let is_late = Instant::now() >= deadline;
        let (row, rollouts) = match poll() {
            // The next leader continues the deployment.
            Err(failure) if failure.exit == Exit::NoMaster && !is_late => {
                sleep(POLL);
                continue;
            }
            // It was pruned during the watch.
            Err(failure) if failure.exit == Exit::NotFound && succeeded.is_some() => {
                return Ok(None);
            }
            polled => polled?,
        };
        let mut progress = printable(&how_far(&row));
        match row.state.as_str() {
            "succeeded" => {
                succeeded.get_or_insert_with(Instant::now);
                "watching the new instances".clone_into(&mut progress);
            }
            "failed" => return Ok(Some(row.why.unwrap_or_default())),
            "paused" | "stopped" => {
                let why = format!("deployment {id} is paused: {progress}");
                let hint = "`shoal promote SERVICE` continues it, and `shoal rollback SERVICE` undoes it; \
                            if instances failed, apply a corrected file";
                return Err(failed(why, hint));
            }
            _ => {}
        }
        let since_success = succeeded.map_or(Duration::ZERO, |at| at.elapsed());
        match detector.observe(&rollouts, began.elapsed(), since_success) {
            Stability::CrashLoop(why) => return Err(failed(why, CRASH_HINT)),
            Stability::Crashed(why) if is_late => {
                let why = format!("timed out waiting for deployment {id}: {why}");
                return Err(failed(why, CRASH_HINT));
            }
            Stability::Stable if succeeded.is_some() => return Ok(None),
            Stability::Unproven if succeeded.is_some() && is_late => return Ok(None),
            Stability::Stable | Stability::Unproven if is_late => {
                let why =
                    format!("timed out waiting for deployment {id}, which continues: {progress}");
                return Err(failed(
                    why,
                    "`shoal why SERVICE` shows what it is waiting for",
                ));
            }
            Stability::Stable | Stability::Unproven | Stability::Crashed(_) => {
                line.show(&progress, began.elapsed())
            }
        }
        sleep(pause_after(began.elapsed()));
    }
}

/// Each poll opens two connections, so a long wait polls less often. It still sees each round of crashes.
fn pause_after(waited: Duration) -> Duration {
    (waited / 5).clamp(POLL, CRASH_ROUND / 2)
}

/// The deployment that rolls back one that failed for this reason.
fn rollback_of(client: &Client, deployment: &str, why: &str) -> Option<String> {
    let document = client.get(&format!("{PATH}?ended=true")).ok()?;
    let all = parse::<DeploymentList>(document).ok()?.deployments;
    let mut later = all.into_iter().skip_while(|row| row.id != deployment);
    let services = later.next()?.services;
    let rollback = later.find(|row| {
        row.undoes.as_deref() == Some(why) && row.services.iter().all(|it| services.contains(it))
    });
    rollback.map(|row| row.id)
}

/// The rollouts of all services or of one deployment; `None` from a master of release 0.1.
pub(super) fn rollouts(
    client: &Client,
    deployment: Option<&str>,
) -> Result<Option<Vec<Rollout>>, Failure> {
    let query = deployment.map(|id| format!("?deployment={id}"));
    match client.get(&format!("{ROLLOUTS_PATH}{}", query.unwrap_or_default())) {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        document => Ok(Some(parse::<Rollouts>(document?)?.rollouts)),
    }
}

/// A progress line on standard error. A terminal shows only the newest.
#[derive(Debug, Default)]
struct Line {
    shown: String,
    /// When the last line was written to a file or a pipe.
    written: Duration,
}

impl Line {
    fn show(&mut self, text: &str, waited: Duration) {
        if !io::stderr().is_terminal() {
            let pause = if self.shown == text {
                PROGRESS_REPEAT
            } else {
                PROGRESS_PAUSE
            };
            if waited >= self.written + pause {
                say(format!("waiting ({}s): {text}", waited.as_secs()));
                (self.shown, self.written) = (text.to_owned(), waited);
            }
        } else if self.shown != text {
            // Progress is optional, so a failed write is ignored.
            let _ = write!(io::stderr(), "\r\x1b[K{text}");
            let _ = io::stderr().flush();
            text.clone_into(&mut self.shown);
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if !self.shown.is_empty() && io::stderr().is_terminal() {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
