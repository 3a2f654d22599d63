//! `shoal run`: creates a run, streams the output of its tasks, and exits when they have ended.
//!
//! Requests run on separate threads, so that a slow response cannot delay the handling of a signal.
//! `task_log` reads the log files.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use serde_json::Value;
use shoal_client::client::Client;
use shoal_client::secrets::RunSecret;
use shoal_host::failure::{Exit, Failure};
use shoal_host::signal::{Signal, SignalKind, signal};
use shoal_v1::responses::Empty;
use shoal_v1::runs::{CreatedRun, NewRun, RunProgress, RunSlot, RunVariable};
use shoal_v1::tasks::TaskExit;
use shoal_v1::warning::Code;
use tokio::task::{JoinSet, spawn_blocking};

use crate::flags::RunFlags;
use crate::jobs::start::{self, RunJobFlags};
use crate::limits;
use crate::output::{OutputForm, print_json, print_text, say, warn};
use crate::response::{parse, to_json};
use crate::task_log::{Log, Piece};
use crate::tasks::exec::as_run;

/// The exit code of a process that SIGPIPE killed.
const BROKEN_PIPE: u8 = 128 + 13;

/// One task of a run, as this command follows it.
#[derive(Debug)]
struct Follow {
    task: String,
    out: Log,
    err: Log,
    started: bool,
    /// The terminal state, once it is seen. Output may remain to be copied.
    ended: Option<RunSlot>,
    copied: bool,
}

impl Follow {
    fn new(task: &str) -> Follow {
        Follow {
            task: task.to_owned(),
            out: Log::new("stdout"),
            err: Log::new("stderr"),
            started: false,
            ended: None,
            copied: false,
        }
    }
}

/// `shoal run`: creates the run, copies its output, and returns its exit code.
///
/// # Errors
/// [`Exit::RunFailed`] if Shoal failed; a bad request keeps [`Exit::Usage`].
pub fn run(client: &Client, form: OutputForm, flags: &RunFlags) -> Result<u8, Failure> {
    if let Some(lane) = &flags.lane {
        return crate::jobs::lanes::run::run(client, form, lane, flags).map_err(as_run);
    }
    let wanted = to_json(&request(flags));
    if flags.detach {
        let created = client.post("/shoal/v1/runs", &wanted).map_err(as_run)?;
        match form {
            OutputForm::Json => print_json(&created)?,
            OutputForm::Table => {
                print_text(&(parse::<CreatedRun>(created)?.tasks.join("\n") + "\n"))?
            }
        }
        return Ok(0);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::RunFailed, format!("cannot start: {error}"), ""))?;
    let outcome = match flags.rm.is_empty() {
        true => runtime.block_on(attend(client, wanted)),
        false => runtime.block_on(attend_one_off(client, form, flags)),
    };
    // A pending request must not delay the exit.
    runtime.shutdown_background();
    outcome.map_err(as_run)
}

fn request(flags: &RunFlags) -> NewRun {
    let name = flags.name.clone().unwrap_or_else(|| {
        let program = flags.command.first().or(flags.image.as_ref());
        let program = program.and_then(|program| program.rsplit('/').next());
        let program = program.unwrap_or_default();
        // In an image name, these characters precede the tag or the digest.
        let program = program.split([':', '@']).next().unwrap_or_default();
        let safe = program
            .chars()
            .filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c));
        let safe: String = safe.take(32).collect();
        if safe.is_empty() {
            "run".to_owned()
        } else {
            safe
        }
    });
    let environment = flags.env.iter().cloned();
    NewRun {
        name,
        command: flags.command.clone(),
        image: flags.image.clone(),
        environment: environment
            .map(|(name, value)| RunVariable { name, value })
            .collect(),
        secrets: secrets(flags),
        resources: format!("cpus:{};mem:{}", flags.cpus, flags.mem),
        user: flags.user.clone(),
        kill_grace: None,
        count: flags.count,
        priority: flags.priority,
        constraints: flags.constraint.clone(),
        role: flags.role.clone(),
    }
}

fn secrets(flags: &RunFlags) -> Vec<RunSecret> {
    let variables = flags.secret_env.iter().map(|(name, source)| RunSecret {
        source: source.clone(),
        variable: Some(name.clone()),
        file: None,
    });
    let files = flags.secret_file.iter().map(|(path, source)| RunSecret {
        source: source.clone(),
        variable: None,
        file: Some(path.clone()),
    });
    variables.chain(files).collect()
}

