//! Runs the commands of an experiment on this machine.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use shoal_host::process_group::{self, Recipient};
use shoal_spec::model::Command;

/// How often to look whether a command has exited.
pub(crate) const POLL: Duration = Duration::from_millis(20);

/// A running command. Dropping it kills its process group, unless it has exited.
#[derive(Debug)]
pub(crate) struct Running {
    child: Child,
    started: Instant,
    limit: Duration,
}

pub(crate) fn describe(command: &Command) -> String {
    match command {
        Command::Shell(line) => line.clone(),
        Command::Exec(words) => words.join(" "),
    }
}

impl Running {
    /// Standard output is reserved for the report, so `output` takes both of the command's streams.
    pub fn start(
        command: &Command,
        output: fn() -> Stdio,
        limit: Duration,
    ) -> Result<Running, String> {
        let words: Vec<&str> = match command {
            Command::Shell(line) if cfg!(windows) => vec!["cmd", "/C", line],
            Command::Shell(line) => vec!["/bin/sh", "-c", line],
            Command::Exec(words) => words.iter().map(String::as_str).collect(),
        };
        let (program, arguments) = words.split_first().ok_or("is empty")?;
        let mut process = std::process::Command::new(program);
        process
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output());
        process_group::lead(&mut process);
        let child = process
            .spawn()
            .map_err(|error| format!("cannot start: {error}"))?;
        Ok(Running {
            child,
            started: Instant::now(),
            limit,
        })
    }

    /// `None` while it runs.
    pub fn outcome(&mut self) -> Option<Result<(), String>> {
        match self.child.try_wait() {
            Ok(Some(status)) if status.success() => Some(Ok(())),
            Ok(Some(status)) => Some(Err(format!("failed with {status}"))),
            Ok(None) if self.started.elapsed() < self.limit => None,
            Ok(None) => Some(Err(format!("did not finish within {:?}", self.limit))),
            Err(error) => Some(Err(format!("cannot be awaited: {error}"))),
        }
    }

    pub fn finish(mut self) -> Result<(), String> {
        loop {
            match self.outcome() {
                Some(outcome) => return outcome,
                None => std::thread::sleep(POLL),
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            Recipient::Group(self.child.id()).kill();
            let _reaped = self.child.wait();
        }
    }
}
