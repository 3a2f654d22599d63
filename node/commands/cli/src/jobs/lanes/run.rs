//! `shoal run --lane`: submits a batch, and prints each task's output when the task ends.
//!
//! It handles no signal. The node cancels the batch when this process closes the connection.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

use shoal_client::client::Client;
use shoal_client::lanes::{Fate, Line, Run, TaskResult, run_path};
use shoal_client::limits::CLIENT_EVENT_BYTES;
use shoal_host::failure::{Exit, Failure};

use super::{nodes, too_old};
use crate::flags::RunFlags;
use crate::output::{OutputForm, say};
use crate::response::to_json;

/// The exit code of a process that SIGPIPE killed.
const BROKEN_PIPE: u8 = 128 + 13;

/// Runs the tasks. Returns the exit code of the first one that failed, or 0.
///
/// # Errors
/// The batch was refused, or the connection broke.
pub(crate) fn run(
    client: &Client,
    form: OutputForm,
    lane: &str,
    flags: &RunFlags,
) -> Result<u8, Failure> {
    let batch = to_json(&Run {
        command: flags.command.clone(),
        env: flags.env.iter().cloned().collect(),
        count: Some(flags.count),
        key: flags.key.clone(),
        retry: flags.retry.unwrap_or(0),
        wait_seconds: flags.wait.map(|it| it.as_secs_f64()),
    });
    let path = run_path(lane);
    let submit = |node: &Client, query: &str| node.post_stream(&format!("{path}{query}"), &batch);
    let mut body = BufReader::new(nodes::ask_any(client, submit).map_err(too_old)?);
    let mut tally = Tally::default();
    let ended = loop {
        match next_line(&mut body) {
            Ok(Line::Task(task)) => {
                tally.add(&task);
                if print(form, &task).is_err() {
                    return Ok(BROKEN_PIPE);
                }
            }
            Ok(Line::Started { .. } | Line::Heartbeat) => {}
            Ok(Line::Done(summary)) => break Ok(summary),
            Err(error) => break Err(error),
        }
    };
    tally.notes().for_each(say);
    let summary = ended.map_err(|error| {
        let missing = flags.count.saturating_sub(tally.count);
        let why = format!(
            "the result of {missing} of {} tasks is unknown: {error}",
            flags.count
        );
        Failure::new(
            Exit::RunFailed,
            why,
            "they may have run: check before you retry",
        )
    })?;
    nodes::remember(client, &summary.nodes);
    Ok(tally.first_failure.map_or(0, |(_, code)| code))
}

fn next_line(body: &mut impl BufRead) -> io::Result<Line> {
    let mut line = Vec::new();
    match body.take(CLIENT_EVENT_BYTES).read_until(b'\n', &mut line)? {
        0 => Err(io::Error::other("the node ended the response early")),
        _ => serde_json::from_slice(&line).map_err(io::Error::other),
    }
}

fn print(form: OutputForm, task: &TaskResult) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match form {
        OutputForm::Json => writeln!(out, "{}", to_json(task))?,
        OutputForm::Table => {
            out.write_all(&task.stdout.to_bytes())?;
            let _unread = io::stderr().write_all(&task.stderr.to_bytes());
        }
    }
    out.flush()
}

/// The results so far.
#[derive(Debug, Default)]
struct Tally {
    count: u32,
    /// The lowest index of a failed task, and its exit code.
    first_failure: Option<(u32, u8)>,
    /// Each problem, with the first task that had it and the number of tasks that had it.
    problems: BTreeMap<String, (u32, u32)>,
}

impl Tally {
    fn add(&mut self, task: &TaskResult) {
        self.count += 1;
        let code = task.signal.map(|signal| signal.saturating_add(128));
        let code = task.exit_code.or(code).and_then(|it| u8::try_from(it).ok());
        let code = code.filter(|code| *code != 0 || task.message.is_empty());
        let code = code.unwrap_or(Exit::RunFailed.code());
        if code != 0 && (self.first_failure).is_none_or(|(index, _)| task.index < index) {
            self.first_failure = Some((task.index, code));
        }
        let place = task.agent.as_ref().map(|agent| format!(" on {agent}"));
        let (place, why) = (place.unwrap_or_default(), &task.message);
        let problem = match task.result {
            Fate::Ended => (!why.is_empty()).then(|| format!("failed{place}: {why}")),
            Fate::NotStarted => Some(format!("not started{place}: {why}")),
            Fate::Unknown => Some(format!("result unknown{place}: {why}")),
        };
        let truncated = "output truncated: a lane returns the last 4 KiB of stdout and of stderr";
        let truncated = task.truncated.then(|| truncated.to_owned());
        for problem in problem.into_iter().chain(truncated) {
            self.problems.entry(problem).or_insert((task.index, 0)).1 += 1;
        }
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        let all = self.problems.iter();
        all.map(|(problem, (index, count))| match count {
            1 => format!("shoal: task {index}: {problem}"),
            _ => format!("shoal: task {index} and {} more: {problem}", count - 1),
        })
    }
}

#[cfg(test)]
mod tests {
    use shoal_client::lanes::Output;

    use super::*;

    fn task(index: u32, result: Fate, exit_code: Option<u32>, message: &str) -> TaskResult {
        TaskResult {
            index,
            result,
            agent: None,
            attempts: 1,
            exit_code,
            signal: None,
            message: message.to_owned(),
            stdout: Output::new(b""),
            stderr: Output::new(b""),
            truncated: false,
        }
    }

    #[test]
    fn the_failed_task_with_the_lowest_index_gives_the_exit_code() {
        let mut tally = Tally::default();
        tally.add(&task(0, Fate::Ended, Some(0), ""));
        assert_eq!(tally.first_failure, None);
        tally.add(&task(3, Fate::NotStarted, None, "the queues are full"));
        tally.add(&task(4, Fate::NotStarted, None, "the queues are full"));
        assert_eq!(tally.first_failure, Some((3, 125)));
        tally.add(&task(1, Fate::Ended, Some(7), ""));
        assert_eq!(tally.first_failure, Some((1, 7)));
        let notes = Vec::from_iter(tally.notes());
        assert_eq!(
            notes,
            ["shoal: task 3 and 1 more: not started: the queues are full"]
        );
    }
}
