//! Connections of checks: from the task's network namespace, to a fixed address or to the task's host address.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use rustix::io::Errno;
use rustix::thread::LinkNameSpaceType;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::sync::oneshot;

use super::probe::{AgentFault, ProbeError, is_shortage};
use crate::limits;
use crate::lock::lock;

/// The address at which other machines reach a task.
#[derive(Debug)]
pub struct Host {
    name: Option<Arc<str>>,
    /// For a name, the result of the last successful lookup. It bridges an outage of the resolver.
    addresses: Mutex<Vec<IpAddr>>,
}

/// An open connection to a task.
#[derive(Debug)]
pub struct Connection {
    pub stream: TcpStream,
    pub to: SocketAddr,
    /// The host name that led to `to`.
    pub name: Option<Arc<str>>,
    /// Why the host address was not used, if this connection is the fallback.
    pub fallback: Option<String>,
}

impl Host {
    /// A host name or an IP address.
    pub fn named(host: &Arc<str>) -> Host {
        let address = host.parse().ok();
        Host {
            name: address.is_none().then(|| Arc::clone(host)),
            addresses: Mutex::new(address.into_iter().collect()),
        }
    }

    /// The addresses of a task in its own networks.
    pub fn at(addresses: Vec<IpAddr>) -> Host {
        Host {
            name: None,
            addresses: Mutex::new(addresses),
        }
    }

    /// Connects to this host, or to `fallback` if that fails or takes long. `pid` is the task's first process.
    pub async fn reach(
        &self,
        fallback: SocketAddr,
        pid: Option<u32>,
    ) -> Result<Connection, ProbeError> {
        let mut first = std::pin::pin!(self.connect(fallback.port(), pid));
        let second = async {
            tokio::time::sleep(limits::PROBE_HEAD_START).await;
            connect(fallback, pid).await
        };
        let miss = tokio::select! {
            biased;
            first = &mut first => match first {
                Ok(connection) => return Ok(connection),
                Err(miss) => miss,
            },
            Ok(second) = second => {
                return Ok(second.instead_of("the host address does not respond".to_owned()));
            }
        };
        match (miss, connect(fallback, pid).await) {
            (ProbeError::Task(why) | ProbeError::Agent(AgentFault(why)), Ok(second)) => {
                Ok(second.instead_of(why))
            }
            (ProbeError::Task(_), Err(own @ ProbeError::Agent(_))) => Err(own),
            (miss, Err(_)) => Err(miss),
        }
    }

    async fn connect(&self, port: u16, pid: Option<u32>) -> Result<Connection, ProbeError> {
        let mut miss = ProbeError::Task("the task has no host address".to_owned());
        for address in self.resolve().await? {
            match connect(SocketAddr::new(address, port), pid).await {
                Ok(connection) => {
                    let name = self.name.clone();
                    return Ok(Connection { name, ..connection });
                }
                Err(_) if matches!(miss, ProbeError::Agent(_)) => {}
                Err(next) => miss = next,
            }
        }
        Err(miss)
    }

    async fn resolve(&self) -> Result<Vec<IpAddr>, ProbeError> {
        let known = || lock(&self.addresses);
        let Some(name) = &self.name else {
            return Ok(known().clone());
        };
        let lookup = lookup_host((&**name, 0));
        let is_first = known().is_empty();
        let found = match is_first {
            true => lookup.await,
            false => (tokio::time::timeout(limits::PROBE_HEAD_START / 2, lookup).await)
                .unwrap_or_else(|late| Err(late.into())),
        };
        let mut known = known();
        match found {
            Ok(found) => *known = found.map(|address| address.ip()).collect(),
            Err(error) if known.is_empty() => {
                let why = format!("cannot resolve {name}: {error}");
                return Err(ProbeError::of(&error, why));
            }
            Err(_) => {}
        }
        Ok(known.clone())
    }
}

impl Connection {
    fn instead_of(self, why: String) -> Connection {
        let fallback = Some(why);
        Connection { fallback, ..self }
    }
}

/// The loopback address to fall back to, if `to` stands for the task's host address.
pub fn fallback_of(to: SocketAddr) -> Option<SocketAddr> {
    let loopback = match to.ip() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    };
    (to.ip().is_unspecified()).then_some(SocketAddr::new(loopback, to.port()))
}

/// Connects from the network namespace of the task whose first process is `pid`.
pub async fn connect(to: SocketAddr, pid: Option<u32>) -> Result<Connection, ProbeError> {
    let socket = socket(to, pid).await.map_err(|error| {
        let why = format!("cannot open a socket for {to}: {error}");
        match Errno::from_io_error(&error) {
            Some(Errno::AFNOSUPPORT) => ProbeError::Task(why),
            _ => ProbeError::Agent(AgentFault(why)),
        }
    })?;
    let stream = socket.connect(to).await.map_err(|error| {
        let why = format!("cannot connect to {to}: {error}");
        // This error means that the local ports are exhausted, or that IPv6 is disabled.
        let lacks_port = Errno::from_io_error(&error) == Some(Errno::ADDRNOTAVAIL);
        match lacks_port && (to.is_ipv4() || is_routable(to)) {
            true => ProbeError::Agent(AgentFault(why)),
            false => ProbeError::of(&error, why),
        }
    })?;
    Ok(Connection {
        stream,
        to,
        name: None,
        fallback: None,
    })
}

/// Whether this machine has a source address for an IPv6 destination. Sends nothing.
fn is_routable(to: SocketAddr) -> bool {
    let routed = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect(to));
    routed.map_or_else(|error| is_shortage(&error), |()| true)
}

async fn socket(to: SocketAddr, pid: Option<u32>) -> io::Result<TcpSocket> {
    let open = move || match to {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    };
    let path = |of: &str| PathBuf::from(format!("/proc/{of}/ns/net"));
    let theirs = pid.map(|pid| path(&pid.to_string()));
    let own = fs::read_link(path("self")).ok();
    let apart = |theirs: &PathBuf| fs::read_link(theirs).is_ok_and(|link| Some(link) != own);
    let Some(theirs) = theirs.filter(apart) else {
        return open();
    };
    let (network, (sender, opened)) = (File::open(theirs)?, oneshot::channel());
    // A socket stays in the namespace in which it was created. So does a thread, which is why this one is not reused.
    std::thread::Builder::new().spawn(move || {
        let kind = Some(LinkNameSpaceType::Network);
        let entered = rustix::thread::move_into_link_name_space(network.as_fd(), kind);
        let _aborted = sender.send(entered.map_err(io::Error::from).and_then(|()| open()));
    })?;
    opened.await.map_err(io::Error::other)?
}
