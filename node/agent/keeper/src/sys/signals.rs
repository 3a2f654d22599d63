//! Receives signals through a signalfd, and converts signal numbers.

#![expect(unsafe_code, reason = "signalfd(2) has no safe interface")]

use std::mem::MaybeUninit;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::{io, ptr};

use libc::c_int;
use rustix::process::Signal;

/// The signals that the keeper reads as events. It discards HUP and INT, which come from a terminal.
const EVENTS: [c_int; 4] = [libc::SIGCHLD, libc::SIGTERM, libc::SIGHUP, libc::SIGINT];

/// Blocks [`EVENTS`], and returns a signalfd for them.
pub(crate) fn signals() -> io::Result<OwnedFd> {
    block(&EVENTS)
}

/// Blocks TERM in the calling thread. The descriptor becomes readable when the signal arrives.
///
/// # Errors
/// No descriptor is available.
pub fn defer_term() -> io::Result<OwnedFd> {
    block(&[libc::SIGTERM])
}

fn block(signals: &[c_int]) -> io::Result<OwnedFd> {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initializes the set, and the new descriptor has no other owner.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for &signal in signals {
            libc::sigaddset(set.as_mut_ptr(), signal);
        }
        if libc::sigprocmask(libc::SIG_BLOCK, set.as_ptr(), ptr::null_mut()) < 0 {
            return Err(io::Error::last_os_error());
        }
        let flags = libc::SFD_CLOEXEC | libc::SFD_NONBLOCK;
        let descriptor = libc::signalfd(-1, set.as_ptr(), flags);
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(OwnedFd::from_raw_fd(descriptor))
    }
}

/// Whether the records read from [`signals`] include TERM.
pub(crate) fn contains_term(bytes: &[u8]) -> bool {
    // Each record starts with `ssi_signo`, in native byte order.
    bytes
        .as_chunks::<{ size_of::<libc::signalfd_siginfo>() }>()
        .0
        .iter()
        .filter_map(|record| record.first_chunk::<4>())
        .any(|number| u32::from_ne_bytes(*number) == libc::SIGTERM as u32)
}

/// The signal with this number, which may be a real-time signal.
pub(crate) fn signal(number: u8) -> Option<Signal> {
    // SAFETY: the number is not zero. The signal is only sent to other processes, so it cannot disturb this one's libc.
    (1..=64)
        .contains(&number)
        .then(|| unsafe { Signal::from_raw_unchecked(number.into()) })
}
