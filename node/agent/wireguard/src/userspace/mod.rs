//! WireGuard in user space: boringtun between a TUN device and a UDP socket.

mod forwarder;
mod peers;
mod transport;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use tun_rs::{DeviceBuilder, SyncDevice};

use self::forwarder::Forwarder;
use self::peers::Peers;
use self::transport::Transport;
use crate::backend::{Backend, Observed};
use crate::config::{Identity, Subnet};
use crate::key::Key;
use crate::worker::{Worker, lock};

/// A persistent TUN device. Only one process at a time can hold it.
pub struct Userspace {
    running: Option<Running>,
    tun: Arc<SyncDevice>,
}

struct Running {
    forwarder: Worker,
    identity: Identity,
    transport: Arc<Transport>,
    peers: Arc<Mutex<Peers>>,
}

impl Userspace {
    pub fn open(name: &str) -> io::Result<Self> {
        let tun = DeviceBuilder::new().name(name).offload(true).build_sync();
        let tun = tun.map_err(|it| io::Error::new(it.kind(), format!("/dev/net/tun: {it}")))?;
        tun.persist()?;
        tun.set_nonblocking(true)?;
        Ok(Self {
            running: None,
            tun: Arc::new(tun),
        })
    }

    fn table(&self) -> io::Result<MutexGuard<'_, Peers>> {
        let running = self.running.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        Ok(lock(&running.peers))
    }
}

impl Backend for Userspace {
    fn listen(&mut self, identity: Identity) -> io::Result<()> {
        let transport = match &self.running {
            Some(it) if it.identity == identity && it.forwarder.is_running() => return Ok(()),
            Some(it) if it.identity.port == identity.port => it.transport.clone(),
            Some(_) | None => Arc::new(Transport::bind(identity.port)?),
        };
        self.running = None;
        let peers = Arc::new(Mutex::new(Peers::new(identity.key, transport.clone())));
        let forwarder = Forwarder::new(self.tun.clone(), transport.clone(), peers.clone());
        let forwarder = Worker::spawn("wg-forward", |stop| forwarder.run(&stop))?;
        self.running = Some(Running {
            forwarder,
            identity,
            transport,
            peers,
        });
        Ok(())
    }

    fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
        Ok(self.table()?.observe())
    }

    fn set(&self, key: &Key, endpoint: Option<SocketAddr>, allowed: &[Subnet]) -> io::Result<()> {
        self.table().map(|mut it| it.set(key, endpoint, allowed))
    }

    fn remove(&self, key: &Key) -> io::Result<()> {
        self.table().map(|mut it| it.remove(key))
    }

    fn dropped_packets(&self) -> u64 {
        self.running.as_ref().map_or(0, |it| it.transport.dropped())
    }
}
