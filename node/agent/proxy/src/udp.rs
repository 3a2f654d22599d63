//! Forwards the datagrams of a published UDP port.
//!
//! Each client has a *flow*: a socket that is connected to one instance, so that replies find their client. Nothing is
//! queued here. A datagram that does not fit a socket's buffer is dropped.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery};
use rustix::net::{RecvFlags, SendFlags, recvfrom, sendto};
use shoal_api::HostPort;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::limits;
use crate::metrics::Event;
use crate::pool::Pool;

/// A client's address, and the local address to which it sends if the port has several.
type Client = (SocketAddr, Option<IpAddr>);

/// One published UDP port.
#[derive(Debug)]
pub struct Forwarder {
    front: Arc<Front>,
    pool: Arc<Pool>,
    slots: Arc<Semaphore>,
    flows: BTreeMap<Client, Flow>,
}

impl Forwarder {
    /// Takes a bound, non-blocking socket. Each flow uses one of the `slots`.
    pub fn new(
        socket: std::net::UdpSocket,
        pool: Arc<Pool>,
        slots: Arc<Semaphore>,
    ) -> io::Result<Forwarder> {
        Ok(Forwarder {
            front: Arc::new(Front::new(socket)?),
            pool,
            slots,
            flows: BTreeMap::new(),
        })
    }

    /// Forwards until it is dropped.
    pub async fn run(mut self) {
        let mut buffer = vec![0; limits::PROXY_DATAGRAM_BYTES];
        let mut sweeps = interval(limits::PROXY_FLOW_SWEEP);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                received = self.front.receive(&mut buffer) => match received {
                    Ok(meta) => self.forward_all(&meta, &buffer[..meta.len]).await,
                    Err(error) => {
                        tracing::debug!(%error, "cannot receive on a published port");
                        sleep(limits::ACCEPT_PAUSE).await;
                    }
                },
                _ = sweeps.tick(), if !self.flows.is_empty() => self.sweep(),
            }
        }
    }

    /// The kernel may deliver several datagrams of equal length together.
    async fn forward_all(&mut self, meta: &RecvMeta, bytes: &[u8]) {
        let empty = bytes.is_empty().then_some(bytes);
        for datagram in bytes.chunks(meta.stride.max(1)).chain(empty) {
            count(self.forward((meta.addr, meta.dst_ip), datagram).await);
        }
    }

    async fn forward(&mut self, client: Client, datagram: &[u8]) -> Option<()> {
        if self.flows.get(&client).is_none_or(Flow::has_failed) {
            self.flows.remove(&client);
            let flow = self.open(client).await?;
            self.flows.insert(client, flow);
        }
        let back = &self.flows[&client].back;
        *back.active() = Instant::now();
        // tokio's `try_send` fails on a socket that its reactor has not polled yet.
        let sent = sendto(&back.socket, datagram, SendFlags::empty(), &back.address)
            .map_err(io::Error::from);
        if sent.as_ref().is_err_and(is_fatal) {
            self.pool.suspend(back.instance.clone());
            self.flows.remove(&client);
        }
        sent.ok().map(drop)
    }

    async fn open(&mut self, client: Client) -> Option<Flow> {
        let (instance, address) = self.pool.resolve_next().await?;
        if self.flows.len() >= limits::PROXY_FLOWS_PER_PORT || self.slots.available_permits() == 0 {
            self.evict();
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned().ok()?;
        let socket = socket_towards(address).ok()?;
        let back = Arc::new(Back {
            socket: UdpSocket::from_std(socket).ok()?,
            instance,
            address,
            active: Mutex::new(Instant::now()),
        });
        let replies =
            Arc::clone(&back).reply(Arc::clone(&self.front), client, Arc::clone(&self.pool));
        Some(Flow {
            back,
            replies: tokio::spawn(replies),
            _slot: slot,
        })
    }

    /// Forgets the least recently active eighth. A DNS client opens a flow for each query, so a full table is normal.
    fn evict(&mut self) {
        let mut all: Vec<_> = self
            .flows
            .iter()
            .map(|(client, it)| (*it.back.active(), *client))
            .collect();
        all.sort_unstable();
        for (_, client) in &all[..all.len().div_ceil(8)] {
            self.flows.remove(client);
        }
    }

    fn sweep(&mut self) {
        let instances = self.pool.usable();
        self.flows.retain(|_, it| {
            it.back.active().elapsed() < limits::PROXY_FLOW_IDLE
                && instances.contains(&it.back.instance)
        });
    }
}

