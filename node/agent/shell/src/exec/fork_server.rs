//! A resident `shoal enter` that forks the supervisors of checks and hooks, so that they do not execute Shoal.
//!
//! The server receives only sockets. Each supervisor reads its request after the fork, so no process inherits the secrets
//! of another task. The server is not itself a fork of the node: it must have neither the node's environment nor its
//! address layout, and its `/proc/self/exe` must be on a read-only mount.

use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as Blocking;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use rustix::process::{WaitOptions, wait};
use rustix::stdio::stdin;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::time::timeout;

use super::{enter, session};
use crate::limits;
use crate::lock::lock;

/// The type of socket that a fork server has as standard input. A supervisor has a stream.
pub(super) const SOCKET: SocketType = SocketType::SEQPACKET;

/// The agent's handle. The process starts on first use, and exits with the agent.
#[derive(Debug)]
pub struct ForkServer {
    program: PathBuf,
    running: Mutex<Option<Arc<Process>>>,
}

#[derive(Debug)]
struct Process {
    requests: OwnedFd,
    /// Killed on drop. Its supervisors continue.
    _child: Child,
}

impl ForkServer {
    /// `program` is the `shoal` binary.
    pub fn new(program: PathBuf) -> ForkServer {
        ForkServer {
            program,
            running: Mutex::default(),
        }
    }

    /// The control socket of a new supervisor, which waits for its request.
    ///
    /// If the server is dead or hangs, this supervisor is executed, and the next call starts another server.
    ///
    /// # Errors
    /// The agent cannot start a process.
    pub async fn supervisor(&self) -> io::Result<UnixStream> {
        let process = self.process()?;
        match process.fork().await {
            Ok(control) => return Ok(control),
            // A burst has filled the queue. If the server hangs, the queued requests detect that.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => {
                let failed = lock(&self.running).take_if(|it| Arc::ptr_eq(it, &process));
                if failed.is_some() {
                    tracing::warn!(%error, "replacing the fork server of command checks");
                }
            }
        }
        // The runtime reaps the child.
        session::execute_supervisor(&self.program).map(|(_, control)| control)
    }

    fn process(&self) -> io::Result<Arc<Process>> {
        let mut running = lock(&self.running);
        if let Some(process) = &*running {
            return Ok(Arc::clone(process));
        }
        let (requests, theirs) =
            socketpair(AddressFamily::UNIX, SOCKET, SocketFlags::CLOEXEC, None)?;
        let mut command = session::enter_command(&self.program, theirs);
        let process = Arc::new(Process {
            requests,
            _child: command.kill_on_drop(true).spawn()?,
        });
        *running = Some(Arc::clone(&process));
        Ok(process)
    }
}

impl Process {
    async fn fork(&self) -> io::Result<UnixStream> {
        let (mut control, theirs) = session::control_pair()?;
        session::send_head(self.requests.as_fd(), 0, &[theirs.as_fd()])?;
        drop(theirs);
        // A stall of the whole machine uses up only one of these waits.
        for _ in 0..limits::FORK_WAITS {
            let ready = timeout(limits::FORK_WAIT, control.read_u8()).await;
            if let Ok(ready) = ready {
                return ready.map(|_| control);
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// Forks a supervisor for each socket that arrives on standard input. Fails once the agent has closed that.
pub(super) fn serve() -> io::Result<()> {
    let mut children: Vec<OwnedFd> = Vec::new();
    loop {
        let watched = [stdin()]
            .into_iter()
            .chain(children.iter().map(|it| it.as_fd()));
        let mut events =
            Vec::from_iter(watched.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)));
        match poll(&mut events, None) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let ready = Vec::from_iter(events.iter().map(|it| !it.revents().is_empty()));
        let mut exited = ready[1..].iter();
        children.retain(|_| exited.next() == Some(&false));
        // A zombie counts against its task's process limit.
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        if ready[0] {
            let (_, control) = enter::receive_head::<1>(stdin())?;
            children.extend(enter::pidfd_of(shoal_keeper::fork(control, supervise)?));
        }
    }
}

fn supervise() -> u8 {
    let control = stdin().try_clone_to_owned().map(Blocking::from);
    if let Ok(mut control) = control
        && control.write_all(&[0]).is_ok()
    {
        enter::supervise(control);
    }
    0
}
