//! System calls for the agent's networks. They are here because they need unsafe code.
//!
//! *Source*: `linux/netfilter_ipv4/ip_tables.h`.

#![expect(
    unsafe_code,
    reason = "unshare(2) and the socket options of iptables have no safe interface"
)]

use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd as _, OwnedFd};

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::thread::{UnshareFlags, unshare_unsafe};

const IPT_SO_GET_INFO: libc::c_int = 64;
const IPT_SO_GET_ENTRIES: libc::c_int = 65;
const NAME_BYTES: usize = 32;
/// `ipt_getinfo` starts with the table's name, and ends with its size.
const INFO_BYTES: usize = 84;
/// `ipt_get_entries` holds the name and the size, before the entries.
const HEADER_BYTES: usize = (NAME_BYTES + 4).next_multiple_of(align_of::<u64>());
/// Two fields of `ipt_entry`.
const NEXT_OFFSET: usize = 90;
const COUNTERS: Range<usize> = 96..112;

/// Moves the calling thread into a new network namespace.
///
/// # Errors
/// The process lacks `CAP_SYS_ADMIN`, or the kernel's limit is reached.
pub fn unshare_network() -> io::Result<()> {
    // SAFETY: only unsharing the descriptor table is unsafe.
    Ok(unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?)
}

/// The filter table of iptables-legacy in the kernel's encoding, without its counters. The kernel creates a missing table.
///
/// # Errors
/// The process lacks `CAP_NET_ADMIN`, or the table changed during the call.
pub fn legacy_filter_table() -> io::Result<Vec<u8>> {
    let socket = socket_with(
        AddressFamily::INET,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    let mut info = b"filter".to_vec();
    info.resize(INFO_BYTES, 0);
    read_option(&socket, IPT_SO_GET_INFO, &mut info)?;
    let size: [u8; 4] = *info.last_chunk().expect("it was resized");
    let mut table = [&info[..NAME_BYTES], &size].concat();
    table.resize(HEADER_BYTES + u32::from_ne_bytes(size) as usize, 0);
    read_option(&socket, IPT_SO_GET_ENTRIES, &mut table)?;
    let mut at = HEADER_BYTES;
    while let Some(entry) = table.get_mut(at..at + COUNTERS.end) {
        entry[COUNTERS].fill(0);
        let length = u16::from_ne_bytes([entry[NEXT_OFFSET], entry[NEXT_OFFSET + 1]]);
        at += usize::from(length).max(COUNTERS.end);
    }
    // Only `info` has the offsets of the built-in chains.
    table.extend(info);
    Ok(table)
}

fn read_option(socket: &OwnedFd, option: libc::c_int, buffer: &mut [u8]) -> io::Result<()> {
    let (start, mut length) = (buffer.as_mut_ptr().cast(), buffer.len() as libc::socklen_t);
    // SAFETY: the kernel accesses at most `length` bytes, and these options hold no pointers.
    match unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IP,
            option,
            start,
            &raw mut length,
        )
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
