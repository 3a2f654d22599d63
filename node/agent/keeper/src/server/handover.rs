//! Upgrades the keeper in place: its process executes a new binary.
//!
//! `exec` preserves children, pending signals and descriptors without close-on-exec. All other state is passed in a
//! memfd. An `exec` cannot be undone, so the new binary first does a trial run as a child, with the same arguments. It
//! decodes the state, sees another pid in it, seals the memfd as confirmation, and exits.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::env;
use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{
    MemfdFlags, Mode, OFlags, SealFlags, fcntl_add_seals, fcntl_get_seals, memfd_create,
};
use rustix::io::dup;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::runtime::spawn;
use crate::server::lock::DirectoryLock;
use crate::stdio::relay::Sources;
use crate::sys::{descriptors, open_files};
use crate::tasks::journal::Record;
use crate::tasks::lease::Inherited;
use crate::tasks::supervisor::Supervisor;
use crate::tasks::termination::Termination;

/// Its last digit is the version of [`State`], whose fields are never changed within one.
const MAGIC: &[u8; 8] = b"shoalks1";
/// The magic number of a state with relays. Release 0.1 must refuse that state, because tasks would
/// block on their output.
const MAGIC_RELAYS: &[u8; 8] = b"shoalkr1";
/// Precedes a state with leases, which a program that would not enforce them must refuse.
const MAGIC_LEASES: &[u8; 8] = b"shoalkl1";

/// The environment variable with the memfd's descriptor. It is not an argument, because all keepers of a directory must
/// have the same command line: recovery uses that to recognize a dead keeper's child that has not called `exec` yet.
const VARIABLE: &str = "SHOAL_KEEPER_STATE";

/// The state that is passed to the new binary. Descriptors are stored as numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The keeper's pid, which distinguishes the upgrade from the trial run.
    pub pid: u32,
    /// The lock on the keeper's directory.
    pub lock: i32,
    pub journal: i32,
    /// The listening socket. Connections wait in its backlog during the upgrade.
    pub listener: i32,
    /// The task keys of the keeper's children, by pid. Only this process can collect their exit status.
    pub children: BTreeMap<i32, String>,
    /// The state of all tasks, including changes that the journal lacks, as after a full disk.
    pub records: Vec<Record>,
    /// Terminations in progress. If there are any, they follow the other fields, where release 0.1 ignores them.
    #[serde(skip)]
    pub terminations: BTreeMap<String, Termination>,
    /// The sources of output relays. If there are any, they precede the other fields.
    #[serde(skip)]
    pub relays: Sources,
    /// The leases. If there are any, they precede everything else.
    #[serde(skip)]
    pub leases: Inherited,
}

/// Why this binary was started.
#[derive(Debug)]
pub(crate) enum Startup {
    /// As a new process, which recovers from the journal.
    New,
    /// By an in-place upgrade.
    Upgraded(State),
    /// As the trial run before an upgrade. It has confirmed that it can decode the state, and must exit.
    Trial,
}

impl Startup {
    /// # Errors
    /// This binary cannot read the state that was passed to it.
    pub fn find() -> io::Result<Startup> {
        let number = env::var(VARIABLE).ok();
        let Some(number) = number.and_then(|text| text.parse::<i32>().ok()) else {
            return Ok(Startup::New);
        };
        let mut memory = File::from(descriptors::inherited(number)?);
        let mut bytes = Vec::new();
        // The writer and the trial run share the file offset, and left it at the end.
        memory.rewind()?;
        memory.read_to_end(&mut bytes)?;
        let state = State::decode(&bytes)?;
        if state.pid == std::process::id() {
            return Ok(Startup::Upgraded(state));
        }
        fcntl_add_seals(&memory, CONFIRMATION)?;
        Ok(Startup::Trial)
    }
}

/// The seal with which a trial run confirms that it can resume from the state.
const CONFIRMATION: SealFlags = SealFlags::WRITE;

