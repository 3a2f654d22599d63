//! A digest of the access control of each service's routes. A master compares it with the ledger, to confirm a change.

use std::collections::BTreeMap;

use prost::Message;
use ring::digest::{SHA256, digest};

use crate::config::{ForwardAuth, Options, Route};

/// The digest of each service with a route, which is zero if none is protected. It ignores the order of the routes.
pub fn digests(routes: &[Route]) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::<String, u64>::new();
    for route in routes {
        *all.entry(route.service.clone()).or_default() ^= of_route(route).unwrap_or_default();
    }
    all
}

fn of_route(route: &Route) -> Option<u64> {
    let options = route.options.as_deref().filter(|it| it.is_protected())?;
    let options = Options {
        allow: options.allow.clone(),
        basic_auth: options.basic_auth.clone(),
        forward_auth: options.forward_auth.clone().map(|it| ForwardAuth {
            backends: Vec::new(),
            ..it
        }),
        priority: options.priority,
        is_closed: options.is_closed,
        exempt_preflight: options.exempt_preflight,
        before_auth: options.before_auth.clone(),
        ..Options::default()
    };
    let route = Route {
        host: route.host.clone(),
        path: route.path.clone(),
        ..Route::default()
    };
    let hash = digest(&SHA256, &route.with_options(options).encode_to_vec());
    hash.as_ref().first_chunk().copied().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_locations_and_their_access_control_count() {
        let route = |path: &str, auth: &str, backend: &str| {
            let backends = vec![backend.to_owned()];
            let forward_auth = (!auth.is_empty()).then(|| ForwardAuth {
                service: auth.to_owned(),
                backends: backends.clone(),
                ..ForwardAuth::default()
            });
            let route = Route {
                path: path.to_owned(),
                backends,
                ..Route::default()
            };
            route.with_options(Options {
                forward_auth,
                ..Options::default()
            })
        };
        let of = |routes: &[Route]| digests(routes)[""];
        let (open, closed) = (route("", "", "a:1"), route("/admin", "/sso", "a:1"));
        assert_eq!(of(std::slice::from_ref(&open)), 0);
        let both = of(&[open.clone(), closed]);
        assert_eq!(both, of(&[route("/admin", "/sso", "b:2"), open]));
        for (path, auth) in [("/admin", ""), ("/admin", "/other"), ("/staff", "/sso")] {
            assert_ne!(both, of(&[route(path, auth, "a:1")]));
        }
    }
}
