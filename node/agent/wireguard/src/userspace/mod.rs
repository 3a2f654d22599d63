//! WireGuard in user space: boringtun between a TUN device and a UDP socket.

mod forwarder;
mod peers;
mod relay;
mod transport;
mod tun;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use self::forwarder::Forwarder;
use self::peers::Peers;
use self::relay::Predecessor;
use self::transport::Transport;
use crate::backend::{Backend, Descriptors, Observed, Settings};
use crate::config::Identity;
use crate::key::Key;
use crate::worker::{Worker, lock};

/// The names of the descriptors in a handover. They must stay the same across releases.
const TUN: &str = "wireguard tun";
const UDP: &str = "wireguard udp";
const RELAY: &str = "wireguard relay";

/// A persistent TUN device. While a process holds it, another one can only inherit it.
pub struct Userspace {
    running: Option<Running>,
    tun: Arc<File>,
    inherited: Descriptors,
}

struct Running {
    forwarder: Option<Worker>,
    identity: Identity,
    transport: Arc<Transport>,
    peers: Arc<Mutex<Peers>>,
}

impl Userspace {
    pub fn open(name: &str, mut inherited: Descriptors) -> io::Result<Self> {
        let tun = match inherited.remove(TUN) {
            Some(tun) => File::from(tun),
            None => tun::open(name)?,
        };
        Ok(Self {
            running: None,
            tun: Arc::new(tun),
            inherited,
        })
    }

    fn table(&self) -> io::Result<MutexGuard<'_, Peers>> {
        let running = self.running.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        Ok(lock(&running.peers))
    }
}

impl Backend for Userspace {
    fn listen(&mut self, identity: Identity) -> io::Result<()> {
        let mut inherited = std::mem::take(&mut self.inherited);
        let transport = match &self.running {
            Some(it)
                if it.identity == identity
                    && it.forwarder.as_ref().is_none_or(Worker::is_running) =>
            {
                return Ok(());
            }
            Some(it) if it.identity.port == identity.port => it.transport.clone(),
            Some(_) | None => Arc::new(
                match inherited.remove(&format!("{UDP} {}", identity.port)) {
                    Some(socket) => Transport::adopt(socket.into())?,
                    None => Transport::bind(identity.port)?,
                },
            ),
        };
        let mut peers = Peers::new(identity.key, transport.clone());
        peers.predecessor = inherited.remove(RELAY).map(Predecessor::new);
        self.running = Some(Running {
            forwarder: None,
            identity,
            transport,
            peers: Arc::new(Mutex::new(peers)),
        });
        Ok(())
    }

    fn forward(&mut self) -> io::Result<()> {
        if let Some(it) = self.running.as_mut().filter(|it| it.forwarder.is_none()) {
            let forwarder =
                Forwarder::new(self.tun.clone(), it.transport.clone(), it.peers.clone());
            it.forwarder = Some(Worker::spawn("wg-forward", |stop| forwarder.run(&stop))?);
        }
        Ok(())
    }

    fn hand_over(&mut self) -> io::Result<(Option<Worker>, Descriptors)> {
        let running = self.running.take().ok_or(io::ErrorKind::NotConnected)?;
        // The forwarder exits when the device is deleted.
        let forwarder = running.forwarder.filter(Worker::is_running);
        drop(forwarder.ok_or(io::ErrorKind::NotConnected)?);
        lock(&running.peers).predecessor = None;
        let (worker, relay) = relay::serve(self.tun.clone(), running.peers)?;
        let udp = running.transport.socket.try_clone()?;
        let descriptors = Descriptors::from([
            (RELAY.to_owned(), relay),
            (TUN.to_owned(), self.tun.try_clone()?.into()),
            (format!("{UDP} {}", running.identity.port), udp.into()),
        ]);
        Ok((Some(worker), descriptors))
    }

    fn peers(&self) -> io::Result<BTreeMap<Key, Observed>> {
        Ok(self.table()?.observe())
    }

    fn set(&self, key: &Key, settings: Settings<'_>) -> io::Result<()> {
        self.table().map(|mut it| it.set(key, settings))
    }

    fn remove(&self, key: &Key) -> io::Result<()> {
        self.table().map(|mut it| it.remove(key))
    }

    fn dropped_packets(&self) -> u64 {
        self.running.as_ref().map_or(0, |it| it.transport.dropped())
    }
}
