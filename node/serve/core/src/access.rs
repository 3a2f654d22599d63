//! Checks a token against a route.
//!
//! These checks precede the handler. The handler checks the objects that a request names: their prefix, their
//! privileges and their secrets. It also filters what it shows.

use http::{Method, Request};
use shoal_auth::authorize::{Caller, Denied, Policy};

use crate::route::Route;
use crate::route::needs::{Need, OPERATE};
use crate::state::Api;

/// Registers a request with the audit log, and checks its caller's token and the ACLs against its
/// route.
///
/// # Errors
/// [`Denied`].
pub fn admit<Body>(
    api: &Api,
    caller: &Caller,
    route: &Route,
    request: &Request<Body>,
) -> Result<(), Denied> {
    crate::audit::begin(caller, route, request);
    check_token(caller, route, request.method(), request.uri().path())?;
    check_acl(&api.policy, caller, route, request.method())
}

/// Checks a caller against the ACL column of a route. For a token, that is a check of its role.
///
/// # Errors
/// [`Denied`].
pub fn check_acl(
    policy: &Policy,
    caller: &Caller,
    route: &Route,
    method: &Method,
) -> Result<(), Denied> {
    let (action, object) = route.acl;
    match route.need(method) == OPERATE {
        true => policy.authorize(&caller.as_manager(), action, object),
        false => policy.authorize(caller, action, object),
    }
}

/// Checks a caller's token, if it has one, against a route. `path` is for the message.
///
/// # Errors
/// [`Denied`].
pub fn check_token(
    caller: &Caller,
    route: &Route,
    method: &Method,
    path: &str,
) -> Result<(), Denied> {
    let need = route.need(method);
    if need == Need::Host && !caller.grant.as_ref().is_some_and(|it| it.allow_host) {
        return Err(Denied::Token {
            error: "access to a host needs a TLS cluster, and a token that was created with --allow-host".to_owned(),
            hint: "an admin runs `shoal token create NAME --role viewer --allow-host`".to_owned(),
        });
    }
    let Some(grant) = &caller.grant else {
        return Ok(());
    };
    let action = format_args!("call {method} {path:.200}");
    match need {
        Need::Public | Need::Executor | Need::Host => Ok(()),
        Need::Master => Err(Denied::Token {
            error: format!("only a master may {action}"),
            hint: String::new(),
        }),
        Need::Chaos => grant.require_chaos(),
        Need::Scoped(role) => grant.require(role, action),
        Need::Cluster(role) => {
            grant.require(role, action)?;
            grant.require_unscoped(action)
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_auth::authorize::Action;

    use std::net::{Ipv4Addr, SocketAddr};
    use std::sync::Arc;

    use http::StatusCode;
    use http::header::AUTHORIZATION;
    use shoal_api::{HostPort, Principal, Timestamp};

    use super::*;
    use crate::facts::Facts;
    use crate::identity;
    use crate::route::{Door, Endpoint, Own, Routed, paths, route};
    use shoal_auth::acls::Acls;
    use shoal_auth::authorize::Reach;
    use shoal_auth::credentials::{Credentials, Realm};
    use shoal_master_shell::drive::tunnels::Tunnels;
    use shoal_master_shell::status_cache::StatusCache;

    /// Every route with every method that it takes.
    fn requests() -> Vec<(Door, &'static str, String, Routed)> {
        let mut all = Vec::new();
        for (door, path) in paths() {
            let path = path.replace(['{', '}'], "");
            let routed = || route(door, &path).unwrap_or_else(|| panic!("{path}"));
            for method in routed().route.methods {
                all.push((door, *method, path.clone(), routed()));
            }
        }
        all
    }

    #[tokio::test]
    async fn whoever_does_not_prove_who_it_is_gets_nowhere() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("credentials");
        let known = r#"{"credentials": [{"principal": "ops", "secret": "hush"}]}"#;
        std::fs::write(&file, known).unwrap();
        let board = StatusCache::new(HostPort::new("127.0.0.1", 1), Timestamp::default());
        let here = Tunnels::new(HostPort::new("127.0.0.1", 1));
        let api = Api::new(
            Arc::new(board),
            Reach::Loopback.into(),
            Facts::default(),
            here,
        );
        let credentials = Credentials::read(&file, &Realm::ALL).unwrap();
        api.credentials.set(Arc::new(credentials)).unwrap();
        for (number, (door, method, path, routed)) in (1..).zip(requests()) {
            // Use a separate address each time, because repeated failures from one address are
            // throttled.
            let from = SocketAddr::from((Ipv4Addr::from_bits(number), 1));
            let status = |header: Option<&str>| {
                let mut request = Request::builder().method(method).uri(&path);
                if let Some(header) = header {
                    request = request.header(AUTHORIZATION, header);
                }
                let request = request.body(()).unwrap();
                let known = identity::of(&api, door, Some(&routed), from, &request);
                known.map_or_else(|reply| reply.status(), |_| StatusCode::OK)
            };
            let open = matches!(
                routed.endpoint,
                Endpoint::Health
                    | Endpoint::Version
                    | Endpoint::Redirect
                    // Its handler requires a signature with the gossip key.
                    | Endpoint::Sharing
                    // Its handler requires a member's signature.
                    | Endpoint::SiteSnapshots
                    // Its handler requires a master's signature.
                    | Endpoint::RebootOrder
                    // Its handler requires a ticket.
                    | Endpoint::Copies
                    | Endpoint::Chaos(crate::route::chaos::ChaosRoute::Guard)
                    | Endpoint::Own(Own::Executor)
            );
            let refused = match open {
                true => StatusCode::OK,
                false => StatusCode::UNAUTHORIZED,
            };
            assert_eq!(status(None), refused, "{method} {path}");
            // `ops:no` and `ops:hush`.
            assert_eq!(status(Some("Basic b3BzOm5v")), refused, "{method} {path}");
            assert_eq!(
                status(Some("Basic b3BzOmh1c2g=")),
                StatusCode::OK,
                "{method} {path}"
            );
        }
    }

    #[test]
    fn whoever_may_do_nothing_gets_no_further_than_the_door() {
        let caller = |from: &str| Caller {
            principal: Some(Principal::new("nobody").unwrap()),
            from: from.parse().unwrap(),
            grant: None,
        };
        let nothing = Policy {
            reach: Reach::Loopback,
            local_user: None,
            acls: Some(Arc::new(Acls::parse(r#"{"permissive": false}"#).unwrap())),
        };
        let everything = Policy::from(Reach::Loopback);
        for (_, method, path, routed) in requests() {
            let (action, object) = routed.route.acl;
            let may =
                |policy: &Policy, from| policy.authorize(&caller(from), action, object).is_ok();
            let passes = may(&nothing, "127.0.0.1:1");
            // These filter their output by the caller's permissions. A test with a real node covers
            // that.
            let shows = matches!(action, Action::Observe | Action::Read | Action::Call);
            assert_eq!(passes, shows, "{method} {path}");
            assert!(may(&everything, "127.0.0.1:1"), "{method} {path}");
            assert!(!may(&everything, "10.0.0.1:1"), "{method} {path}");
        }
    }
}
