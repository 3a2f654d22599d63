//! The thread that moves packets between the TUN device and the UDP socket.
//!
//! With offloads, one system call carries up to 64 KiB of a flow in either direction.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use boringtun::noise::{Packet, Tunn};
use tun_rs::{GROTable, VIRTIO_NET_HDR_LEN as HEADROOM};

use super::peers::{BUFFER_BYTES, Peers};
use super::transport::Transport;
use super::tun;
use crate::limits::{self, BATCH};
use crate::worker::{Stop, lock};

/// The largest IP packet with its virtio header. tun-rs coalesces packets up to a buffer's capacity.
const COALESCED_BYTES: usize = HEADROOM + u16::MAX as usize;

/// The files and the buffers of the thread. The buffers grow to the largest batch so far.
pub struct Forwarder {
    tun: Arc<File>,
    transport: Arc<Transport>,
    peers: Arc<Mutex<Peers>>,
    input: Vec<u8>,
    segments: Vec<Vec<u8>>,
    encrypted: Vec<u8>,
    decrypted: Vec<Vec<u8>>,
    flows: GROTable,
}

impl Forwarder {
    pub fn new(tun: Arc<File>, transport: Arc<Transport>, peers: Arc<Mutex<Peers>>) -> Self {
        Self {
            tun,
            transport,
            peers,
            input: vec![0; COALESCED_BYTES],
            segments: Vec::new(),
            encrypted: Vec::new(),
            decrypted: Vec::new(),
            flows: GROTable::default(),
        }
    }

    /// Runs until it is stopped or the device is deleted.
    pub fn run(mut self, stop: &Stop) {
        // boringtun logs a warning for every repeated handshake, without naming the peer.
        let _silence = tracing::dispatcher::set_default(&tracing::Dispatch::none());
        let mut tick = Instant::now();
        loop {
            let now = Instant::now();
            if now >= tick {
                lock(&self.peers).tick(now);
                tick = now + limits::TICK;
            }
            let files = [self.tun.as_fd(), self.transport.socket.as_fd()];
            let Some([outbound, inbound]) = stop.wait(files, Some(tick - now)) else {
                return;
            };
            if inbound {
                self.receive();
            }
            if outbound && self.send().is_err() {
                return;
            }
        }
    }

    /// Encrypts and sends about one batch.
    fn send(&mut self) -> io::Result<()> {
        let (mut sizes, mut total) = ([0; BATCH], 0);
        while total < BATCH {
            let count = match tun::read(&self.tun, &mut self.input, &mut self.segments, &mut sizes)
            {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.raw_os_error() == Some(libc::EBADFD) => return Err(error),
                Err(_) => {
                    self.transport.count_drop();
                    break;
                }
            };
            total += count.max(1);
            self.encrypted.resize(self.segments.len() * BUFFER_BYTES, 0);
            let packets = self.segments.iter().zip(&sizes[..count]);
            let packets = packets.map(|(packet, size)| &packet[..*size]);
            let batch = lock(&self.peers).encrypt(packets, &mut self.encrypted);
            if let Some((path, datagrams, stride)) = batch {
                self.transport.send_all(path, datagrams, stride);
            }
        }
        Ok(())
    }

    /// Receives and decrypts about half a batch, which leaves room for the last read.
    fn receive(&mut self) {
        let (mut count, mut total) = (0, 0);
        while total < BATCH / 2
            && let Some((path, delay, datagrams)) = self.transport.receive(&mut self.input)
        {
            total += datagrams.len().max(1);
            let mut peers = lock(&self.peers);
            for datagram in datagrams {
                if is_outdated(datagram, delay) {
                    self.transport.count_drop();
                    continue;
                }
                if count == self.decrypted.len() && count < BATCH {
                    self.decrypted.push(Vec::with_capacity(COALESCED_BYTES));
                }
                let Some(packet) = self.decrypted.get_mut(count) else {
                    self.transport.count_drop();
                    continue;
                };
                packet.resize(HEADROOM + datagram.len(), 0);
                match peers.decrypt(path, datagram, &mut packet[HEADROOM..]) {
                    None => self.transport.count_drop(),
                    Some(0) => {}
                    Some(length) => {
                        packet.truncate(HEADROOM + length);
                        count += 1;
                    }
                }
            }
        }
        let packets = &mut self.decrypted[..count];
        if tun::write(&self.tun, &mut self.flows, packets).is_err() {
            self.transport.count_drop();
        }
    }
}

/// Whether a datagram starts a handshake that its sender is about to repeat.
///
/// On an overloaded host, answering those would keep the queue so long that every answer comes too late.
fn is_outdated(datagram: &[u8], delay: Duration) -> bool {
    // A much longer delay is a step of the clock.
    (delay > limits::HANDSHAKE_DELAY && delay < limits::DOWN)
        && matches!(
            Tunn::parse_incoming_packet(datagram),
            Ok(Packet::HandshakeInit(_))
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_handshake_that_has_waited_too_long_is_dropped() {
        let [mut initiation, mut data] = [[0; 148]; 2];
        (initiation[0], data[0]) = (1, 4);
        let late = 2 * limits::HANDSHAKE_DELAY;
        assert!(is_outdated(&initiation, late));
        assert!(!is_outdated(&initiation, limits::HANDSHAKE_DELAY) && !is_outdated(&data, late));
    }
}
