//! Probes for an address and announces it. *Source*: RFC 826 and RFC 5227.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;

use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, eth};
use tokio::net::UdpSocket;

use crate::interface::Interface;

/// The address of a network card.
pub type Hardware = [u8; 6];

/// The EtherType of ARP, then the types and lengths of Ethernet and IPv4 addresses.
const HEADER: [u8; 8] = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4];
const REQUEST: [u8; 2] = [0, 1];
const FRAME_BYTES: usize = 42;

/// A packet socket for ARP on one interface.
#[derive(Debug)]
pub struct Arp {
    /// Receiving works the same on any datagram socket.
    socket: UdpSocket,
    hardware: Hardware,
    floating: Ipv4Addr,
}

impl Arp {
    pub fn open(interface: &Interface) -> io::Result<Arp> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(
            AddressFamily::PACKET,
            SocketType::RAW,
            flags,
            Some(eth::ARP),
        )?;
        nix::sys::socket::bind(socket.as_raw_fd(), &interface.link)?;
        Ok(Arp {
            socket: UdpSocket::from_std(socket.into())?,
            hardware: interface.link.addr().unwrap_or_default(),
            floating: interface.floating,
        })
    }

    /// Asks whether a machine has the address, without changing any ARP cache.
    pub fn probe(&self) {
        self.request(Ipv4Addr::UNSPECIFIED);
    }

    /// Points the ARP caches of the LAN at this machine.
    pub fn announce(&self) {
        self.request(self.floating);
    }

    /// A failure is like a lost packet, which the election tolerates.
    fn request(&self, source: Ipv4Addr) {
        let frame = frame(self.hardware, source, self.floating);
        if let Err(error) = rustix::net::send(&self.socket, &frame, SendFlags::empty()) {
            tracing::debug!(%error, "cannot send an ARP request");
        }
    }

    /// Waits for a frame, and returns its sender if that is another machine with the address.
    pub async fn receive(&self) -> Option<Hardware> {
        let mut frame = [0; FRAME_BYTES];
        let length = self.socket.recv(&mut frame).await.ok()?;
        let (hardware, source) = sender(&frame[..length])?;
        (source == self.floating && hardware != self.hardware).then_some(hardware)
    }
}

fn frame(own: Hardware, source: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    [
        &[0xff; 6][..],
        &own,
        &HEADER,
        &REQUEST,
        &own,
        &source.octets(),
        &[0; 6],
        &target.octets(),
    ]
    .concat()
}

fn sender(frame: &[u8]) -> Option<(Hardware, Ipv4Addr)> {
    let addresses = frame
        .get(12..)?
        .strip_prefix(&HEADER)?
        .get(REQUEST.len()..)?;
    let (hardware, rest) = addresses.split_first_chunk()?;
    Some((*hardware, Ipv4Addr::from(*rest.first_chunk::<4>()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_arp_frame_with_a_whole_sender_is_read() {
        let (own, source) = ([2, 0, 0, 0, 0, 1], Ipv4Addr::new(192, 0, 2, 9));
        let mut bytes = frame(own, source, Ipv4Addr::new(192, 0, 2, 1));
        assert_eq!(bytes.len(), FRAME_BYTES);
        for length in 0..=FRAME_BYTES {
            assert_eq!(
                sender(&bytes[..length]),
                (length >= 32).then_some((own, source))
            );
        }
        bytes[13] = 0;
        assert_eq!(sender(&bytes), None);
    }
}
