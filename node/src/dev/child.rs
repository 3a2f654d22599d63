//! Runs a node of a development cluster as a child process that is tied to a lifeline.
//!
//! The lifeline is a socket pair. This process holds one end, and the other is the standard input
//! of the node and its keeper. However this process exits, they read end-of-file and exit too.
//! Conversely, end-of-file on this end means that they have all exited.

use std::fs::OpenOptions;
use std::io;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use shoal_config::settings::{KEYS, Settings};
use tokio::process::{Child, Command};

use super::layout;

/// The prefixes of the configuration keys that nodes inherit from the environment of `shoal dev`.
const INHERITED: [&str; 4] = ["log_", "kv_", "raft_", "zookeeper_"];

/// Both ends of the lifeline.
#[derive(Debug)]
pub struct Lifeline {
    here: UnixStream,
    /// The far end, kept for restarts of the node. It is dropped when the cluster stops.
    there: Option<UnixStream>,
}

impl Lifeline {
    /// Creates a lifeline.
    ///
    /// # Errors
    /// The socket pair cannot be created.
    pub fn new() -> io::Result<Lifeline> {
        let (here, there) = UnixStream::pair()?;
        Ok(Lifeline {
            here,
            there: Some(there),
        })
    }

    /// Duplicates the far end, for a process that must exit with this one.
    ///
    /// # Errors
    /// No file descriptor is free.
    pub fn far_end(&self) -> io::Result<OwnedFd> {
        let there = self
            .there
            .as_ref()
            .expect("no process starts after the end");
        Ok(there.try_clone()?.into())
    }

    /// Closes the lifeline, and waits until all processes that hold the far end have exited.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] if a process still holds it after `patience`.
    pub async fn cut(mut self, patience: Duration) -> io::Result<()> {
        self.there = None;
        self.here.shutdown(Shutdown::Write)?;
        self.here.set_nonblocking(true)?;
        let here = tokio::net::UnixStream::from_std(self.here)?;
        let mut byte = [0_u8; 64];
        let gone = async {
            loop {
                here.readable().await?;
                match here.try_read(&mut byte) {
                    Ok(0) => return Ok(()),
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(()),
                    Err(error) => return Err(error),
                }
            }
        };
        match tokio::time::timeout(patience, gone).await {
            Ok(result) => result,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// A node that is running or about to be restarted.
#[derive(Debug)]
pub struct Node {
    settings: Settings,
    log: PathBuf,
    lifeline: Lifeline,
    process: Option<Child>,
}

impl Node {
    /// Creates a node without starting it.
    ///
    /// # Errors
    /// The lifeline cannot be created.
    pub fn new(settings: Settings) -> io::Result<Node> {
        let name = settings.name.as_ref().expect("a dev node has a name");
        let folder = settings
            .data
            .parent()
            .expect("a dev node has a folder in the cluster's");
        Ok(Node {
            log: folder.join(format!("{name}.log")),
            lifeline: Lifeline::new()?,
            process: None,
            settings,
        })
    }

    /// The node's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The path of the node's log file.
    pub fn log(&self) -> &PathBuf {
        &self.log
    }

    /// Starts the node's process and returns its pid.
    ///
    /// # Errors
    /// The log or the program cannot be opened.
    pub fn start(&mut self) -> io::Result<u32> {
        assert!(self.process.is_none(), "a node is started while it runs");
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.log)?;
        let mut command = Command::new(std::env::current_exe()?);
        let is_inherited = |name: &str| INHERITED.iter().any(|start| name.starts_with(start));
        for key in KEYS.iter().filter(|key| !is_inherited(key.name)) {
            command.env_remove(key.variable());
        }
        let process = command
            .args(layout::arguments(&self.settings))
            .stdin(Stdio::from(self.lifeline.far_end()?))
            .stdout(Stdio::from(log.try_clone()?))
            .stderr(Stdio::from(log))
            .process_group(0)
            .spawn()?;
        let pid = process
            .id()
            .expect("a process that was not waited for has a pid");
        self.process = Some(process);
        Ok(pid)
    }

    /// Waits until the process exits. Never returns if it is not running.
    pub async fn ended(&mut self) -> io::Result<ExitStatus> {
        match &mut self.process {
            Some(process) => {
                let status = process.wait().await;
                self.process = None;
                status
            }
            None => std::future::pending().await,
        }
    }

    /// Requests a graceful shutdown.
    pub fn terminate(&self) {
        let pid = self.process.as_ref().and_then(Child::id);
        let pid = pid.and_then(|pid| i32::try_from(pid).ok());
        if let Some(pid) = pid.and_then(rustix::process::Pid::from_raw) {
            // A process that has exited needs no signal. It stays a zombie until it is reaped, so
            // its pid cannot have been reused.
            let _gone = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
            // An injected fault may have paused it.
            let _gone = rustix::process::kill_process(pid, rustix::process::Signal::CONT);
        }
    }

    /// Kills the node at once, and waits until its keeper has stopped the tasks. The node can then
    /// be started again.
    ///
    /// # Errors
    /// A process is still running.
    pub async fn kill(&mut self, patience: Duration) -> io::Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill().await?;
        }
        let lifeline = std::mem::replace(&mut self.lifeline, Lifeline::new()?);
        lifeline.cut(patience).await
    }

    /// Waits for the node to exit, then forcibly stops what remains of it, including its keeper and
    /// tasks.
    ///
    /// # Errors
    /// A process is still running.
    pub async fn end(mut self, patience: Duration) -> io::Result<()> {
        if let Some(process) = &mut self.process
            && tokio::time::timeout(patience, process.wait())
                .await
                .is_err()
        {
            process.start_kill()?;
            process.wait().await?;
        }
        self.lifeline.cut(patience).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cut_line_is_seen_on_both_ends() {
        let line = Lifeline::new().unwrap();
        let far = line.far_end().unwrap();
        let reader = std::thread::spawn(move || {
            let mut far = UnixStream::from(far);
            io::Read::read(&mut far, &mut [0_u8; 1])
        });
        line.cut(Duration::from_secs(20)).await.unwrap();
        assert_eq!(reader.join().unwrap().unwrap(), 0);
    }
}
