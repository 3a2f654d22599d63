//! A socket of one netlink protocol.

use std::cell::Cell;
use std::marker::PhantomData;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use netlink_bindings::traits::{NetlinkRequest, Protocol};
use netlink_socket2::NetlinkSocket;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use crate::{limits, timeout};

/// It stays in the namespace in which it was opened.
pub struct Socket {
    /// Locked between requests only by one that has timed out.
    inner: Arc<Mutex<NetlinkSocket>>,
    protocol: u16,
    /// Requests must not overlap.
    unshared: PhantomData<Cell<()>>,
}

impl Socket {
    pub fn open(protocol: libc::c_int) -> io::Result<Self> {
        let socket = Self {
            inner: Arc::default(),
            protocol: protocol as u16,
            unshared: PhantomData,
        };
        // The library opens the descriptor at the first request, when the thread could be in another namespace.
        if let Err(error) = socket.send_as(libc::NLMSG_NOOP as u16, &[]) {
            // The library reports every failure of socket(2) as `EPERM`. Repeating the call finds the cause.
            let protocol = NonZeroU32::new(protocol as u32).map(rustix::net::Protocol::from_raw);
            socket_with(
                AddressFamily::NETLINK,
                SocketType::RAW,
                SocketFlags::CLOEXEC,
                protocol,
            )?;
            return Err(error);
        }
        Ok(socket)
    }

    /// Sends a request, and waits for its acknowledgement.
    pub fn send(&self, request: &impl NetlinkRequest) -> io::Result<()> {
        self.exchange(Encoded::of(request), &mut |_| ())
    }

    /// Sends a message of a type for which the library has no operation.
    pub fn send_as(&self, request_type: u16, payload: &[u8]) -> io::Result<()> {
        let protocol = Protocol::Raw {
            protonum: self.protocol,
            request_type,
        };
        self.send(&Encoded {
            protocol,
            flags: 0,
            payload: payload.to_vec(),
        })
    }

    /// Collects what `select` returns for each message of the response.
    pub fn query<R: NetlinkRequest, T>(
        &self,
        request: &R,
        mut select: impl FnMut(R::ReplyType<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let mut all = Vec::new();
        self.exchange(Encoded::of(request), &mut |it| {
            all.extend(select(R::decode_reply(it)))
        })?;
        Ok(all)
    }

    /// As [`Socket::query`], for a response of one message.
    pub fn get<R: NetlinkRequest, T>(
        &self,
        request: &R,
        select: impl FnMut(R::ReplyType<'_>) -> Option<T>,
    ) -> io::Result<T> {
        Ok(self
            .query(request, select)?
            .pop()
            .ok_or(io::ErrorKind::InvalidData)?)
    }

    fn exchange(&self, request: Encoded, each: &mut dyn FnMut(&[u8])) -> io::Result<()> {
        let socket = Arc::clone(&self.inner);
        let exchange = move |emit: &dyn Fn(&[u8])| {
            let mut socket = socket.try_lock().map_err(|_| timeout::timed_out())?;
            let mut response = socket.request(&request)?;
            while let Some(message) = response.recv() {
                emit(message?);
            }
            Ok(())
        };
        timeout::run(limits::TIMEOUT, exchange, each)
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Socket({})", self.protocol)
    }
}

/// A request without its type, which keeps the library's tables of attribute names out of the binary.
struct Encoded {
    protocol: Protocol,
    flags: u16,
    payload: Vec<u8>,
}

impl Encoded {
    fn of(request: &impl NetlinkRequest) -> Self {
        Self {
            protocol: request.protocol(),
            flags: request.flags(),
            payload: request.payload().to_vec(),
        }
    }
}

impl NetlinkRequest for Encoded {
    type ReplyType<'buf> = &'buf [u8];

    fn protocol(&self) -> Protocol {
        self.protocol
    }

    fn flags(&self) -> u16 {
        self.flags
    }

    fn payload(&self) -> &[u8] {
        &self.payload
    }

    fn decode_reply(message: &[u8]) -> &[u8] {
        message
    }
}

/// Treats these error numbers as success.
pub fn tolerate(codes: &[libc::c_int], result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.raw_os_error().is_some_and(|it| codes.contains(&it)) => Ok(()),
        result => result,
    }
}