/// A signal that asks to stop the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    /// SIGINT. The first kills the tasks, and the second ends this command.
    Interrupt,
    /// SIGTERM, which is handled like SIGINT.
    Terminate,
    /// SIGHUP: kills the tasks and ends this command.
    HungUp,
}

impl Wish {
    /// The exit code of a process that this signal killed.
    fn code(self) -> u8 {
        match self {
            Wish::HungUp => 128 + 1,
            Wish::Interrupt => 128 + 2,
            Wish::Terminate => 128 + 15,
        }
    }
}

/// The streams of the handled signals.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if SIGHUP is ignored, as under `nohup`.
    hang_up: Option<Signal>,
}

impl Signals {
    fn listen() -> Result<Signals, Failure> {
        let listen = |kind| {
            let failed = |error| format!("cannot listen for signals: {error}");
            signal(kind).map_err(|error| Failure::new(Exit::RunFailed, failed(error), ""))
        };
        let hang_up = SignalKind::hangup();
        Ok(Signals {
            hang_up: match is_ignored(hang_up) {
                true => None,
                false => Some(listen(hang_up)?),
            },
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    async fn wish(&mut self) -> Wish {
        let hung_up = async {
            match &mut self.hang_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => Wish::Interrupt,
            _ = self.terminate.recv() => Wish::Terminate,
            _ = hung_up => Wish::HungUp,
        }
    }
}

/// Whether this process was started with that signal ignored.
fn is_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (kind.as_raw_value() - 1) & 1 == 1)
}

/// Creates a run, and follows it until its tasks have ended or the user aborts.
async fn attend(client: &Client, wanted: Value) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    let asked = client.clone();
    let mut created = spawn_blocking(move || asked.post("/shoal/v1/runs", &wanted));
    let mut early = None;
    let created = loop {
        tokio::select! {
            created = &mut created => break created.expect("asking does not panic")?,
            wish = signals.wish() => match early {
                None => early = Some(wish),
                Some(_) => return Err(Failure::new(
                    Exit::RunFailed,
                    "interrupted before the cluster responded: the run may exist",
                    "`shoal ps` lists its tasks, and `shoal kill TASK` stops one",
                )),
            },
        }
    };
    let CreatedRun { run, tasks } = parse(created)?;
    let path = format!("/shoal/v1/runs/{run}");
    let follow = tasks.iter().map(|task| Follow::new(task)).collect();
    // The exit code to use if a signal has the tasks killed before they start.
    let wanted: Arc<OnceLock<u8>> = Arc::default();
    let (asked, at, code) = (client.clone(), path.clone(), Arc::clone(&wanted));
    let mut ended = spawn_blocking(move || follow_run(&asked, &at, follow, &code));
    let mut kills = JoinSet::new();
    let (mut ending, mut hung_up) = (false, false);
    let mut next = early;
    loop {
        let wish = match next.take() {
            Some(wish) => wish,
            None => tokio::select! {
                code = &mut ended => return code.expect("following does not panic"),
                Some(killed) = kills.join_next() => {
                    killed.expect("asking does not panic")?;
                    if hung_up {
                        return Ok(Wish::HungUp.code());
                    }
                    continue;
                }
                wish = signals.wish() => wish,
            },
        };
        if wish != Wish::HungUp && ending {
            return Err(given_up(&tasks));
        }
        ending = true;
        let _first = wanted.set(wish.code());
        hung_up |= wish == Wish::HungUp;
        let (client, path) = (client.clone(), path.clone());
        kills.spawn_blocking(move || end(&client, &path));
    }
}

/// Runs the temporary job of `--rm` until it ends or a signal arrives. Removing the job also stops its task.
async fn attend_one_off(
    client: &Client,
    form: OutputForm,
    flags: &RunFlags,
) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    let (asked, flags) = (client.clone(), flags.clone());
    let created = spawn_blocking(move || crate::jobs::one_off::create(&asked, &flags));
    let job = created.await.expect("asking does not panic")?;
    let hint = format!("`shoal job remove {job}` removes the temporary job");
    let run = RunJobFlags {
        job: job.clone(),
        parameters: Vec::new(),
        wait: true,
        shell: false,
        arguments: Vec::new(),
    };
    let asked = client.clone();
    let ended = async move { spawn_blocking(move || start::run(&asked, form, &run)).await };
    let outcome = tokio::select! {
        biased;
        wish = signals.wish() => Ok(wish.code()),
        code = ended => code.expect("following does not panic"),
    };
    let asked = client.clone();
    let removed = spawn_blocking(move || crate::jobs::remove(&asked, &job));
    if let Err(failure) = removed.await.expect("asking does not panic") {
        warn(Code::StepFailed, format!("{}; {hint}", failure.error));
    }
    outcome
}

