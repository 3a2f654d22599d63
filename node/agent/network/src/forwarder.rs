//! Relays the DNS queries of tasks to the host's name servers, over UDP and TCP.
//!
//! NAT alone cannot do this: systemd-resolved and dnsmasq ignore queries from other interfaces, and `::1` is another
//! address family. The firewall redirects port 53 of the gateway here, so that a resolver can bind `0.0.0.0:53`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use shoal_api::network::Transport;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::resolver::ResolvConf;
use crate::settings::Subnet;
use crate::silent_servers::SilentServers;
use crate::{limits, lock, space};

const HEADER_BYTES: usize = 12;
/// The QR flag, in the third byte of a header.
const RESPONSE: u8 = 0x80;
const SERVFAIL: u8 = 2;
/// SERVFAIL, NOTIMP and REFUSED, after which libc also asks the next server.
const TRY_NEXT: [u8; 3] = [SERVFAIL, 4, 5];

/// A running forwarder, which stops when it is dropped.
#[derive(Debug)]
pub struct Forwarder {
    pub udp_port: u16,
    pub tcp_port: u16,
    _stop: oneshot::Sender<()>,
}

/// What to do with a query.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Respond(Vec<u8>),
    /// To the task's own servers, or else to the host's.
    Forward(Option<OwnServers>),
    Ignore,
}

/// The name servers that a task has chosen. They are queried from its network namespace, so that a query reaches only
/// what the task itself can reach.
#[derive(Debug, PartialEq, Eq)]
pub struct OwnServers {
    pub servers: Vec<SocketAddr>,
    pub namespace: String,
}

type Names = dyn Fn(Ipv4Addr, &[u8], Transport) -> Verdict + Send + Sync;

struct Relay {
    /// Sees each query first.
    names: Option<Box<Names>>,
    silent: Mutex<SilentServers>,
    /// Queries from other addresses are dropped.
    clients: Subnet,
    servers: Box<dyn Fn() -> Vec<SocketAddr> + Send + Sync>,
}

impl Forwarder {
    /// Listens on free ports of the gateway. Each query goes to the servers that the host has at that time.
    pub fn start(gateway: Ipv4Addr, clients: Subnet) -> io::Result<Forwarder> {
        let servers = Box::new(move || {
            let mut servers = ResolvConf::of_host().servers();
            servers.retain(|server| server.ip() != gateway);
            servers
        });
        Forwarder::spawn(
            gateway,
            Relay {
                names: None,
                silent: Mutex::default(),
                clients,
                servers,
            },
        )
    }

    /// Serves on these sockets, and forwards only the queries that `names` leaves to the host's servers.
    pub fn with_names(
        udp: std::net::UdpSocket,
        tcp: std::net::TcpListener,
        clients: Subnet,
        names: impl Fn(Ipv4Addr, &[u8], Transport) -> Verdict + Send + Sync + 'static,
    ) -> io::Result<Forwarder> {
        let relay = Relay {
            names: Some(Box::new(names)),
            silent: Mutex::default(),
            clients,
            servers: Box::new(|| ResolvConf::of_host().servers()),
        };
        Forwarder::serve(udp, tcp, relay)
    }

    fn spawn(address: Ipv4Addr, relay: Relay) -> io::Result<Forwarder> {
        let udp = std::net::UdpSocket::bind((address, 0))?;
        let tcp = std::net::TcpListener::bind((address, 0))?;
        Forwarder::serve(udp, tcp, relay)
    }

    fn serve(
        udp: std::net::UdpSocket,
        tcp: std::net::TcpListener,
        relay: Relay,
    ) -> io::Result<Forwarder> {
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        let (stop, stopped) = oneshot::channel();
        let forwarder = Forwarder {
            udp_port: udp.local_addr()?.port(),
            tcp_port: tcp.local_addr()?.port(),
            _stop: stop,
        };
        let relay = Arc::new(relay);
        let serve = async move {
            let (udp, tcp) = (UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?);
            tokio::select! {
                () = Arc::clone(&relay).serve_udp(udp) => {}
                () = relay.serve_tcp(tcp) => {}
                _ = stopped => {}
            }
            Ok(())
        };
        // A thread of its own keeps a flood of queries away from the agent.
        let thread = std::thread::Builder::new().name("dns-forwarder".to_owned());
        thread.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            if let Err(error) = runtime.and_then(|runtime| runtime.block_on(serve)) {
                tracing::error!(%error, "cannot run the DNS forwarder; restart the agent");
            }
        })?;
        Ok(forwarder)
    }
}

