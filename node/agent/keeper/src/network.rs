//! A network of a process' own that was made before it, and that it only has to enter: by the agent, which knows how;
//! or, if it has nothing but a loopback, by the keeper.

use std::ffi::{CString, NulError};
use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Instant;

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::protocol::OwnNetwork;
use crate::{limits, spawn};

/// One of them, ready for the kernel.
#[derive(Debug)]
pub(crate) struct Network {
    space: CString,
    hostname: CString,
}

impl Network {
    /// # Errors
    /// A text has a NUL byte.
    pub fn new(sent: &OwnNetwork) -> Result<Network, NulError> {
        Ok(Network {
            space: CString::new(sent.space.as_str())?,
            hostname: CString::new(sent.hostname.as_str())?,
        })
    }

    /// Enters it, by system calls only. The process has a namespace of its own for the machine's name.
    pub fn enter(&self) -> Result<(), Errno> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let space = openat(CWD, self.space.as_c_str(), flags, Mode::empty())?;
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(space.as_fd(), kind)?;
        rustix::system::sethostname(self.hostname.as_bytes())
    }
}

/// Namespaces in which nobody is.
#[derive(Debug)]
pub(crate) struct Spaces {
    /// It answers itself, and nobody else.
    pub network: OwnedFd,
    /// For messages and shared memory; none for a process that shares those of the machine.
    pub ipc: Option<OwnedFd>,
}

impl Spaces {
    /// Enters them, by system calls only.
    pub fn enter(&self) -> Result<(), Errno> {
        move_into_link_name_space(self.network.as_fd(), Some(LinkNameSpaceType::Network))?;
        let kind = Some(LinkNameSpaceType::InterProcessCommunication);
        (self.ipc.iter()).try_for_each(|ipc| move_into_link_name_space(ipc.as_fd(), kind))
    }
}

/// The namespaces of the next process that is to have nothing but a loopback. They are made once nobody has asked for
/// them for a moment: that takes the kernel a good part of what it takes to start such a process.
#[derive(Debug, Default)]
pub(crate) struct Spare {
    space: Option<Spaces>,
    /// When one is made; or when the one that is there goes.
    next: Option<Instant>,
}

impl Spare {
    /// The one that is there, for this process alone. There will be another one.
    pub fn take(&mut self) -> Option<Spaces> {
        self.next = Some(Instant::now() + limits::SPARE_AFTER);
        self.space.take()
    }

    /// Makes one, or lets the one go that nobody took.
    pub fn tidy(&mut self) {
        if self.next.is_none_or(|next| Instant::now() < next) {
            return;
        }
        self.next = None;
        if self.space.take().is_some() {
            return;
        }
        // Without it the next process makes its own, and says why if it cannot.
        if let Ok(space) = spawn::spaces() {
            self.space = Some(space);
            self.next = Some(Instant::now() + limits::SPARE_FOR);
        }
    }

    /// When [`Spare::tidy`] has something to do.
    pub fn next(&self) -> Option<Instant> {
        self.next
    }
}
