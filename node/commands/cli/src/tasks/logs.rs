//! `shoal logs`: the output of one task, or the merged output of a service or a job.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::Instant;

use shoal_api::Timestamp;
use shoal_client::client::Client;
use shoal_client::resolve::Phase;
use shoal_host::clock;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::tasks::LogTimes;

use crate::flags::LogsFlags;
use crate::group::Group;
use crate::limits;
use crate::names::{self, Kind, Need, Resolved, ResolvedTask};
use crate::output::say;
use crate::output::style::{Style, Tone};
use crate::task_log::{Log, Piece};
use crate::tasks::log_order::LogOrder;

/// `shoal logs`.
///
/// # Errors
/// The name is unknown or has no task, or a log cannot be read.
pub fn run(client: &Client, flags: &LogsFlags) -> Result<(), Failure> {
    if flags.access {
        return crate::tasks::access_log::run(client, flags);
    }
    let name = &flags.target.name;
    // The name of a group is also a prefix of the ids of its tasks.
    let group = match names::resolve(client, name) {
        Ok(Some(it)) if it.kind != Kind::Task || it.name == *name => None,
        Err(failure) if failure.exit == Exit::NoMaster => return Err(failure),
        Ok(_) | Err(_) => Group::find(client, name).ok().flatten(),
    };
    let finish = |result| match result {
        Err(Stop::Failed(failure)) => Err(failure),
        Ok(()) => Ok(Ok(())),
        Err(Stop::Unwritable(error)) => Ok(Err(error)),
    };
    let order = Mutex::new(LogOrder::default());
    let outcome = match group {
        Some(group) => finish(of_group(client, flags, &order, &group)),
        None => names::with(client, name, |resolved| {
            finish(Merge::new(client, flags, &order, resolved)?.run(resolved))
        }),
    };
    let released = lock(&order).release(None, &mut io::stdout());
    match outcome?.and(released) {
        // A reader such as `head` has closed the pipe.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            let error = format!("cannot write the output: {error}");
            Err(Failure::new(Exit::Failed, error, ""))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn lock(order: &Mutex<LogOrder>) -> MutexGuard<'_, LogOrder> {
    order.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Prints the logs of all members of a group: one after the other, or with `--follow` at the same time.
fn of_group(
    client: &Client,
    flags: &LogsFlags,
    order: &Mutex<LogOrder>,
    group: &Group,
) -> Result<(), Stop> {
    if flags.follow && group.members().count() > limits::LOG_GROUP_MEMBERS {
        let error = format!(
            "cannot follow more than {} services and jobs",
            limits::LOG_GROUP_MEMBERS
        );
        return Err(Stop::Failed(Failure::new(
            Exit::Usage,
            error,
            "name one of them",
        )));
    }
    let print = &|name: &str| {
        let resolved = names::require(client, name).map_err(Stop::Failed)?;
        match Merge::new(client, flags, order, &resolved) {
            Ok(merge) => Merge {
                is_prefixed: true,
                ..merge
            }
            .run(&resolved),
            Err(failure) if failure.exit == Exit::NotFound => {
                say(format_args!("shoal: {}", failure.error));
                Ok(())
            }
            Err(failure) => Err(Stop::Failed(failure)),
        }
    };
    if !flags.follow {
        return Vec::from_iter(group.members().map(print))
            .into_iter()
            .collect();
    }
    std::thread::scope(|scope| {
        let readers = Vec::from_iter(group.members().map(|name| scope.spawn(move || print(name))));
        readers
            .into_iter()
            .try_for_each(|it| it.join().expect("a reader does not panic"))
    })
}

/// Why the command ends early.
enum Stop {
    Failed(Failure),
    Unwritable(io::Error),
}

/// One stream of one task.
struct Source {
    /// A task id or `FRAMEWORK/TASK`.
    task: String,
    label: String,
    tone: Tone,
    phase: Phase,
    log: Log,
    lines: Lines,
    last_output: Instant,
    /// Whether the current failure to read has been reported.
    has_warned: bool,
    /// When the last byte that was read was written, if that is known.
    time: Option<Timestamp>,
    /// The sort key of the last line. It never decreases, so that a stream keeps its order.
    sort_key: Timestamp,
    /// Whether a failure to read the times has been reported.
    has_warned_of_times: bool,
}

impl Source {
    /// The lines of the piece that was read last, each with the time of its last byte. An incomplete line is empty.
    fn timed_lines(&mut self, client: &Client, bytes: &[u8]) -> Vec<(Option<Timestamp>, Vec<u8>)> {
        let mut lines = Vec::new();
        if bytes.is_empty() {
            return lines;
        }
        let mut offset = self.log.offset() - bytes.len() as u64;
        let times = self.log.times(client, &self.task, offset);
        let times = times.unwrap_or_else(|failure| {
            if !std::mem::replace(&mut self.has_warned_of_times, true) {
                let (file, label, error) = (self.log.file(), &self.label, &failure.error);
                say(format_args!(
                    "shoal: no timestamps for {file} of {label}: {error}"
                ));
            }
            LogTimes::default()
        });
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            offset += part.len() as u64;
            self.time = times.reached(offset);
            lines.push((self.time, self.lines.push("", part)));
        }
        lines
    }
}

/// Reads its sources in turn, one piece at a time, so that a busy one does not hold up the others.
struct Merge<'a> {
    client: &'a Client,
    flags: &'a LogsFlags,
    /// Shared by the members of a group.
    order: &'a Mutex<LogOrder>,
    kind: Kind,
    files: &'static [&'static str],
    sources: Vec<Source>,
    /// The tasks of the last resolution. Any other task is new.
    known: BTreeSet<String>,
    /// Once several instances were active together, every line names its instance.
    is_prefixed: bool,
    style: Style,
    /// Whether a log was skipped because it could not be read.
    is_incomplete: bool,
}

