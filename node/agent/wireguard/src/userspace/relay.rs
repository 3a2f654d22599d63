//! Keeps the sessions of a replaced process usable, because boringtun cannot export their keys.
//!
//! The successor relays the datagrams that it cannot decrypt. The replaced process decrypts them and
//! writes them to the shared TUN device. It never encrypts again.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rustix::net::sockopt;
use socket2::{Domain, Socket, Type};
use tun_rs::VIRTIO_NET_HDR_LEN as HEADROOM;

use super::peers::{BUFFER_BYTES, Peers};
use crate::limits;
use crate::worker::{Worker, lock};

/// The successor's end of the relay.
pub struct Predecessor {
    socket: Socket,
    since: Instant,
}

impl Predecessor {
    pub fn new(socket: OwnedFd) -> Self {
        Self {
            socket: socket.into(),
            since: Instant::now(),
        }
    }

    /// Returns false if the datagram was dropped.
    pub fn relay(&self, datagram: &[u8]) -> bool {
        self.socket
            .send_with_flags(datagram, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
            .is_ok()
    }

    pub fn has_expired(&self) -> bool {
        self.since.elapsed() >= limits::RELAY
    }
}

/// Decrypts until the returned socket is closed. The thread then releases the device and the UDP port,
/// which a successor needs if it has crashed or does not adopt them.
pub fn serve(tun: Arc<File>, peers: Arc<Mutex<Peers>>) -> io::Result<(Worker, OwnedFd)> {
    let (mut own, other) = Socket::pair(Domain::UNIX, Type::SEQPACKET, None)?;
    sockopt::set_socket_send_buffer_size_force(&other, limits::SOCKET_BYTES)
        .or_else(|_| other.set_send_buffer_size(limits::SOCKET_BYTES))?;
    let worker = Worker::spawn("wg-relay", move |stop| {
        let (mut datagram, mut packet) = (vec![0; BUFFER_BYTES], vec![0; HEADROOM + BUFFER_BYTES]);
        while let Some([is_ready]) = stop.wait([own.as_fd()], None) {
            if !is_ready {
                continue;
            }
            let Ok(length @ 1..) = own.read(&mut datagram) else {
                return;
            };
            if let Some(length) =
                lock(&peers).decrypt_relayed(&datagram[..length], &mut packet[HEADROOM..])
            {
                let _lost = tun.as_ref().write_all(&packet[..HEADROOM + length]);
            }
        }
    })?;
    Ok((worker, other.into()))
}
