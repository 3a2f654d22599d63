//! The operations that the kernel's WireGuard and the user-space one have in common.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use crate::config::{Identity, Subnet};
use crate::key::Key;
use crate::worker::Worker;

/// The open files that pass from one process to its successor, by name.
pub type Descriptors = BTreeMap<String, OwnedFd>;

/// An implementation of WireGuard, attached to one device.
pub trait Backend: Send {
    /// Sets the private key and the port. A change may remove all peers.
    fn listen(&mut self, identity: Identity) -> io::Result<()>;
    fn peers(&self) -> io::Result<BTreeMap<Key, Observed>>;
    /// Adds or updates a peer. A new peer with keepalives starts a handshake.
    fn set(&self, key: &Key, settings: Settings<'_>) -> io::Result<()>;
    /// Removes a peer with its sessions.
    fn remove(&self, key: &Key) -> io::Result<()>;
    fn dropped_packets(&self) -> u64;
    /// Starts to read packets. The peers must be set first, or their queued packets are dropped.
    fn forward(&mut self) -> io::Result<()> {
        Ok(())
    }
    /// Returns the thread that serves the old sessions, and the successor's files. The kernel needs neither.
    fn hand_over(&mut self) -> io::Result<(Option<Worker>, Descriptors)> {
        Ok((None, Descriptors::new()))
    }
}

/// The settings of one peer, as a backend receives them.
#[derive(Clone, Copy)]
pub struct Settings<'a> {
    /// `None` keeps the current one.
    pub endpoint: Option<SocketAddr>,
    pub allowed: &'a [Subnet],
    pub has_keepalives: bool,
}

/// What a backend knows about a peer.
#[derive(Clone, Copy, Default)]
pub struct Observed {
    pub endpoint: Option<SocketAddr>,
    /// `None` without a valid session.
    pub session_age: Option<Duration>,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}
