//! Controls which descriptors survive `exec`, and ties a process group to a pipe.
//!
//! For a container, close-on-exec is too late: the working directory and the program are resolved before it, and their
//! paths can lead through `/proc/self/fd` to the host's files. Source: CVE-2024-21626.

#![expect(unsafe_code, reason = "it acts on descriptors by number")]

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd};

use libc::c_int;
use rustix::fs::{FileType, Mode, OFlags, fstat, makedev};
use rustix::io::Errno;
use rustix::stdio;

/// A number above every descriptor of this process, and above the few that a start adds.
pub(crate) fn bound() -> Option<RawFd> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|it| it.strip_prefix("FDSize:"))?;
    // The table has at least 64 entries.
    size.trim().parse::<RawFd>().ok()?.checked_mul(2)
}

/// Closes the descriptors below `bound`, except the standard ones and `kept`.
///
/// # Safety
/// Only for a child with its own descriptor table, which uses none of them again.
pub(crate) unsafe fn close_others(bound: RawFd, kept: Option<RawFd>) {
    for number in (3..bound).filter(|it| Some(*it) != kept) {
        // SAFETY: see above.
        unsafe { libc::syscall(libc::SYS_close, libc::c_long::from(number)) };
    }
}

/// Replaces the host's `/dev/null` among the standard descriptors with the container's. Root could otherwise change
/// the owner and the mode of the host's node. It allocates nothing.
///
/// # Errors
/// The container lacks that device.
pub fn reopen_null() -> Result<(), Errno> {
    let is_null = |file: BorrowedFd<'_>| {
        fstat(file).is_ok_and(|it| {
            FileType::from_raw_mode(it.st_mode) == FileType::CharacterDevice
                && it.st_rdev == makedev(1, 3)
        })
    };
    let open = || {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let own = rustix::fs::open(c"/dev/null", flags, Mode::empty())?;
        rustix::fs::fcntl_setfl(&own, OFlags::empty())?;
        is_null(own.as_fd()).then_some(own).ok_or(Errno::NODEV)
    };
    if is_null(stdio::stdin()) {
        stdio::dup2_stdin(open()?)?;
    }
    if is_null(stdio::stdout()) {
        stdio::dup2_stdout(open()?)?;
    }
    if is_null(stdio::stderr()) {
        stdio::dup2_stderr(open()?)?;
    }
    Ok(())
}

/// Sets close-on-exec on all descriptors above 2, so that none leaks from the keeper's parent to a task.
pub(crate) fn set_all_cloexec() -> io::Result<()> {
    // SAFETY: the call changes only flags, and no program that the keeper executes needs these descriptors.
    let result = unsafe {
        libc::syscall(
            libc::SYS_close_range,
            3_u32,
            u32::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    };
    if result == 0 {
        return Ok(());
    }
    // The flag needs Linux 5.11.
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let number = entry?
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok());
        if let Some(number @ 3..) = number {
            // SAFETY: as above.
            unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
    Ok(())
}

/// Takes ownership of a descriptor that an in-place upgrade has passed on, and sets close-on-exec.
pub(crate) fn inherited(number: c_int) -> io::Result<OwnedFd> {
    // SAFETY: `fcntl` changes only a flag, and fails if the descriptor is closed. An open one was left for the caller,
    // and has no other owner.
    unsafe {
        if libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(OwnedFd::from_raw_fd(number))
    }
}

/// Makes the kernel send KILL to a process group when the other end of this pipe closes. Source: fcntl(2).
pub(crate) fn kill_on_hangup(end: &OwnedFd, group: u32) -> io::Result<()> {
    const F_SETSIG: c_int = 10;
    for (command, value) in [
        (libc::F_SETOWN, -group.cast_signed()),
        (F_SETSIG, libc::SIGKILL),
        (libc::F_SETFL, libc::O_ASYNC),
    ] {
        // SAFETY: each command takes an integer, and changes only the open file.
        if unsafe { libc::fcntl(end.as_raw_fd(), command, value) } < 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}
