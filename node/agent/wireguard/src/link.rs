//! The network device with its MTU, address and routes.

use std::io;
use std::net::SocketAddr;

use rustix::net::sockopt;
use shoal_netlink::route::{Address, Netlink, Route};
use socket2::{Domain, Socket, Type};

use crate::config::{Config, Subnet};
use crate::limits;
use crate::namespace::Namespace;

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
        let link = match netlink.link(name) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => return Ok(None),
            link => link?,
        };
        let kind = match link.kind.as_str() {
            "wireguard" => Kind::Kernel,
            "tun" => Kind::Tun,
            _ => return Err(io::Error::other("a device of another type has this name")),
        };
        Ok(Some(Self::new(link.index, kind)))
    }

    /// Returns false if the kernel has no WireGuard. The kernel loads the module by itself.
    /// The device's UDP socket belongs to the namespace that sends the request.
    pub fn create_in_kernel(namespace: &Namespace, name: &str) -> io::Result<bool> {
        match Netlink::open()?.add_wireguard(name, namespace.file()) {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Brings the device up with the configured address and routes.
    pub fn configure(&mut self, netlink: &Netlink, config: &Config, mtu: u32) -> io::Result<()> {
        netlink.set_up(self.index, Some(mtu))?;
        netlink.add_address(&Address::new(self.index, config.address.into(), 32))?;
        for subnet in &config.routes {
            netlink.add_route(&Route {
                source: Some(config.address.into()),
                protocol: PROTOCOL,
                ..Route::new(self.index, subnet.address.into(), subnet.prefix as u8)
            })?;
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
        for route in netlink.routes(self.index)? {
            let subnet = Subnet::new(route.destination, route.prefix);
            let is_wanted =
                config.routes.contains(&subnet) && route.source == Some(config.address.into());
            if route.protocol == PROTOCOL && !is_wanted {
                netlink.delete_route(&route)?;
            }
        }
        for address in netlink.addresses(self.index)? {
            if address.local.to_bits() != config.address {
                netlink.delete_address(&address)?;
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
        namespace => namespace?.enter(Netlink::open)?,
    };
    if Link::find(&netlink, &config.interface)?.is_some() {
        netlink.delete_link(&config.interface)?;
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
