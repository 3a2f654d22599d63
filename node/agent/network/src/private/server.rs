//! The part of private networks that runs in the data plane process: the DNS server and the tunnel.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::PoisonError;

use shoal_wireguard::{Descriptors, WireGuard};
use tokio::sync::watch;

use super::protocol::{Config, Status};
use super::{dial, dns};
use crate::forwarder::Forwarder;
use crate::resolver::DNS_PORT;
use crate::space;

/// The DNS server and the WireGuard tunnel of one agent's router.
#[derive(Default)]
pub struct Server {
    config: watch::Sender<Config>,
    dns: Option<(Forwarder, Descriptors)>,
    error: String,
    wireguard: WireGuard,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.status().fmt(f)
    }
}

impl Server {
    /// Applies the configuration, as far as possible. It is idempotent.
    pub fn apply(&mut self, config: &Config, inherited: &mut Descriptors) {
        let old = self.config.send_replace(config.clone());
        if old.inode != 0 && old.inode != config.inode {
            self.dns = None;
            self.wireguard.apply(None);
            *dial::ROUTER.write().unwrap_or_else(PoisonError::into_inner) = None;
        }
        if let Some(router) = &mut *dial::ROUTER.write().unwrap_or_else(PoisonError::into_inner) {
            (router.range, router.is_detached) = (dns::range(config), config.is_detached);
        }
        self.error.clear();
        if self.dns.is_none()
            && config.inode != 0
            && let Err(error) = self.start(config, inherited)
        {
            self.error = format!(
                "cannot start the DNS server in {}: {error}",
                config.namespace
            );
        }
        self.wireguard
            .take_over(config.wireguard.as_ref(), std::mem::take(inherited));
    }

    fn start(&mut self, config: &Config, inherited: &mut Descriptors) -> io::Result<()> {
        let router = File::open(&config.namespace)?;
        let address = (Ipv4Addr::from(config.gateway), DNS_PORT);
        let [udp_key, tcp_key] = ["udp", "tcp"].map(|kind| format!("dns {kind} {}", config.inode));
        let (udp, tcp) = match (inherited.remove(&udp_key), inherited.remove(&tcp_key)) {
            (Some(udp), Some(tcp)) => (udp.into(), tcp.into()),
            _ => space::visit(&router, || {
                Ok((UdpSocket::bind(address)?, TcpListener::bind(address)?))
            })?,
        };
        let copies = [
            (udp_key, udp.try_clone()?.into()),
            (tcp_key, tcp.try_clone()?.into()),
        ];
        let (range, current) = (dns::range(config), self.config.subscribe());
        let forwarder = Forwarder::with_names(udp, tcp, range, move |from, query, transport| {
            dns::answer(&current.borrow(), from, query, transport)
        })?;
        self.dns = Some((forwarder, copies.into()));
        *dial::ROUTER.write().unwrap_or_else(PoisonError::into_inner) = Some(dial::Entrance {
            range,
            namespace: router,
            is_detached: config.is_detached,
        });
        Ok(())
    }

    /// Whether the last [`Server::apply`] failed. The tunnel retries by itself.
    pub fn has_failed(&self) -> bool {
        !self.error.is_empty()
    }

    /// The current state.
    pub fn status(&self) -> Status {
        Status {
            revision: self.config.borrow().revision,
            error: self.error.clone(),
            wireguard: self.wireguard.status(),
        }
    }

    /// Stops serving, and leaves the tunnel's device and the DNS sockets to a successor.
    pub fn hand_over(&mut self) -> Descriptors {
        let mut descriptors = self.wireguard.hand_over();
        descriptors.extend(self.dns.take().into_iter().flat_map(|(_, sockets)| sockets));
        descriptors
    }

    /// Whether the successor still needs the tunnel's old sessions.
    pub fn is_draining(&self) -> bool {
        self.wireguard.is_draining()
    }
}