impl Relay {
    fn serves(&self, client: SocketAddr) -> bool {
        matches!(client.ip(), IpAddr::V4(ip) if self.clients.contains(ip))
    }

    fn verdict(&self, client: SocketAddr, query: &[u8], transport: Transport) -> Verdict {
        match (&self.names, client.ip()) {
            (Some(names), IpAddr::V4(ip)) => names(ip, query, transport),
            _ => Verdict::Forward(None),
        }
    }

    async fn serve_udp(self: Arc<Self>, socket: UdpSocket) {
        let socket = Arc::new(socket);
        let slots = Arc::new(Semaphore::new(limits::FORWARDED_QUERIES));
        // At most one entry for each address of the agent's subnet.
        let mut shares = BTreeMap::<IpAddr, Arc<Semaphore>>::new();
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            let received = socket.recv_from(&mut buffer).await.ok();
            let Some((length, client)) = received.filter(|(_, client)| self.serves(*client)) else {
                continue;
            };
            // Local names need no slot, so they resolve while the host's servers are silent.
            let own = match self.verdict(client, &buffer[..length], Transport::Udp) {
                Verdict::Respond(response) => {
                    let _lost = socket.send_to(&response, client).await;
                    continue;
                }
                Verdict::Ignore => continue,
                Verdict::Forward(own) => own,
            };
            let share = own.as_ref().map(|_| {
                let new = || Arc::new(Semaphore::new(limits::OWN_SERVER_QUERIES));
                Arc::clone(shares.entry(client.ip()).or_insert_with(new)).try_acquire_owned()
            });
            let (Ok(share), Ok(slot)) = (share.transpose(), Arc::clone(&slots).try_acquire_owned())
            else {
                continue;
            };
            let (relay, socket) = (Arc::clone(&self), Arc::clone(&socket));
            let query = buffer[..length].to_vec();
            tokio::spawn(async move {
                if let Some(response) = relay.resolve(query, own, Transport::Udp).await {
                    // The client retries.
                    let _lost = socket.send_to(&response, client).await;
                }
                drop((share, slot));
            });
        }
    }

    async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        let slots = Arc::new(Semaphore::new(limits::FORWARDED_CONNECTIONS));
        loop {
            let slot = Arc::clone(&slots).acquire_owned().await;
            match listener.accept().await {
                Ok((stream, client)) if self.serves(client) => {
                    let relay = Arc::clone(&self);
                    tokio::spawn(async move {
                        let _closed = relay.converse(stream).await;
                        drop(slot);
                    });
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(shoal_host::limits::ACCEPT_PAUSE).await,
            }
        }
    }

    async fn converse(&self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let query = timeout(limits::FORWARDED_IDLE, read_frame(&mut stream)).await??;
            let response = match self.verdict(stream.peer_addr()?, &query, Transport::Tcp) {
                Verdict::Respond(response) => Some(response),
                Verdict::Ignore => None,
                Verdict::Forward(own) => self.resolve(query, own, Transport::Tcp).await,
            };
            let Some(response) = response else {
                return Ok(());
            };
            timeout(limits::FORWARDED_IDLE, write_frame(&mut stream, &response)).await??;
        }
    }

    /// The first usable response of the servers, or else a failure. `None` if the message is not a query.
    async fn resolve(
        &self,
        query: Vec<u8>,
        own: Option<OwnServers>,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        if query.len() < HEADER_BYTES || query[2] & RESPONSE != 0 {
            return None;
        }
        let mut failure = query.clone();
        (failure[2], failure[3]) = (query[2] | RESPONSE, SERVFAIL);
        let (servers, namespace) = own.map(|it| (it.servers, it.namespace)).unzip();
        let servers = servers.unwrap_or_else(|| (self.servers)());
        let mut pending = JoinSet::new();
        for (at, address) in servers.iter().enumerate() {
            let (server, is_last) = ((*address, namespace.clone()), at + 1 == servers.len());
            let now = Instant::now();
            let (limit, alone) = match is_last {
                true => (limits::FORWARDED_LAST_WAIT, limits::FORWARDED_LAST_WAIT),
                false => (
                    limits::FORWARDED_WAIT,
                    lock(&self.silent).head_start(&server, now),
                ),
            };
            let (asked, query) = (server.clone(), query.clone());
            pending.spawn(async move {
                let response = timeout(
                    limit,
                    exchange(asked.0, asked.1.as_deref(), &query, transport),
                )
                .await;
                (
                    asked,
                    response.unwrap_or_else(|elapsed| Err(elapsed.into())),
                )
            });
            let mut has_responded = false;
            while let Ok(Some(Ok((from, result)))) =
                timeout_at(now + alone, pending.join_next()).await
            {
                if let Ok(response) = result {
                    lock(&self.silent).responded(&from);
                    if !TRY_NEXT.contains(&(response[3] & 0xf)) {
                        return Some(response);
                    }
                    has_responded |= from == server;
                    failure = response;
                }
                if from == server && !is_last {
                    break;
                }
            }
            if !has_responded {
                tracing::debug!(server = %address, "a name server did not respond");
                lock(&self.silent).missed(&server, now);
            }
        }
        Some(failure)
    }
}

