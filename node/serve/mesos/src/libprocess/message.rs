//! A message from a driver, and the reasons to refuse one.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use http::header::{HOST, USER_AGENT};
use http::{HeaderMap, StatusCode};
use ipnet::IpNet;
use shoal_http::reply::{self, Reply};

use crate::libprocess::pid::{Peer, Pid};

/// A message whose sender may be dialled.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) peer: Peer,
    /// The pid under which the driver knows this node. A driver ignores answers from any other.
    pub(crate) receiver: String,
    /// The name of its protobuf type, without `mesos.internal.` and `Message`.
    pub(crate) name: String,
    pub(crate) body: Bytes,
}

/// Why a message had no effect.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) why: String,
}

impl Refused {
    /// A message that is answered with 202 all the same, as in Mesos: mesos-go aborts on any other status.
    pub(crate) fn dropped(why: impl Into<String>) -> Refused {
        Refused::with(StatusCode::ACCEPTED, why)
    }

    pub(crate) fn malformed(name: &str) -> Refused {
        Refused::dropped(format!("message {name:.100} is malformed or not supported"))
    }

    /// Logs the reason and returns the response. Drivers discard responses, so an operator sees only the log.
    pub(crate) fn report(self, from: SocketAddr) -> Reply {
        let Refused { status, why } = self;
        tracing::warn!(%from, why, "refused a message of a v0 driver");
        match status {
            StatusCode::ACCEPTED => reply::empty(status),
            _ => reply::text(status, why),
        }
    }

    pub(crate) fn with(status: StatusCode, why: impl Into<String>) -> Refused {
        let why = why.into();
        Refused { status, why }
    }
}

/// The short name of the message that is posted to `path`.
pub(crate) fn name_in(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or_default();
    let short = name.strip_prefix("mesos.internal.");
    short
        .and_then(|it| it.strip_suffix("Message"))
        .unwrap_or(name)
}

/// The sender of a request. Old versions of libprocess name it only in `User-Agent`.
pub(crate) fn sender(
    headers: &HeaderMap,
    source: IpAddr,
    networks: &[IpNet],
) -> Result<Peer, Refused> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let agent = || text(USER_AGENT.as_str())?.strip_prefix("libprocess/");
    let Some(pid) = text("libprocess-from").or_else(agent).and_then(Pid::parse) else {
        let why = "the header Libprocess-From must hold the sender's pid as NAME@IP:PORT";
        return Err(Refused::with(StatusCode::BAD_REQUEST, why));
    };
    let source = source.to_canonical();
    let peer = Peer { source, pid };
    if !peer.may_be_dialled(networks) {
        let why = format!(
            "the driver {} called from {source}, and this node dials only the caller's address: set LIBPROCESS_IP \
             to that address, or add the driver's network to `libprocess_networks`",
            peer.pid
        );
        return Err(Refused::with(StatusCode::FORBIDDEN, why));
    }
    Ok(peer)
}

/// The address that a driver dialled. libmesos sends an empty `Host`, so for it the address is inferred.
pub(crate) fn dialled(
    headers: &HeaderMap,
    local: Option<SocketAddr>,
    advertised: Option<SocketAddr>,
) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.and_then(|host| host.parse::<http::uri::Authority>().ok());
    if let Some(host) = host.filter(|host| host.port().is_some()) {
        return host.to_string();
    }
    let local = local.map(|local| SocketAddr::new(local.ip().to_canonical(), local.port()));
    let loopback = local.filter(|local| local.ip().is_loopback());
    let address = loopback.or(advertised).or(local);
    address
        .map(|address| address.to_string())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &'static str, value: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        headers
    }

    #[test]
    fn the_sender_is_in_either_header() {
        let status = |name, value| {
            let found = sender(&headers(name, value), [192, 0, 2, 1].into(), &[]);
            found.err().map(|refused| refused.status.as_u16())
        };
        assert_eq!(status("libprocess-from", "a@192.0.2.1:9"), None);
        assert_eq!(status("user-agent", "libprocess/a@192.0.2.1:9"), None);
        assert_eq!(status("user-agent", "curl/8"), Some(400));
        assert_eq!(status("libprocess-from", "a@192.0.2.2:9"), Some(403));
    }

    #[test]
    fn answers_come_from_the_address_that_was_dialled() {
        let advertised = "192.0.2.1:5050".parse().ok();
        let found =
            |host, local: &str| dialled(&headers("host", host), local.parse().ok(), advertised);
        assert_eq!(found("m1:80", "127.0.0.1:5050"), "m1:80");
        assert_eq!(found("", "[::ffff:127.0.0.1]:5050"), "127.0.0.1:5050");
        assert_eq!(found("", "198.51.100.1:5050"), "192.0.2.1:5050");
    }
}
