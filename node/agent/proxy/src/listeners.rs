//! The sockets of an agent's published ports. They live in its data plane process.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::net::sockopt::set_ip_freebind;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use shoal_api::{AgentInfo, HostPort};
use shoal_host::descriptors;
use shoal_host::telemetry::metrics::catalogue::{self, Metric};
use shoal_ingress::outcomes::Suspect;
use shoal_ingress::silent::SilentInstances;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::exposure::Selection;
use crate::metrics::{self, Event};
use crate::pool::Pool;
use crate::probes::{Probes, Reason};
use crate::protocol::{Address, Failure, Route, Routes};
use crate::udp::Forwarder;
use crate::{limits, relay};

/// The ports that one agent should publish. It is empty if there are none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Config {
    /// The routes that select the agent, oldest service first.
    #[prost(message, repeated, tag = "1")]
    pub routes: Vec<Route>,
    /// The IP addresses for the routes that name none.
    #[prost(string, repeated, tag = "2")]
    pub addresses: Vec<String>,
    /// The floating address, on which the agent listens even while the machine lacks it.
    #[prost(fixed32, optional, tag = "55")]
    pub floating: Option<u32>,
    /// The instances to probe until they accept, each as `HOST:PORT`.
    #[prost(string, repeated, tag = "50")]
    pub probed: Vec<String>,
    /// The instances to probe repeatedly, because traffic to them has failed.
    #[prost(string, repeated, tag = "60")]
    pub suspected: Vec<String>,
    /// The instances to probe until they accept, because gossip reports their agents as failed.
    #[prost(string, repeated, tag = "61")]
    pub on_failed_agents: Vec<String>,
}

impl Config {
    /// Selects the routes of one agent.
    pub fn of(info: &AgentInfo, addresses: &[IpAddr], all: &Routes) -> Config {
        let routes = all.routes.iter().filter_map(|route| {
            let selection = Selection::of(route.publish_on.iter().map(|it| &it.words));
            let number = route.number().filter(|_| selection.filter()(info))?;
            // Forwarding to its own listener would loop until the slots run out.
            let is_self = |it: &Address| it.port == u32::from(number) && it.host == *info.http.host;
            let mut route = route.clone();
            route.backends.retain(|it| !is_self(it));
            Some(route)
        });
        let routes: Vec<Route> = routes.collect();
        let addresses = addresses.iter().filter(|_| !routes.is_empty());
        Config {
            probed: Vec::new(),
            suspected: Vec::new(),
            on_failed_agents: Vec::new(),
            addresses: addresses.map(IpAddr::to_string).collect(),
            routes,
            floating: None,
        }
    }

    /// Adds a floating address, unless there are no ports.
    pub(crate) fn with_floating(self, address: Option<Ipv4Addr>) -> Config {
        let floating = address.filter(|_| !self.routes.is_empty()).map(u32::from);
        Config { floating, ..self }
    }

    fn probes(&self) -> [(&Vec<String>, Reason); 3] {
        [
            (&self.suspected, Reason::Suspected),
            (&self.on_failed_agents, Reason::AgentFailed),
            (&self.probed, Reason::New),
        ]
    }

    fn bindings(&self, route: &Route) -> Vec<Binding> {
        let own: Vec<IpAddr> = self
            .addresses
            .iter()
            .filter_map(|it| it.parse().ok())
            .collect();
        let own = crate::floating::listen_on(&own, self.floating.map(Ipv4Addr::from));
        let listener = route.listener.clone().unwrap_or_default();
        let ips = listener.address_on(&own).map_or(own, |ip| vec![ip]);
        Binding::all(route, ips)
    }

    /// The optional sockets of a route on 127.0.0.1. A wildcard includes that address, and agents with only loopback
    /// addresses may share a host.
    fn loopback_bindings(&self, route: &Route) -> Vec<Binding> {
        let own = || {
            self.addresses
                .iter()
                .filter_map(|it| it.parse::<IpAddr>().ok())
        };
        let is_wanted = route.listener.as_ref().is_some_and(|it| it.loopback)
            && !own().any(|it| it.is_unspecified())
            && !own().all(|it| it.is_loopback());
        let ip = is_wanted.then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
        Binding::all(route, Vec::from_iter(ip))
    }
}

