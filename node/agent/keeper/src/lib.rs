//! The keeper: a small process that is the parent of an agent's tasks and outlives the agent. It combines the roles of
//! a containerd shim and an OCI runtime.
//!
//! It spawns, signals and reaps processes, manages their cgroups, and journals their state. The agent decides what
//! runs, when it stops and what an exit means. The keeper knows no sandboxes, frameworks or masters, and has one thread
//! and no async runtime. It stays simple because its restart loses the exit codes of running tasks.
//!
//! Each module uses only those below it:
//!
//! - `server`: the event loop, client connections, shutdown and in-place upgrades. Start at `Server::run`.
//! - `tasks`: the state of tasks, the journal, recovery, termination and leases. Start at `Supervisor::spawn`.
//! - `runtime`: everything between a launch request and `exec`. Start at `Launcher::start`.
//! - `cgroups`: limits, accounting and OOM handling.
//! - `stdio`: log files, FIFOs and terminals. The keeper never rotates logs; the agent limits their size.
//! - `sys`: wrappers of Linux interfaces.
//! - `init`: the init process of containers, which is a program of its own.
//! - [`protocol`]: the messages between agent and keeper.

// `eprintln!` panics if the write fails. Use `log_line`.
#![warn(clippy::print_stderr)]

mod cgroups;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod init;
pub mod limits;
pub mod protocol;
mod runtime;
mod server;
mod stdio;
mod sys;
mod tasks;

use std::fmt;
use std::io::{self, Write as _};
use std::os::fd::{AsFd, AsRawFd as _};
use std::path::PathBuf;

use thiserror::Error;

use server::Server;
use server::handover::Startup;

pub use cgroups::memory::record_reservation;
pub use cgroups::oom::{OomShield, prefer_as_oom_victim};
pub use cgroups::probe_cgroup;
pub use cgroups::protection::protect_children;
pub use init::INIT_PROGRAM;
pub use protocol::blocking::Blocking;
pub use runtime::privileges::{drop_privileges, landlock_abi};
pub use sys::descriptors::reopen_null;
pub use sys::fork::fork;
pub use sys::heap::trim_heap;
pub use sys::host_network::{legacy_filter_table, unshare_network};
pub use sys::mount::unshare_cgroups;
pub use sys::procfs::BootId;
pub use sys::program::read_only;
pub use sys::signals::defer_term;
pub use sys::tag::lock_limit;
pub use sys::tcp_info::TcpSilence;
pub use tasks::census::terminate_behind_init;

/// The keeper's command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// An existing directory for the socket, the journal and the lock.
    pub dir: PathBuf,
    /// Stops all tasks and exits when standard input closes. Development clusters use it to leave no processes behind.
    pub lifeline: bool,
}

/// Why a keeper failed to start or to continue.
#[derive(Debug, Error)]
pub enum KeeperError {
    /// Another keeper holds the directory. Nothing has changed; connect to that keeper.
    #[error("a keeper is already running for {0}")]
    AlreadyRuns(PathBuf),
    /// The command line is invalid.
    #[error("the keeper's arguments are not valid: {0}")]
    Usage(String),
    /// The named operation failed.
    #[error("the keeper cannot run: {0} failed: {1}")]
    Environment(&'static str, #[source] io::Error),
}

impl Options {
    /// Reads `--dir DIR [--lifeline]`.
    ///
    /// # Errors
    /// [`KeeperError::Usage`].
    pub fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Options, KeeperError> {
        let (mut dir, mut lifeline) = (None, false);
        let mut arguments = arguments.into_iter();
        while let Some(name) = arguments.next() {
            match name.as_str() {
                "--dir" => dir = arguments.next().map(PathBuf::from),
                "--lifeline" => lifeline = true,
                other => return Err(KeeperError::Usage(format!("unknown argument '{other}'"))),
            }
        }
        match dir {
            Some(dir) => Ok(Options { dir, lifeline }),
            None => Err(KeeperError::Usage("--dir DIR is missing".into())),
        }
    }
}

/// Runs a keeper until it shuts down. The process must have one thread. After an in-place upgrade, it resumes from the
/// previous binary's state.
///
/// # Errors
/// The keeper cannot start, or `poll` fails.
pub fn run(options: &Options) -> Result<(), KeeperError> {
    let startup = Startup::find()
        .map_err(|error| KeeperError::Environment("reading the previous keeper's state", error))?;
    let mut server = match startup {
        Startup::New => Server::start(options)?,
        Startup::Upgraded(state) => Server::resume(options, state)?,
        Startup::Trial => return Ok(()),
    };
    server
        .run()
        .map_err(|error| KeeperError::Environment("waiting", error))
}

/// Logs a line to standard error. Write errors are ignored, so that the keeper survives a full disk.
pub fn log_line(line: impl fmt::Display) {
    let _lost = writeln!(io::stderr(), "{line}");
}

/// A path to the socket that fits in `sun_path`. It is valid while the directory stays open.
pub fn socket_path(directory: &impl AsFd) -> String {
    let number = directory.as_fd().as_raw_fd();
    format!("/proc/self/fd/{number}/{}", protocol::SOCKET)
}
