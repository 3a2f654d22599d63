//! Warns of changes that interrupt a service at once, whatever its update policy.

use shoal_api::{ServiceId, ServiceSpec};
use shoal_master::State;
use shoal_workload::Decoded;

/// The warnings for replacing the definition of a service that has instances with `new`.
pub(super) fn warnings(state: &State, id: &ServiceId, new: &ServiceSpec) -> Vec<String> {
    let services = &state.services;
    let Some(row) = services.service(id) else {
        return Vec::new();
    };
    let instances = || services.instances_of(row.number);
    if row.spec.definition == new.definition || instances().all(|it| it.1.placed().is_none()) {
        return Vec::new();
    }
    let all = [moved(&row.spec, new)];
    all.iter()
        .flatten()
        .map(|it| format!("{id}: {it}"))
        .collect()
}

/// Only the agents of a site serve its services.
fn moved(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let is_served = |spec| {
        let decoded = Decoded::of(spec);
        (decoded.exposures().iter()).any(|(_, it)| it.publish.is_some() || !it.hostnames.is_empty())
    };
    let [before, after] = [old, new].map(|spec| spec.site().map(|it| &it.site));
    let site = after.filter(|_| before != after && is_served(old) && is_served(new))?;
    Some(format!(
        "only the agents of site {site} will serve its ports and host names, and not before an instance is \
         healthy there; point its clients at those agents"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn spec(mut keys: Value) -> ServiceSpec {
        keys["command"] = json!("true");
        let service = serde_json::from_value(keys).unwrap();
        shoal_workload::compile::service("web", &service).unwrap().1
    }

    #[test]
    fn only_a_new_site_of_a_published_service_has_a_warning() {
        let ports = json!({ "web": { "publish": 8080 } });
        let old = spec(json!({ "ports": ports }));
        let new = spec(json!({ "ports": ports, "site": "a" }));
        assert!(moved(&old, &new).unwrap().contains("of site a will"));
        assert_eq!(moved(&new, &new), None);
        assert_eq!(moved(&spec(json!({})), &new), None);
    }
}