impl<'a> Merge<'a> {
    fn new(
        client: &'a Client,
        flags: &'a LogsFlags,
        order: &'a Mutex<LogOrder>,
        resolved: &Resolved,
    ) -> Result<Self, Failure> {
        let files: &[&str] = match (flags.stdout, flags.stderr, resolved.kind) {
            (true, false, _) | (false, false, Kind::Task) => &["stdout"],
            (false, true, _) => &["stderr"],
            (true, true, _) | (false, false, Kind::Service | Kind::Job) => &["stdout", "stderr"],
        };
        let mut merge = Merge {
            client,
            flags,
            order,
            kind: resolved.kind,
            files,
            sources: Vec::new(),
            known: resolved.tasks.iter().map(|task| task.id.clone()).collect(),
            is_prefixed: false,
            style: Style::stdout(),
            is_incomplete: false,
        };
        let tasks = first_tasks(resolved, flags.target.container.as_deref())?;
        if flags.previous {
            let task = previous(resolved, flags.target.container.as_deref())?;
            let label = names::label(resolved, task);
            say(format_args!(
                "shoal: showing the last failure, {label} ({})",
                task.id
            ));
            merge.add_task(resolved, task);
        } else if resolved.kind == Kind::Task {
            let name = &resolved.name;
            merge.add(name, name, Tone::Faint, Phase::Running);
        } else if tasks.is_empty() {
            let failure = names::no_task(resolved, Need::Any);
            if !flags.follow {
                return Err(failure);
            }
            say(format_args!("shoal: {}; waiting", failure.error));
        } else {
            merge.is_prefixed = has_several(resolved, &tasks);
            let inactive = tasks.iter().filter(|task| task.phase.has_ended());
            let inactive = inactive.filter(|_| resolved.kind == Kind::Service);
            for notice in inactive.filter_map(|task| names::notice(resolved, task)) {
                say(format_args!("shoal: {notice}"));
            }
            for task in tasks {
                merge.add_task(resolved, task);
            }
        }
        for source in &mut merge.sources {
            source.log.start_at(flags.since, flags.tail);
        }
        Ok(merge)
    }

