//! Lets the console of one master call `/shoal/v1` on the others, so that an open page outlives its master.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HOST, HeaderValue, ORIGIN, VARY,
};
use http::{HeaderMap, StatusCode};
use shoal_http::reply::{self, Reply};

use crate::route::Routed;
use crate::state::Api;

/// The base URLs of all masters.
pub fn master_urls(api: &Api) -> Vec<String> {
    let masters = api.board.masters();
    let url = |master: &shoal_master::MasterInfo| format!("{}://{}", api.scheme(), master.http);
    masters.iter().map(url).collect()
}

/// The request's `Origin`, if a page of one master calls `/shoal/v1` at the address of another.
pub fn allowed_origin(
    api: &Api,
    routed: Option<&Routed>,
    headers: &HeaderMap,
) -> Option<HeaderValue> {
    let origin = headers
        .get(ORIGIN)
        .filter(|_| routed.is_some_and(|it| it.route.allows_cors()))?;
    let target = format!("{}://{}", api.scheme(), headers.get(HOST)?.to_str().ok()?);
    is_between(&master_urls(api), origin.to_str().ok()?, &target).then(|| origin.clone())
}

fn is_between(masters: &[String], origin: &str, target: &str) -> bool {
    let is_master = |url: &str| {
        masters
            .iter()
            .any(|master| master.eq_ignore_ascii_case(url))
    };
    // A development cluster advertises 127.0.0.1, and is often opened as localhost.
    let numeric = origin.replacen("://localhost:", "://127.0.0.1:", 1);
    origin != target && is_master(target) && (is_master(origin) || is_master(&numeric))
}

/// The response to a browser's OPTIONS request. Browsers may send no cookies and no cached passwords.
pub fn preflight(origin: HeaderValue) -> Reply {
    let mut reply = reply::empty(StatusCode::NO_CONTENT);
    for (name, value) in [
        (ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, DELETE"),
        (
            ACCESS_CONTROL_ALLOW_HEADERS,
            "authorization, content-type, last-event-id",
        ),
        (ACCESS_CONTROL_MAX_AGE, "600"),
    ] {
        reply
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    allow(&mut reply, origin);
    reply
}

/// Lets a page of `origin` read a response.
pub fn allow(reply: &mut Reply, origin: HeaderValue) {
    let headers = reply.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
    headers.append(VARY, HeaderValue::from_static("origin"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_may_call_all_of_the_native_api_but_the_keyring() {
        for (door, path) in crate::route::paths() {
            let is_excepted = path.contains("/keyring") || path.ends_with("/openapi.json");
            let expected = path.starts_with("/shoal/v1/") && !is_excepted;
            let row = crate::route::route(door, &path).unwrap().route;
            assert_eq!(row.allows_cors(), expected, "{path}");
        }
    }

    #[test]
    fn only_a_master_may_call_another_master() {
        let masters = ["http://127.0.0.1:5050", "http://127.0.0.1:5060"].map(String::from);
        let allows = |origin| is_between(&masters, origin, &masters[1]);
        assert!(allows("http://127.0.0.1:5050") && allows("http://localhost:5050"));
        for origin in [
            "http://127.0.0.1:8080",
            "https://127.0.0.1:5050",
            "http://127.0.0.1:5050.example.org",
            "http://127.0.0.1:5060",
            "null",
        ] {
            assert!(!allows(origin), "{origin}");
        }
        assert!(!is_between(
            &masters,
            &masters[0],
            "http://rebound.example.org:5060"
        ));
    }
}
