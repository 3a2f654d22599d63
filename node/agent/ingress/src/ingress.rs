//! The listeners of an ingress, and changes of its configuration.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::backend::{Dial, tune};
use crate::client_address::{Scheme, UnknownClients};
use crate::config::{Cause, Certificate, Config, Problem, Status};
use crate::counters::{Counters, Reason};
use crate::forward::Shared;
use crate::silent::SilentInstances;
use crate::table::Table;
use crate::{connection, limits, workers};

/// A reverse proxy. Its methods must be called inside a Tokio runtime.
#[derive(Debug)]
pub struct Ingress {
    shared: Arc<Shared>,
    max_connections: usize,
    threads: usize,
    listeners: BTreeMap<(String, Scheme), Listener>,
    listener_problems: Vec<Problem>,
    /// Routes change far more often than certificates, which are slow to parse.
    certificates: Vec<Certificate>,
    default_certificate: Option<String>,
    certificate_problems: Vec<Problem>,
}

/// Dropping it closes the socket and drains its connections.
#[derive(Debug)]
struct Listener {
    socket: Arc<TcpListener>,
    accepting: JoinHandle<()>,
    is_draining: Arc<AtomicBool>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.accepting.abort();
        self.is_draining.store(true, Relaxed);
    }
}

impl Ingress {
    /// An ingress without listeners. It serves `max_connections` clients, and opens as many connections to instances.
    pub fn new(max_connections: usize, dial: Dial, silent: SilentInstances) -> Ingress {
        Ingress {
            shared: Arc::new(Shared {
                table: RwLock::default(),
                certificates: Arc::default(),
                counters: Counters::default(),
                unknown_clients: UnknownClients::default(),
                client_slots: Arc::new(Semaphore::new(max_connections)),
                backend_slots: Arc::new(Semaphore::new(max_connections)),
                dial,
                silent,
            }),
            max_connections,
            threads: 0,
            listeners: BTreeMap::new(),
            listener_problems: Vec::new(),
            certificates: Vec::new(),
            default_certificate: None,
            certificate_problems: Vec::new(),
        }
    }

    /// Serves connections on up to `threads` dedicated threads. By default it uses the caller's runtime.
    pub fn with_threads(self, threads: usize) -> Ingress {
        Ingress { threads, ..self }
    }

    /// Switches to a configuration without interrupting any request. It takes listening sockets from `inherited`,
    /// the result of a predecessor's [`Ingress::hand_over`], before it binds new ones.
    pub fn apply(&mut self, config: &Config, inherited: &mut BTreeMap<String, OwnedFd>) {
        let default = &config.default_certificate;
        if self.certificates != config.certificates || self.default_certificate != *default {
            self.certificate_problems =
                (self.shared.certificates).set(&config.certificates, default.as_deref());
            self.default_certificate.clone_from(default);
            self.certificates.clone_from(&config.certificates);
        }
        let table = Arc::new(Table::new(config, &self.shared.table()));
        if table.proxies != self.shared.table().proxies {
            self.shared.unknown_clients.forget(None);
        }
        *(self.shared.table.write()).unwrap_or_else(PoisonError::into_inner) = table;

        let mut old = std::mem::take(&mut self.listeners);
        self.listener_problems.clear();
        let http = config.http.iter().map(|it| (it.clone(), Scheme::Http));
        for key in http.chain(config.https.iter().map(|it| (it.clone(), Scheme::Https))) {
            let (address, scheme) = &key;
            let open = || {
                listen(address, config.floating, inherited.remove(address))
                    .map(|it| self.start(it, *scheme))
            };
            match old.remove(&key).map_or_else(open, Ok) {
                Ok(listener) => drop(self.listeners.insert(key, listener)),
                Err(error) => self.listener_problems.push(explain(address, &error)),
            }
        }
    }

    /// Whether a port could not be bound. Each [`Ingress::apply`] tries again.
    pub fn needs_retry(&self) -> bool {
        !self.listener_problems.is_empty()
    }