    fn add_task(&mut self, resolved: &Resolved, task: &ResolvedTask) {
        let tone = Tone::Source(task.index.map(u64::from).or(task.number).unwrap_or(0));
        let label = names::label(resolved, task);
        self.add(&task.reference(), &label, tone, task.phase);
    }

    fn add(&mut self, task: &str, label: &str, tone: Tone, phase: Phase) {
        self.sources.extend(self.files.iter().map(|file| Source {
            task: task.to_owned(),
            label: label.to_owned(),
            tone,
            phase,
            log: Log::new(file),
            lines: Lines::default(),
            last_output: Instant::now(),
            has_warned: false,
            time: None,
            sort_key: Timestamp::from_nanos(0),
            has_warned_of_times: false,
        }));
    }

    fn run(&mut self, resolved: &Resolved) -> Result<(), Stop> {
        let mut is_watching = self.flags.follow && self.kind != Kind::Task;
        let (mut asked, mut answered) = (Instant::now(), Instant::now());
        while is_watching || !self.sources.is_empty() {
            if !self.read_all()? && self.flags.follow {
                sleep(limits::CLIENT_POLL_MAX);
            }
            if !is_watching || asked.elapsed() < limits::LOG_RESOLVE {
                continue;
            }
            asked = Instant::now();
            match names::require(self.client, &resolved.qualified()) {
                Ok(now) if now.kind == self.kind => {
                    self.update(&now);
                    answered = Instant::now();
                }
                Err(it) if it.exit != Exit::NotFound => {
                    if answered.elapsed() > limits::CLIENT_PATIENCE {
                        return Err(Stop::Failed(it));
                    }
                }
                Ok(_) | Err(_) => {
                    say(format_args!(
                        "shoal: {} was removed",
                        names::subject(resolved)
                    ));
                    (self.sources.iter_mut()).for_each(|source| source.phase = Phase::Stopped);
                    is_watching = false;
                }
            }
        }
        let incomplete = Failure::new(Exit::Failed, "some logs could not be read", "");
        match self.is_incomplete {
            true => Err(Stop::Failed(incomplete)),
            false => Ok(()),
        }
    }

    /// Follows the tasks that were launched since the last resolution, from their first byte.
    fn update(&mut self, resolved: &Resolved) {
        for source in &mut self.sources {
            let mut tasks = resolved.tasks.iter();
            let task = tasks.find(|task| source.task.ends_with(&task.id));
            source.phase = task.map_or(Phase::Stopped, |task| task.phase);
        }
        // An update may have removed the container. Its running tasks are still followed.
        let tasks = names::tasks_of(resolved, self.flags.target.container.as_deref());
        let mut tasks = tasks.unwrap_or_default();
        for task in &tasks {
            if !self.known.contains(&task.id) {
                let label = names::label(resolved, task);
                say(format_args!("shoal: following {label} ({})", task.id));
                self.add_task(resolved, task);
            }
        }
        tasks.retain(|task| !task.phase.has_ended());
        self.is_prefixed |= has_several(resolved, &tasks);
        self.known = resolved.tasks.iter().map(|task| task.id.clone()).collect();
    }

    /// Reads one piece of each source, and drops the finished ones. Returns whether more may be available at once.
    fn read_all(&mut self) -> Result<bool, Stop> {
        let mut has_more = false;
        for mut source in std::mem::take(&mut self.sources) {
            let mut bytes = Vec::new();
            let piece = source.log.copy_to(self.client, &source.task, &mut bytes);
            let is_done = match piece {
                Ok(piece) => {
                    source.has_warned = false;
                    has_more |= matches!(piece, Piece::More);
                    let is_at_end = matches!(piece, Piece::Waiting) || source.log.is_at_end();
                    matches!(piece, Piece::End) || (is_at_end && !self.flags.follow)
                }
                Err(failure) => self.gives_up(&mut source, failure)?,
            };
            (self.print(&mut source, &bytes, is_done)).map_err(Stop::Unwritable)?;
            if !is_done {
                self.sources.push(source);
            }
        }
        if self.flags.follow && self.flags.sort {
            let released = lock(self.order).release(Some(Instant::now()), &mut io::stdout());
            released.map_err(Stop::Unwritable)?;
        }
        Ok(has_more)
    }

