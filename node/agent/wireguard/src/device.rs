//! Reconciles a device, its peers and its probe responder with the desired state.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use shoal_netlink::route::Netlink;

use crate::backend::{Backend, Descriptors};
use crate::config::{Desired, Peer};
use crate::kernel::Kernel;
use crate::key::Key;
use crate::limits;
use crate::link::{Kind, Link, mtu_towards};
use crate::namespace::Namespace;
use crate::probe::{self, PROBE_PORT};
use crate::status::{PeerStatus, Status};
use crate::userspace::Userspace;
use crate::worker::Worker;

/// A device and what this process has applied to it.
pub struct Device {
    pub desired: Desired,
    attached: Option<Attached>,
    /// The first reconciliation adopts or closes them.
    inherited: Descriptors,
    mtu: u32,
    error: Option<String>,
    failures: u32,
}

/// The state that ends with the link.
struct Attached {
    /// The probe responder and its address. It is dropped first, so that the process that obtains
    /// the TUN device next finds all ports free.
    responder: Option<(u32, Worker)>,
    namespace: Namespace,
    link: Link,
    backend: Box<dyn Backend>,
    peers: BTreeMap<Key, Applied>,
}

struct Applied {
    peer: Peer,
    /// When this boot of the peer last had a session, or else was first configured.
    alive: Instant,
    created: Instant,
}

impl Device {
    pub fn new(desired: Desired, inherited: Descriptors) -> Self {
        Self {
            desired,
            attached: None,
            inherited,
            mtu: 0,
            error: None,
            failures: 0,
        }
    }

    /// Repairs every difference, and returns the time until the next call.
    pub fn reconcile(&mut self) -> Duration {
        let error = self.converge().err();
        if let Some(error) = error.as_ref().filter(|_| error != self.error) {
            tracing::warn!(%error, "cannot configure WireGuard; retrying");
        }
        self.failures = error
            .as_ref()
            .map_or(0, |_| self.failures.saturating_add(1));
        self.error = error;
        match self.failures {
            1..=limits::FAST_RETRIES => limits::RETRY,
            _ => limits::RECONCILE,
        }
    }

    /// Detaches from the device. After a failure, the successor opens it again.
    pub fn hand_over(&mut self) -> Option<(Option<Worker>, Descriptors)> {
        let outcome = self.attached.take()?.backend.hand_over();
        outcome
            .inspect_err(|error| tracing::warn!(%error, "cannot hand over the tunnels"))
            .ok()
    }

    fn converge(&mut self) -> Result<(), String> {
        let mut inherited = std::mem::take(&mut self.inherited);
        let Desired {
            config,
            identity,
            peers,
            ..
        } = &self.desired;
        let name = &config.interface;
        let explain = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "UDP port {} is in use: set another `wireguard_port`",
                config.port
            ),
            io::ErrorKind::ResourceBusy => format!("another process holds device {name}"),
            io::ErrorKind::PermissionDenied => format!("device {name} needs root: {error}"),
            _ => format!("cannot set up device {name}: {error}"),
        };
        self.mtu = match config.mtu {
            0 => mtu_towards(peers.values().filter_map(Peer::socket_address)),
            mtu => mtu,
        };
        let namespace = Namespace::open(&config.namespace);
        // Open files would keep a deleted namespace and its tunnels alive.
        self.attached.take_if(|it| match &namespace {
            Ok(namespace) => namespace.inode != it.namespace.inode,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        });
        let namespace = namespace.map_err(explain)?;
        let netlink = namespace.enter(Netlink::open).map_err(explain)?;
        let index = Link::find(&netlink, name)
            .map_err(explain)?
            .map(|it| it.index);
        if index.is_none() {
            inherited.clear();
        }
        let attached = match self
            .attached
            .take()
            .filter(|it| Some(it.link.index) == index)
        {
            Some(attached) => attached,
            None => Attached::open(&namespace, &netlink, name, inherited).map_err(explain)?,
        };
        let attached = self.attached.insert(attached);
        // All steps run, so that no failure keeps a removed peer connected.
        let listening = attached.backend.listen(*identity);
        let routed = attached.link.configure(&netlink, config, self.mtu);
        let peered = attached.update_peers(peers, Instant::now());
        let forwarding = attached.backend.forward();
        listening
            .and(routed)
            .and(peered)
            .and(forwarding)
            .map_err(explain)?;
        if attached.responder.as_ref().map(|it| it.0) != Some(config.address) {
            let responder = namespace
                .enter(|| probe::respond(name, config.address.into()))
                .map_err(|it| format!("cannot answer probes on UDP port {PROBE_PORT}: {it}"))?;
            attached.responder = Some((config.address, responder));
        }
        Ok(())
    }

    pub fn status(&self) -> Status {
        let Desired {
            config, skipped, ..
        } = &self.desired;
        let attached = self.attached.as_ref();
        let peers = attached.map_or(Ok(Vec::new()), |it| it.status(Instant::now()));
        let unreadable = peers
            .as_ref()
            .err()
            .map(|it| format!("cannot list the peers: {it}"));
        let error = self.error.clone().or(unreadable).or(skipped.clone());
        Status {
            interface: config.interface.clone(),
            kernel: attached.is_some_and(|it| it.link.kind == Kind::Kernel),
            port: config.port,
            namespace: config.namespace.clone(),
            mtu: self.mtu,
            address: config.address,
            error: error.unwrap_or_default(),
            peers: peers.unwrap_or_default(),
            dropped_packets: attached.map_or(0, |it| it.backend.dropped_packets()),
        }
    }
}