impl State {
    fn encode(&self) -> Vec<u8> {
        const ENCODABLE: &str = "a state is always encodable";
        let mut bytes = Vec::new();
        if !self.leases.is_empty() {
            bytes.extend(MAGIC_LEASES);
            postcard::to_extend(&self.leases, &mut bytes).expect(ENCODABLE);
        }
        if self.relays.is_empty() {
            bytes.extend(MAGIC);
        } else {
            bytes.extend(MAGIC_RELAYS);
            postcard::to_extend(&self.relays, &mut bytes).expect(ENCODABLE);
        }
        postcard::to_extend(self, &mut bytes).expect(ENCODABLE);
        if !self.terminations.is_empty() {
            postcard::to_extend(&self.terminations, &mut bytes).expect(ENCODABLE);
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> io::Result<State> {
        let other = || io::Error::other("the state is from a different version");
        let damaged = |error| io::Error::other(format!("the state is damaged: {error}"));
        let (leases, bytes) = match bytes.strip_prefix(MAGIC_LEASES) {
            Some(rest) => postcard::take_from_bytes(rest).map_err(damaged)?,
            None => (Inherited::new(), bytes),
        };
        let (relays, body) = match bytes.strip_prefix(MAGIC_RELAYS) {
            Some(rest) => postcard::take_from_bytes(rest).map_err(damaged)?,
            None => (Sources::new(), bytes.strip_prefix(MAGIC).ok_or_else(other)?),
        };
        let (mut state, rest) = postcard::take_from_bytes::<State>(body).map_err(damaged)?;
        (state.relays, state.leases) = (relays, leases);
        if !rest.is_empty() {
            state.terminations = postcard::from_bytes(rest).map_err(damaged)?;
        }
        Ok(state)
    }

    /// Writes the state to a memfd that stays open across `exec`.
    fn to_memfd(&self) -> io::Result<File> {
        let flags = MemfdFlags::ALLOW_SEALING;
        // Some hosts refuse an executable memfd, and older kernels lack the flag.
        let memory = memfd_create(c"keeper", flags | MemfdFlags::NOEXEC_SEAL)
            .or_else(|_| memfd_create(c"keeper", flags))?;
        let mut memory = File::from(memory);
        memory.write_all(&self.encode())?;
        Ok(memory)
    }
}

/// Executes the binary at `path` in this process. Returns only on failure, with the keeper unchanged.
///
/// # Errors
/// The binary is missing, fails the trial run, or cannot be executed.
pub(crate) fn upgrade(
    path: &str,
    directory: &DirectoryLock,
    listener: &OwnedFd,
    tasks: &Supervisor,
) -> io::Result<Infallible> {
    let file = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
        .map_err(|error| io::Error::other(format!("cannot open the program: {error}")))?;
    // Pins the file, in case the path is replaced after the trial run.
    let program = format!("/proc/self/fd/{}", file.as_raw_fd());
    // Duplicates are not close-on-exec, and are closed if this function returns. They share the lock.
    let (lock, journal) = (dup(directory.lock())?, dup(tasks.registry().journal())?);
    let listener = dup(listener)?;
    let (_sources, relays) = tasks.relays.duplicate()?;
    let (_pipes, leases) = tasks.leases.duplicate()?;
    let state = State {
        pid: std::process::id(),
        lock: lock.as_raw_fd(),
        journal: journal.as_raw_fd(),
        listener: listener.as_raw_fd(),
        children: tasks.children().clone(),
        records: tasks.registry().snapshot(&tasks.cgroups),
        terminations: tasks.terminations().clone(),
        relays,
        leases,
    };
    let memory = state.to_memfd()?;
    let number = memory.as_raw_fd().to_string();
    // No lease is enforced during the trial, nor while the program loads again.
    let timeout = tasks
        .leases
        .remaining()
        .map_or(limits::TRIAL, |it| limits::TRIAL.min(it / 2));
    trial_run(&program, &number, timeout)?;
    if !fcntl_get_seals(&memory)?.contains(CONFIRMATION) {
        return Err(io::Error::other(
            "the program cannot resume from this keeper's state",
        ));
    }
    let arguments = env::args_os()
        .map(c_string)
        .collect::<io::Result<Vec<_>>>()?;
    let own = env::vars_os().filter(|(name, _)| name != VARIABLE);
    let variables = own
        .chain([(VARIABLE.into(), number.into())])
        .map(|(mut variable, value)| {
            variable.push("=");
            variable.push(value);
            c_string(variable)
        })
        .collect::<io::Result<Vec<_>>>()?;
    let program = c_string(program.into())?;
    open_files::restore();
    let error = spawn::exec(&program, &arguments, &variables);
    open_files::raise();
    Err(error)
}

fn c_string(text: OsString) -> io::Result<CString> {
    Ok(CString::new(text.into_vec())?)
}

/// Runs the new binary as a child with the keeper's arguments and state, and waits for its exit.
fn trial_run(program: &str, number: &str, timeout: Duration) -> io::Result<()> {
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    command
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments);
    command.env(VARIABLE, number).stdin(Stdio::null());
    let mut child = command.spawn()?;
    let until = Instant::now() + timeout;
    while matches!(child.try_wait(), Ok(None)) && Instant::now() < until {
        std::thread::sleep(limits::TRIAL_PAUSE);
    }
    // This has no effect if it has exited.
    let _ended = child.kill();
    child.wait()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::End;
    use crate::sys::procfs::BootId;

    fn state() -> State {
        State {
            pid: 7,
            lock: 3,
            journal: 4,
            listener: 5,
            children: BTreeMap::from([(8, "runs".to_owned())]),
            records: vec![
                Record::Started {
                    key: "runs".to_owned(),
                    pid: 8,
                    started: 99,
                    boot: BootId(1 << 80),
                    at: 1,
                },
                Record::Ended {
                    key: "ended".to_owned(),
                    end: End::Signal(9),
                    at: -1,
                },
            ],
            terminations: BTreeMap::new(),
            relays: Sources::new(),
            leases: Inherited::new(),
        }
    }

    #[test]
    fn the_state_round_trips_through_a_memfd() {
        let mut memory = state().to_memfd().unwrap();
        let mut bytes = Vec::new();
        memory.rewind().unwrap();
        memory.read_to_end(&mut bytes).unwrap();
        assert_eq!(State::decode(&bytes).unwrap(), state());
        assert!(!fcntl_get_seals(&memory).unwrap().contains(CONFIRMATION));
        fcntl_add_seals(&memory, CONFIRMATION).unwrap();
        assert!(fcntl_get_seals(&memory).unwrap().contains(CONFIRMATION));
    }

    /// A keeper of this version must be able to upgrade to any later binary.
    #[test]
    fn the_encoding_is_stable() {
        let known = b"shoalks1\x07\x06\x08\x0a\x01\x10\x04runs\x02";
        assert!(state().encode().starts_with(known));
    }

    #[test]
    fn a_truncated_state_or_another_version_is_refused() {
        let whole = state().encode();
        for length in 0..whole.len() {
            assert!(State::decode(&whole[..length]).is_err(), "{length} bytes");
        }
        let mut other = whole;
        other[MAGIC.len() - 1] += 1;
        let why = State::decode(&other).unwrap_err().to_string();
        assert!(why.contains("different version"), "{why}");
    }
}
