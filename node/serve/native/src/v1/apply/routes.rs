//! Warns of a definition that opens a protected route, or whose routes the ingress cannot serve.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_builtin::extension::protection;
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::records::now;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_secrets::references::password_files;
use shoal_workload::Decoded;

/// The warnings about the services `ids`, whose new definitions are in `staged`.
pub(super) fn warnings<'a>(
    state: &State,
    staged: &Services,
    key: Option<&ClusterKey>,
    ids: impl Iterator<Item = &'a ServiceId>,
) -> Vec<String> {
    // An inventory decrypts every key, which most requests do not need.
    let inventory = LazyCell::new(|| {
        let mut after = state.clone();
        after.services = staged.clone();
        Inventory::of(&after, key, now())
    });
    let mut all = Vec::new();
    for (id, new) in ids.filter_map(|id| Some((id, &staged.service(id)?.spec))) {
        let old = state.services.service(id).map(|row| &row.spec);
        if old.is_some_and(|old| old.definition == new.definition) {
            continue;
        }
        all.extend(old.and_then(|old| opened(id, old, new)));
        let files = BTreeSet::from_iter(password_files(new));
        let has_tls = Decoded::of(new).exposures().iter().any(|(_, it)| it.tls);
        if (has_tls || !files.is_empty())
            && let Some(inventory) = &*inventory
        {
            let errors = files
                .iter()
                .filter_map(|name| inventory.passwords.error(new, name));
            all.extend(errors.map(|why| format!("a route of {id} answers 503: {why}")));
            all.extend(
                inventory
                    .hosts
                    .iter()
                    .find_map(|it| missing_certificate(id, it)),
            );
        }
    }
    all
}

/// Warns of a removed protection. Other addresses or another kind of authentication cause no warning.
fn opened(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let counts = protected_routes(old).into_iter().zip(protected_routes(new));
    let mut kinds = counts.zip(["`http.allow`", "authentication"]);
    let (_, kind) = kinds.find(|((before, after), _)| after < before)?;
    protection::lost(id, old, new)?;
    Some(format!(
        "{id} will serve a route without its {kind}; if that is unintended, apply the earlier file"
    ))
}

/// The numbers of routes with `allow`, and with authentication.
fn protected_routes(spec: &ServiceSpec) -> [usize; 2] {
    let (decoded, mut filtered, mut authenticated) = (Decoded::of(spec), 0, 0);
    for (port, exposure) in decoded.exposures() {
        let Some(http) = decoded.http(port) else {
            continue;
        };
        if http.allow.is_some() {
            filtered += exposure.hostnames.len();
        }
        if http.basic_auth.is_some() || http.forward_auth.is_some() {
            authenticated += exposure.hostnames.len();
        }
    }
    [filtered, authenticated]
}

/// Warns of a host of `id` that gets no certificate, or not that of its `tls_secret`.
fn missing_certificate(id: &ServiceId, host: &Host) -> Option<String> {
    let why = host.error.as_ref()?;
    let is_missing = match host.source {
        Source::Secret(_) => !host.is_from_source,
        Source::Private | Source::Acme => host.served.is_none(),
    };
    (is_missing && host.service.as_ref() == Some(id))
        .then(|| format!("the certificate of {} cannot be obtained: {why}", host.name))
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
    fn a_pending_or_still_served_certificate_is_no_warning() {
        let (id, _) = service(&json!({}));
        let mut host = Host {
            name: "a.test".to_owned(),
            subject: "a.test".to_owned(),
            issuer: None,
            site: None,
            service: Some(id.clone()),
            source: Source::Private,
            record: Default::default(),
            served: None,
            is_from_source: false,
            error: None,
        };
        assert_eq!(missing_certificate(&id, &host), None);
        host.error = Some("why".to_owned());
        for source in [Source::Private, Source::Secret("tls".to_owned())] {
            host.source = source;
            assert_eq!(
                missing_certificate(&id, &host).unwrap(),
                "the certificate of a.test cannot be obtained: why"
            );
        }
        host.is_from_source = true;
        assert_eq!(missing_certificate(&id, &host), None);
    }
}
