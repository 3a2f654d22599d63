//! Runs a function in a child process, without executing a program.

#![expect(unsafe_code, reason = "fork(2) has no safe interface")]

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::panic::{AssertUnwindSafe, catch_unwind};

use libc::{c_long, c_uint};

use crate::sys::descriptors;

/// A shell's exit code for a command that it cannot execute.
const CANNOT_RUN: u8 = 126;

/// Forks this process, which must have one thread, and returns the child's pid. The child exits with the result of
/// `child`, and runs none of the caller's destructors.
///
/// `streams` become the child's descriptors 0, 1 and 2, as far as they are given. All higher descriptors are closed, so
/// `child` must not capture one.
///
/// # Errors
/// The kernel cannot create the process.
pub fn fork<const N: usize>(streams: [OwnedFd; N], child: impl FnOnce() -> u8) -> io::Result<u32> {
    // SAFETY: no other thread exists that could hold a lock.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => {
            let run = AssertUnwindSafe(|| keep_only(&streams).map(|()| child()));
            let code = catch_unwind(run).ok().flatten().unwrap_or(CANNOT_RUN);
            // SAFETY: it only ends the process.
            unsafe { libc::_exit(code.into()) }
        }
        pid => Ok(pid.cast_unsigned()),
    }
}

fn keep_only(streams: &[OwnedFd]) -> Option<()> {
    let (first, flags): (c_long, c_long) = (3, 0);
    // SAFETY: the child has its own descriptor table, and never returns to the owners of these descriptors.
    unsafe {
        for (number, stream) in (0..3).zip(streams) {
            if libc::dup2(stream.as_raw_fd(), number) < 0 {
                return None;
            }
        }
        // This call needs Linux 5.9.
        if libc::syscall(libc::SYS_close_range, first, c_uint::MAX, flags) < 0 {
            descriptors::close_others(descriptors::bound()?, None);
        }
    }
    Some(())
}
