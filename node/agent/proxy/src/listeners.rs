//! The listening sockets of an agent's published ports.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

use shoal_api::{AgentInfo, HostPort};
use shoal_host::descriptors;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::exposure::Selection;
use crate::metrics::METRICS;
use crate::pool::Pool;
use crate::protocol::{Address, Failure, Route, Routes};
use crate::{limits, relay};

/// Forwarding has threads of its own, so that heavy traffic delays neither gossip nor the agent's session.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    Builder::new_multi_thread()
        .worker_threads(cpus.min(limits::PROXY_THREADS))
        .thread_name("shoal-proxy")
        .enable_all()
        .build()
});

/// The ports that one agent publishes.
#[derive(Debug)]
pub struct Listeners {
    info: AgentInfo,
    addresses: Vec<IpAddr>,
    ports: BTreeMap<u16, Port>,
    /// One permit for each open connection.
    pub slots: Arc<Semaphore>,
}

/// One published port. Dropping it closes its listeners and leaves its connections open.
#[derive(Debug, Default)]
struct Port {
    pool: Arc<Pool>,
    accepting: BTreeMap<IpAddr, JoinHandle<()>>,
}

impl Drop for Port {
    fn drop(&mut self) {
        self.accepting.values().for_each(JoinHandle::abort);
    }
}

impl Listeners {
    /// No ports yet.
    pub fn new(info: AgentInfo, addresses: Vec<IpAddr>) -> Listeners {
        let slots = limits::PROXY_CONNECTIONS.min(descriptors::limit() / 4);
        Listeners {
            info,
            addresses,
            ports: BTreeMap::new(),
            slots: Arc::new(Semaphore::new(slots)),
        }
    }

    /// Opens, updates and closes ports to match the routes. Returns the routes that it cannot publish.
    pub fn update(&mut self, routes: &Routes) -> Vec<Failure> {
        let mut old = std::mem::take(&mut self.ports);
        let (mut listening, mut failures) = (0, Vec::new());
        for route in &routes.routes {
            let selection = Selection::of(route.publish_on.iter().map(|it| &it.words));
            let number = u16::try_from(route.port).ok();
            let Some(number) = number.filter(|_| selection.filter()(&self.info)) else {
                continue;
            };
            let result = match self.ports.contains_key(&number) {
                true => Err("an older service publishes the same port".to_owned()),
                false => self.open(number, old.remove(&number).unwrap_or_default(), route),
            };
            match result {
                Ok(()) => listening += 1,
                Err(error) => failures.push(Failure {
                    service: route.service.clone(),
                    port: route.port,
                    error,
                }),
            }
        }
        METRICS.listening.set(listening);
        METRICS.failed.set(failures.len() as f64);
        failures
    }

    fn open(&mut self, number: u16, mut port: Port, route: &Route) -> Result<(), String> {
        let backend = |it: &Address| Some(HostPort::new(&it.host, it.port.try_into().ok()?));
        // Forwarding to its own listener would loop until the slots run out.
        let is_self = |it: &HostPort| it.port == number && it.host == self.info.http.host;
        let backends = route.backends.iter().filter_map(backend);
        port.pool.set(backends.filter(|it| !is_self(it)));
        let mut result = Ok(());
        for ip in &self.addresses {
            if port.accepting.contains_key(ip) {
                continue;
            }
            let address = SocketAddr::new(*ip, number);
            match self.start(address, &port.pool) {
                Ok(task) => {
                    tracing::info!(service = route.service, %address, "published a port");
                    port.accepting.insert(*ip, task);
                }
                Err(error) => result = result.and(Err(explain(address, &error))),
            }
        }
        self.ports.insert(number, port);
        result
    }

    fn start(&self, address: SocketAddr, pool: &Arc<Pool>) -> io::Result<JoinHandle<()>> {
        let runtime = RUNTIME.as_ref();
        let runtime = runtime.map_err(|error| io::Error::other(error.to_string()))?;
        let _entered = runtime.enter();
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4(),
            SocketAddr::V6(_) => TcpSocket::new_v6(),
        }?;
        socket.set_reuseaddr(true)?;
        relay::tune(&socket)?;
        socket.bind(address)?;
        let listener = socket.listen(limits::PROXY_BACKLOG)?;
        Ok(runtime.spawn(accept(listener, Arc::clone(pool), Arc::clone(&self.slots))))
    }
}

fn explain(address: SocketAddr, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!("{address} is already in use"),
        io::ErrorKind::PermissionDenied => {
            format!("listening on {address} needs root or CAP_NET_BIND_SERVICE")
        }
        _ => format!("cannot listen on {address}: {error}"),
    }
}

async fn accept(listener: TcpListener, pool: Arc<Pool>, slots: Arc<Semaphore>) {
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
            METRICS.refused.increment(1);
            continue;
        };
        let pool = Arc::clone(&pool);
        tokio::spawn(async move {
            METRICS.open.increment(1.0);
            relay::serve(client, &pool).await;
            METRICS.open.decrement(1.0);
            drop(slot);
        });
    }
}
