//! The pseudo-terminal of a task.
//!
//! The child opens it after it has entered its root, so that the terminal has a name in the task's own `/dev/pts`. It
//! then sends both ends to the keeper. Holding the slave keeps the master readable while the task has none open.

use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, OwnedFd};

use rustix::fs::{Mode, OFlags, Uid};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::protocol::Identity;

/// A terminal that a child is about to open.
#[derive(Debug)]
pub(crate) struct Terminal {
    size: Winsize,
    owner: Option<Uid>,
    sender: OwnedFd,
    receiver: OwnedFd,
}

impl Terminal {
    pub fn new(rows: u16, columns: u16, owner: Option<&Identity>) -> Result<Terminal, Errno> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let (sender, receiver) = socketpair(AddressFamily::UNIX, SocketType::DGRAM, flags, None)?;
        Ok(Terminal {
            size: Winsize {
                ws_row: rows,
                ws_col: columns,
                ws_xpixel: 0,
                ws_ypixel: 0,
            },
            owner: owner.map(|owner| Uid::from_raw(owner.uid)),
            sender,
            receiver,
        })
    }

    /// Makes a new terminal the controlling terminal and the standard streams of this process, which must lead a
    /// session. Uses system calls only.
    pub fn attach(&self) -> Result<(), Errno> {
        let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let master = rustix::fs::open(c"/dev/ptmx", flags, Mode::empty())?;
        unlockpt(&master)?;
        tcsetwinsize(&master, self.size)?;
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let slave = ioctl_tiocgptpeer(&master, flags)?;
        if self.owner.is_some() {
            rustix::fs::fchown(&slave, self.owner, None)?;
        }
        rustix::process::ioctl_tiocsctty(&slave)?;
        rustix::stdio::dup2_stdin(&slave)?;
        rustix::stdio::dup2_stdout(&slave)?;
        rustix::stdio::dup2_stderr(&slave)?;
        let ends = [master.as_fd(), slave.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&ends));
        let data = [IoSlice::new(&[0])];
        sendmsg(&self.sender, &data, &mut control, SendFlags::empty()).map(drop)
    }

    /// The master and the slave that the child has sent.
    pub fn receive(&self) -> Result<Vec<OwnedFd>, Errno> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let mut data = [IoSliceMut::new(&mut byte)];
        recvmsg(
            &self.receiver,
            &mut data,
            &mut control,
            RecvFlags::CMSG_CLOEXEC,
        )?;
        match control.drain().next() {
            Some(RecvAncillaryMessage::ScmRights(ends)) => Ok(ends.collect()),
            // The kernel drops descriptors that do not fit.
            Some(_) | None => Err(Errno::MFILE),
        }
    }
}
