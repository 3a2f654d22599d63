//! Detects a change that weakens the access control of a route.
//!
//! Apply uses this for automatic rollbacks, so a change to its results needs a format level. No definition below
//! level 4 has the keys that it compares.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_api::extension::Extension;
use shoal_api::service::DeploymentId;
use shoal_api::{ServiceId, ServiceSpec};

use crate::Services;

/// The keys of a port's `http` table that restrict access.
const KEYS: [&str; 4] = ["allow", "basic_auth", "forward_auth", "closed"];

/// Describes the first protection that `new` removes or changes on a route that it still serves.
pub fn lost(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    if old.definition == new.definition {
        return None;
    }
    let [old, new] =
        [old, new].map(|it| serde_json::from_slice::<Value>(&it.definition).unwrap_or_default());
    let key = lost_key(&old, &new)?;
    Some(format!("would remove or change `{key}` of {id}"))
}

/// The same for the reversal of a deployment.
pub fn lost_by_revert(services: &Services, deployment: DeploymentId) -> Option<String> {
    let mut before = services.deployment(deployment)?.before.iter();
    before.find_map(|(id, spec)| lost(id, &services.service(id)?.spec, spec.as_ref()?))
}

fn lost_key(old: &Value, new: &Value) -> Option<String> {
    let (old, new) = (exposed(old), exposed(new));
    old.iter().find_map(|(name, port)| {
        let mut keys = KEYS.into_iter().filter(|key| !port["http"][*key].is_null());
        let key = keys.find(|key| {
            // If the name is gone, any added port may be the same socket.
            let same = new.iter().filter(|(other, _)| {
                *other == name || !(new.contains_key(name) || old.contains_key(*other))
            });
            let routed = locations(port).filter_map(|it| receiver(&new, &it));
            same.map(|(_, it)| *it)
                .chain(routed)
                .any(|it| it["http"][*key] != port["http"][*key])
        })?;
        Some(format!("ports.{name}.http.{key}"))
    })
}

/// The ports with `hostnames` or `publish`, in either stored form.
fn exposed(definition: &Value) -> BTreeMap<&str, &Value> {
    let service = &definition["workload"]["service"];
    let sidecars = service["sidecars"]
        .as_object()
        .into_iter()
        .flat_map(|it| it.values());
    let containers = sidecars.chain([service, &definition[Extension::KEY]]);
    let ports = containers
        .filter_map(|it| it["ports"].as_object())
        .flatten();
    ports
        .filter(|(_, it)| !it["hostnames"].is_null() || !it["publish"].is_null())
        .map(|(name, it)| (name.as_str(), it))
        .collect()
}

fn locations(port: &Value) -> impl Iterator<Item = String> {
    let entries = port["hostnames"].as_array().into_iter().flatten();
    entries.filter_map(Value::as_str).map(location)
}

/// An entry of `hostnames` with a lower-case host, in a form that starts with those of the entries that cover it.
pub fn location(entry: &str) -> String {
    let (host, path) = entry.split_at(entry.find('/').unwrap_or(entry.len()));
    let host = host.to_ascii_lowercase();
    match (path.strip_suffix('*'), path.strip_suffix('$')) {
        (Some(characters), _) => host + characters,
        (None, Some(exact)) => host + exact.trim_end_matches('/') + "/$",
        (None, None) => host + path.trim_end_matches('/') + "/",
    }
}

/// The port that receives the requests for a location: by its host or else a wildcard, then by the longest path.
fn receiver<'a>(ports: &BTreeMap<&str, &'a Value>, location: &str) -> Option<&'a Value> {
    let longest = |wanted: &str| {
        let all = ports
            .values()
            .copied()
            .flat_map(|port| locations(port).map(move |it| (it, port)));
        let matching = all.filter(|(it, _)| wanted.starts_with(it.as_str()));
        matching
            .max_by_key(|(it, _)| it.len())
            .map(|(_, port)| port)
    };
    longest(location).or_else(|| longest(&format!("*.{}", location.split_once('.')?.1)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn protection_is_lost_only_while_the_route_is_still_served() {
        let native = |ports: Value| json!({ "workload": { "service": { "ports": ports } } });
        let open = |name: &str| json!({ "hostnames": [name] });
        let closed =
            |range: &str| json!({ "hostnames": ["a.test/admin"], "http": { "allow": [range] } });
        let old = native(json!({ "admin": closed("::1"), "web": open("a.test") }));
        for (ports, is_lost) in [
            (
                json!({ "renamed": closed("::1"), "web": open("a.test") }),
                false,
            ),
            (json!({ "web": open("b.test") }), false),
            (json!({ "admin": {} }), false),
            (json!({ "admin": closed("::/0") }), true),
            (json!({ "admin": open("b.test") }), true),
            (json!({ "web": open("A.test") }), true),
            (json!({ "web": open("*.test") }), true),
            (json!({ "renamed": { "publish": 80 } }), true),
        ] {
            let new = native(ports);
            assert_eq!(lost_key(&old, &new).is_some(), is_lost, "{new}");
        }
        let foreign = json!({ "shoal": { "ports": { "admin": open("a.test/admin") } } });
        assert_eq!(lost_key(&old, &foreign).unwrap(), "ports.admin.http.allow");
        assert_eq!(lost_key(&foreign, &old), None);
    }
}