/// The result of a [`Config`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Status {
    /// The routes that cannot be published.
    #[prost(message, repeated, tag = "1")]
    pub failures: Vec<Failure>,
    /// The probed instances that accept no connections, each with the error.
    #[prost(btree_map = "string, string", tag = "50")]
    pub unreachable: BTreeMap<String, String>,
    /// The instances whose connections fail.
    #[prost(message, repeated, tag = "60")]
    pub suspects: Vec<Suspect>,
    /// For each TCP port, an instance that has accepted a client.
    #[prost(string, repeated, tag = "61")]
    pub served: Vec<String>,
    /// The probed instances that accept connections.
    #[prost(string, repeated, tag = "62")]
    pub reached: Vec<String>,
}

/// What one socket is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Binding {
    Tcp(SocketAddr),
    Udp(SocketAddr),
}

impl Binding {
    fn all(route: &Route, ips: Vec<IpAddr>) -> Vec<Binding> {
        let listener = route.listener.clone().unwrap_or_default();
        let addresses = ips
            .into_iter()
            .filter_map(|ip| Some(SocketAddr::new(ip, route.number()?)));
        let both = |it| {
            [
                (!listener.omits_tcp).then_some(Binding::Tcp(it)),
                listener.udp.then_some(Binding::Udp(it)),
            ]
        };
        addresses.flat_map(both).flatten().collect()
    }

    /// Its name in messages, and in a handover to another release.
    fn name(self) -> String {
        match self {
            Binding::Tcp(address) => address.to_string(),
            Binding::Udp(address) => format!("{address}/udp"),
        }
    }

    fn bind(self, floating: Option<u32>) -> io::Result<OwnedFd> {
        let floats =
            |address| matches!(address, SocketAddr::V4(it) if Some(it.ip().to_bits()) == floating);
        match self {
            Binding::Tcp(address) => {
                let socket = match address {
                    SocketAddr::V4(_) => TcpSocket::new_v4(),
                    SocketAddr::V6(_) => TcpSocket::new_v6(),
                }?;
                socket.set_reuseaddr(true)?;
                relay::tune(&socket)?;
                if floats(address) {
                    set_ip_freebind(&socket, true)?;
                }
                socket.bind(address)?;
                Ok(socket.listen(limits::PROXY_BACKLOG)?.into_std()?.into())
            }
            Binding::Udp(address) if floats(address) => {
                let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
                let socket =
                    rustix::net::socket_with(AddressFamily::INET, SocketType::DGRAM, flags, None)?;
                set_ip_freebind(&socket, true)?;
                rustix::net::bind(&socket, &address)?;
                Ok(socket)
            }
            Binding::Udp(address) => {
                let socket = UdpSocket::bind(address)?;
                socket.set_nonblocking(true)?;
                Ok(socket.into())
            }
        }
    }

    fn explain(self, error: &io::Error) -> String {
        let name = self.name();
        match error.kind() {
            io::ErrorKind::AddrInUse => format!("{name} is already in use"),
            io::ErrorKind::AddrNotAvailable => {
                format!("{name} is not an address of this agent; select agents with `publish_on`")
            }
            io::ErrorKind::PermissionDenied => {
                format!("listening on {name} needs root or CAP_NET_BIND_SERVICE")
            }
            _ => format!("cannot listen on {name}: {error}"),
        }
    }
}

/// One open socket. Dropping it leaves its TCP connections open.
#[derive(Debug)]
struct Socket {
    service: String,
    descriptor: OwnedFd,
    pool: Arc<Pool>,
    proxy_protocol: Arc<AtomicU32>,
    task: JoinHandle<()>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A limited number of permits.
#[derive(Debug)]
struct Slots {
    free: Arc<Semaphore>,
    total: usize,
}

impl Slots {
    fn new(total: usize) -> Slots {
        Slots {
            free: Arc::new(Semaphore::new(total)),
            total,
        }
    }

