//! Rewrites the headers of a message for the next hop (RFC 9110, section 7.6).

use std::collections::BTreeMap;

use http::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, Version};

use crate::client_address::Peer;
use crate::refusal::Refusal;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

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
    let is_http11 = head.version == Version::HTTP_11;
    let upgrade = offered_upgrade(headers).filter(|_| is_http11);
    let accepts_trailers = has_token(headers, &TE, b"trailers");
    let expects = is_http11 && expects_continue(headers);
    remove_hop_by_hop(headers, |name| match name {
        "proxy" | "http2-settings" => true,
        "expect" => !expects,
        name => !is_trusted && is_forwarding(name),
    });
    if let Some(protocols) = upgrade {
        set_upgrade(headers, protocols);
    }
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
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
    // Only a chunked body can carry trailers.
    match length.filter(|it| *it == 0 || !headers.contains_key(TRAILER)) {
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

/// The URL that the client of a rewritten request has asked for.
pub(crate) fn url(head: &Parts) -> Option<String> {
    let scheme = if is_secure(&head.headers) {
        "https"
    } else {
        "http"
    };
    let host = head.headers.get(HOST)?.to_str().ok()?;
    Some(format!("{scheme}://{host}{}", head.uri))
}

pub(crate) fn expects_continue(headers: &HeaderMap) -> bool {
    has_token(headers, &EXPECT, b"100-continue")
}

/// The protocols of a client's `Upgrade` that may be tunnelled.
fn offered_upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let allowed = Vec::from_iter(tokens(headers, &UPGRADE).filter(|it| may_tunnel(it)));
    if allowed.is_empty()
        || !(has_token(headers, &CONNECTION, b"upgrade")
            || has_token(headers, &UPGRADE, b"websocket"))
    {
        return None;
    }
    HeaderValue::try_from(allowed.join(&b","[..])).ok()
}

/// In a tunnel that carries HTTP, a client could request any path, and bypass the protection of its route.
fn may_tunnel(protocol: &[u8]) -> bool {
    let protocol = protocol.to_ascii_lowercase();
    let carries_http = ["h2", "http", "tls"]
        .iter()
        .any(|it| protocol.starts_with(it.as_bytes()))
        || protocol.windows(3).any(|it| it == b"h2c");
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._+/".contains(byte);
    !carries_http && !protocol.is_empty() && protocol.iter().all(is_plain)
}

/// The protocol to which a response switches, if it was offered.
pub(crate) fn accepted_upgrade(offered: &HeaderValue, response: &HeaderMap) -> Option<HeaderValue> {
    let chosen = response.get(UPGRADE)?;
    let mut offered = offered.as_bytes().split(|byte| *byte == b',');
    offered
        .any(|it| it.eq_ignore_ascii_case(chosen.as_bytes()))
        .then(|| chosen.clone())
}

pub(crate) fn set_upgrade(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocols);
}

/// Some servers merge the trailers of a request into its headers.
pub(crate) fn clean_trailers(trailers: &mut HeaderMap) {
    remove_hop_by_hop(trailers, |name| name == "proxy" || is_forwarding(name));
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
    if name.contains(['_', '.']) {
        return is_forwarding(&name.replace(['_', '.'], "-"));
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

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &[u8]) -> bool {
    tokens(headers, name).any(|it| it.eq_ignore_ascii_case(token))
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

/// Headers that a route sets or removes.
#[derive(Debug)]
pub(crate) struct Edits(Vec<(HeaderName, HeaderValue)>);

impl Edits {
    /// An empty value removes the header.
    pub fn new(all: &BTreeMap<String, String>) -> Option<Edits> {
        let parsed = (all.iter()).map(|(name, value)| Some((settable(name)?, value.parse().ok()?)));
        parsed.collect::<Option<_>>().map(Edits)
    }

    pub fn apply(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.0 {
            match value.is_empty() {
                true => headers.remove(name),
                false => headers.insert(name, value.clone()),
            };
        }
    }
}

/// Parses the name of a header that affects neither the framing nor the routing of a message.
pub(crate) fn settable(name: &str) -> Option<HeaderName> {
    let name: HeaderName = name.parse().ok()?;
    let reserved = [
        "connection",
        "content-length",
        "host",
        "transfer-encoding",
        "upgrade",
    ];
    (!reserved.contains(&name.as_str())).then_some(name)
}
