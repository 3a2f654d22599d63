//! `/shoal/v1/session`: the caller, and the operations that it may use.

use http::{Method, StatusCode};
use shoal_auth::authorize::Action;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::access;
use shoal_serve_core::route::{self, Door, Route};
use shoal_v1::session::{MasterUrl, Session};

use super::Call;

pub(super) fn session(call: &Call<'_>) -> Reply {
    let grant = call.caller.grant.as_deref();
    let principal = || call.caller.principal.as_ref().map(ToString::to_string);
    let masters = call.api.board.masters();
    let masters = masters.iter().map(|master| MasterUrl {
        name: master.name.to_string(),
        url: format!("{}://{}", call.api.scheme(), master.http),
    });
    let session = Session {
        cluster: call.api.facts.cluster.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        caller: grant.map(|grant| grant.name.clone()).or_else(principal),
        role: grant.map(|grant| grant.role.as_str().to_owned()),
        prefix: grant.and_then(|grant| Some(grant.prefix.as_ref()?.to_string())),
        expires: grant.and_then(|grant| grant.expires),
        allowed: allowed_operations(call),
        masters: masters.collect(),
    };
    reply::json(StatusCode::OK, &session)
}

/// Applies the checks that precede every handler to each route.
fn allowed_operations(call: &Call<'_>) -> Vec<String> {
    let mut allowed = Vec::new();
    for (door, path) in route::paths() {
        let pattern = path
            .strip_prefix("/shoal/v1/")
            .filter(|_| door == Door::Node);
        if let Some((pattern, found)) = pattern.zip(route::route(door, &path)) {
            let methods = found.route.methods.iter();
            let methods = methods.filter(|method| may_call(call, found.route, method));
            allowed.extend(methods.map(|method| format!("{method} {pattern}")));
        }
    }
    allowed.sort_unstable();
    allowed.dedup();
    allowed
}

fn may_call(call: &Call<'_>, route: &Route, method: &str) -> bool {
    let method = Method::from_bytes(method.as_bytes()).expect("the table has valid methods");
    let (action, object) = route.acl;
    let policy = call.api.policy.for_caller(call.caller);
    let by_rules = match (action, &policy.acls) {
        // `Policy::authorize` would log each denial by the ACLs.
        (Action::Ruled(list), Some(acls)) => {
            acls.allow(list, call.caller.principal.as_ref(), object)
        }
        _ => access::check_acl(&policy, call.caller, route, &method).is_ok(),
    };
    by_rules && access::check_token(call.caller, route, &method, "").is_ok()
}