    /// Reports a failed read once. Returns whether the source is dropped.
    fn gives_up(&mut self, source: &mut Source, failure: Failure) -> Result<bool, Stop> {
        let is_fatal = failure.exit == Exit::NoMaster && !self.flags.follow;
        if is_fatal || self.kind == Kind::Task {
            return Err(Stop::Failed(failure));
        }
        // A task that is starting may have no sandbox yet.
        if source.phase != Phase::Starting || failure.exit != Exit::NotFound {
            if !std::mem::replace(&mut source.has_warned, true) {
                let (file, label) = (source.log.file(), &source.label);
                say(format_args!(
                    "shoal: cannot read {file} of {label}: {failure}"
                ));
            }
            self.is_incomplete |= !self.flags.follow;
        }
        Ok(!self.flags.follow || (source.phase.has_ended() && failure.exit != Exit::NoMaster))
    }

    fn print(&self, source: &mut Source, bytes: &[u8], is_done: bool) -> io::Result<()> {
        let mut out = io::stdout();
        let is_timed = self.flags.timestamps || self.flags.sort || self.flags.json_lines;
        if self.kind == Kind::Task && self.files.len() == 1 && !is_timed {
            return out.write_all(bytes).and_then(|()| out.flush());
        }
        if !bytes.is_empty() {
            source.last_output = Instant::now();
        }
        let prefix = match self.is_prefixed {
            true => (self.style).paint(source.tone, format_args!("{} | ", source.label)),
            false => String::new(),
        };
        let ends_line = is_done || source.last_output.elapsed() > limits::LOG_PARTIAL_LINE;
        if !is_timed {
            let mut text = source.lines.push(&prefix, bytes);
            if ends_line {
                text.extend(source.lines.flush(&prefix));
            }
            return out.write_all(&text).and_then(|()| out.flush());
        }
        let mut lines = source.timed_lines(self.client, bytes);
        if ends_line {
            lines.push((source.time, source.lines.flush("")));
        }
        for (time, line) in lines.into_iter().filter(|(_, line)| !line.is_empty()) {
            let text = self.render(source, &prefix, time, &line);
            source.sort_key = source.sort_key.max(time.unwrap_or_else(clock::calendar));
            match self.flags.sort {
                true => lock(self.order).push(Instant::now(), source.sort_key, text, &mut out)?,
                false => out.write_all(&text)?,
            }
        }
        out.flush()
    }

    /// A line, which ends with a newline, in the form that the flags select.
    fn render(
        &self,
        source: &Source,
        prefix: &str,
        time: Option<Timestamp>,
        line: &[u8],
    ) -> Vec<u8> {
        let time = time.map(|time| time.to_string());
        if self.flags.json_lines {
            let message = String::from_utf8_lossy(line.strip_suffix(b"\n").unwrap_or(line));
            let object = serde_json::json!({
                "time": time,
                "source": source.label,
                "task": source.task,
                "stream": source.log.file(),
                "message": message,
            });
            return format!("{object}\n").into_bytes();
        }
        let time = match self.flags.timestamps {
            true => format!("{} ", time.as_deref().unwrap_or("-")),
            false => String::new(),
        };
        [prefix.as_bytes(), time.as_bytes(), line].concat()
    }
}

/// The tasks to start with: the latest run of a job, or the active instances of a service. If no instance is running,
/// the last one that failed or ended comes first.
fn first_tasks<'a>(
    resolved: &'a Resolved,
    container: Option<&str>,
) -> Result<Vec<&'a ResolvedTask>, Failure> {
    let mut tasks = names::tasks_of(resolved, container)?;
    let last = tasks.last().copied();
    if resolved.kind == Kind::Job {
        return Ok(last.into_iter().collect());
    }
    tasks.retain(|task| !task.phase.has_ended());
    tasks.sort_by_key(|task| (task.index, task.number));
    if !tasks.iter().any(|task| task.phase == Phase::Running) {
        // Ignore a failed task if a later task of the same index has ended and none is active, as
        // when a one-shot service succeeds on a retry.
        let is_over = |it: &&ResolvedTask| {
            tasks.is_empty()
                && last.is_some_and(|last| last.number > it.number && last.index == it.index)
        };
        let ended = names::last_failed(resolved, container)
            .filter(|it| !is_over(it))
            .or(last);
        tasks.splice(..0, ended.filter(|task| task.phase.has_ended()));
    }
    Ok(tasks)
}

