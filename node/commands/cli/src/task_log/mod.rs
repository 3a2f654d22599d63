//! The reader of a task's log that `shoal logs` and `shoal run` share.

pub(crate) mod position;

use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::tasks::LogTimes;

use self::position::{Advance, LogPosition};
use crate::limits;

/// The API path of `TASK` or `FRAMEWORK/TASK`, with an open query.
pub(crate) fn task_path(task: &str) -> String {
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

/// The result of one read of a log.
#[derive(Debug)]
pub(crate) enum Piece {
    /// Bytes were copied, and more may be available.
    More,
    /// No new bytes, but the task is still active.
    Waiting,
    /// No new bytes, and none will follow.
    End,
    /// The destination cannot be written.
    Unwritable(io::Error),
}

/// How far one file of one task was copied.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    file: &'static str,
    position: LogPosition,
    /// The age of the first output to copy, until its offset is known.
    since: Option<Duration>,
    /// How many of the last lines to copy, until their offset is known.
    tail: Option<u64>,
    is_at_end: bool,
}

impl Log {
    /// The start of `stdout` or `stderr`.
    pub(crate) fn new(file: &'static str) -> Log {
        Log {
            file,
            position: LogPosition::default(),
            since: None,
            tail: None,
            is_at_end: false,
        }
    }

    /// Skips the output that is older than `since`, and all but the last `tail` lines.
    pub(crate) fn start_at(&mut self, since: Option<Duration>, tail: Option<u64>) {
        (self.since, self.tail) = (since, tail);
    }

    pub(crate) fn file(&self) -> &'static str {
        self.file
    }

    /// Whether the last read reached what was then the end of the file.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// The offset of the first byte that has not been copied.
    pub(crate) fn offset(&self) -> u64 {
        self.position.offset()
    }

    /// When the output from `offset` on was written.
    pub(crate) fn times(
        &self,
        client: &Client,
        task: &str,
        offset: u64,
    ) -> Result<LogTimes, Failure> {
        // Up to release 0.3, a node ignores `times` and returns `length` bytes of the log.
        let query = format!("times=true&offset={offset}&length=1");
        let answer = client.get_raw(&logs_path(task, self.file, &query))?;
        serde_json::from_slice(&answer.body)
            .map_err(|_| Failure::new(Exit::Failed, "the node runs release 0.3 or older", ""))
    }

    /// Finds the offset of the first byte to copy.
    fn seek(&mut self, client: &Client, task: &str) -> Result<(), Failure> {
        let read = |query: &str| {
            let answer = client.get_raw(&logs_path(task, self.file, query))?;
            let number = |name| answer.header(name).and_then(|it| it.parse::<u64>().ok());
            let (offset, size) = (number("shoal-file-offset"), number("shoal-file-size"));
            Ok::<_, Failure>((offset.unwrap_or(0), size.unwrap_or(0), answer.body))
        };
        let (mut start, size, _) = match self.since {
            Some(since) => read(&format!("since={}&length=1", since.as_secs_f64()))?,
            None => read("offset=0&length=1")?,
        };
        if let Some(lines) = self.tail {
            start = tail_offset(start..size, lines, |range| {
                let length = range.end - range.start;
                let (offset, _, bytes) = read(&format!("offset={}&length={length}", range.start))?;
                Ok((offset, bytes))
            })?;
        }
        self.position = LogPosition::at(start);
        self.start_at(None, None);
        Ok(())
    }

    /// Copies the next piece to this process's stream of the same name.
    pub(crate) fn copy(&mut self, client: &Client, task: &str) -> Result<Piece, Failure> {
        match self.file {
            "stderr" => self.copy_to(client, task, &mut io::stderr()),
            _ => self.copy_to(client, task, &mut io::stdout()),
        }
    }

    /// Copies the next piece.
    pub(crate) fn copy_to(
        &mut self,
        client: &Client,
        task: &str,
        out: &mut impl Write,
    ) -> Result<Piece, Failure> {
        if self.since.is_some() || self.tail.is_some() {
            self.seek(client, task)?;
        }
        let begin = format!("offset={}", self.position.request());
        let answer = client.get_raw(&logs_path(task, self.file, &begin))?;
        let number = |name| answer.header(name)?.parse::<u64>().ok();
        let begins = number("shoal-file-offset");
        self.is_at_end = false;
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
            let _closed = writeln!(
                io::stderr(),
                "shoal: {missing} bytes of {} are missing here: the agent keeps only the newest",
                self.file
            );
        }
        if bytes.is_empty() {
            let complete = ended == Some("true");
            return Ok(if complete { Piece::End } else { Piece::Waiting });
        }
        self.is_at_end = begins + answer.body.len() as u64 >= size;
        if let Err(error) = out.write_all(bytes).and_then(|()| out.flush()) {
            return Ok(Piece::Unwritable(error));
        }
        Ok(Piece::More)
    }
}

/// The offset of the last `lines` lines within a range of a file. `read` returns the offset and the bytes of a part.
fn tail_offset(
    range: Range<u64>,
    mut lines: u64,
    read: impl Fn(Range<u64>) -> Result<(u64, Vec<u8>), Failure>,
) -> Result<u64, Failure> {
    if lines == 0 {
        return Ok(range.end);
    }
    // A newline in the last byte starts no further line.
    let mut end = range.end.saturating_sub(1);
    while end > range.start {
        let start = end.saturating_sub(limits::LOG_TAIL_BYTES).max(range.start);
        let (offset, bytes) = read(start..end)?;
        for (at, byte) in bytes.iter().enumerate().rev() {
            let at = offset + at as u64;
            lines -= u64::from(*byte == b'\n' && at < end);
            if lines == 0 {
                return Ok(at + 1);
            }
        }
        end = start;
    }
    Ok(range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_found_across_pieces() {
        let tail = |file: &str, from: u64, lines| {
            let part =
                |it: Range<u64>| Ok((it.start, file[it.start as usize..it.end as usize].into()));
            let offset = tail_offset(from..file.len() as u64, lines, part).unwrap();
            file[offset as usize..].to_owned()
        };
        assert_eq!(tail("a\nb\nc\n", 0, 2), "b\nc\n");
        assert_eq!(tail("a\n\nc", 0, 2), "\nc");
        assert_eq!(tail("a\nb\n", 0, 9), "a\nb\n");
        assert_eq!(tail("a\nb\n", 2, 9), "b\n");
        assert_eq!(tail("a\n", 0, 0) + &tail("", 0, 1), "");
        let long = "x".repeat(limits::LOG_TAIL_BYTES as usize) + "\n";
        assert_eq!(tail(&long.repeat(3), 0, 2), long.repeat(2));
    }

    #[test]
    fn a_task_of_a_framework_has_a_path_of_its_own() {
        assert_eq!(
            logs_path("f 1/t", "stdout", "offset=5"),
            "/shoal/v1/tasks/t/logs?framework=f%201&file=stdout&offset=5"
        );
    }
}
