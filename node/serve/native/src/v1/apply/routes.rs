//! Warns of a definition that opens a protected route, or whose routes the ingress cannot serve.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::Services;
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::records::now;
use shoal_master::State;
use shoal_pki::ClusterKey;
use shoal_secrets::references::password_files;
use shoal_serve_core::protected_routes::{opened, rerouted};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;

/// The warnings about new definitions. `staged` returns the services after the change.
pub(super) fn warnings<'a>(
    state: &State,
    staged: impl FnOnce() -> Option<Services>,
    key: Option<&ClusterKey>,
    services: impl Iterator<Item = (&'a ServiceId, &'a ServiceSpec)>,
) -> Vec<Warning> {
    // An inventory decrypts every key, which most requests do not need.
    let inventory = LazyCell::new(|| {
        let mut after = state.clone();
        after.services = staged()?;
        Inventory::of(&after, key, now())
    });
    let mut all = Vec::new();
    for (id, new) in services {
        let old = state.services.service(id).map(|row| &row.spec);
        if old.is_some_and(|old| old.definition == new.definition) {
            continue;
        }
        let of_service = |code, message: String| Warning::new(code, message).about_service(id);
        let changed = old
            .into_iter()
            .flat_map(|old| [opened(id, old, new), rerouted(id, old, new)]);
        all.extend(
            changed
                .flatten()
                .map(|it| of_service(Code::RouteUnprotected, it)),
        );
        let files = BTreeSet::from_iter(password_files(new));
        let has_tls = Decoded::of(new).exposures().iter().any(|(_, it)| it.tls);
        if (has_tls || !files.is_empty())
            && let Some(inventory) = &*inventory
        {
            let errors = files
                .iter()
                .filter_map(|name| inventory.passwords.error(new, name));
            all.extend(errors.map(|why| {
                of_service(
                    Code::RouteUnavailable,
                    format!("a route of {id} answers 503: {why}"),
                )
            }));
            all.extend(inventory.hosts.iter().find_map(|it| {
                let message = missing_certificate(id, it)?;
                Some(of_service(Code::CertificateMissing, message).about(Kind::Route, &it.name))
            }));
        }
    }
    all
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
    use super::*;

    #[test]
    fn a_pending_or_still_served_certificate_is_no_warning() {
        let id = ServiceId::new("/web").unwrap();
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
