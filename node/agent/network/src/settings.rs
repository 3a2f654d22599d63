//! The networks that an agent creates for tasks.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// An agent's network settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networking {
    /// The name by which tasks request the agent's bridge.
    pub bridge: NetworkName,
    /// The address pool for the bridge.
    pub subnet: Subnet,
    /// The directory with CNI configurations. Without it, there are no CNI networks.
    pub configs: Option<PathBuf>,
    /// The directories with CNI plugins.
    pub plugins: Folders,
    /// Where the tunnels of private networks listen.
    pub wireguard_port: TunnelPort,
}

/// A UDP port. With 0, the agent chooses a free one and keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TunnelPort(pub u16);

impl Default for TunnelPort {
    fn default() -> TunnelPort {
        TunnelPort(shoal_wireguard::DEFAULT_PORT)
    }
}

/// The name by which tasks request a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkName(pub String);

/// Source: Marathon, `mesos_bridge_name`.
impl Default for NetworkName {
    fn default() -> NetworkName {
        NetworkName("mesos-bridge".to_owned())
    }
}

/// An IPv4 subnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    pub first: Ipv4Addr,
    /// The prefix length, 8 to 29.
    prefix: u8,
}

/// The half of the private range 172.31.0.0/16 from which no cloud assigns addresses by default.
impl Default for Subnet {
    fn default() -> Subnet {
        Subnet {
            first: Ipv4Addr::new(172, 31, 128, 0),
            prefix: 17,
        }
    }
}

impl Subnet {
    /// The subnet with this prefix length that contains `address`.
    pub fn around(address: Ipv4Addr, prefix: u8) -> Subnet {
        let first = Ipv4Addr::from(address.to_bits() & Subnet::mask(prefix));
        Subnet { first, prefix }
    }

    /// The pool to use if the host's routes cover the default one. Docker's pools include the
    /// default, but not this.
    pub fn fallback(self) -> Option<Subnet> {
        (self == Subnet::default()).then(|| Subnet::around(Ipv4Addr::new(10, 214, 128, 0), 17))
    }

    /// The netmask for a prefix length.
    pub fn mask(prefix: u8) -> u32 {
        let others = 32 - u32::from(prefix.min(32));
        u32::MAX.checked_shl(others).unwrap_or(0)
    }

    /// The prefix length.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Whether an address is in it.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        Subnet::around(address, self.prefix) == self
    }

    /// Whether the two subnets share an address.
    pub fn overlaps(self, other: Subnet) -> bool {
        let common = Subnet::mask(self.prefix.min(other.prefix));
        self.first.to_bits() & common == other.first.to_bits() & common
    }

    /// Splits it into subnets with this prefix length. Yields only itself if it is not larger than
    /// those.
    pub fn parts(self, prefix: u8) -> impl Iterator<Item = Subnet> {
        let prefix = prefix.max(self.prefix);
        let length = 1_u32 << (32 - prefix);
        let first = self.first.to_bits();
        (0..1_u32 << (prefix - self.prefix)).map(move |at| Subnet {
            first: Ipv4Addr::from(first + at * length),
            prefix,
        })
    }

    /// The host address at this offset. `None` for the network and broadcast addresses, and beyond.
    pub fn address(self, place: u32) -> Option<Ipv4Addr> {
        let count = 1_u32 << (32 - self.prefix);
        let address = Ipv4Addr::from(self.first.to_bits() + place % count);
        (1..count - 1).contains(&place).then_some(address)
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix)
    }
}

/// A search path: directories in lookup order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folders(pub Vec<PathBuf>);

/// The upstream default for CNI plugins, and Debian's.
impl Default for Folders {
    fn default() -> Folders {
        Folders(vec!["/opt/cni/bin".into(), "/usr/lib/cni".into()])
    }
}
