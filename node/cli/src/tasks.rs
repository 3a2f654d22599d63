//! The commands about tasks that there are: logs, kill.
//!
//! What deliberately does not live here: `shoal run`, which shares how a file of a task is copied.

use std::io::{self, Write};
use std::time::Duration;

use serde_json::json;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::flags::{KillFlags, LogsFlags};
use crate::limits;
use crate::list::confirm;
use crate::log_position::{Advance, LogPosition};
use crate::output::OutputForm;

/// Where a task lives in the API: `TASK`, or `FRAMEWORK/TASK` where one id is not enough.
pub(super) fn task_path(task: &str) -> String {
    match task.split_once('/') {
        Some((framework, task)) => {
            format!(
                "/shoal/v1/tasks/{}?framework={}&",
                encode(task),
                encode(framework)
            )
        }
        None => format!("/shoal/v1/tasks/{}?", encode(task)),
    }
}

fn logs_path(task: &str, file: &str, begin: &str) -> String {
    let (path, query) = task_path(task)
        .split_once('?')
        .map(|(path, query)| (path.to_owned(), query.to_owned()))
        .unwrap_or_default();
    format!("{path}/logs?{query}file={file}&{begin}")
}

/// `shoal kill`.
///
/// # Errors
/// What the API says.
pub fn kill(client: &Client, form: OutputForm, flags: &KillFlags) -> Result<(), Failure> {
    let path = task_path(&flags.task).replacen('?', "/kill?", 1);
    let body = match flags.grace {
        Some(grace) => json!({ "grace": grace.as_secs_f64() }),
        None => json!({}),
    };
    let document = client.post(&path, &body)?;
    confirm(form, &document, &format!("ending {}\n", flags.task))
}

/// `shoal logs`.
///
/// # Errors
/// What the API says.
pub fn logs(client: &Client, flags: &LogsFlags) -> Result<(), Failure> {
    let file = if flags.stderr { "stderr" } else { "stdout" };
    let mut log = Log {
        sink: Sink::Output,
        since: flags.since,
        ..Log::new(file)
    };
    loop {
        let piece = log.copy(client, &flags.task)?;
        match piece {
            Piece::More => {}
            Piece::End => return Ok(()),
            Piece::Waiting if !flags.follow => return Ok(()),
            Piece::Waiting => std::thread::sleep(limits::CLIENT_POLL_MAX),
            // A reader that has gone away, such as `head`, has seen enough.
            Piece::Unwritable(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Piece::Unwritable(error) => {
                let error = format!("cannot write the output: {error}");
                return Err(Failure::new(Exit::Failed, error, ""));
            }
        }
    }
}

/// What a read of a log gave.
#[derive(Debug)]
pub(super) enum Piece {
    /// Bytes; there may be more at once.
    More,
    /// Nothing at the moment; the task goes on.
    Waiting,
    /// Nothing, and nothing will follow.
    End,
    /// Bytes that nobody takes.
    Unwritable(io::Error),
}

/// How far one file of one task was copied.
#[derive(Clone, Debug)]
pub(super) struct Log {
    file: &'static str,
    position: LogPosition,
    /// It begins so long ago; nothing once that place is known.
    since: Option<Duration>,
    sink: Sink,
}

/// Where a copy goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sink {
    /// To this process' standard output.
    Output,
    /// To its standard error.
    Error,
}

impl Log {
    /// To this process' file of the same kind.
    pub(super) fn new(file: &'static str) -> Log {
        let sink = match file {
            "stderr" => Sink::Error,
            _ => Sink::Output,
        };
        Log {
            file,
            position: LogPosition::default(),
            since: None,
            sink,
        }
    }

    /// Copies the next piece.
    pub(super) fn copy(&mut self, client: &Client, task: &str) -> Result<Piece, Failure> {
        let begin = match self.since {
            Some(since) => format!("since={}", since.as_secs_f64()),
            None => format!("offset={}", self.position.request()),
        };
        let answer = client.get_raw(&logs_path(task, self.file, &begin))?;
        let number = |name| answer.header(name)?.parse::<u64>().ok();
        let begins = number("shoal-file-offset");
        if self.since.take().is_some() {
            self.position = LogPosition::at(begins.unwrap_or(0));
        }
        let begins = begins.unwrap_or(self.position.request());
        let size = number("shoal-file-size").unwrap_or(u64::MAX);
        let advance = self.position.advance(begins, size, &answer.body);
        let ended = answer.header("shoal-task-ended").or_else(|| {
            // A master of release 0.1 reports the end only with an empty piece.
            self.position.skip_overlap();
            answer.header("shoal-file-complete")
        });
        let Advance::Output { missing, bytes } = advance else {
            let _closed = writeln!(io::stderr(), "shoal: {} was truncated", self.file);
            return Ok(Piece::More);
        };
        if missing > 0 {
            // Whoever reads it may be gone.
            let _ = writeln!(
                io::stderr(),
                "shoal: {missing} bytes of {} are missing here: the agent keeps only the newest",
                self.file
            );
        }
        if bytes.is_empty() {
            let complete = ended == Some("true");
            return Ok(if complete { Piece::End } else { Piece::Waiting });
        }
        let written = match self.sink {
            Sink::Error => io::stderr().lock().write_all(bytes),
            Sink::Output => {
                let mut out = io::stdout().lock();
                out.write_all(bytes).and_then(|()| out.flush())
            }
        };
        if let Err(error) = written {
            return Ok(Piece::Unwritable(error));
        }
        Ok(Piece::More)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_of_a_framework_has_a_path_of_its_own() {
        assert_eq!(
            logs_path("f 1/t", "stdout", "offset=5"),
            "/shoal/v1/tasks/t/logs?framework=f%201&file=stdout&offset=5"
        );
    }
}