impl Attached {
    /// Adopts the device, or creates it.
    fn open(
        namespace: &Namespace,
        netlink: &Netlink,
        name: &str,
        inherited: Descriptors,
    ) -> io::Result<Self> {
        let kind = match Link::find(netlink, name)? {
            Some(link) => link.kind,
            None if Link::create_in_kernel(namespace, name)? => Kind::Kernel,
            None => Kind::Tun,
        };
        let backend: Box<dyn Backend> = match kind {
            Kind::Kernel => Box::new(Kernel::open(namespace, name)?),
            Kind::Tun => Box::new(namespace.enter(|| Userspace::open(name, inherited))?),
        };
        let link = Link::find(netlink, name)?.ok_or(io::ErrorKind::NotFound)?;
        tracing::info!(device = name, ?kind, "attached to the WireGuard device");
        Ok(Self {
            responder: None,
            namespace: namespace.clone(),
            link,
            backend,
            peers: BTreeMap::new(),
        })
    }

    fn update_peers(&mut self, desired: &BTreeMap<Key, Peer>, now: Instant) -> io::Result<()> {
        let observed = self.backend.peers()?;
        for key in observed.keys().filter(|key| !desired.contains_key(*key)) {
            self.backend.remove(key)?;
        }
        self.peers.retain(|key, _| desired.contains_key(key));
        for (key, peer) in desired {
            let has_session = observed.get(key).is_some_and(|it| it.session_age.is_some());
            if let Some(applied) = self.peers.get_mut(key).filter(|_| has_session) {
                applied.alive = now;
            }
            let applied = self.peers.get(key);
            let has_rebooted = applied.is_some_and(|it| it.peer.boot != peer.boot);
            // Recreating a silent peer covers a reboot that no master reported, and an outdated
            // learned endpoint.
            let is_stuck = !has_session
                && applied.is_none_or(|it| now - it.created.max(it.alive) >= limits::RECREATE);
            let is_new = has_rebooted || is_stuck || !observed.contains_key(key);
            if is_new {
                self.backend.remove(key)?;
            } else if applied.is_some_and(|it| it.peer == *peer) {
                continue;
            }
            let has_moved = applied.is_some_and(|it| it.peer.endpoint != peer.endpoint);
            let endpoint = peer.socket_address().filter(|_| is_new || has_moved);
            self.backend.set(key, endpoint, &peer.allowed_ips)?;
            let applied = Applied {
                peer: peer.clone(),
                alive: applied.filter(|_| !has_rebooted).map_or(now, |it| it.alive),
                created: applied.filter(|_| !is_new).map_or(now, |it| it.created),
            };
            self.peers.insert(*key, applied);
        }
        Ok(())
    }

    fn status(&self, now: Instant) -> io::Result<Vec<PeerStatus>> {
        let observed = self.backend.peers()?;
        let peers = self.peers.iter().map(|(key, applied)| {
            let seen = observed.get(key).copied().unwrap_or_default();
            PeerStatus {
                name: applied.peer.name.clone(),
                endpoint: seen.endpoint.map(|it| it.to_string()).unwrap_or_default(),
                address: applied.peer.address,
                handshake_age_seconds: seen.session_age.map(|it| it.as_secs()),
                received_bytes: seen.received_bytes,
                sent_bytes: seen.sent_bytes,
                down: seen.session_age.is_none() && now - applied.alive >= limits::DOWN,
            }
        });
        let mut peers: Vec<_> = peers.collect();
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(peers)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::net::SocketAddr;

    use super::*;
    use crate::backend::Observed;
    use crate::config::{Identity, Subnet};

    impl Backend for RefCell<BTreeMap<Key, Observed>> {
        fn listen(&mut self, _: Identity) -> io::Result<()> {
            Ok(())
        }
        fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
            Ok(self.borrow().clone())
        }
        fn set(&self, key: &Key, endpoint: Option<SocketAddr>, _: &[Subnet]) -> io::Result<()> {
            self.borrow_mut().entry(*key).or_default().endpoint = endpoint;
            Ok(())
        }
        fn remove(&self, key: &Key) -> io::Result<()> {
            self.borrow_mut().remove(key);
            Ok(())
        }
        fn dropped_packets(&self) -> u64 {
            0
        }
    }

    #[test]
    fn a_silent_peer_is_reported_down_and_returns_to_its_configured_endpoint() {
        let (configured, learned) = ("192.0.2.1:1", "192.0.2.2:2");
        let mut attached = Attached {
            responder: None,
            namespace: Namespace::default(),
            link: Link::new(1, Kind::Tun),
            backend: Box::new(RefCell::new(BTreeMap::new())),
            peers: BTreeMap::new(),
        };
        let peer = Peer {
            endpoint: configured.into(),
            ..Peer::default()
        };
        let (desired, start) = (BTreeMap::from([([1; 32], peer)]), Instant::now());
        attached.update_peers(&desired, start).unwrap();
        attached
            .backend
            .set(&[1; 32], learned.parse().ok(), &[])
            .unwrap();
        for (age, expected) in [
            (limits::RECREATE / 2, (false, learned)),
            (limits::DOWN, (true, configured)),
        ] {
            attached.update_peers(&desired, start + age).unwrap();
            let status = attached.status(start + age).unwrap().remove(0);
            assert_eq!((status.down, &*status.endpoint), expected);
        }
    }
}
