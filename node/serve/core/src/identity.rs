//! Authenticates callers before a request is handled, on nodes that require credentials.

use std::net::{IpAddr, SocketAddr};

use http::header::{AUTHORIZATION, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, Request, StatusCode};
use shoal_agent_shell::runtime::tokens::Token;
use shoal_api::Principal;
use shoal_auth::credentials::{Realm, Unproven};
use shoal_auth::tokens::{Presented, Rejected};
use shoal_http::reply::{self, Reply};

use crate::route::{Door, Endpoint, Own, Routed};
use crate::state::Api;

/// The principal of a request, or `None` if it needs no authentication.
///
/// # Errors
/// The response: 401, or 429 for an address with too many failed attempts.
pub fn of<Body>(
    api: &Api,
    door: Door,
    routed: Option<&Routed>,
    from: SocketAddr,
    request: &Request<Body>,
) -> Result<Option<Principal>, Box<Reply>> {
    let is_operator = routed.is_some_and(|it| it.endpoint == Endpoint::Own(Own::Operator));
    if is_operator && token(request.headers()).is_some() {
        // The agent identifies an executor by this token, and limits it to its own containers.
        return Ok(None);
    }
    let realm = routed.and_then(|it| it.route.realm(request.method()));
    let Some((credentials, realm)) = api.credentials.get().zip(realm) else {
        return Ok(None);
    };
    let header = header(request.headers());
    credentials
        .identify(realm, header, from.ip())
        .map_err(|why| Box::new(refusal(why, realm, door, request.uri().path())))
}

/// The principal of a v0 driver by its response to a challenge; `None` where frameworks need not authenticate.
///
/// # Errors
/// The response is wrong, or the address has failed too often.
pub fn of_driver(
    api: &Api,
    from: IpAddr,
    principal: &str,
    response: &[u8; 16],
    expected: impl FnOnce(&[u8]) -> [u8; 16],
) -> Result<Option<Principal>, Unproven> {
    let credentials = api.credentials.get();
    let required = credentials.filter(|known| known.asks_for(Realm::Frameworks));
    let verified = required.map(|known| known.verify_response(from, principal, response, expected));
    verified.transpose().inspect_err(|why| {
        api.authenticator.count(match why {
            Unproven::Nobody | Unproven::Wrong => Rejected::Invalid,
            Unproven::TooMany => Rejected::Throttled,
        });
    })
}

fn header(headers: &HeaderMap) -> Option<&str> {
    headers.get(AUTHORIZATION)?.to_str().ok()
}

/// The token with which an executor authenticates to its agent, if the request has one.
pub fn token(headers: &HeaderMap) -> Option<Token> {
    let (scheme, token) = header(headers)?.trim().split_once(' ')?;
    let token = scheme.eq_ignore_ascii_case("bearer").then_some(token)?;
    let is_api_token = matches!(Presented::parse(header(headers)?), Presented::Token(_));
    (!is_api_token).then(|| Token(token.trim().to_owned()))
}

/// The 401 response for a caller that lacks the token of the executor that it names.
pub fn stranger() -> Reply {
    let why = "this request needs the executor's token from \
               MESOS_EXECUTOR_AUTHENTICATION_TOKEN: send 'Authorization: Bearer TOKEN'";
    let mut reply = reply::text(StatusCode::UNAUTHORIZED, why);
    let challenge = HeaderValue::from_static(challenge(Realm::Executors, Door::Agent));
    reply.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    reply
}

fn refusal(why: Unproven, realm: Realm, door: Door, path: &str) -> Reply {
    let status = match why {
        Unproven::Nobody | Unproven::Wrong => StatusCode::UNAUTHORIZED,
        Unproven::TooMany => StatusCode::TOO_MANY_REQUESTS,
    };
    let hint =
        "pass a file with a principal and a secret with --credential FILE or SHOAL_CREDENTIAL";
    let mut reply = match path.starts_with("/shoal/") {
        true => reply::problem(status, why.to_string(), "", hint),
        false => reply::text(status, why.to_string()),
    };
    let (name, value) = match why {
        Unproven::Nobody | Unproven::Wrong => (WWW_AUTHENTICATE, challenge(realm, door)),
        Unproven::TooMany => (RETRY_AFTER, "1"),
    };
    let headers = reply.headers_mut();
    headers.insert(name, HeaderValue::from_static(value));
    reply
}

/// Source: Mesos.
fn challenge(realm: Realm, door: Door) -> &'static str {
    match (door, realm) {
        (_, Realm::Executors) => "Bearer realm=\"mesos-agent-executor\"",
        (Door::Node, Realm::Frameworks) => "Basic realm=\"mesos-master-scheduler\"",
        (Door::Node, Realm::ReadOnly) => "Basic realm=\"mesos-master-readonly\"",
        (Door::Node, Realm::ReadWrite) => "Basic realm=\"mesos-master-readwrite\"",
        (Door::Agent, Realm::ReadOnly) => "Basic realm=\"mesos-agent-readonly\"",
        (Door::Agent, Realm::ReadWrite | Realm::Frameworks) => {
            "Basic realm=\"mesos-agent-readwrite\""
        }
    }
}
