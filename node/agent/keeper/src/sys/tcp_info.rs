//! Reads the kernel's state of a TCP connection, for the data plane. It is here because it needs unsafe code.

#![expect(unsafe_code, reason = "TCP_INFO has no safe interface")]

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::time::Duration;

/// How long the other end of a TCP connection has not answered.
#[derive(Clone, Copy, Debug)]
pub struct TcpSilence {
    /// The time since its last data or acknowledgement.
    pub duration: Duration,
    /// The retransmissions or probes that it has not acknowledged.
    pub unanswered: u8,
}

impl TcpSilence {
    /// Asks the kernel.
    ///
    /// # Errors
    /// If the descriptor is not a TCP socket.
    pub fn of(socket: BorrowedFd<'_>) -> io::Result<TcpSilence> {
        // SAFETY: the struct consists of integers, for which zero is valid.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = size_of_val(&info) as libc::socklen_t;
        // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
        let result = unsafe {
            libc::getsockopt(
                socket.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                (&raw mut info).cast(),
                &raw mut length,
            )
        };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
        let milliseconds = info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv);
        Ok(TcpSilence {
            duration: Duration::from_millis(milliseconds.into()),
            unanswered: info.tcpi_retransmits.max(info.tcpi_probes),
        })
    }
}