/// The task that `--previous` selects.
fn previous<'a>(
    resolved: &'a Resolved,
    container: Option<&str>,
) -> Result<&'a ResolvedTask, Failure> {
    if resolved.kind == Kind::Task {
        let error = "--previous needs a service or a job, not a task id";
        return Err(Failure::new(
            Exit::Usage,
            error,
            "--stdout --stderr prints both streams of a task",
        ));
    }
    let container = container.filter(|_| !resolved.containers.is_empty());
    names::last_failed(resolved, container).ok_or_else(|| {
        let error = format!("{} has no recent failure", names::subject(resolved));
        let hint = "a process that restarted within its task, such as a sidecar, appends to its logs: omit --previous";
        Failure::new(Exit::NotFound, error, hint)
    })
}

fn has_several(resolved: &Resolved, tasks: &[&ResolvedTask]) -> bool {
    let labels = tasks.iter().map(|task| names::label(resolved, task));
    labels.collect::<BTreeSet<_>>().len() > 1
}

/// Holds back the incomplete last line of a source, so that the lines of different sources do not mix.
#[derive(Default)]
struct Lines {
    partial: Vec<u8>,
}

impl Lines {
    /// The lines that `bytes` completes, each with the prefix.
    fn push(&mut self, prefix: &str, bytes: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(part);
            if part.ends_with(b"\n") || self.partial.len() >= limits::LOG_LINE_BYTES {
                text.extend(self.flush(prefix));
            }
        }
        text
    }

    /// The held bytes as a line, if there are any.
    fn flush(&mut self, prefix: &str) -> Vec<u8> {
        let line = std::mem::take(&mut self.partial);
        if line.is_empty() {
            return line;
        }
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        [prefix.as_bytes(), line, b"\n"].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::service;

    #[test]
    fn previous_selects_the_last_failure_while_an_instance_runs() {
        let tasks = [Phase::Failed, Phase::Failed, Phase::Stopped, Phase::Running]
            .map(|phase| (0, phase, ""));
        assert_eq!(previous(&service(&tasks), None).unwrap().id, "t1");
        assert_eq!(
            previous(&service(&tasks[2..]), None).unwrap_err().exit,
            Exit::NotFound
        );
    }

    #[test]
    fn only_whole_lines_are_printed() {
        let mut lines = Lines::default();
        assert_eq!(lines.push("a | ", b"one\n\ntw"), b"a | one\na | \n");
        assert_eq!(lines.push("a | ", b"o\n\xff"), b"a | two\n");
        assert_eq!(lines.flush("a | "), b"a | \xff\n");
        assert_eq!(lines.flush("a | "), b"");
        let long = vec![b'x'; limits::LOG_LINE_BYTES];
        assert_eq!(lines.push("", &long).len(), long.len() + 1);
    }

    #[test]
    fn the_last_failure_is_shown_only_while_no_instance_runs() {
        let first = |tasks: &[(u32, Phase, &str)]| {
            let web = service(tasks);
            let tasks = first_tasks(&web, None).unwrap();
            let ids: Vec<&str> = tasks.iter().map(|task| task.id.as_str()).collect();
            ids.join(" ")
        };
        let (failed, stopped) = ((0, Phase::Failed, ""), (0, Phase::Stopped, ""));
        let running = |index| (index, Phase::Running, "");
        assert_eq!(first(&[failed, running(1), running(0)]), "t2 t1");
        assert_eq!(first(&[failed, failed, (0, Phase::Starting, "")]), "t1 t2");
        assert_eq!(first(&[stopped, stopped]), "t1");
        assert_eq!(first(&[]), "");
    }
}
