//! The address of a libprocess actor, and the rule that says which addresses a node may dial.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use crate::libprocess::limits;

/// `name@ip:port`. The name is safe to use in a request line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pid {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
}

impl Pid {
    /// Parses a pid. Host names are refused, because the dial-back rule is about addresses.
    pub(crate) fn parse(text: &str) -> Option<Pid> {
        let (name, address) = text.split_once('@')?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.()".contains(&byte);
        let is_name = (1..=limits::NAME_BYTES).contains(&name.len())
            && name.bytes().all(is_allowed)
            && !name.starts_with('.');
        let address: SocketAddr = address.parse().ok()?;
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        is_name.then(|| Pid {
            name: name.to_owned(),
            address,
        })
    }
}

impl fmt::Display for Pid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.address)
    }
}

/// A driver. A pid is only a header, so the same pid from another address is another driver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Peer {
    /// The address that its requests come from, in canonical form.
    pub(crate) source: IpAddr,
    pub(crate) pid: Pid,
}

impl Peer {
    /// Whether the pid is at the source address, or in one of `networks`.
    ///
    /// All loopback addresses count as one: the kernel picks the source address, and a local caller can reach them all.
    pub(crate) fn may_be_dialled(&self, networks: &[IpNet]) -> bool {
        let target = self.pid.address.ip();
        if target.is_unspecified() || target.is_multicast() || self.pid.address.port() == 0 {
            return false;
        }
        target == self.source
            || (target.is_loopback() && self.source.is_loopback())
            || networks.iter().any(|network| network.contains(&target))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_has_a_plain_name_and_an_ip_address() {
        for text in ["scheduler-1f_a.b@192.0.2.1:1", "executor(1)@[::1]:5051"] {
            assert_eq!(Pid::parse(text).unwrap().to_string(), text);
        }
        let long = format!("{}@192.0.2.1:1", "a".repeat(limits::NAME_BYTES + 1));
        let names = ["", "..", "a/b", "a b", "a?b", "a\r\nb", "a%2f"];
        let bad = names.map(|name| format!("{name}@192.0.2.1:1"));
        let others = ["a", "a@example.org:1", "a@192.0.2.1", &long];
        for text in bad.iter().map(String::as_str).chain(others) {
            assert_eq!(Pid::parse(text), None, "{text}");
        }
    }

    #[test]
    fn only_the_source_and_listed_networks_are_dialled() {
        let networks = ["198.51.100.0/25".parse().unwrap()];
        for (source, target, expected) in [
            ("192.0.2.1", "192.0.2.1:9", true),
            ("192.0.2.1", "[::ffff:192.0.2.1]:9", true),
            ("127.0.0.1", "127.0.0.2:9", true),
            ("192.0.2.1", "198.51.100.127:9", true),
            ("192.0.2.1", "198.51.100.128:9", false),
            ("192.0.2.1", "192.0.2.2:9", false),
            ("192.0.2.1", "127.0.0.1:9", false),
            ("192.0.2.1", "[::ffff:127.0.0.1]:9", false),
            ("127.0.0.1", "192.0.2.1:9", false),
            ("127.0.0.1", "0.0.0.0:9", false),
            ("192.0.2.1", "192.0.2.1:0", false),
        ] {
            let peer = Peer {
                source: source.parse().unwrap(),
                pid: Pid::parse(&format!("a@{target}")).unwrap(),
            };
            assert_eq!(
                peer.may_be_dialled(&networks),
                expected,
                "{source} {target}"
            );
        }
    }
}