/// In `shoal dev`, an instance at 127.0.0.2 that listens on all addresses replies from 127.0.0.1. A connected socket
/// would drop those replies.
fn socket_towards(instance: SocketAddr) -> io::Result<std::net::UdpSocket> {
    if !matches!(instance.ip(), IpAddr::V4(ip) if ip.is_loopback() && ip != Ipv4Addr::LOCALHOST) {
        return shoal_network::private::udp_socket(instance);
    }
    let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_nonblocking(true).map(|()| socket)
}

fn count(sent: Option<()>) {
    sent.map_or(Event::DatagramDropped, |()| Event::DatagramForwarded)
        .count();
}

/// Whether an error means that the instance is unreachable.
fn is_fatal(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::WouldBlock && !quinn_udp::is_msg_size_err(error)
}

#[derive(Debug)]
struct Flow {
    back: Arc<Back>,
    replies: JoinHandle<()>,
    _slot: OwnedSemaphorePermit,
}

impl Flow {
    fn has_failed(&self) -> bool {
        self.replies.is_finished()
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.replies.abort();
    }
}

/// The socket of a flow towards its instance.
#[derive(Debug)]
struct Back {
    socket: UdpSocket,
    instance: HostPort,
    address: SocketAddr,
    /// The time of the last datagram in either direction.
    active: Mutex<Instant>,
}

impl Back {
    fn active(&self) -> MutexGuard<'_, Instant> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forwards replies until the instance is unreachable.
    async fn reply(self: Arc<Self>, front: Arc<Front>, client: Client, pool: Arc<Pool>) {
        thread_local! {
            static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; limits::PROXY_DATAGRAM_BYTES]);
        }
        let forward = || {
            BUFFER.with_borrow_mut(|buffer| {
                let (length, _, from) =
                    recvfrom(&self.socket, &mut buffer[..], RecvFlags::empty())?;
                let from = from.and_then(|it| SocketAddr::try_from(it).ok());
                if from.is_none_or(|it| it.port() != self.address.port()) {
                    return Ok(());
                }
                *self.active() = Instant::now();
                count(front.send(client, &buffer[..length]).ok());
                Ok(())
            })
        };
        let interest = Interest::READABLE | Interest::ERROR;
        while !self
            .socket
            .async_io(interest, forward)
            .await
            .is_err_and(|it| is_fatal(&it))
        {}
        pool.suspend(self.instance.clone());
    }
}

/// The published socket.
#[derive(Debug)]
struct Front {
    socket: UdpSocket,
    /// On a wildcard address, it sends each reply from the address that the client used.
    wildcard: Option<UdpSocketState>,
}

impl Front {
    fn new(socket: std::net::UdpSocket) -> io::Result<Front> {
        let mut wildcard = None;
        if socket.local_addr()?.ip().is_unspecified() {
            wildcard = Some(UdpSocketState::new((&socket).into())?);
            // The library forbids fragmentation, which large replies need.
            sockopt::set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::WANT)?;
        }
        let socket = UdpSocket::from_std(socket)?;
        Ok(Front { socket, wildcard })
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<RecvMeta> {
        let socket = &self.socket;
        let receive = || {
            let mut meta = RecvMeta::default();
            if let Some(state) = &self.wildcard {
                state.recv(
                    socket.into(),
                    &mut [IoSliceMut::new(buffer)],
                    std::slice::from_mut(&mut meta),
                )?;
            } else {
                (meta.len, meta.addr) = socket.try_recv_from(buffer)?;
                meta.stride = meta.len;
            }
            Ok(meta)
        };
        self.socket.async_io(Interest::READABLE, receive).await
    }

    fn send(&self, (destination, src_ip): Client, contents: &[u8]) -> io::Result<()> {
        let socket = &self.socket;
        let Some(state) = &self.wildcard else {
            return Ok(sendto(socket, contents, SendFlags::empty(), &destination).map(drop)?);
        };
        let transmit = Transmit {
            destination,
            ecn: None,
            contents,
            segment_size: None,
            src_ip,
        };
        state.try_send(socket.into(), &transmit)
    }
}
