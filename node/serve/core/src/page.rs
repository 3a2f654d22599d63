//! What a web page may not do. A browser on this machine carries requests of any page that its user
//! looks at, and to a listener they look like the user's own. Who may do what is not decided here.

use std::net::IpAddr;

use http::header::{CONTENT_TYPE, HOST, HeaderName, ORIGIN};
use http::{HeaderMap, StatusCode};
use shoal_auth::authorize::Reach;
use shoal_http::reply::{self, Reply};

/// Refuses what a page of somebody else sends, to look or to change something.
///
/// The browser tells the page's origin, or at least that it is another site; and a page whose own name was made
/// to point at this machine tells that name. Clients that are no browsers may call their master by any name of
/// their network.
///
/// # Errors
/// The answer: 403.
pub fn refuse_foreign(reach: Reach, headers: &HeaderMap) -> Result<(), Box<Reply>> {
    let host = text(headers, HOST);
    let here = host.unwrap_or("a host without a name");
    if let Some(origin) = text(headers, ORIGIN)
        && origin.split_once("://").map(|(_, rest)| rest) != host
    {
        return Err(refused(format!("a page of {origin} may not call {here}")));
    }
    // Who follows a link looks at the answer itself, and the page with the link does not see it.
    let says = |name, value| text(headers, HeaderName::from_static(name)) == Some(value);
    if says("sec-fetch-site", "cross-site") && !says("sec-fetch-mode", "navigate") {
        return Err(refused(format!(
            "a page of another site may not call {here}"
        )));
    }
    if reach == Reach::Loopback && host.is_some_and(is_public) {
        let error = format!("'{here}' in the header Host may be the name of anybody's page");
        return Err(refused(error));
    }
    Ok(())
}

/// Refuses a body that is not called JSON: a page cannot send that anywhere else without asking first, and no such
/// question is answered here.
///
/// # Errors
/// The answer: 415.
pub fn refuse_form(headers: &HeaderMap) -> Result<(), Box<Reply>> {
    let called = text(headers, CONTENT_TYPE).unwrap_or_default();
    let essence = called.split(';').next().unwrap_or_default().trim();
    if essence.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(Box::new(reply::problem(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "the body is not called JSON",
        format!("the header Content-Type is '{called}'"),
        "send it as Content-Type: application/json",
    )))
}

fn refused(error: String) -> Box<Reply> {
    Box::new(reply::problem(
        StatusCode::FORBIDDEN,
        error,
        "a web page must not see or steer the cluster of who looks at it",
        "use `shoal`, or a client that calls 127.0.0.1 or localhost and sends no Origin",
    ))
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Whether a HOST or HOST:PORT is a name that somebody may have on the Internet: no address, and none of the names
/// that are kept for this machine and its network.
fn is_public(host: &str) -> bool {
    if host.starts_with('[') {
        return false;
    }
    let name = host.split(':').next().unwrap_or_default();
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let kept = [".localhost", ".local", ".internal", ".home.arpa"];
    name.contains('.')
        && name.parse::<IpAddr>().is_err()
        && !kept.iter().any(|kept| name.ends_with(kept))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    type Header = (&'static str, &'static str);

    fn headers(list: &[Header]) -> HeaderMap {
        let each = list.iter().map(|(name, value)| {
            let name = HeaderName::from_static(name);
            (name, HeaderValue::from_static(value))
        });
        each.collect()
    }

    fn passes(reach: Reach, list: &[Header]) -> bool {
        refuse_foreign(reach, &headers(list)).is_ok()
    }

    #[test]
    fn pages_of_others_are_refused() {
        let site = ("sec-fetch-site", "cross-site");
        let cases: [(&[Header], bool); 15] = [
            (&[], true),
            (&[("host", "127.0.0.1:5050")], true),
            (&[("host", "localhost:5050")], true),
            (&[("host", "[::1]:5050")], true),
            (&[("host", "master.local:5050")], true),
            (&[("host", "master1:5050")], true),
            (
                &[("host", "localhost:1"), ("origin", "http://localhost:1")],
                true,
            ),
            (
                &[("host", "localhost:1"), ("origin", "http://localhost:2")],
                false,
            ),
            (
                &[("host", "localhost:1"), ("origin", "http://evil.example")],
                false,
            ),
            (&[("host", "localhost:1"), ("origin", "null")], false),
            (
                &[
                    ("host", "evil.example:1"),
                    ("origin", "http://evil.example:1"),
                ],
                false,
            ),
            (&[("host", "127.0.0.1.evil.example:1")], false),
            (&[("host", "evil.example.")], false),
            (
                &[("host", "localhost:1"), site, ("sec-fetch-mode", "no-cors")],
                false,
            ),
            (
                &[
                    ("host", "localhost:1"),
                    site,
                    ("sec-fetch-mode", "navigate"),
                ],
                true,
            ),
        ];
        for (list, expected) in cases {
            assert_eq!(passes(Reach::Loopback, list), expected, "{list:?}");
        }
        assert!(passes(Reach::Insecure, &[("host", "m1.example:5050")]));
        let foreign = [("host", "m1.example"), ("origin", "http://evil.example")];
        assert!(!passes(Reach::Insecure, &foreign));
    }

    #[test]
    fn a_form_is_no_json() {
        let form = |called| refuse_form(&headers(&[("content-type", called)])).is_err();
        assert!(!form("application/json; charset=utf-8"));
        assert!(form("text/plain") && refuse_form(&HeaderMap::new()).is_err());
    }
}
