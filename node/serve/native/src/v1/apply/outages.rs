//! Warns of changes that interrupt or expose a service at once, whatever its update policy.

use std::collections::BTreeSet;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_master::{State, listeners};
use shoal_v1::warning::{Code, Warning};
use shoal_workload::Decoded;

use super::warnings::about;

/// The warnings for replacing the definition of a service that has instances with `new`.
pub(super) fn warnings(state: &State, id: &ServiceId, new: &ServiceSpec) -> Vec<Warning> {
    let services = &state.services;
    let Some(row) = services.service(id) else {
        return Vec::new();
    };
    let instances = || services.instances_of(row.number);
    if row.spec.definition == new.definition || instances().all(|it| it.1.placed().is_none()) {
        return Vec::new();
    }
    let indexes = instances().filter_map(|it| services.index_of(it.0));
    let all = [
        (Code::SiteChanged, moved(&row.spec, new)),
        (Code::ProxyProtocolChanged, other_header(&row.spec, new)),
        (
            Code::InstancesRenumbered,
            renumbered(&row.spec, new, &indexes.collect()),
        ),
    ];
    all.into_iter()
        .filter_map(|(code, why)| Some(about(id, code, &why?)))
        .collect()
}

/// Only the agents of a site serve its services.
fn moved(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let is_served = |spec| {
        let decoded = Decoded::of(spec);
        (decoded.exposures().iter()).any(|(_, it)| it.publish.is_some() || !it.hostnames.is_empty())
    };
    let [before, after] = [old, new].map(|spec| spec.site().map(|it| &it.site));
    if before == after || !is_served(old) || !is_served(new) {
        return None;
    }
    let Some(site) = after else {
        let site = before?;
        return Some(format!(
            "without `site`, agents outside site {site} will serve its ports and host names; \
             to prevent that, restore `site`"
        ));
    };
    Some(format!(
        "only the agents of site {site} will serve its ports and host names, and not before an instance is \
         healthy there; point its clients at those agents"
    ))
}

fn other_header(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let [before, after] = [old, new].map(|spec| {
        let (decoded, options) = (Decoded::of(spec), listeners::of(spec));
        let published = decoded
            .exposures()
            .iter()
            .filter(|it| it.1.publish.is_some());
        let version = |port: &String| options.get(port).map_or(0, |it| it.proxy_protocol);
        Vec::from_iter(published.map(|(port, _)| (port.clone(), version(port))))
    });
    let (port, _) = after
        .iter()
        .find(|new| before.iter().any(|old| old.0 == new.0 && old.1 != new.1))?;
    Some(format!(
        "the change of `ports.{port}.proxy_protocol` applies at once, so new connections fail on instances \
         that expect the previous setting; to avoid that, publish a second port"
    ))
}

/// Closing a gap stops an instance before its replacement starts, and the replacement has other volumes.
fn renumbered(old: &ServiceSpec, new: &ServiceSpec, indexes: &BTreeSet<u32>) -> Option<String> {
    let first = indexes.range(new.instances..).next()?;
    let has_gap = indexes.range(..new.instances).count() < new.instances as usize;
    // The gaps of a batch are its finished indexes.
    let is_new = !old.has_dense_indexes() && new.has_dense_indexes() && !new.tracks_finished();
    (has_gap && is_new).then(|| {
        format!(
            "`kill_first = \"highest_index\"` stops the instances from index {first} upwards at once; the \
             missing lower indexes start instead, without the data of those instances"
        )
    })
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
    fn only_a_changed_site_of_a_published_service_has_a_warning() {
        let ports = json!({ "web": { "publish": 8080 } });
        let old = spec(json!({ "ports": ports }));
        let new = spec(json!({ "ports": ports, "site": "a" }));
        assert!(moved(&old, &new).unwrap().contains("of site a will"));
        assert!(moved(&new, &old).unwrap().contains("outside site a will"));
        assert_eq!(moved(&new, &new), None);
        assert_eq!(moved(&spec(json!({})), &new), None);
    }

    #[test]
    fn only_another_header_on_a_published_port_has_a_warning() {
        let port = |keys: Value| spec(json!({ "ports": { "web": keys } }));
        let plain = port(json!({ "publish": 8080 }));
        let proxied = port(json!({ "publish": 8080, "proxy_protocol": "v2" }));
        for (old, new) in [(&plain, &proxied), (&proxied, &plain)] {
            assert!(other_header(old, new).unwrap().contains("`ports.web."));
            assert_eq!(other_header(old, old), None);
        }
        assert_eq!(other_header(&port(json!({})), &proxied), None);
    }

    #[test]
    fn highest_index_has_a_warning_only_if_it_closes_a_gap() {
        let old = spec(json!({ "instances": 2 }));
        let new = spec(json!({ "instances": 2, "kill_first": "highest_index" }));
        let warning = renumbered(&old, &new, &[0, 3].into());
        assert!(warning.unwrap().contains("from index 3 upwards"));
        assert_eq!(renumbered(&old, &new, &[0, 1, 2].into()), None);
        assert_eq!(renumbered(&old, &old, &[0, 3].into()), None);
    }
}
