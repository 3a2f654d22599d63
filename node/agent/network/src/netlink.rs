//! Blocking netlink requests.
//!
//! *Source*: `linux/netlink.h`.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType};

use crate::limits;

const MESSAGE_HEADER_BYTES: usize = 16;
/// The kernel puts at most 32 KiB of a dump into one datagram.
const DATAGRAM_BYTES: usize = 32 * 1024;

/// Opens a socket in the network namespace of this thread.
pub fn open(protocol: Protocol) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(protocol),
    )?;
    set_socket_timeout(&socket, Timeout::Recv, Some(limits::TOOL_TIME))?;
    Ok(socket)
}

/// Sends a request, and passes the body of each message in the response to `entry`.
pub fn request(
    socket: &OwnedFd,
    kind: u16,
    flags: libc::c_int,
    payload: &[u8],
    mut entry: impl FnMut(&[u8]),
) -> io::Result<()> {
    let length = MESSAGE_HEADER_BYTES + payload.len();
    let sequence_and_port = [0; 8];
    let message = [
        &(length as u32).to_ne_bytes()[..],
        &kind.to_ne_bytes(),
        &((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes(),
        &sequence_and_port,
        payload,
    ];
    rustix::net::send(socket, &message.concat(), SendFlags::empty())?;
    let mut buffer = vec![0; DATAGRAM_BYTES];
    loop {
        let receive = || rustix::net::recv(socket, &mut buffer[..], RecvFlags::empty());
        let (length, _) = rustix::io::retry_on_intr(receive)?;
        for (kind, body) in messages(&buffer[..length]) {
            if matches!(i32::from(kind), libc::NLMSG_DONE | libc::NLMSG_ERROR) {
                return match body.first_chunk().map(|code| i32::from_ne_bytes(*code)) {
                    Some(code @ -4095..0) => Err(Errno::from_raw_os_error(-code).into()),
                    Some(_) | None => Ok(()),
                };
            }
            entry(body);
        }
    }
}

/// The type and the body of each message in a datagram.
fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d, e, f] = bytes.first_chunk()?;
        let length = u32::from_ne_bytes([a, b, c, d]) as usize;
        let body = bytes.get(MESSAGE_HEADER_BYTES..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((u16::from_ne_bytes([e, f]), body))
    })
}
