//! The kernel's WireGuard, over generic netlink.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use shoal_netlink::wireguard::{Device, Peer};

use crate::backend::{Backend, Observed, Settings};
use crate::config::Identity;
use crate::key::Key;
use crate::limits;
use crate::namespace::Namespace;

/// A device of type `wireguard`.
pub struct Kernel(Device);

impl Kernel {
    pub fn open(namespace: &Namespace, name: &str) -> io::Result<Self> {
        namespace.enter(|| Device::open(name)).map(Self)
    }
}

impl Backend for Kernel {
    fn listen(&mut self, identity: Identity) -> io::Result<()> {
        self.0.listen(&identity.key, identity.port)
    }

    fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
        Ok(self
            .0
            .peers()?
            .iter()
            .map(|it| (it.key, observe(it)))
            .collect())
    }

    fn set(&self, key: &Key, settings: Settings<'_>) -> io::Result<()> {
        let keepalive = u16::from(settings.has_keepalives) * limits::KEEPALIVE_SECONDS;
        let allowed = settings
            .allowed
            .iter()
            .map(|it| (it.address.into(), it.prefix as u8));
        self.0.set_peer(key, settings.endpoint, keepalive, allowed)
    }

    fn remove(&self, key: &Key) -> io::Result<()> {
        self.0.remove_peer(key)
    }

    fn dropped_packets(&self) -> u64 {
        0
    }
}

fn observe(peer: &Peer) -> Observed {
    let handshake = UNIX_EPOCH + Duration::from_secs(peer.handshake_seconds);
    let age = handshake.elapsed().unwrap_or_default();
    Observed {
        endpoint: peer.endpoint,
        session_age: (peer.handshake_seconds != 0 && age < limits::SESSION).then_some(age),
        received_bytes: peer.received_bytes,
        sent_bytes: peer.sent_bytes,
    }
}