    /// Stops accepting, and returns the listening sockets by address. Connections close after their open requests.
    pub fn hand_over(&mut self) -> BTreeMap<String, OwnedFd> {
        let listeners = std::mem::take(&mut self.listeners).into_iter();
        let sockets = listeners.filter_map(|((address, _), listener)| {
            Some((address, listener.socket.as_fd().try_clone_to_owned().ok()?))
        });
        sockets.collect()
    }

    /// Its problems and counters.
    pub fn status(&self) -> Status {
        let open = self.max_connections - self.shared.client_slots.available_permits();
        Status {
            problems: [
                &self.listener_problems[..],
                &self.certificate_problems,
                &self.shared.table().problems,
                self.shared.unknown_clients.problem().as_slice(),
            ]
            .concat(),
            open_connections: open as u64,
            suspects: self.shared.table().suspects(),
            served: self.shared.table().served(),
            ..self.shared.counters.status()
        }
    }

    /// What it has counted for each service.
    pub fn traffic(&self) -> BTreeMap<String, crate::traffic::Reading> {
        let table = self.shared.table();
        crate::traffic::readings(&table.traffic, &table.backends)
    }

    /// The [digest](crate::protection) of the access control that is in effect for each service.
    pub fn protections(&self) -> BTreeMap<String, u64> {
        self.shared.table().protections.clone()
    }

    fn start(&self, socket: TcpListener, scheme: Scheme) -> Listener {
        let (socket, is_draining) = (Arc::new(socket), Arc::default());
        let shared = Arc::clone(&self.shared);
        let accepting = accept(
            Arc::clone(&socket),
            scheme,
            shared,
            self.threads,
            Arc::clone(&is_draining),
        );
        Listener {
            socket,
            accepting: tokio::spawn(accepting),
            is_draining,
        }
    }
}

fn listen(
    address: &str,
    floating: Option<u32>,
    inherited: Option<OwnedFd>,
) -> io::Result<TcpListener> {
    if let Some(socket) = inherited.map(std::net::TcpListener::from) {
        socket.set_nonblocking(true)?;
        tune(SockRef::from(&socket))?;
        return TcpListener::from_std(socket);
    }
    let address = address.parse().map_err(io::Error::other)?;
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(true)?;
    tune(SockRef::from(&socket))?;
    if matches!(address, SocketAddr::V4(it) if Some(it.ip().to_bits()) == floating) {
        SockRef::from(&socket).set_freebind_v4(true)?;
    }
    socket.bind(address)?;
    socket.listen(limits::INGRESS_BACKLOG)
}

fn explain(address: &str, error: &io::Error) -> Problem {
    Problem {
        cause: Cause::Port.into(),
        port: address.parse().map_or(0, |it: SocketAddr| it.port().into()),
        error: match error.kind() {
            io::ErrorKind::AddrInUse => format!("{address} is already in use"),
            io::ErrorKind::PermissionDenied => {
                format!("listening on {address} needs root or CAP_NET_BIND_SERVICE")
            }
            _ => format!("cannot listen on {address}: {error}"),
        },
    }
}

async fn accept(
    socket: Arc<TcpListener>,
    scheme: Scheme,
    shared: Arc<Shared>,
    threads: usize,
    is_draining: Arc<AtomicBool>,
) {
    let acceptor = Arc::clone(&shared.certificates).acceptor();
    loop {
        let (stream, from) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "the ingress cannot accept a connection");
                tokio::time::sleep(limits::INGRESS_ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = Arc::clone(&shared.client_slots).try_acquire_owned() else {
            shared.counters.error(Reason::Overload);
            continue;
        };
        let accepted = connection::Accepted {
            shared: Arc::clone(&shared),
            from: from.ip().to_canonical(),
            scheme,
            acceptor: acceptor.clone(),
            is_draining: Arc::clone(&is_draining),
            slot,
        };
        workers::serve(threads, stream, |it| accepted.serve(it));
    }
}
