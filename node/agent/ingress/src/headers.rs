//! Rewrites the headers of a message for the next hop (RFC 9110, section 7.6).

use std::net::IpAddr;

use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST, TRANSFER_ENCODING, UPGRADE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, Version};

use crate::refusal::Refusal;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scheme {
    Http,
    Https,
}

/// The other end of a client connection.
#[derive(Debug)]
pub(crate) struct Peer {
    pub ip: IpAddr,
    text: HeaderValue,
    scheme: HeaderValue,
}

impl Peer {
    pub fn new(ip: IpAddr, scheme: Scheme) -> Peer {
        let ip = ip.to_canonical();
        Peer {
            ip,
            text: HeaderValue::try_from(ip.to_string()).expect("an address is printable"),
            scheme: HeaderValue::from_static(match scheme {
                Scheme::Http => "http",
                Scheme::Https => "https",
            }),
        }
    }
}

/// Turns a client's request into one for an instance. Returns the host name, which `Host` then agrees with.
pub(crate) fn rewrite(head: &mut Parts, peer: &Peer, is_trusted: bool) -> Result<String, Refusal> {
    let (name, host) = host(head).ok_or(Refusal::Malformed(
        "the request needs one valid Host header",
    ))?;
    let path = (head.uri.path_and_query()).filter(|_| head.method != Method::CONNECT);
    let path = path.ok_or(Refusal::Malformed("the request needs a path"))?;
    head.uri = Uri::from(path.clone());
    let headers = &mut head.headers;
    if tokens(headers, &TRANSFER_ENCODING).any(|it| !it.eq_ignore_ascii_case(b"chunked")) {
        return Err(Refusal::Malformed(
            "only the transfer coding `chunked` is supported",
        ));
    }
    // After any other upgrade, such as h2c, the client could send requests that the ingress does not see.
    let upgrades = head.version == Version::HTTP_11 && is_websocket(headers);
    remove_hop_by_hop(headers, |name| {
        matches!(name, "expect" | "proxy") || (!is_trusted && is_forwarding(name))
    });
    if upgrades {
        set_websocket(headers);
    }
    if head.version == Version::HTTP_2 {
        // HTTP/2 splits this header (RFC 9113, section 8.2.3).
        join(headers, &COOKIE, b"; ");
    }
    if headers.append(&FORWARDED_FOR, peer.text.clone()) {
        join(headers, &FORWARDED_FOR, b", ");
    }
    for (name, value) in [
        (&FORWARDED_HOST, &host),
        (&FORWARDED_PROTO, &peer.scheme),
        (&REAL_IP, &peer.text),
    ] {
        headers.entry(name).or_insert_with(|| value.clone());
    }
    headers.insert(HOST, host);
    head.version = Version::HTTP_11;
    Ok(name)
}

/// Describes the body as the ingress has parsed it, so that an instance cannot find another end.
pub(crate) fn set_framing(headers: &mut HeaderMap, length: Option<u64>) {
    let had_length = headers.remove(CONTENT_LENGTH).is_some();
    match length {
        Some(0) if !had_length => None,
        Some(length) => headers.insert(CONTENT_LENGTH, length.into()),
        None => headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked")),
    };
}

/// Whether a rewritten request reached the ingress, or a trusted proxy, over HTTPS.
pub(crate) fn is_secure(headers: &HeaderMap) -> bool {
    headers
        .get(&FORWARDED_PROTO)
        .is_some_and(|it| it == "https")
}

pub(crate) fn is_websocket(headers: &HeaderMap) -> bool {
    tokens(headers, &UPGRADE).any(|it| it.eq_ignore_ascii_case(b"websocket"))
}

pub(crate) fn set_websocket(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
}

/// Removes the headers that describe one connection, and those that `also` selects.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let is_removed = |name: &&HeaderName| match name.as_str() {
        "connection" | "keep-alive" | "te" | "transfer-encoding" | "upgrade" => true,
        "proxy-connection" | "proxy-authorization" | "proxy-authenticate" => true,
        "content-length" => headers.contains_key(TRANSFER_ENCODING),
        name => also(name),
    };
    let mut removed: Vec<_> = headers.keys().filter(is_removed).cloned().collect();
    let listed = tokens(headers, &CONNECTION).filter(|it| *it != b"keep-alive");
    removed.extend(listed.filter_map(|it| HeaderName::from_bytes(it).ok()));
    for name in removed {
        headers.remove(name);
    }
}

/// Whether applications read a header as a proxy's statement about the client. CGI treats `_` like `-`.
fn is_forwarding(name: &str) -> bool {
    if name.contains('_') {
        return is_forwarding(&name.replace('_', "-"));
    }
    name.starts_with("x-forwarded")
        || matches!(
            name,
            "forwarded" | "x-real-ip" | "x-client-ip" | "client-ip" | "true-client-ip"
        )
}

/// The host name in lower case, and the authority as the client sent it.
fn host(head: &Parts) -> Option<(String, HeaderValue)> {
    let mut given = head.headers.get_all(HOST).iter();
    let value = match (head.uri.authority(), given.next(), given.next()) {
        (Some(authority), _, None) => HeaderValue::from_str(authority.as_str()).ok()?,
        (None, Some(value), None) => value.clone(),
        (None, None, _) | (_, _, Some(_)) => return None,
    };
    let authority = Authority::try_from(value.as_bytes()).ok()?;
    let name = authority.host();
    let port = authority.as_str().strip_prefix(name)?;
    let port = port.strip_prefix(':').unwrap_or(port);
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    (port.bytes().all(|it| it.is_ascii_digit())).then_some((name, value))
}

fn tokens<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    let tokens = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    tokens.map(<[u8]>::trim_ascii)
}

/// Merges the values of a repeated header.
fn join(headers: &mut HeaderMap, name: &HeaderName, separator: &[u8]) {
    let values: Vec<_> = headers
        .get_all(name)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    if values.len() > 1
        && let Ok(joined) = HeaderValue::try_from(values.join(separator))
    {
        headers.insert(name, joined);
    }
}
