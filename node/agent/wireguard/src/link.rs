//! The network device with its MTU, address and routes. *Source*: rtnetlink(7).

use std::io;
use std::net::SocketAddr;

use rustix::net::sockopt;
use socket2::{Domain, Socket, Type};

use crate::config::{Config, Subnet};
use crate::limits;
use crate::namespace::Namespace;
use crate::netlink::{Netlink, attribute, fixed, nested, string, value};

const INET: u8 = libc::AF_INET as u8;
/// The sizes of `ifinfomsg`, `ifaddrmsg` and `rtmsg`.
const LINK_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 8;
const ROUTE_BYTES: usize = 12;
/// An unassigned routing protocol number, which marks the routes of this module.
const PROTOCOL: u8 = 83;
/// The difference between the MTUs of a route and its tunnel: the IPv6, UDP and WireGuard headers.
const OVERHEAD_BYTES: u32 = 80;
const ETHERNET_MTU: u32 = 1500;

/// An existing device.
pub struct Link {
    pub index: u32,
    pub kind: Kind,
    /// The address and the routes that the last [`Link::prune`] kept.
    pruned: Option<(u32, Vec<Subnet>)>,
}

/// The driver of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Kernel,
    Tun,
}

impl Link {
    pub fn new(index: u32, kind: Kind) -> Self {
        Self {
            index,
            kind,
            pruned: None,
        }
    }

    pub fn find(netlink: &Netlink, name: &str) -> io::Result<Option<Self>> {
        let body = [link_header(0, 0), string(libc::IFLA_IFNAME, name)].concat();
        let link = match netlink.request(libc::RTM_GETLINK, 0, &body) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => return Ok(None),
            response => response?.concat(),
        };
        let info = value(&link[LINK_BYTES..], libc::IFLA_LINKINFO);
        let kind = match info.and_then(|it| value(it, libc::IFLA_INFO_KIND)) {
            Some(b"wireguard\0") => Kind::Kernel,
            Some(b"tun\0") => Kind::Tun,
            _ => return Err(io::Error::other("a device of another type has this name")),
        };
        let index = u32::from_ne_bytes([link[4], link[5], link[6], link[7]]);
        Ok(Some(Self::new(index, kind)))
    }

    /// Returns false if the kernel has no WireGuard. The kernel loads the module by itself.
    /// The device's UDP socket belongs to the namespace that sends the request.
    pub fn create_in_kernel(namespace: &Namespace, name: &str) -> io::Result<bool> {
        let info = nested(
            libc::IFLA_LINKINFO,
            &[string(libc::IFLA_INFO_KIND, "wireguard")],
        );
        let mut body = vec![link_header(0, 0), string(libc::IFLA_IFNAME, name), info];
        let target = namespace.descriptor();
        body.extend(target.map(|it| attribute(libc::IFLA_NET_NS_FD, &it.to_ne_bytes())));
        let netlink = Netlink::route()?;
        let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
        match netlink.request(libc::RTM_NEWLINK, flags, &body.concat()) {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            created => created.map(|_| true),
        }
    }

    /// Brings the device up with the configured address and routes.
    pub fn configure(&mut self, netlink: &Netlink, config: &Config, mtu: u32) -> io::Result<()> {
        let (index, address) = (self.index.to_ne_bytes(), config.address.to_be_bytes());
        let up = link_header(self.index, libc::IFF_UP as u32);
        let mtu = attribute(libc::IFLA_MTU, &mtu.to_ne_bytes());
        netlink.request(libc::RTM_SETLINK, 0, &[up, mtu].concat())?;
        let header = [[INET, 32, 0, libc::RT_SCOPE_UNIVERSE], index].concat();
        create(
            netlink,
            libc::RTM_NEWADDR,
            &[header, attribute(libc::IFA_LOCAL, &address)],
        )?;
        for subnet in &config.routes {
            let class = [
                libc::RT_TABLE_MAIN,
                PROTOCOL,
                libc::RT_SCOPE_LINK,
                libc::RTN_UNICAST,
            ];
            let route = [
                [[INET, subnet.prefix as u8, 0, 0], class, [0; 4]].concat(),
                attribute(libc::RTA_DST, &subnet.address.to_be_bytes()),
                attribute(libc::RTA_OIF, &index),
                attribute(libc::RTA_PREFSRC, &address),
            ];
            create(netlink, libc::RTM_NEWROUTE, &route)?;
        }
        let kept = Some((config.address, config.routes.clone()));
        if self.pruned != kept {
            self.prune(netlink, config)?;
            self.pruned = kept;
        }
        Ok(())
    }

    /// Deletes the routes and the addresses of earlier configurations.
    fn prune(&self, netlink: &Netlink, config: &Config) -> io::Result<()> {
        let (index, address) = (self.index.to_ne_bytes(), config.address.to_be_bytes());
        let dump = |kind| netlink.request(kind, libc::NLM_F_DUMP, &[INET, 0, 0, 0]);
        for route in dump(libc::RTM_GETROUTE)? {
            let field = |kind| fixed::<4>(&route[ROUTE_BYTES..], kind).unwrap_or_default();
            let (prefix, protocol) = (route[1], route[5]);
            let subnet = Subnet::new(field(libc::RTA_DST).into(), prefix);
            let is_own = protocol == PROTOCOL && field(libc::RTA_OIF) == index;
            if is_own && !(config.routes.contains(&subnet) && field(libc::RTA_PREFSRC) == address) {
                netlink.request(libc::RTM_DELROUTE, 0, &route)?;
            }
        }
        for entry in dump(libc::RTM_GETADDR)? {
            let (header, fields) = entry.split_at(ADDRESS_BYTES);
            if header.ends_with(&index) && fixed(fields, libc::IFA_LOCAL) != Some(address) {
                netlink.request(libc::RTM_DELADDR, 0, &entry)?;
            }
        }
        Ok(())
    }
}

