//! The instances behind one published port: round robin, with failover.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use shoal_api::HostPort;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::limits;
use crate::metrics::METRICS;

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
}

impl Backend {
    fn new(address: HostPort) -> Backend {
        Backend {
            resolved: address.ip().map(|ip| SocketAddr::new(ip, address.port)),
            address,
            failed: None,
        }
    }

    fn is_suspended(&self) -> bool {
        (self.failed).is_some_and(|at| at.elapsed() < limits::PROXY_SUSPENSION)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        match self.resolved {
            Some(address) => TcpStream::connect(address).await,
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
#[derive(Debug, Default)]
pub struct Pool(Mutex<Rotation>);

impl Pool {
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
    pub async fn connect(&self) -> Result<TcpStream, Unserved> {
        let began = Instant::now();
        let mut backend = self.pick().ok_or(Unserved::NoInstance)?;
        loop {
            if let Ok(Ok(stream)) = timeout(limits::PROXY_CONNECT, backend.connect()).await {
                if backend.failed.is_some() || backend.resolved.is_none() {
                    let resolved = stream.peer_addr().ok();
                    self.replace(Backend {
                        resolved,
                        failed: None,
                        ..backend
                    });
                }
                return Ok(stream);
            }
            self.replace(Backend {
                failed: Some(Instant::now()),
                ..Backend::new(backend.address)
            });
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
            METRICS.retries.increment(1);
        }
    }

    /// The next instance that is not suspended, or simply the next one if all are.
    fn pick(&self) -> Option<Backend> {
        let mut rotation = self.lock();
        let (count, next) = (rotation.backends.len(), rotation.next);
        let mut order = (0..count).map(|step| (next + step) % count);
        let first = order.clone().next()?;
        let found = order.find(|at| !rotation.backends[*at].is_suspended());
        let at = found.unwrap_or(first);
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