    fn used(&self) -> usize {
        self.total - self.free.available_permits()
    }
}

/// The ports that one agent publishes.
#[derive(Debug)]
pub struct Listeners {
    sockets: BTreeMap<Binding, Socket>,
    /// The optional sockets that another program held. A retry could take one while that program restarts.
    ceded: BTreeSet<Binding>,
    connections: Slots,
    flows: Slots,
    listening: usize,
    failures: Vec<Failure>,
    probes: Probes,
    silent: SilentInstances,
}

impl Default for Listeners {
    fn default() -> Listeners {
        let files = descriptors::limit();
        Listeners::with_limits(
            limits::PROXY_CONNECTIONS.min(files / 4),
            limits::PROXY_FLOWS.min(files / 8),
        )
    }
}

impl Listeners {
    pub(crate) fn with_limits(connections: usize, flows: usize) -> Listeners {
        Listeners {
            sockets: BTreeMap::new(),
            ceded: BTreeSet::new(),
            connections: Slots::new(connections),
            flows: Slots::new(flows),
            listening: 0,
            probes: Default::default(),
            silent: SilentInstances::default(),
            failures: Vec::new(),
        }
    }

    /// Shares the findings of its probes with the other users of `silent`. Call it before the first update.
    pub fn sharing(self, silent: SilentInstances) -> Listeners {
        Listeners { silent, ..self }
    }

    /// Opens, updates and closes ports, inside a tokio runtime. It prefers an `inherited` socket to a new one.
    pub fn update(&mut self, config: &Config, inherited: &mut BTreeMap<String, OwnedFd>) {
        let mut old = std::mem::take(&mut self.sockets);
        self.failures.clear();
        self.probes.set(config.probes(), &self.silent);
        let mut open =
            |this: &mut Listeners, binding: Binding, route: &Route| -> Result<(), String> {
                let socket = if this.sockets.contains_key(&binding) {
                    return Err("an older service publishes the same port".to_owned());
                } else if let Some(mut socket) = old.remove(&binding) {
                    socket.service.clone_from(&route.service);
                    configure(&socket.pool, &socket.proxy_protocol, route);
                    socket
                } else {
                    let bound = inherited
                        .remove(&binding.name())
                        .map_or_else(|| binding.bind(config.floating), Ok);
                    bound
                        .and_then(|it| this.start(binding, it, route))
                        .map_err(|error| binding.explain(&error))?
                };
                this.sockets.insert(binding, socket);
                Ok(())
            };
        let mut optional: Vec<(Binding, &Route)> = Vec::new();
        for route in &config.routes {
            let mut result = Ok(());
            for binding in config.bindings(route) {
                result = result.and(open(self, binding, route));
            }
            match result {
                Ok(()) => optional.extend(
                    config
                        .loopback_bindings(route)
                        .into_iter()
                        .map(|it| (it, route)),
                ),
                Err(error) => self.failures.push(route.failure(error)),
            }
        }
        self.ceded
            .retain(|it| optional.iter().any(|(own, _)| own == it));
        for (binding, route) in optional {
            if !self.sockets.contains_key(&binding)
                && !self.ceded.contains(&binding)
                && let Err(error) = open(self, binding, route)
            {
                tracing::warn!(
                    service = route.service,
                    error,
                    "cannot publish a port on loopback"
                );
                self.ceded.insert(binding);
            }
        }
        self.listening = config.routes.len() - self.failures.len();
    }

    fn start(&self, binding: Binding, descriptor: OwnedFd, route: &Route) -> io::Result<Socket> {
        let pool = Arc::new(Pool::new(self.silent.clone()));
        let proxy_protocol = Arc::<AtomicU32>::default();
        configure(&pool, &proxy_protocol, route);
        let (copy, shared) = (descriptor.try_clone()?, Arc::clone(&pool));
        let task = match binding {
            Binding::Tcp(_) => {
                let listener = TcpListener::from_std(copy.into())?;
                let slots = Arc::clone(&self.connections.free);
                tokio::spawn(accept(listener, shared, Arc::clone(&proxy_protocol), slots))
            }
            Binding::Udp(_) => {
                let slots = Arc::clone(&self.flows.free);
                tokio::spawn(Forwarder::new(copy.into(), shared, slots)?.run())
            }
        };
        tracing::info!(
            service = route.service,
            address = binding.name(),
            "published a port"
        );
        Ok(Socket {
            service: route.service.clone(),
            descriptor,
            pool,
            proxy_protocol,
            task,
        })
    }

