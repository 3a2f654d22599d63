//! The value of `bind`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::{Interfaces, Setting as _};

/// An address or an interface to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bind {
    /// This address. `0.0.0.0` and `::` listen on every address and advertise the detected one.
    Address(IpAddr),
    /// The first IPv4 address of this interface, or else its lowest stable IPv6 address. With a network, only the
    /// addresses in that network count.
    Interface(String, Option<IpNet>),
}

impl Bind {
    /// Parses an IPv4 address, an IPv6 address with or without brackets, `INTERFACE` or `INTERFACE in NETWORK`.
    ///
    /// # Errors
    /// The text is none of these, or other nodes cannot connect to the address.
    pub fn parse(text: &str) -> Result<Bind, String> {
        if let Some((name, network)) = text.split_once(" in ") {
            return match (Bind::parse(name), network.parse::<IpNet>()) {
                (Ok(Bind::Interface(name, _)), Ok(network)) => {
                    Ok(Bind::Interface(name, Some(network.trunc())))
                }
                (_, _) => Err(
                    "write an interface and a network, such as `eth0 in 10.0.0.0/24`".to_owned(),
                ),
            };
        }
        let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let (bare, _zone) = text.split_once('%').unwrap_or((bare.unwrap_or(text), ""));
        if let Ok(address) = bare.parse::<IpAddr>() {
            return match address.to_canonical() {
                IpAddr::V6(address) if address.is_unicast_link_local() => {
                    Err("a link-local IPv6 address cannot be advertised".to_owned())
                }
                IpAddr::V4(address) if address.is_broadcast() => {
                    Err("it is the broadcast address".to_owned())
                }
                address if address.is_multicast() => Err("it is a multicast address".to_owned()),
                _ if text.contains('%') => Err("omit the zone after `%`".to_owned()),
                address => Ok(Bind::Address(address)),
            };
        }
        if let Ok(address) = text.parse::<SocketAddr>() {
            let ip = address.ip();
            return Err(format!(
                "it has a port; write {ip}, and set ports with gossip, peer, http and agent_http"
            ));
        }
        let is_numeric = text.chars().all(|c| c.is_ascii_digit() || c == '.');
        match Interfaces::read(&[text.to_owned()]) {
            Ok(_) if !is_numeric => Ok(Bind::Interface(text.to_owned(), None)),
            Ok(_) | Err(_) => Err("it is neither an IP address nor an interface name".to_owned()),
        }
    }
}

impl fmt::Display for Bind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bind::Address(address) => address.fmt(f),
            Bind::Interface(name, None) => f.write_str(name),
            Bind::Interface(name, Some(network)) => write!(f, "{name} in {network}"),
        }
    }
}
