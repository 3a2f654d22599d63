//! The instances behind one published port: round robin, with failover.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_api::HostPort;
use shoal_ingress::outcomes::{Outcomes, Suspect};
use shoal_ingress::silent::SilentInstances;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};

use crate::limits;
use crate::metrics::Event;

/// Why a client gets no instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// The service has no healthy instance.
    NoInstance,
    /// No instance accepted a connection in time.
    Unreachable,
}

#[derive(Clone, Debug)]
struct Backend {
    address: HostPort,
    /// Its IP address. A host name is resolved by the first connection, and again after a failure.
    resolved: Option<SocketAddr>,
    /// When it last failed to accept a connection.
    failed: Option<Instant>,
    outcomes: Arc<Outcomes>,
}

impl Backend {
    fn new(address: HostPort) -> Backend {
        Backend {
            resolved: address.ip().map(|ip| SocketAddr::new(ip, address.port)),
            address,
            failed: None,
            outcomes: Arc::default(),
        }
    }

    fn is_suspended(&self) -> bool {
        (self.failed).is_some_and(|at| at.elapsed() < limits::PROXY_SUSPENSION)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        match self.resolved {
            Some(address) => shoal_network::private::connect(address).await,
            None => TcpStream::connect((&*self.address.host, self.address.port)).await,
        }
    }
}

#[derive(Debug, Default)]
struct Rotation {
    backends: Vec<Backend>,
    next: usize,
}

/// The instances of one port, shared by its connections.
#[derive(Debug)]
pub struct Pool {
    rotation: Mutex<Rotation>,
    silent: SilentInstances,
    /// Whether an instance has ever sent data. Silence is no failure in a protocol such as syslog.
    pub has_answered: AtomicBool,
}

impl Pool {
    /// A pool without instances.
    pub fn new(silent: SilentInstances) -> Pool {
        Pool {
            rotation: Mutex::default(),
            silent,
            has_answered: AtomicBool::default(),
        }
    }

    /// Replaces the instances. Those that stay keep their failure history, and open connections are not affected.
    pub fn set(&self, addresses: impl Iterator<Item = HostPort>) {
        let mut rotation = self.lock();
        let old = rotation.backends.drain(..);
        let mut old: BTreeMap<_, _> = old.map(|it| (it.address.clone(), it)).collect();
        let backend = |address| {
            old.remove(&address)
                .unwrap_or_else(|| Backend::new(address))
        };
        rotation.backends = addresses.map(backend).collect();
    }

    /// Connects to the next instance that accepts. Each attempt uses the newest routes.
    pub async fn connect(&self) -> Result<(TcpStream, Arc<Outcomes>), Unserved> {
        let began = Instant::now();
        let mut backend = self.pick().ok_or(Unserved::NoInstance)?;
        loop {
            if let Ok(Ok(stream)) = timeout(limits::PROXY_CONNECT, backend.connect()).await {
                let outcomes = Arc::clone(&backend.outcomes);
                outcomes.accept();
                if backend.failed.is_some() || backend.resolved.is_none() {
                    let resolved = stream.peer_addr().ok();
                    self.replace(Backend {
                        resolved,
                        failed: None,
                        ..backend
                    });
                }
                return Ok((stream, outcomes));
            }
            backend.outcomes.refuse();
            self.suspend(backend.address);
            backend = self.pick().ok_or(Unserved::Unreachable)?;
            let patience = match backend.is_suspended() {
                true => limits::PROXY_ALL_FAILING,
                false => limits::PROXY_ALL_ATTEMPTS,
            };
            if began.elapsed() >= patience {
                return Err(Unserved::Unreachable);
            }
            if backend.is_suspended() {
                // An instance without a health check enters the routes before it listens.
                sleep(limits::PROXY_RETRY_PAUSE).await;
            }
            Event::Retry.count();
        }
    }

    /// The next instance for a UDP client, with its IP address.
    pub async fn resolve_next(&self) -> Option<(HostPort, SocketAddr)> {
        let mut backend = self.pick()?;
        if backend.resolved.is_none() {
            let lookup = lookup_host((&*backend.address.host, backend.address.port));
            let found = timeout(limits::PROXY_CONNECT, lookup).await;
            // UDP has no handshake that would show which address works, and most servers listen on IPv4.
            backend.resolved = found
                .into_iter()
                .flatten()
                .flatten()
                .min_by_key(SocketAddr::is_ipv6);
            backend.failed = backend.resolved.is_none().then(Instant::now);
            self.replace(backend.clone());
        }
        Some((backend.address, backend.resolved?))
    }

    /// Prefers other instances to this one for a while.
    pub fn suspend(&self, address: HostPort) {
        let mut rotation = self.lock();
        let mut backends = rotation.backends.iter_mut();
        if let Some(backend) = backends.find(|it| it.address == address) {
            *backend = Backend {
                failed: Some(Instant::now()),
                outcomes: Arc::clone(&backend.outcomes),
                ..Backend::new(address)
            };
        }
    }

    /// The instances whose connections fail.
    pub fn suspects(&self, service: &str) -> Vec<Suspect> {
        let (rotation, now) = (self.lock(), Instant::now());
        rotation
            .backends
            .iter()
            .filter_map(|it| it.outcomes.suspect(service, &it.address, it.failed, now))
            .collect()
    }

    /// An instance that has accepted a client.
    pub fn served(&self) -> Option<String> {
        let rotation = self.lock();
        let mut backends = rotation.backends.iter();
        let served = backends.find(|it| it.outcomes.has_accepted())?;
        Some(served.address.to_string())
    }

    /// The instances that are not silent, or all if all are.
    pub fn usable(&self) -> BTreeSet<HostPort> {
        let rotation = self.lock();
        let has_answering = rotation.backends.iter().any(|it| self.answers(it));
        let usable = rotation
            .backends
            .iter()
            .filter(|it| !has_answering || self.answers(it));
        usable.map(|it| it.address.clone()).collect()
    }

    fn answers(&self, backend: &Backend) -> bool {
        !self.silent.contains(&backend.address.to_string())
    }

    /// The next instance, preferably one that is not suspended. A silent one is the last resort.
    fn pick(&self) -> Option<Backend> {
        let mut rotation = self.lock();
        let (count, next) = (rotation.backends.len(), rotation.next);
        let order = (0..count).map(|step| (next + step) % count);
        let is_ready = |at: &usize| !rotation.backends[*at].is_suspended();
        let answering = order
            .clone()
            .filter(|at| self.answers(&rotation.backends[*at]));
        let ready = order.clone().filter(is_ready);
        let at = (answering.clone().filter(is_ready))
            .chain(answering)
            .chain(ready)
            .chain(order)
            .next()?;
        rotation.next = at + 1;
        Some(rotation.backends[at].clone())
    }

    fn replace(&self, new: Backend) {
        let mut rotation = self.lock();
        let mut backends = rotation.backends.iter_mut();
        if let Some(backend) = backends.find(|it| it.address == new.address) {
            *backend = new;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Rotation> {
        self.rotation.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
