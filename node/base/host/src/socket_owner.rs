//! Finds the user at the other end of a local TCP connection, with one lookup however many sockets the machine has.
//!
//! *Source*: sock_diag(7) and `linux/inet_diag.h`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use tokio::net::TcpStream;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
const REQUEST_BYTES: u32 = 72;
/// Offsets in the response: `nlmsg_type`, `nlmsgerr.error`, `idiag_state`, `idiag_uid` and `idiag_inode`.
const TYPE_AT: usize = 4;
const ERROR_AT: usize = 16;
const STATE_AT: usize = 17;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// Whether root or `user` opened an accepted stream. Without a `user`, every stream passes. A refusal is logged.
pub fn admits(user: Option<u32>, stream: &TcpStream) -> bool {
    let Some(user) = user else {
        return true;
    };
    let (Ok(from), Ok(to)) = (stream.peer_addr(), stream.local_addr()) else {
        return false;
    };
    let checked = Accepted { from, to }.check_owner(user);
    let refused = |why: &String| tracing::warn!(%to, %why, "refused a local connection");
    checked.inspect_err(refused).is_ok()
}

/// The two ends of an accepted connection.
#[derive(Clone, Copy, Debug)]
pub struct Accepted {
    /// The caller's address.
    pub from: SocketAddr,
    /// The listener's address.
    pub to: SocketAddr,
}

impl Accepted {
    /// Checks that root or `user` opened it.
    ///
    /// # Errors
    /// The uid of another owner, or the cause of a failed lookup.
    pub fn check_owner(self, user: u32) -> Result<(), String> {
        match self.owner() {
            Ok(owner) if owner == 0 || owner == user => Ok(()),
            Ok(owner) => Err(format!("uid {owner} may not use this development cluster")),
            Err(error) => Err(format!("cannot find the user of the connection: {error}")),
        }
    }

    /// Does not block, because the kernel answers during the send.
    fn owner(self) -> io::Result<u32> {
        let socket = rustix::net::socket_with(
            AddressFamily::NETLINK,
            SocketType::DGRAM,
            SocketFlags::CLOEXEC,
            Some(netlink::SOCK_DIAG),
        )?;
        rustix::net::send(&socket, &self.request(), SendFlags::empty())?;
        let mut answer = [0_u8; 512];
        rustix::net::recv(&socket, &mut answer[..], RecvFlags::DONTWAIT)?;
        let word = |at: usize| [answer[at], answer[at + 1], answer[at + 2], answer[at + 3]];
        if answer[TYPE_AT..TYPE_AT + 2] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
            let code = i32::from_ne_bytes(word(ERROR_AT));
            return Err(io::Error::from_raw_os_error(-code));
        }
        // A closed socket of any user can report uid 0. Without a connection, the lookup can match a listener.
        match word(INODE_AT) == [0; 4] || answer[STATE_AT] == TCP_LISTEN {
            true => Err(io::ErrorKind::NotConnected.into()),
            false => Ok(u32::from_ne_bytes(word(UID_AT))),
        }
    }

    /// An `nlmsghdr` and an `inet_diag_req_v2` for the caller's socket.
    fn request(self) -> Vec<u8> {
        let family = match self.from.ip().to_canonical() {
            IpAddr::V4(_) => AddressFamily::INET,
            IpAddr::V6(_) => AddressFamily::INET6,
        };
        let octets = |address: SocketAddr| match address.ip().to_canonical() {
            IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
            IpAddr::V6(ip) => ip.octets(),
        };
        let parts: [&[u8]; 12] = [
            &REQUEST_BYTES.to_ne_bytes(),
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &NLM_F_REQUEST.to_ne_bytes(),
            // The sequence number and the port id.
            &[0; 8],
            &[family.as_raw().to_le_bytes()[0], IPPROTO_TCP, 0, 0],
            // All states.
            &[0xff; 4],
            &self.from.port().to_be_bytes(),
            &self.to.port().to_be_bytes(),
            &octets(self.from),
            &octets(self.to),
            // Any interface, and no cookie.
            &[0; 4],
            &[0xff; 8],
        ];
        parts.concat()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_an_open_connection_has_an_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let client = TcpStream::connect(to).unwrap();
        let (_stream, from) = listener.accept().unwrap();
        let owner = Accepted { from, to }.owner().unwrap();
        assert_eq!(owner, rustix::process::geteuid().as_raw());
        assert!(Accepted { from: to, to }.owner().is_err());
        drop(client);
        assert!(Accepted { from, to }.owner().is_err());
    }
}
