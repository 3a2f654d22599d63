//! `shoal job run`: starts a run of a job, and with `--wait` follows it to its end.

use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

use clap::Args;
use serde_json::Value;
use shoal_builtin::jobs::arguments::is_plain;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::jobs::{JobHistory, JobRun, Ordered, RunJob};
use shoal_v1::responses::Empty;
use shoal_v1::warning::Code;

use crate::limits;
use crate::list::confirm;
use crate::output::{OutputForm, print_json, printable, say, warn};
use crate::response::{parse, read, to_json};
use crate::task_log::{Log, Piece};

/// `shoal job run`.
#[derive(Args, Clone, Debug)]
pub struct RunJobFlags {
    /// The name of the job.
    pub job: String,
    /// Set a parameter of the job; the run gets it as $PARAM_NAME. Repeatable.
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parameter)]
    pub parameters: Vec<(String, String)>,
    /// Stream the run's logs until it ends, retries included, and exit with its exit code.
    #[arg(long)]
    pub wait: bool,
    /// Append the arguments as shell text, without quoting, so that variables, patterns and pipes work.
    #[arg(long)]
    pub shell: bool,
    /// Extra arguments for the job's command. They reach it as typed. Put `--` before one that starts with `-`.
    pub arguments: Vec<String>,
}

