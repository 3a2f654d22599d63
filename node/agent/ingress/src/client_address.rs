//! Finds the client behind trusted proxies, and remembers a proxy that names none.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::{HeaderMap, HeaderValue};
use ipnet::IpNet;
use tokio::time::Instant;

use crate::config::{Cause, Config, Problem};
use crate::limits;

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scheme {
    Http,
    Https,
}

/// What the PROXY protocol says about a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relay {
    /// The connection has no header.
    None,
    Named(IpAddr),
    /// The header has no address. The requests may come from any client.
    Unnamed,
}

/// The other end of a client connection.
#[derive(Debug)]
pub(crate) struct Peer {
    /// The address in the PROXY header, or else `socket`.
    pub ip: IpAddr,
    pub socket: IpAddr,
    relay: Relay,
    pub text: HeaderValue,
    pub scheme: HeaderValue,
}

impl Peer {
    pub fn new(socket: IpAddr, relay: Relay, scheme: Scheme) -> Peer {
        let ip = match relay {
            Relay::Named(client) => client.to_canonical(),
            Relay::None | Relay::Unnamed => socket,
        };
        Peer {
            ip,
            socket,
            relay,
            text: header(ip),
            scheme: HeaderValue::from_static(match scheme {
                Scheme::Http => "http",
                Scheme::Https => "https",
            }),
        }
    }
}

fn header(ip: IpAddr) -> HeaderValue {
    HeaderValue::try_from(ip.to_string()).expect("an address is printable")
}

/// The client of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientAddress {
    /// For an unknown client, its proxy's address, or `::` if the proxy sent an invalid one.
    pub ip: IpAddr,
    /// Whether an allowlist may test `ip`.
    pub is_known: bool,
}

/// The settings for load balancers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Proxies {
    trusted: Vec<IpNet>,
    proxy_protocol: bool,
    refuses_unknown_clients: bool,
}

impl Proxies {
    pub fn new(config: &Config) -> Proxies {
        let trusted = config.trusted_proxies.iter();
        Proxies {
            trusted: trusted.filter_map(|it| range(it)).collect(),
            proxy_protocol: config.proxy_protocol,
            refuses_unknown_clients: config.refuses_unknown_clients,
        }
    }

    fn contains(&self, ip: IpAddr) -> bool {
        self.trusted.iter().any(|it| it.contains(&ip))
    }

    /// Whether a connection from this address may start with a PROXY header.
    pub fn may_relay(&self, socket: IpAddr) -> bool {
        self.proxy_protocol && self.contains(socket)
    }

    /// Whether the peer's forwarding headers are kept. A balancer that relays TCP passes on those of its clients.
    pub fn trusts(&self, peer: &Peer) -> bool {
        let wrote_headers = match peer.relay {
            Relay::None => !self.proxy_protocol,
            Relay::Named(_) => true,
            Relay::Unnamed => false,
        };
        wrote_headers && self.contains(peer.ip)
    }

    /// The last address in a rewritten request's chain that is not a trusted proxy. It replaces `X-Real-IP`, unless
    /// the proxy has named no client.
    pub fn client(&self, peer: &Peer, headers: &mut HeaderMap) -> ClientAddress {
        let mut ip = peer.ip;
        let mut is_known = match peer.relay {
            Relay::None => !self.contains(ip),
            Relay::Named(_) => true,
            Relay::Unnamed => false,
        };
        if self.trusts(peer) {
            let chain = headers.get("x-forwarded-for").into_iter();
            let hops = chain.flat_map(|it| it.as_bytes().rsplit(|byte| *byte == b','));
            // The last hop is the peer.
            for hop in hops.skip(1).map(parse_hop) {
                (ip, is_known) = (hop.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), hop.is_some());
                if !is_known || !self.contains(ip) {
                    break;
                }
            }
            if is_known || ip != peer.ip {
                headers.insert("x-real-ip", header(ip));
            }
        }
        ClientAddress {
            ip,
            is_known: is_known || !self.refuses_unknown_clients,
        }
    }
}

fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?.trim();
    let with_port = |_| hop.parse::<SocketAddr>().map(|it| it.ip());
    Some(
        hop.parse::<IpAddr>()
            .or_else(with_port)
            .ok()?
            .to_canonical(),
    )
}

/// Parses an address or a CIDR range.
pub fn range(text: &str) -> Option<IpNet> {
    (text.parse().ok()).or(text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// The first proxy whose unknown clients an allowlist keeps refusing.
#[derive(Debug, Default)]
pub(crate) struct UnknownClients {
    /// Spares other requests the lock.
    is_set: AtomicBool,
    /// The proxy, the host name, and the time of the latest refusal.
    refused: Mutex<Option<(IpAddr, String, Instant)>>,
}

impl UnknownClients {
    fn current(&self) -> MutexGuard<'_, Option<(IpAddr, String, Instant)>> {
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        refused.take_if(|it| it.2.elapsed() > limits::UNKNOWN_CLIENT_MEMORY);
        self.is_set.store(refused.is_some(), Relaxed);
        refused
    }

    pub fn refuse(&self, proxy: IpAddr, host: &str) {
        let mut refused = self.current();
        let first = refused.get_or_insert_with(|| (proxy, host.to_owned(), Instant::now()));
        if first.0 == proxy {
            first.2 = Instant::now();
        }
        self.is_set.store(true, Relaxed);
    }

    /// Forgets the refusals of a proxy that now names its clients, or of any proxy.
    pub fn forget(&self, proxy: Option<IpAddr>) {
        if self.is_set.load(Relaxed) {
            (self.current()).take_if(|it| proxy.is_none_or(|proxy| it.0 == proxy));
        }
    }

    pub fn problem(&self) -> Option<Problem> {
        let (proxy, host, _) = self.current().clone()?;
        Some(Problem {
            port: 0,
            error: format!(
                "the allowlist of {host} refuses requests, because the trusted proxy {proxy} sends no client address"
            ),
            cause: Cause::UnknownClient.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_name_the_client() {
        let proxies = Proxies::new(&Config {
            trusted_proxies: vec!["10.0.0.0/8".to_owned()],
            refuses_unknown_clients: true,
            ..Config::default()
        });
        let named = |ip: &str| Relay::Named(ip.parse().unwrap());
        for (socket, relay, chain, expected) in [
            ("192.0.2.1", Relay::None, "192.0.2.2,", "192.0.2.1 true own"),
            (
                "10.0.0.1",
                Relay::None,
                "192.0.2.3, 192.0.2.2:80, 10.0.0.2,",
                "192.0.2.2 true 192.0.2.2",
            ),
            (
                "10.0.0.1",
                Relay::None,
                "10.0.0.2,",
                "10.0.0.2 true 10.0.0.2",
            ),
            (
                "10.0.0.1",
                Relay::None,
                "192.0.2.3, unknown,",
                ":: false ::",
            ),
            ("10.0.0.1", Relay::None, "", "10.0.0.1 false own"),
            (
                "10.0.0.1",
                Relay::Unnamed,
                "10.0.0.2,",
                "10.0.0.1 false own",
            ),
            (
                "10.0.0.1",
                named("192.0.2.1"),
                "10.0.0.2,",
                "192.0.2.1 true own",
            ),
            ("10.0.0.1", named("10.0.0.2"), "", "10.0.0.2 true 10.0.0.2"),
        ] {
            let peer = Peer::new(socket.parse().unwrap(), relay, Scheme::Http);
            let mut headers = HeaderMap::new();
            let chain = format!("{chain} {}", peer.ip);
            headers.insert("x-forwarded-for", chain.parse().unwrap());
            headers.insert("x-real-ip", HeaderValue::from_static("own"));
            let ClientAddress { ip, is_known } = proxies.client(&peer, &mut headers);
            let real = headers["x-real-ip"].to_str().unwrap();
            assert_eq!(format!("{ip} {is_known} {real}"), expected, "{chain}");
        }
    }
}
