//! Finds the changes of services that open a protected route of the ingress.

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::extension::protection::{self, location};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;
use shoal_workload::model::HttpOptions;

use crate::index::Link;
use crate::world::Comparison;

/// The protections that an update of a service removes or changes.
pub(super) fn weakened((id, old, new): (&ServiceId, &ServiceSpec, &ServiceSpec)) -> Vec<Warning> {
    let found = opened(id, old, new)
        .into_iter()
        .chain(rerouted(id, old, new));
    let warning = |it| {
        Warning::new(Code::RouteUnprotected, it)
            .with_remedy("to keep the route protected, restore that key")
            .unless_accepted(id)
    };
    let mut all = Vec::from_iter(found.map(warning));
    if all.is_empty() && Decoded::of(old).all_http().any(HttpOptions::is_protected) {
        let changed = protection::lost(id, old, new).map(|it| format!("this change {it}"));
        all.extend(changed.map(|it| Warning::note(Code::RouteUnprotected, it)));
    }
    all.into_iter().map(|it| it.about_service(id)).collect()
}

/// Describes a removed protection. A change of the allowed addresses, or of the kind of
/// authentication, does not count as a removal.
fn opened(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let (kind, _) = GUARDS.into_iter().find(|it| loses(old, new, it.1))?;
    Some(format!("{id} will serve a route without its {kind}"))
}

/// Describes a location that falls to another existing port, whose `allow` has other entries.
fn rerouted(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let allowed = |spec, port: &str| Decoded::of(spec).http(port)?.allow.clone();
    let [before, after] = [old, new].map(|spec| routes(spec, |it| it.allow.is_some()));
    before.iter().find_map(|route| {
        let (location, own) = (&route.location, allowed(old, &route.port)?);
        let port = &receiver(&after, location)?.port;
        let is_other = *port != route.port && before.iter().any(|it| it.port == *port);
        let added = allowed(new, port)?
            .into_iter()
            .find(|it| is_other && !own.contains(it))?;
        Some(format!(
            "{id} will serve {location} through port {port}, whose `http.allow` admits {added}"
        ))
    })
}

/// Describes each protected location that falls to an unprotected route of another service.
pub(crate) fn uncovered(both: &Comparison<'_>) -> Vec<Warning> {
    let found = both.edits.iter().filter_map(|edit| {
        let (id, old) = edit.old.as_ref()?.service()?;
        let others = || {
            let hosts = routes(old, |_| true).into_iter().map(|it| it.location);
            let wildcard = |it: &String| Some(format!("*.{}", it.split_once('.')?.1));
            let links = hosts.flat_map(|it| wildcard(&it).into_iter().chain([it]));
            let all = links.flat_map(|it| both.after.all_linked(&Link::address(&it)));
            all.filter(|it| it.id() != edit.id)
                .filter_map(|it| it.spec())
                .collect()
        };
        uncovered_by(
            id,
            (old, edit.new.as_ref().and_then(|it| it.spec())),
            others,
        )
    });
    found.collect()
}

/// The same for one service. `others` returns the other services after the change.
fn uncovered_by<'a>(
    id: &ServiceId,
    (old, new): (&ServiceSpec, Option<&ServiceSpec>),
    others: impl Fn() -> Vec<&'a ServiceSpec>,
) -> Option<Warning> {
    let is_apart = |other: &ServiceSpec| {
        let sites = old.site().zip(other.site());
        sites.is_some_and(|(own, other)| own.site != other.site)
    };
    GUARDS.into_iter().find_map(|(kind, guard)| {
        let kept = new.map(|it| routes(it, guard)).unwrap_or_default();
        let mut dropped = routes(old, guard);
        dropped.retain(|it| it.is_protected && kept.iter().all(|own| own.location != it.location));
        dropped.first()?;
        let near = others().into_iter().filter(|it| !is_apart(it));
        let mut all = Vec::from_iter(near.flat_map(|it| routes(it, guard)));
        // `opened` reports the service's own routes.
        all.extend(kept.into_iter().map(|it| Route {
            is_protected: true,
            ..it
        }));
        let is_open = |it: &&Route| receiver(&all, &it.location).is_some_and(|it| !it.is_protected);
        let location = &dropped.iter().find(is_open)?.location;
        let message =
            format!("another service will serve {location} in place of {id} without its {kind}");
        Some(
            Warning::new(Code::RouteUnprotected, message)
                .about_service(id)
                .about(Kind::Route, location),
        )
    })
}

/// Whether a port has one kind of protection.
type Guard = fn(&HttpOptions) -> bool;

const GUARDS: [(&str, Guard); 2] = [
    ("`http.allow`", |it| it.allow.is_some()),
    ("authentication", |it| {
        it.basic_auth.is_some() || it.forward_auth.is_some()
    }),
];

/// Whether a protected port, or one of its locations, is still served without that protection.
fn loses(old: &ServiceSpec, new: &ServiceSpec, guard: Guard) -> bool {
    let [old, new] = [old, new].map(|it| routes(it, guard));
    let protected = |all: &[Route]| all.iter().filter(|it| it.is_protected).count();
    let has = |all: &[Route], port: &str| all.iter().any(|it| it.port == port);
    let open = || new.iter().filter(|it| !it.is_protected);
    // An added port may be a removed one under another name.
    let may_be_renamed = protected(&new) < protected(&old) && open().any(|it| !has(&old, &it.port));
    old.iter().filter(|it| it.is_protected).any(|before| {
        open().any(|it| it.port == before.port)
            || may_be_renamed && !has(&new, &before.port)
            || receiver(&new, &before.location).is_some_and(|it| !it.is_protected)
    })
}

