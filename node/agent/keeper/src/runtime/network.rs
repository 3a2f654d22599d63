//! Network namespaces that exist before their task. The agent creates connected ones, and the keeper those with only a
//! loopback interface.

use std::ffi::{CString, NulError};
use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Instant;

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::limits;
use crate::protocol::OwnNetwork;
use crate::runtime::spawn;

/// A namespace that the agent has created.
#[derive(Debug)]
pub(crate) struct Network {
    namespace: CString,
    hostname: CString,
}

impl Network {
    /// # Errors
    /// A string has a NUL byte.
    pub fn new(sent: &OwnNetwork) -> Result<Network, NulError> {
        Ok(Network {
            namespace: CString::new(sent.space.as_str())?,
            hostname: CString::new(sent.hostname.as_str())?,
        })
    }

    /// Joins it and sets the hostname, with system calls only. The process must have its own UTS namespace.
    pub fn enter(&self) -> Result<(), Errno> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let namespace = openat(CWD, self.namespace.as_c_str(), flags, Mode::empty())?;
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(namespace.as_fd(), kind)?;
        rustix::system::sethostname(self.hostname.as_bytes())
    }
}

/// Namespaces without processes.
#[derive(Debug)]
pub(crate) struct Namespaces {
    /// Has only a loopback interface, which is up.
    pub network: OwnedFd,
    /// `None` for a task that shares the host's IPC namespace.
    pub ipc: Option<OwnedFd>,
}

impl Namespaces {
    /// Joins them, with system calls only.
    pub fn enter(&self) -> Result<(), Errno> {
        move_into_link_name_space(self.network.as_fd(), Some(LinkNameSpaceType::Network))?;
        let kind = Some(LinkNameSpaceType::InterProcessCommunication);
        (self.ipc.iter()).try_for_each(|ipc| move_into_link_name_space(ipc.as_fd(), kind))
    }
}

/// Namespaces for the next task without a network. Creating them is a large part of such a start, so the keeper does it
/// in advance, during a pause between starts.
#[derive(Debug, Default)]
pub(crate) struct SpareNamespaces {
    namespaces: Option<Namespaces>,
    /// When the namespaces are created or, if they exist, dropped.
    due: Option<Instant>,
}

impl SpareNamespaces {
    /// Takes the namespaces for one task, and schedules their replacement.
    pub fn take(&mut self) -> Option<Namespaces> {
        self.due = Some(Instant::now() + limits::SPARE_AFTER);
        self.namespaces.take()
    }

    /// Creates the namespaces, or drops unused ones, if that is due.
    pub fn tick(&mut self) {
        if self.due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        self.due = None;
        if self.namespaces.take().is_some() {
            return;
        }
        // After a failure, the next task creates its own and reports any error.
        if let Ok(namespaces) = spawn::create_namespaces() {
            self.namespaces = Some(namespaces);
            self.due = Some(Instant::now() + limits::SPARE_FOR);
        }
    }

    /// When [`SpareNamespaces::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.due
    }
}
