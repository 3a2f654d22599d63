//! The agent's WireGuard key and port, and its peers from the table.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::{fmt, fs, io};

use prost::Message;
use shoal_api::NodeId;
use shoal_site::network::{Peer, Subnet, Table, Tunnel};
use shoal_wireguard as wireguard;

use super::plan::{gateway, subnet_of};
use super::protocol::Config;
use super::rules::TUNNEL;
use crate::settings::TunnelPort;

const FILE: &str = "wireguard.key";

/// It is stored, so that peers accept the agent after a reboot without masters.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct Identity {
    #[prost(bytes = "vec", tag = "1")]
    private_key: Vec<u8>,
    #[prost(uint32, tag = "2")]
    port: u32,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

impl Identity {
    /// Reads the identity, or creates it if it is absent or damaged.
    pub fn load(directory: &Path, port: TunnelPort) -> Result<Identity, String> {
        let file = directory.join(FILE);
        let load = || -> io::Result<Identity> {
            let stored = match fs::read(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Identity::default(),
                bytes => Identity::decode(&bytes?[..]).unwrap_or_default(),
            };
            let mut identity = stored.clone();
            if identity.private_key.len() != 32 {
                identity.private_key = wireguard::generate_key()?.to_vec();
            }
            identity.port = match (port.0, stored.port) {
                (0, 0) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?
                    .local_addr()?
                    .port()
                    .into(),
                (0, chosen) => chosen,
                (configured, _) => configured.into(),
            };
            if identity != stored {
                shoal_disk::atomic_write_private(&file, &identity.encode_to_vec())?;
            }
            Ok(identity)
        };
        load().map_err(|error| format!("cannot use {}: {error}", file.display()))
    }

    /// What peers need to know.
    pub fn tunnel(&self) -> Tunnel {
        let key = self
            .private_key
            .first_chunk()
            .expect("the length was checked");
        Tunnel {
            public_key: wireguard::public_key(key).to_vec(),
            port: self.port,
            boot: 0,
        }
    }

    /// The tunnel of a router; none without peers.
    pub fn config(
        &self,
        table: &Table,
        me: NodeId,
        router: &Config,
        hosts: &BTreeMap<String, IpAddr>,
    ) -> Option<wireguard::Config> {
        let convert = |Subnet { address, prefix }| wireguard::Subnet { address, prefix };
        let endpoint_of = |peer| {
            endpoint(peer, hosts)
                .map(|it| it.to_string())
                .unwrap_or_default()
        };
        let own = table.peer(me)?;
        let others = table.peers.iter().filter(|peer| peer.node != own.node);
        let peers = others.filter_map(|peer| {
            let tunnel = peer.tunnel.as_ref()?;
            Some(wireguard::Peer {
                name: peer.name.clone(),
                public_key: tunnel.public_key.clone(),
                endpoint: endpoint_of(peer),
                allowed_ips: vec![convert(peer.subnet)],
                address: gateway(subnet_of(peer.subnet)).into(),
                boot: tunnel.boot.to_string(),
            })
        });
        let peers: Vec<_> = peers.collect();
        (!peers.is_empty()).then(|| wireguard::Config {
            namespace: router.namespace.clone(),
            interface: TUNNEL.to_owned(),
            private_key: self.private_key.clone(),
            port: self.port,
            endpoint: endpoint_of(own),
            mtu: 0,
            address: router.gateway,
            routes: vec![convert(table.range)],
            peers,
        })
    }
}

/// Where a peer listens. `hosts` holds the addresses of host names.
pub fn endpoint(peer: &Peer, hosts: &BTreeMap<String, IpAddr>) -> Option<SocketAddr> {
    let ip = peer
        .host
        .parse()
        .ok()
        .or_else(|| hosts.get(&peer.host).copied());
    Some((ip?, u16::try_from(peer.tunnel.as_ref()?.port).ok()?).into())
}