fn given_up(tasks: &[String]) -> Failure {
    let (error, hint) = match tasks {
        [task] => (
            format!("stopped waiting for task {task}, which may still run"),
            format!("`shoal kill {task}` stops it"),
        ),
        _ => (
            format!(
                "stopped waiting for {} tasks, which may still run",
                tasks.len()
            ),
            "`shoal ps` lists them, and `shoal kill TASK` stops one".to_owned(),
        ),
    };
    Failure::new(Exit::RunFailed, error, hint)
}

/// Asks the masters in turn to kill a run. The request is idempotent, so its timeout is short.
fn end(client: &Client, path: &str) -> Result<(), Failure> {
    let mut patience = Patience::default();
    loop {
        for client in client.each(limits::CLIENT_KILL) {
            let killed = client.post(&format!("{path}/kill"), &to_json(&Empty {}));
            if patience.judge(killed.map(|_| true))? {
                return Ok(());
            }
        }
        std::thread::sleep(limits::CLIENT_POLL_MAX);
    }
}

/// Copies the output of the tasks until all have ended, and returns the exit code.
fn follow_run(
    client: &Client,
    path: &str,
    mut tasks: Vec<Follow>,
    wanted: &OnceLock<u8>,
) -> Result<u8, Failure> {
    let mut pause = limits::CLIENT_POLL_MIN;
    let mut patience = Patience::default();
    let mut word = Word::new();
    loop {
        let mut unwritable = None;
        let looked = advance(client, path, &mut tasks, &mut unwritable);
        // A local process would also be killed if its output pipe closed.
        if let Some(error) = unwritable {
            end(client, path)?;
            return match error.kind() {
                io::ErrorKind::BrokenPipe => Ok(BROKEN_PIPE),
                _ => Err(Failure::new(
                    Exit::RunFailed,
                    format!("cannot write the output: {error}"),
                    "the run is being stopped",
                )),
            };
        }
        let progress = patience.judge(looked)?;
        word.say(&tasks);
        if tasks.iter().all(|task| task.copied) {
            return Ok(exit_code(&tasks, wanted.get().copied()));
        }
        pause = match progress {
            true => limits::CLIENT_POLL_MIN,
            false => (pause * 2).min(limits::CLIENT_POLL_MAX),
        };
        std::thread::sleep(pause);
    }
}

/// Prints one notice if the tasks of a run are slow to start.
#[derive(Debug)]
struct Word {
    due: Option<Instant>,
}

impl Word {
    fn new() -> Word {
        Word {
            due: Some(Instant::now() + limits::CLIENT_WORD),
        }
    }

    fn say(&mut self, tasks: &[Follow]) {
        if self.due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        self.due = None;
        let waits = |task: &&Follow| !task.started && task.ended.is_none();
        let waiting = tasks.iter().filter(waits).count();
        if let Some(first) = tasks.iter().find(waits) {
            let (all, task) = (tasks.len(), &first.task);
            say(format_args!(
                "shoal: {waiting} of {all} tasks are waiting; `shoal explain {task}` shows why"
            ));
        }
    }
}

/// Tracks how long requests have failed, so that the command survives a leader election.
#[derive(Debug, Default)]
struct Patience {
    since: Option<Instant>,
}

impl Patience {
    fn judge(&mut self, result: Result<bool, Failure>) -> Result<bool, Failure> {
        match result {
            Ok(progress) => {
                self.since = None;
                Ok(progress)
            }
            Err(failure) => match failure.exit {
                Exit::NoMaster | Exit::Failed | Exit::NotFound => {
                    let since = *self.since.get_or_insert_with(Instant::now);
                    if since.elapsed() > limits::CLIENT_PATIENCE {
                        return Err(failure);
                    }
                    Ok(false)
                }
                Exit::Usage | Exit::Gone | Exit::RunFailed => Err(failure),
            },
        }
    }
}

