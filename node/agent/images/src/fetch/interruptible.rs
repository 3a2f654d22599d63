//! A reader for pipes and devices that stops waiting when its task is killed.

use std::io::{self, Read};
use std::os::fd::AsFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use shoal_host::cancel::{Cancel, Cancelled};

use crate::fetch::limits;

/// Reads from a descriptor until the flag is set.
pub struct Interruptible<R>(pub R, pub Cancel);

impl<R: Read + AsFd> Read for Interruptible<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let pause = Timespec::try_from(limits::FETCH_POLL).ok();
        while !self.1.is_cancelled() {
            match poll(&mut [PollFd::new(&self.0, PollFlags::IN)], pause.as_ref()) {
                Ok(0) | Err(Errno::INTR) => {}
                Ok(_) => return self.0.read(buffer),
                Err(error) => return Err(error.into()),
            }
        }
        Err(io::Error::other(Cancelled))
    }
}