    /// Stops accepting, and returns the sockets by name. The kernel queues new clients for their next owner.
    pub fn hand_over(&mut self) -> BTreeMap<String, OwnedFd> {
        let sockets = std::mem::take(&mut self.sockets).into_iter();
        sockets
            .filter_map(|(binding, it)| Some((binding.name(), it.descriptor.try_clone().ok()?)))
            .collect()
    }

    /// The routes that the last update could not publish.
    pub fn failures(&self) -> &[Failure] {
        &self.failures
    }

    /// See [`Status::unreachable`].
    pub fn unreachable(&self) -> BTreeMap<String, String> {
        self.probes.unreachable()
    }

    /// See [`Status::suspects`].
    pub fn suspects(&self) -> Vec<Suspect> {
        let tcp = self
            .sockets
            .iter()
            .filter(|(it, _)| matches!(it, Binding::Tcp(_)));
        tcp.flat_map(|(_, it)| it.pool.suspects(&it.service))
            .collect()
    }

    /// See [`Status::served`].
    pub fn served(&self) -> Vec<String> {
        let all = self.sockets.values();
        all.filter_map(|it| it.pool.served()).collect()
    }

    /// See [`Status::reached`].
    pub fn reached(&self) -> Vec<String> {
        self.probes.reached()
    }

    /// The number of open TCP connections.
    pub fn connections(&self) -> usize {
        self.connections.used()
    }

    /// Passes each series, with its label values, to `add`.
    pub fn metrics(&self, mut add: impl FnMut(&Metric, &[&str], f64)) {
        add(
            &catalogue::PROXY_PORTS,
            &["listening"],
            self.listening as f64,
        );
        add(
            &catalogue::PROXY_PORTS,
            &["failed"],
            self.failures.len() as f64,
        );
        add(&catalogue::PROXY_OPEN, &[], self.connections() as f64);
        add(&catalogue::PROXY_FLOWS, &[], self.flows.used() as f64);
        add(&catalogue::PROXY_AVOIDED, &[], self.silent.count() as f64);
        metrics::totals(&mut add);
    }
}

fn configure(pool: &Pool, proxy_protocol: &AtomicU32, route: &Route) {
    let backend = |it: &Address| Some(HostPort::new(&it.host, it.port.try_into().ok()?));
    pool.set(route.backends.iter().filter_map(backend));
    let version = route.listener.as_ref().map_or(0, |it| it.proxy_protocol);
    proxy_protocol.store(version, Ordering::Relaxed);
}

async fn accept(
    listener: TcpListener,
    pool: Arc<Pool>,
    proxy_protocol: Arc<AtomicU32>,
    slots: Arc<Semaphore>,
) {
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection on a published port");
                tokio::time::sleep(limits::ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            Event::Refused.count();
            continue;
        };
        let (pool, version) = (Arc::clone(&pool), proxy_protocol.load(Ordering::Relaxed));
        tokio::spawn(async move {
            relay::serve(client, &pool, version).await;
            drop(slot);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Listener;

    #[test]
    fn loopback_is_added_only_beside_a_specific_external_address() {
        for (own, loopback, expected) in [
            ("10.0.0.1", true, "127.0.0.1:80"),
            ("10.0.0.1", false, ""),
            ("127.0.0.2", true, ""),
            ("0.0.0.0", true, ""),
        ] {
            let listener = Some(Listener {
                loopback,
                ..Listener::default()
            });
            let port = Listener::encode_port(80, listener.as_ref());
            let route = Route {
                port,
                listener,
                ..Route::default()
            };
            let config = Config {
                addresses: vec![own.to_owned()],
                ..Config::default()
            };
            let names = config
                .loopback_bindings(&route)
                .into_iter()
                .map(Binding::name);
            assert_eq!(String::from_iter(names), expected, "{own}");
        }
    }
}