/// An entry of `hostnames`, or a published port.
struct Route {
    port: String,
    /// As in `example.org/admin/` or `:80/`.
    location: String,
    is_protected: bool,
}

fn routes(spec: &ServiceSpec, guard: Guard) -> Vec<Route> {
    let (decoded, mut all) = (Decoded::of(spec), Vec::new());
    let is_closed = |port: &str| decoded.http(port).is_some_and(|it| it.closed.is_some());
    for (port, exposure) in decoded.exposures().iter().filter(|it| !is_closed(&it.0)) {
        let published = exposure.publish.map(|it| format!(":{it}"));
        for entry in exposure.hostnames.iter().chain(&published) {
            all.push(Route {
                port: port.clone(),
                location: location(entry),
                is_protected: decoded.http(port).is_some_and(guard),
            });
        }
    }
    all
}

/// The route that serves a location: by its host or else a wildcard, then by the longest path.
fn receiver<'a>(all: &'a [Route], location: &str) -> Option<&'a Route> {
    let longest = |wanted: &str| {
        let matching = all.iter().filter(|it| wanted.starts_with(&it.location));
        matching.max_by_key(|it| it.location.len())
    };
    longest(location).or_else(|| longest(&format!("*.{}", location.split_once('.')?.1)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn service(ports: &Value) -> (ServiceId, ServiceSpec) {
        let service = json!({ "command": "true", "ports": ports });
        shoal_workload::compile::service("web", &serde_json::from_value(service).unwrap()).unwrap()
    }

    #[test]
    fn only_a_removed_protection_of_a_served_route_is_a_warning() {
        let admin =
            |http: Value| json!({ "admin": { "hostnames": ["a.test/admin"], "http": http } });
        let (id, old) = service(&admin(json!({ "allow": ["::1"], "basic_auth": "users" })));
        for (ports, kind) in [
            (
                admin(json!({ "allow": ["::2"], "basic_auth": "staff" })),
                None,
            ),
            (json!({}), None),
            (admin(json!({ "allow": ["::1"] })), Some("authentication")),
            (
                admin(json!({ "basic_auth": "users" })),
                Some("`http.allow`"),
            ),
            (
                json!({ "web": { "hostnames": ["a.test"] } }),
                Some("`http.allow`"),
            ),
        ] {
            let warning = opened(&id, &old, &service(&ports).1);
            let expected = kind.map(|it| format!("/web will serve a route without its {it}"));
            let start = warning.as_ref().and_then(|it| it.split(';').next());
            assert_eq!(start, expected.as_deref(), "{ports}");
        }
    }

    #[test]
    fn protecting_another_route_does_not_hide_a_removed_protection() {
        let open = |host: &str| json!({ "hostnames": [host] });
        let closed = |host: &str| json!({ "hostnames": [host], "http": { "allow": ["::1"] } });
        let (id, old) = service(&json!({ "a": closed("a.test"), "b": open("b.test") }));
        for (ports, warns) in [
            (json!({ "a": open("a.test"), "b": closed("b.test") }), true),
            (json!({ "a": closed("b.test"), "b": open("a.test") }), true),
            (json!({ "c": { "publish": 8080 } }), true),
            (json!({ "c": closed("a.test"), "d": open("d.test") }), false),
            (json!({ "b": open("b.test") }), false),
        ] {
            assert_eq!(
                opened(&id, &old, &service(&ports).1).is_some(),
                warns,
                "{ports}"
            );
        }
    }

    #[test]
    fn a_location_that_falls_to_another_allow_list_has_a_warning() {
        let port =
            |host: &str, range: &str| json!({ "hostnames": [host], "http": { "allow": [range] } });
        let (admin, web) = (port("a.test/admin", "::1"), port("a.test", "10.0.0.0/8"));
        let (id, old) = service(&json!({ "admin": admin, "web": web }));
        let warning = |ports: Value| rerouted(&id, &old, &service(&ports).1);
        let found = warning(json!({ "web": web })).unwrap();
        assert!(found.contains("a.test/admin/ through port web, whose `http.allow` admits 10."));
        assert_eq!(warning(json!({ "renamed": admin, "web": web })), None);
        assert_eq!(warning(json!({ "web": port("a.test", "::1") })), None);
    }

    #[test]
    fn a_protected_location_that_falls_to_another_service_has_a_warning() {
        let open = |host: &str| service(&json!({ "a": { "hostnames": [host] } })).1;
        let closed = |host: &str| {
            service(&json!({ "a": { "hostnames": [host], "http": { "allow": ["::1"] } } })).1
        };
        let (id, old) = (service(&json!({})).0, closed("a.test/admin"));
        for (new, others, warns) in [
            (None, vec![open("a.test")], true),
            (None, vec![open("*.test")], true),
            (Some(closed("b.test")), vec![open("a.test")], true),
            (Some(closed("a.test")), vec![open("*.test")], false),
            (Some(open("a.test")), vec![open("*.test")], false),
            (Some(old.clone()), vec![open("a.test")], false),
            (None, vec![open("a.test/shop"), open("b.test")], false),
            (None, vec![open("a.test"), closed("a.test/admin")], false),
        ] {
            let warning = uncovered_by(&id, (&old, new.as_ref()), || others.iter().collect());
            let start = warning
                .as_ref()
                .and_then(|it| it.message.split(" without").next());
            let expected = "another service will serve a.test/admin/ in place of /web";
            assert_eq!(start, warns.then_some(expected), "{others:?}");
        }
    }
}