/// Polls the run once, and copies the new output of its tasks. Returns whether anything changed.
fn advance(
    client: &Client,
    path: &str,
    tasks: &mut [Follow],
    unwritable: &mut Option<io::Error>,
) -> Result<bool, Failure> {
    let RunProgress { tasks: rows, .. } = parse(client.get(path)?)?;
    let mut progress = false;
    for task in tasks.iter_mut().filter(|task| !task.copied) {
        let Some(row) = rows.iter().find(|row| row.id.as_ref() == Some(&task.task)) else {
            continue;
        };
        if !task.started && row.slot.started {
            task.started = true;
            progress = true;
        }
        if task.ended.is_none() && row.slot.terminal {
            task.ended = Some(row.slot.clone());
            progress = true;
        }
        progress |= copy_output(client, task, unwritable)?;
        if unwritable.is_some() {
            break;
        }
    }
    Ok(progress)
}

fn copy_output(
    client: &Client,
    task: &mut Follow,
    unwritable: &mut Option<io::Error>,
) -> Result<bool, Failure> {
    if !task.started {
        task.copied = task.ended.is_some();
        return Ok(task.copied);
    }
    let mut progress = false;
    let mut complete = true;
    for log in [&mut task.out, &mut task.err] {
        loop {
            let piece = match log.copy(client, &task.task) {
                // Killed before it was started: there is nothing to copy.
                Err(failure) if task.ended.is_some() && failure.exit == Exit::NotFound => {
                    Piece::End
                }
                other => other?,
            };
            match piece {
                Piece::More => progress = true,
                Piece::Waiting => {
                    complete = false;
                    break;
                }
                Piece::End => break,
                Piece::Unwritable(error) => {
                    *unwritable = Some(error);
                    return Ok(progress);
                }
            }
        }
    }
    if complete && task.ended.is_some() {
        task.copied = true;
    }
    Ok(progress)
}

/// The first nonzero exit code. A task without a code counts as `wanted` if the user had it killed.
/// Otherwise it counts as 125, and its state is printed.
fn exit_code(tasks: &[Follow], wanted: Option<u8>) -> u8 {
    let mut code = 0;
    for task in tasks {
        let end = task.ended.as_ref().expect("a copied task has ended");
        let one = end.exit.flatten().and_then(|exit| match exit {
            TaskExit::Code(code) => Some(code),
            TaskExit::Signal(signal) => signal.checked_add(128),
        });
        // A task that was stopped has not completed, even if it exited with 0.
        let one = one.filter(|code| *code != 0 || end.state == "TASK_FINISHED");
        let wanted = wanted.filter(|_| end.state == "TASK_KILLED");
        let one = one.or(wanted).unwrap_or_else(|| {
            let (state, message) = (&end.state, end.message.as_deref().unwrap_or_default());
            let task = &task.task;
            say(format_args!(
                "shoal: task {task} ended as {state}: {message}"
            ));
            Exit::RunFailed.code()
        });
        if code == 0 {
            code = one;
        }
    }
    code
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(state: &str, exit: Option<TaskExit>) -> Follow {
        let end = RunSlot {
            state: state.to_owned(),
            exit: Some(exit),
            ..RunSlot::default()
        };
        Follow {
            started: true,
            ended: Some(end),
            copied: true,
            ..Follow::new("t")
        }
    }

    #[test]
    fn codes_and_signals_come_through() {
        let code = |state, exit, wanted| exit_code(&[ended(state, exit)], wanted);
        let (exited, signalled) = (TaskExit::Code, TaskExit::Signal);
        assert_eq!(code("TASK_FAILED", Some(exited(3)), None), 3);
        assert_eq!(code("TASK_KILLED", Some(signalled(9)), Some(130)), 137);
        assert_eq!(code("TASK_LOST", None, Some(130)), 125);
        assert_eq!(code("TASK_KILLED", None, Some(130)), 130);
        assert_eq!(code("TASK_KILLED", None, None), 125);
        assert_eq!(code("TASK_KILLED", Some(exited(0)), None), 125);
        assert_eq!(code("TASK_KILLED", Some(exited(0)), Some(130)), 130);
        let both = [
            ended("TASK_FINISHED", Some(exited(0))),
            ended("TASK_FAILED", Some(exited(7))),
        ];
        assert_eq!(exit_code(&both, None), 7);
    }
}
