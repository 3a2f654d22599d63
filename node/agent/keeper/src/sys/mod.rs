//! Wrappers of Linux interfaces. The workspace allows unsafe code only in this crate, so some serve other crates.

pub(crate) mod descriptors;
pub(crate) mod fork;
pub(crate) mod heap;
pub(crate) mod host_network;
pub(crate) mod mount;
pub(crate) mod open_files;
pub(crate) mod procfs;
pub(crate) mod program;
pub(crate) mod signals;
pub(crate) mod tag;
pub(crate) mod tcp_info;
pub(crate) mod wait;

use rustix::io::Errno;

/// The error of the libc call that has just failed. It does not allocate.
pub(crate) fn errno() -> Errno {
    Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO)
}
