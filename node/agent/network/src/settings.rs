//! The networks that an agent creates for tasks.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// What an agent is told of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networking {
    /// What tasks call the agent's own bridge.
    pub bridge: NetworkName,
    /// Where it has its addresses from.
    pub subnet: Subnet,
    /// Where the configurations of others are; there are no others without.
    pub configs: Option<PathBuf>,
    /// Where the plugins are that make these.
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

/// What tasks call a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkName(pub String);

/// Source: Marathon, `mesos_bridge_name`.
impl Default for NetworkName {
    fn default() -> NetworkName {
        NetworkName("mesos-bridge".to_owned())
    }
}

/// Addresses that begin alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    pub first: Ipv4Addr,
    /// So many bits are the same, 8 to 29.
    prefix: u8,
}

/// Half of a range for private use, the one in which no cloud puts machines by itself.
impl Default for Subnet {
    fn default() -> Subnet {
        Subnet {
            first: Ipv4Addr::new(172, 31, 128, 0),
            prefix: 17,
        }
    }
}

impl Subnet {
    /// The one with that address in it.
    pub fn around(address: Ipv4Addr, prefix: u8) -> Subnet {
        let first = Ipv4Addr::from(address.to_bits() & Subnet::mask(prefix));
        Subnet { first, prefix }
    }

    /// What replaces the default where the host's routes cover it. Docker's pools include the default, but not this.
    pub fn fallback(self) -> Option<Subnet> {
        (self == Subnet::default()).then(|| Subnet::around(Ipv4Addr::new(10, 214, 128, 0), 17))
    }

    /// The bits that are the same, if there are so many.
    pub fn mask(prefix: u8) -> u32 {
        let others = 32 - u32::from(prefix.min(32));
        u32::MAX.checked_shl(others).unwrap_or(0)
    }

    /// How many bits are the same.
    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Whether an address is in it.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        Subnet::around(address, self.prefix) == self
    }

    /// Whether one has an address of the other.
    pub fn overlaps(self, other: Subnet) -> bool {
        let common = Subnet::mask(self.prefix.min(other.prefix));
        self.first.to_bits() & common == other.first.to_bits() & common
    }

    /// Its parts that are so long, or itself if it is no longer.
    pub fn parts(self, prefix: u8) -> impl Iterator<Item = Subnet> {
        let prefix = prefix.max(self.prefix);
        let length = 1_u32 << (32 - prefix);
        let first = self.first.to_bits();
        (0..1_u32 << (prefix - self.prefix)).map(move |at| Subnet {
            first: Ipv4Addr::from(first + at * length),
            prefix,
        })
    }

    /// The address of that place, if a machine can have it: neither the first nor the last.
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

/// Folders in the order in which they are looked through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folders(pub Vec<PathBuf>);

/// Where plugins put themselves, and where Debian does.
impl Default for Folders {
    fn default() -> Folders {
        Folders(vec!["/opt/cni/bin".into(), "/usr/lib/cni".into()])
    }
}
