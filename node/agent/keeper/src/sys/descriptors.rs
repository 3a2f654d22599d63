//! Keeps descriptors of the host's files out of a container.
//!
//! Close-on-exec is too late: the working directory and the program are resolved before it, and their paths can lead
//! through `/proc/self/fd`. Source: CVE-2024-21626.

#![expect(
    unsafe_code,
    reason = "a child closes its copies of descriptors that its parent owns"
)]

use std::os::fd::{AsFd as _, BorrowedFd, RawFd};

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