/// Sends a query from a new socket, and returns a response that has the query's id.
async fn exchange(
    server: SocketAddr,
    namespace: Option<&str>,
    query: &[u8],
    transport: Transport,
) -> io::Result<Vec<u8>> {
    let response = match transport {
        Transport::Tcp => {
            let socket = open_in(namespace, || match server {
                SocketAddr::V4(_) => TcpSocket::new_v4(),
                SocketAddr::V6(_) => TcpSocket::new_v6(),
            })?;
            let mut stream = socket.connect(server).await?;
            write_frame(&mut stream, query).await?;
            read_frame(&mut stream).await?
        }
        Transport::Udp => {
            let any = match server {
                SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
                SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
            };
            let socket = open_in(namespace, || std::net::UdpSocket::bind((any, 0)))?;
            socket.set_nonblocking(true)?;
            let socket = UdpSocket::from_std(socket)?;
            socket.connect(server).await?;
            socket.send(query).await?;
            let mut buffer = vec![0; usize::from(u16::MAX)];
            let length = socket.recv(&mut buffer).await?;
            buffer.truncate(length);
            buffer
        }
    };
    match response.len() >= HEADER_BYTES && response[..2] == query[..2] {
        true => Ok(response),
        false => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn open_in<T>(namespace: Option<&str>, open: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    match namespace {
        Some(path) => space::visit(&File::open(path)?, open),
        None => open(),
    }
}

async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_frame(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes(), message].concat())
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
    const QUERY: &[u8] = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x01\0\x01";

    fn response(code: u8) -> Vec<u8> {
        [&QUERY[..2], &[0x81, code], &QUERY[4..]].concat()
    }

    /// A name server that responds once with this code.
    async fn server(transport: Transport, code: u8) -> SocketAddr {
        if transport == Transport::Udp {
            let socket = UdpSocket::bind((HOST, 0)).await.unwrap();
            let address = socket.local_addr().unwrap();
            tokio::spawn(async move {
                let (_, client) = socket.recv_from(&mut [0; 64]).await.unwrap();
                socket.send_to(&response(code), client).await.unwrap();
            });
            return address;
        }
        let listener = TcpListener::bind((HOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_eq!(read_frame(&mut stream).await.unwrap(), QUERY);
            write_frame(&mut stream, &response(code)).await.unwrap();
        });
        address
    }

    async fn ask(client: Ipv4Addr, servers: Vec<SocketAddr>, by: Transport) -> io::Result<Vec<u8>> {
        let relay = Relay {
            names: None,
            silent: Mutex::default(),
            clients: Subnet::around(client, 24),
            servers: Box::new(move || servers.clone()),
        };
        let forwarder = Forwarder::spawn(HOST, relay).unwrap();
        let port = match by {
            Transport::Tcp => forwarder.tcp_port,
            Transport::Udp => forwarder.udp_port,
        };
        exchange((HOST, port).into(), None, QUERY, by).await
    }

    #[tokio::test]
    async fn a_refused_query_goes_to_the_next_server() {
        for by in Transport::ALL {
            let (refused, no_name) = (5, 3);
            let servers = vec![server(by, refused).await, server(by, no_name).await];
            assert_eq!(ask(HOST, servers, by).await.unwrap(), response(no_name));
            assert_eq!(ask(HOST, Vec::new(), by).await.unwrap(), response(SERVFAIL));
        }
    }

    #[tokio::test]
    async fn a_client_outside_the_bridge_is_not_served() {
        let bridge = Ipv4Addr::new(10, 9, 0, 2);
        assert!(ask(bridge, Vec::new(), Transport::Tcp).await.is_err());
    }
}