/// Deletes a device with its routes, if it exists.
///
/// # Errors
/// It is neither a WireGuard nor a TUN device, or the process lacks `CAP_NET_ADMIN`.
pub fn remove(config: &Config) -> io::Result<()> {
    let netlink = match Namespace::open(&config.namespace) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        namespace => Netlink::open(&namespace?, None)?,
    };
    if let Some(link) = Link::find(&netlink, &config.interface)? {
        netlink.request(libc::RTM_DELLINK, 0, &link_header(link.index, 0))?;
    }
    Ok(())
}

/// The tunnel MTU that fits the routes to all endpoints, at most 1420. It sends no packet.
pub fn mtu_towards(endpoints: impl IntoIterator<Item = SocketAddr>) -> u32 {
    let routes = endpoints.into_iter().filter_map(|endpoint| {
        let socket = Socket::new(Domain::for_address(endpoint), Type::DGRAM, None).ok()?;
        socket.connect(&endpoint.into()).ok()?;
        match endpoint {
            SocketAddr::V4(_) => sockopt::ip_mtu(&socket).ok(),
            SocketAddr::V6(_) => sockopt::ipv6_mtu(&socket).ok(),
        }
    });
    let smallest = routes.fold(ETHERNET_MTU, u32::min);
    smallest.saturating_sub(OVERHEAD_BYTES).max(limits::MTU_MIN)
}

/// An `ifinfomsg` that sets `flags`.
fn link_header(index: u32, flags: u32) -> Vec<u8> {
    [0, index, flags, flags].map(u32::to_ne_bytes).concat()
}

/// Creates an object unless an equal one exists. It never replaces another program's route.
fn create(netlink: &Netlink, kind: u16, parts: &[Vec<u8>]) -> io::Result<()> {
    match netlink.request(kind, libc::NLM_F_CREATE, &parts.concat()) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.map(drop),
    }
}
