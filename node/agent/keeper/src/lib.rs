//! The keeper: the small process that is the parent of an agent's tasks and outlives the agent.
//!
//! What lives here: starting processes, waiting for their end, signals, control groups, a journal of it
//! all, and the socket on which the agent asks for them. What deliberately does not: any decision about a task
//! (which may run, when one is killed, what its end means), any knowledge of sandboxes, frameworks or
//! masters, threads, and a runtime. It has little to do wrong, as nothing can restart it unseen.

// It panics where nothing can be written: `complain` does not.
#![warn(clippy::print_stderr)]

mod account;
mod around;
mod blocking;
mod census;
mod client;
mod descriptors;
mod device_rules;
mod failure;
mod fixtures;
mod fork;
mod framing;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod groups;
mod handover;
mod heap;
mod home;
mod host_network;
mod journal;
mod lease;
mod leftovers;
pub mod limits;
mod log_file;
mod memory;
mod network;
mod oom;
mod open_files;
mod pid_namespace;
mod process;
mod program;
mod protection;
pub mod protocol;
mod ranking;
mod relay;
mod remount;
mod resolve;
mod rights;
mod root;
mod search_path;
mod server;
mod spawn;
mod stack;
mod table;
mod tag;
mod tcp_info;
mod terminal;
mod termination;

use std::fmt;
use std::io::{self, Write as _};
use std::os::fd::{AsFd, AsRawFd as _};
use std::path::PathBuf;

use thiserror::Error;

use handover::Beginning;
use server::Server;

pub use blocking::Blocking;
pub use census::terminate_behind_init;
pub use descriptors::reopen_null;
pub use fork::fork;
pub use groups::try_out;
pub use heap::trim_heap;
pub use host_network::{legacy_filter_table, unshare_network};
pub use memory::record_reservation;
pub use oom::{OomShield, prefer_as_oom_victim};
pub use process::BootId;
pub use program::read_only;
pub use protection::protect_children;
pub use resolve::openat2;
pub use rights::{give_up, landlock};
pub use spawn::{defer_term, unshare_cgroups};
pub use tcp_info::TcpSilence;

/// How a keeper is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Its own folder, which exists: the socket, the journal and the lock are in it.
    pub dir: PathBuf,
    /// End all tasks and then itself as soon as standard input is closed. For clusters that a
    /// developer starts and expects to vanish; without it tasks outlive everything but the machine.
    pub lifeline: bool,
}

/// Why a keeper did not start, or ended.
#[derive(Debug, Error)]
pub enum KeeperError {
    /// The folder has a keeper: nothing changed, talk to that one.
    #[error("a keeper is already running for {0}")]
    AlreadyRuns(PathBuf),
    /// The arguments make no sense.
    #[error("the keeper's arguments are not valid: {0}")]
    Usage(String),
    /// Something that the keeper needs failed.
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

/// Runs a keeper in this process, which must have no other thread, until it is told to end. If this process was a
/// keeper as another program, it goes on where that was.
///
/// # Errors
/// [`KeeperError`] if it could not start, or lost the ability to wait.
pub fn run(options: &Options) -> Result<(), KeeperError> {
    let beginning = Beginning::find()
        .map_err(|error| KeeperError::Environment("reading the previous keeper's state", error))?;
    let mut server = match beginning {
        Beginning::New => Server::start(options)?,
        Beginning::Again(state) => Server::resume(options, state)?,
        Beginning::Asked => return Ok(()),
    };
    server
        .run()
        .map_err(|error| KeeperError::Environment("waiting", error))
}

/// Writes a line to standard error, which is a log. On a full disk the keeper must live on without it.
pub fn complain(line: impl fmt::Display) {
    let _lost = writeln!(io::stderr(), "{line}");
}

/// The name of the socket in an open folder, as short as a socket's name must be. It is good as long
/// as the folder stays open.
pub fn socket_path(folder: &impl AsFd) -> String {
    let number = folder.as_fd().as_raw_fd();
    format!("/proc/self/fd/{number}/{}", protocol::SOCKET)
}