fn parameter(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Starts a run. Returns the exit code of the command.
///
/// # Errors
/// The master refuses or skips the run, or the run cannot be followed.
pub fn run(client: &Client, form: OutputForm, flags: &RunJobFlags) -> Result<u8, Failure> {
    crate::local::either(
        client,
        || at_master(client, form, flags),
        || {
            if !flags.parameters.is_empty() || !flags.arguments.is_empty() {
                return Err(crate::local::needs_master(
                    "a run with parameters or arguments",
                ));
            }
            crate::local::run_job(client, form, &flags.job, flags.wait)
        },
    )
}

fn at_master(client: &Client, form: OutputForm, flags: &RunJobFlags) -> Result<u8, Failure> {
    let (name, job) = (&flags.job, encode(&flags.job));
    let request = to_json(&request(flags)?);
    let runs = format!("/shoal/v1/jobs/{job}/runs?count=1");
    let before: JobHistory = parse(client.get(&runs)?)?;
    let sent = client.post(&format!("/shoal/v1/jobs/{job}/run"), &request);
    let ordered: Ordered = serde_json::from_value(sent.map_err(too_old)?).unwrap_or_default();
    let after: JobHistory = client.get(&runs).and_then(parse).unwrap_or_default();
    if let Some(why) = left_out(&before.runs, &after.runs).filter(|_| ordered.run.is_none()) {
        let why = format!("the run of job {name} was skipped: {why}");
        let hint = format!("`shoal job history {name}` lists its runs");
        return Err(Failure::new(Exit::Failed, why, hint));
    }
    let line = match after.paused {
        true => format!("job {name} queued; all jobs are paused until `shoal job resume`"),
        false => format!("job {name} queued"),
    };
    if !flags.wait {
        return confirm(form, &to_json(&Empty {}), &format!("{line}\n")).map(|()| 0);
    }
    say(line);
    // A master of release 0.1 does not identify the run.
    let due = ordered
        .times
        .first()
        .copied()
        .or_else(|| by_hand(&after.runs));
    let mut follower = Follower::new(due, ordered.run, 0);
    let (last, unchanged) = follower.follow(client, &runs, form)?;
    if form == OutputForm::Json {
        print_json(&unchanged)?;
    }
    say(format!("job {name} {}", outcome(&last)));
    Ok(exit_code(&last))
}

fn request(flags: &RunJobFlags) -> Result<RunJob, Failure> {
    let mut parameters = BTreeMap::new();
    for (name, value) in &flags.parameters {
        if parameters.insert(name.clone(), value.clone()).is_some() {
            let why = format!("parameter `{name}` is set twice");
            return Err(Failure::new(Exit::Usage, why, "remove one --param"));
        }
    }
    let mut request = RunJob {
        parameters,
        ..RunJob::default()
    };
    // Masters of release 0.1 accept only text.
    match flags.shell || flags.arguments.iter().all(|word| is_plain(word)) {
        true => request.arguments = Some(flags.arguments.join(" ")),
        false => request.argv.clone_from(&flags.arguments),
    }
    Ok(request)
}

/// Explains the refusal of a field that the master does not know.
fn too_old(failure: Failure) -> Failure {
    let lacks = |field| crate::foreign::old_master::lacks_field(&failure, field);
    if lacks("parameters") {
        Failure::too_old("the master is too old for --param", "upgrade it")
    } else if lacks("argv") {
        let why = "the master is too old to pass these arguments as typed";
        let hint = "upgrade it, or pass quoted shell text with --shell";
        Failure::too_old(why, hint)
    } else {
        failure
    }
}

/// Whether a row of the history records that there was no run.
fn is_left_out(run: &JobRun) -> bool {
    run.state == "skipped" || run.state == "missed"
}

/// When the latest manual run in the history was due.
fn by_hand(runs: &[JobRun]) -> Option<f64> {
    let manual = runs
        .iter()
        .filter(|run| run.cause == "hand" && !is_left_out(run));
    manual.map(|run| run.due).reduce(f64::max)
}

/// Why a run that was requested between two reads of the history did not start, if it did not.
fn left_out(before: &[JobRun], after: &[JobRun]) -> Option<String> {
    if by_hand(before) != by_hand(after) {
        return None;
    }
    let last = after.iter().rfind(|run| is_left_out(run));
    last.map(|run| run.message.clone())
}

/// Follows one run through its attempts, which all have the same due time.
struct Follower {
    due: Option<f64>,
    /// The number of the current attempt in the ledger, if it is known.
    number: Option<u64>,
    attempt: u32,
    /// The logs of that attempt that are not complete.
    logs: Vec<Log>,
}

impl Follower {
    fn new(due: Option<f64>, number: Option<u64>, attempt: u32) -> Follower {
        Follower {
            due,
            number,
            attempt,
            logs: vec![Log::new("stdout"), Log::new("stderr")],
        }
    }

    /// Polls a run until it ends, and returns its last attempt, both parsed and as the master's
    /// JSON. Failed requests are retried, so polling survives a leader change.
    fn follow(
        &mut self,
        client: &Client,
        path: &str,
        form: OutputForm,
    ) -> Result<(JobRun, Value), Failure> {
        let (mut answered, mut waiting_since) = (Instant::now(), Some(Instant::now()));
        loop {
            std::thread::sleep(limits::JOB_POLL);
            let document = match client.get(path) {
                Ok(document) => document,
                Err(failure)
                    if failure.exit == Exit::NotFound
                        || answered.elapsed() > limits::CLIENT_PATIENCE =>
                {
                    return Err(Failure {
                        exit: Exit::RunFailed,
                        ..failure
                    });
                }
                Err(_) => continue,
            };
            answered = Instant::now();
            let JobHistory { runs, .. } = read(&document)?;
            let position = self.find(&runs).ok_or_else(|| {
                let why = "the run is no longer in the job's history, so its result is unknown";
                Failure::new(Exit::RunFailed, why, "")
            })?;
            let row = &runs[position];
            let is_late = |since: &mut Instant| since.elapsed() > limits::CLIENT_WORD;
            if waiting_since.take_if(is_late).is_some() && row.task.is_none() {
                say("the run has not started yet; `shoal status` shows why");
            }
            if form == OutputForm::Table {
                self.copy(client, row);
            }
            if row.ended.is_none() {
                continue;
            }
            let retry = Follower::new(self.due, None, self.attempt + 1);
            if row.state == "succeeded" || retry.find(&runs).is_none() {
                return Ok((row.clone(), document["runs"][position].clone()));
            }
            say(format!(
                "attempt {} {}; waiting for the retry",
                retry.attempt,
                outcome(row)
            ));
            *self = retry;
        }
    }

    fn find(&self, runs: &[JobRun]) -> Option<usize> {
        runs.iter().position(|run| match self.number {
            Some(number) => run.number == number,
            None => Some(run.due) == self.due && run.attempt == self.attempt,
        })
    }

    /// Copies the new output of an attempt. Logs that cannot be read do not hide its result.
    fn copy(&mut self, client: &Client, row: &JobRun) {
        let Some(task) = row.task.as_deref().filter(|_| row.started.is_some()) else {
            return;
        };
        self.logs.retain_mut(|log| {
            loop {
                match log.copy(client, task) {
                    Ok(Piece::More) => {}
                    Ok(Piece::Waiting) => return true,
                    Ok(Piece::End) => return false,
                    Ok(Piece::Unwritable(error)) => {
                        if error.kind() != io::ErrorKind::BrokenPipe {
                            warn(Code::Incomplete, format!("cannot write the logs: {error}"));
                        }
                        return false;
                    }
                    Err(_) if row.ended.is_none() => return true,
                    Err(failure) => {
                        warn(
                            Code::Incomplete,
                            format!("cannot read the logs: {}", failure.error),
                        );
                        return false;
                    }
                }
            }
        });
    }
}

/// The state of an ended attempt, with its cause unless it succeeded.
fn outcome(run: &JobRun) -> String {
    match run.state == "succeeded" || run.message.is_empty() {
        true => run.state.clone(),
        false => format!("{}: {}", run.state, printable(&run.message)),
    }
}

/// Only a run that succeeded gives 0, even if one that was killed exited with 0.
fn exit_code(run: &JobRun) -> u8 {
    let signalled = run.signal.and_then(|signal| signal.checked_add(128));
    match run.exit_code.or(signalled) {
        _ if run.state == "succeeded" => 0,
        Some(code @ 1..) => code,
        Some(0) | None => Exit::RunFailed.code(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(due: f64, cause: &str, state: &str) -> JobRun {
        JobRun {
            due,
            cause: cause.to_owned(),
            state: state.to_owned(),
            message: format!("it is {state}"),
            ..JobRun::default()
        }
    }

    #[test]
    fn the_exit_code_is_that_of_the_run() {
        for (state, code, signal, expected) in [
            ("succeeded", Some(0), None, 0),
            ("failed", Some(7), None, 7),
            ("killed", None, Some(15), 143),
            ("killed", Some(0), None, 125),
            ("lost", None, None, 125),
        ] {
            let mut run = run(0.0, "hand", state);
            (run.exit_code, run.signal) = (code, signal);
            assert_eq!(exit_code(&run), expected, "{run:?}");
        }
    }

    #[test]
    fn a_skipped_run_is_reported() {
        let (old, open) = (
            run(1.0, "hand", "succeeded"),
            run(5.0, "schedule", "RUNNING"),
        );
        let before = [old.clone(), open.clone()];
        let skipped = [old.clone(), run(9.0, "schedule", "skipped"), open.clone()];
        assert_eq!(left_out(&before, &skipped).unwrap(), "it is skipped");
        let by_hand = [old.clone(), run(9.0, "hand", "skipped"), open.clone()];
        assert_eq!(left_out(&before, &by_hand).unwrap(), "it is skipped");
        let begun = [old, open, run(9.0, "hand", "waits for an offer")];
        assert_eq!(left_out(&before, &begun), None);
        assert_eq!(left_out(&before, &[]), None);
    }
}
