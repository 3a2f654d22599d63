//! Reconciles a device, its peers and its probe responder with the desired state.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use shoal_netlink::route::Netlink;

use crate::backend::{Backend, Descriptors, Observed, Settings};
use crate::config::{Desired, Peer};
use crate::dial_back::DialBacks;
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
    dial_backs: DialBacks,
}

struct Applied {
    peer: Peer,
    /// When this boot of the peer last had a session or needed none, or else was first configured.
    alive: Instant,
    created: Instant,
    /// Whether its keepalives are off.
    on_demand: bool,
    /// At the last reconciliation.
    sent_bytes: u64,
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
        attached.dial_backs.set_endpoint(&config.endpoint);
        attached.dial_backs.collect(Instant::now());
        let peered = attached.update_peers(peers, Instant::now());
        let forwarding = attached.backend.forward();
        listening
            .and(routed)
            .and(peered)
            .and(forwarding)
            .map_err(explain)?;
        attached.serve_peers(&self.desired)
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
            dial_backs: DialBacks::default(),
        })
    }

    fn update_peers(&mut self, desired: &BTreeMap<Key, Peer>, now: Instant) -> io::Result<()> {
        let observed = self.backend.peers()?;
        for key in observed.keys().filter(|key| !desired.contains_key(*key)) {
            self.backend.remove(key)?;
        }
        for (key, _) in (self.peers).extract_if(.., |key, _| !desired.contains_key(key)) {
            self.dial_backs.forget(&key);
        }
        for (key, peer) in desired {
            self.update_peer(key, peer, observed.get(key), now)?;
        }
        Ok(())
    }

    fn update_peer(
        &mut self,
        key: &Key,
        peer: &Peer,
        observed: Option<&Observed>,
        now: Instant,
    ) -> io::Result<()> {
        let seen = observed.copied().unwrap_or_default();
        let has_session = seen.session_age.is_some();
        if let Some(applied) = self.peers.get_mut(key) {
            if has_session || applied.on_demand {
                applied.alive = now;
            }
            // Keepalives repeat a failed handshake until it succeeds or the peer is down.
            let sent_before = std::mem::replace(&mut applied.sent_bytes, seen.sent_bytes);
            if !has_session && seen.sent_bytes > sent_before {
                self.dial_backs.forget(key);
            }
        }
        let applied = self.peers.get(key);
        let has_rebooted = applied.is_some_and(|it| it.peer.boot != peer.boot);
        let has_moved = applied.is_some_and(|it| it.peer.endpoint != peer.endpoint);
        // Recreating a silent peer covers a reboot that no master reported, and an outdated
        // learned endpoint.
        let is_stuck = !has_session
            && applied.is_none_or(|it| now - it.created.max(it.alive) >= limits::RECREATE);
        let is_new = has_rebooted || is_stuck || observed.is_none();
        if is_new || has_moved {
            self.dial_backs.forget(key);
        }
        let on_demand = self.dial_backs.has_arrived(key);
        if is_new {
            self.backend.remove(key)?;
        } else if applied.is_some_and(|it| it.peer == *peer && it.on_demand == on_demand) {
            return Ok(());
        }
        let settings = Settings {
            endpoint: peer.socket_address().filter(|_| is_new || has_moved),
            allowed: &peer.allowed_ips,
            has_keepalives: !on_demand,
        };
        self.backend.set(key, settings)?;
        let applied = Applied {
            peer: peer.clone(),
            alive: applied.filter(|_| !has_rebooted).map_or(now, |it| it.alive),
            created: applied.filter(|_| !is_new).map_or(now, |it| it.created),
            on_demand,
            sent_bytes: if is_new { 0 } else { seen.sent_bytes },
        };
        self.peers.insert(*key, applied);
        Ok(())
    }

    /// Answers probes and the peers' requests to dial back, and sends this host's own requests.
    fn serve_peers(&mut self, desired: &Desired) -> Result<(), String> {
        let Desired { config, peers, .. } = desired;
        let (name, address) = (&config.interface, config.address.into());
        if self.responder.as_ref().map(|it| it.0) != Some(config.address) {
            let responder = (self.namespace)
                .enter(|| probe::respond(name, address, self.dial_backs.requests.clone()))
                .map_err(|it| format!("cannot answer probes on UDP port {PROBE_PORT}: {it}"))?;
            self.responder = Some((config.address, responder));
        }
        let outcome = self.backend.peers().and_then(|observed| {
            let open = || self.namespace.enter(|| probe::bind(name, address, 0));
            self.dial_backs.answer(peers, &observed);
            (self.dial_backs).request((peers, &observed), open, Instant::now())
        });
        if let Err(error) = outcome {
            tracing::debug!(%error, "cannot test which tunnels need keepalives");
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
                down: seen.session_age.is_none()
                    && !applied.on_demand
                    && now - applied.alive >= limits::DOWN,
                on_demand: applied.on_demand,
            }
        });
        let mut peers: Vec<_> = peers.collect();
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(peers)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::config::Identity;
    use crate::worker::lock;

    type Fake = Arc<Mutex<BTreeMap<Key, Observed>>>;

    impl Backend for Fake {
        fn listen(&mut self, _: Identity) -> io::Result<()> {
            Ok(())
        }
        fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
            Ok(lock(self).clone())
        }
        fn set(&self, key: &Key, settings: Settings<'_>) -> io::Result<()> {
            lock(self).entry(*key).or_default().endpoint = settings.endpoint;
            Ok(())
        }
        fn remove(&self, key: &Key) -> io::Result<()> {
            lock(self).remove(key);
            Ok(())
        }
        fn dropped_packets(&self) -> u64 {
            0
        }
    }

    const KEY: Key = [1; 32];
    const CONFIGURED: &str = "192.0.2.1:1";

    /// A device with one peer that has no session, and the state of its backend.
    fn attach(now: Instant) -> (Attached, BTreeMap<Key, Peer>, Fake) {
        let backend = Fake::default();
        let mut attached = Attached {
            responder: None,
            namespace: Namespace::default(),
            link: Link::new(1, Kind::Tun),
            backend: Box::new(backend.clone()),
            peers: BTreeMap::new(),
            dial_backs: DialBacks::default(),
        };
        let peer = Peer {
            endpoint: CONFIGURED.into(),
            ..Peer::default()
        };
        let desired = BTreeMap::from([(KEY, peer)]);
        attached.update_peers(&desired, now).unwrap();
        (attached, desired, backend)
    }

    #[test]
    fn a_silent_peer_is_reported_down_and_returns_to_its_configured_endpoint() {
        let (learned, start) = ("192.0.2.2:2", Instant::now());
        let (mut attached, desired, backend) = attach(start);
        lock(&backend).get_mut(&KEY).unwrap().endpoint = learned.parse().ok();
        for (age, expected) in [
            (limits::RECREATE / 2, (false, learned)),
            (limits::DOWN, (true, CONFIGURED)),
        ] {
            attached.update_peers(&desired, start + age).unwrap();
            let status = attached.status(start + age).unwrap().remove(0);
            assert_eq!((status.down, &*status.endpoint), expected);
        }
    }

    #[test]
    fn a_tunnel_on_demand_is_down_only_after_its_traffic_has_got_no_session() {
        let mut now = Instant::now();
        let (mut attached, desired, backend) = attach(now);
        attached.dial_backs.record(KEY, true, now);
        for (pause, sent, expected) in [
            (limits::RECONCILE, 0, (true, false)),
            (limits::SESSION * 10, 0, (true, false)),
            (limits::RECONCILE, 60, (false, false)),
            (limits::DOWN, 0, (false, true)),
        ] {
            now += pause;
            lock(&backend).get_mut(&KEY).unwrap().sent_bytes += sent;
            attached.update_peers(&desired, now).unwrap();
            let status = attached.status(now).unwrap().remove(0);
            assert_eq!((status.on_demand, status.down), expected);
        }
    }
}
