//! Netlink requests and attributes. *Source*: `linux/netlink.h`.

use std::cell::Cell;
use std::io;
use std::os::fd::OwnedFd;

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType};

use crate::limits;
use crate::namespace::Namespace;

const HEADER_BYTES: usize = 16;
/// The kernel puts at most 32 KiB of a dump into one datagram.
const DATAGRAM_BYTES: usize = 32 * 1024;

/// A netlink socket. An error can leave a response unread, so each request has a sequence number.
#[derive(Debug)]
pub struct Netlink {
    socket: OwnedFd,
    sequence: Cell<u32>,
}

impl Netlink {
    /// Opens a socket for links, addresses and routes in the namespace of the calling thread.
    ///
    /// # Errors
    /// The kernel refuses the socket.
    pub fn route() -> io::Result<Self> {
        Self::open(&Namespace::default(), None)
    }

    pub(crate) fn open(namespace: &Namespace, protocol: Option<Protocol>) -> io::Result<Self> {
        let (family, flags) = (AddressFamily::NETLINK, SocketFlags::CLOEXEC);
        let open = || {
            Ok(rustix::net::socket_with(
                family,
                SocketType::RAW,
                flags,
                protocol,
            )?)
        };
        let socket = namespace.enter(open)?;
        set_socket_timeout(&socket, Timeout::Recv, Some(limits::NETLINK))?;
        Ok(Self {
            socket,
            sequence: Cell::new(0),
        })
    }

    /// Sends a request, and returns the body of each message in the response.
    ///
    /// # Errors
    /// The kernel refuses the request, or does not answer in time.
    pub fn request(&self, kind: u16, flags: libc::c_int, body: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        self.sequence.update(|it| it.wrapping_add(1));
        let sequence = self.sequence.get().to_ne_bytes();
        let length = ((HEADER_BYTES + body.len()) as u32).to_ne_bytes();
        let flags = ((libc::NLM_F_REQUEST | libc::NLM_F_ACK | flags) as u16).to_ne_bytes();
        let message = [
            &length[..],
            &kind.to_ne_bytes(),
            &flags,
            &sequence,
            &[0; 4],
            body,
        ]
        .concat();
        rustix::net::send(&self.socket, &message, SendFlags::empty())?;
        let (mut buffer, mut bodies) = (vec![0; DATAGRAM_BYTES], Vec::new());
        loop {
            let receive = || rustix::net::recv(&self.socket, &mut buffer[..], RecvFlags::empty());
            let (length, _) = rustix::io::retry_on_intr(receive)?;
            let mut rest = &buffer[..length];
            while let Some(&[a, b, c, d, e, f]) = rest.first_chunk() {
                let length = u32::from_ne_bytes([a, b, c, d]) as usize;
                let body = rest
                    .get(HEADER_BYTES..length)
                    .ok_or(io::ErrorKind::InvalidData)?;
                let is_stale = rest[8..12] != sequence;
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
                if is_stale {
                    continue;
                }
                if matches!(
                    u16::from_ne_bytes([e, f]).into(),
                    libc::NLMSG_DONE | libc::NLMSG_ERROR
                ) {
                    return match body.first_chunk().map(|code| i32::from_ne_bytes(*code)) {
                        Some(code @ -4095..0) => Err(io::Error::from_raw_os_error(-code)),
                        Some(_) | None => Ok(bodies),
                    };
                }
                bodies.push(body.to_vec());
            }
        }
    }
}

/// Encodes an attribute.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("the limits keep attributes short");
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Encodes an attribute that holds a C string.
pub fn string(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

/// Encodes an attribute that holds other attributes.
pub fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | libc::NLA_F_NESTED as u16, &parts.concat())
}

/// The type and the value of each attribute.
pub fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d] = bytes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((
            u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16,
            value,
        ))
    })
}

/// The value of the first attribute of a type.
pub fn value(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// The first `N` bytes of [`value`].
pub fn fixed<const N: usize>(bytes: &[u8], wanted: u16) -> Option<[u8; N]> {
    value(bytes, wanted)?.first_chunk().copied()
}
