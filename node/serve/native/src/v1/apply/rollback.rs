//! The warnings of a rollback: those of `apply`, and those about what has changed since the earlier version.

use std::collections::BTreeSet;

use shoal_api::secret::Secret;
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_auth::authorize::Sight;
use shoal_builtin::extension::protection;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_client::secrets::SecretName;
use shoal_controllers::rollouts::record::Rollout;
use shoal_controllers::rollouts::{Member, change_to, select};
use shoal_master::View;
use shoal_secrets::references::service_uses;
use shoal_serve_core::state::Api;
use shoal_serve_core::{protected_routes, releases};
use shoal_v1::warning::{Code, Kind, Warning};

use super::warnings;

/// The warnings for restoring the definition `past`.
pub fn of_service(api: &Api, view: &View, id: &ServiceId, past: ServiceSpec) -> Vec<Warning> {
    let Some(row) = view.state.services.service(id) else {
        return Vec::new();
    };
    let mut all = missing(
        api,
        view,
        (Kind::Service, id.as_str()),
        &secrets(&past) - &secrets(&row.spec),
    );
    let lost = protection::lost(id, &row.spec, &past);
    let repeated = protected_routes::opened(id, &row.spec, &past).filter(|_| lost.is_some());
    all.extend(lost.map(|it| {
        Warning::new(Code::RouteUnprotected, format!("this rollback {it}")).about_service(id)
    }));
    let change = ServiceChange {
        service: id.clone(),
        known: Some(row.version),
        wanted: Wanted::Kept(Box::new(past)),
    };
    all.extend(warnings::of_changes(api, view, &[change]));
    all.retain(|it| Some(&it.message) != repeated.as_ref());
    all
}

/// The warnings for restoring the earlier version of a definition with `sites`.
pub fn of_sites(api: &Api, view: &View, rollout: &Rollout) -> Vec<Warning> {
    let Some(past) = rollout.earlier.as_ref().and_then(|it| it.read()) else {
        return Vec::new();
    };
    let (state, sites, now) = (&*view.state, past.sites(), shoal_host::clock::calendar());
    let selected = select(state, &sites, rollout);
    let read =
        |site: &String| Member::read(&past.render(&sites, site).ok()?, state.level(), now).ok();
    let (mut needed, mut used, mut changes) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for member in selected.keys().filter_map(read) {
        match member {
            Member::Service(own) => {
                let current = state.services.service(&own.id);
                used.extend(current.iter().flat_map(|it| secrets(&it.spec)));
                needed.extend(secrets(&own.spec));
                changes.push(change_to(view, *own));
            }
            Member::Job(own) => {
                let current = state.jobs.job(&own.name);
                used.extend(current.iter().flat_map(|it| names(&it.spec.secrets)));
                needed.extend(names(&own.spec.secrets));
            }
        }
    }
    let kind = match past.kind == shoal_spec::read::Kind::Service {
        true => Kind::Service,
        false => Kind::Job,
    };
    let mut all = missing(api, view, (kind, &past.name), &needed - &used);
    let dropped = dropped(&past.name, rollout, |it| selected.contains_key(it));
    all.extend(dropped.map(|it| Warning::new(Code::SitesRemoved, it).about(kind, &past.name)));
    all.extend(warnings::site_warnings(api, view, &changes));
    all
}

/// Warns of the visible services whose rollback needs a secret that was deleted.
///
/// Masters, sites and Marathon's clients also roll back, and have no place for a warning of their own.
pub fn without_secret(view: &View, sight: &Sight, name: &SecretName) -> Option<Warning> {
    let services = &view.state.services;
    let mut found = BTreeSet::new();
    for (id, row) in services.services() {
        let is_needed =
            || releases::rollback_target(view, id).is_some_and(|it| service_uses(it.spec, name));
        if sight.service(id, &row.spec) && is_needed() {
            found.insert(id.as_str());
        }
    }
    for (_, deployment) in services.deployments().filter(|it| it.1.runs()) {
        let needing = deployment.before.iter().filter(|(id, spec)| {
            spec.as_ref()
                .is_some_and(|it| sight.service(id, it) && service_uses(it, name))
        });
        found.extend(needing.map(|(id, _)| id.as_str()));
    }
    let found = Vec::from_iter(found);
    let names = found.join(", ");
    (!names.is_empty()).then(|| {
        let message = format!(
"the previous version of {names:.300} uses secret {name}, so a rollback fails until you set it again");
Warning::new(Code::SecretMissing, message).about(Kind::Secret, name).about_all(Kind::Service, found)
    })
}

fn dropped(name: &str, rollout: &Rollout, is_selected: impl Fn(&str) -> bool) -> Option<String> {
    let owned = rollout.sites.iter().filter(|it| it.1.owned.is_some());
    let sites = owned.map(|it| it.0.as_str()).filter(|it| !is_selected(it));
    let sites = Vec::from_iter(sites).join(", ");
    (!sites.is_empty())
        .then(|| format!("this rollback removes {name} from these sites: {sites:.300}"))
}

/// `needed` omits the secrets in use. Those cannot be deleted by accident, so they are probably files on the agents.
fn missing(
    api: &Api,
    view: &View,
    (kind, name): (Kind, &str),
    mut needed: BTreeSet<String>,
) -> Vec<Warning> {
    // Without a key, all secrets are files on the agents.
    if api.secrets_key().is_none() {
        return Vec::new();
    }
    for stored in shoal_secrets::store::list(&view.state.records) {
        needed.remove(&stored.name.to_string());
    }
    let warning = |secret| {
        let message = format!(
            "the earlier version of {name} cannot start without the secret {secret}; \
             unless the agents have it in `secrets_dir`, run `shoal secret set {secret}`"
        );
        Warning::new(Code::SecretMissing, message)
            .about(kind, name)
            .about(Kind::Secret, secret)
    };
    needed.iter().map(warning).collect()
}

fn secrets(spec: &ServiceSpec) -> BTreeSet<String> {
    let of_containers = spec.containers().iter().flat_map(|it| &it.demands);
    let mut all = BTreeSet::new();
    for demand in spec.demands.iter().chain(of_containers) {
        if let Demand::Secrets(own) = demand {
            all.extend(names(own));
        }
    }
    all
}

fn names(all: &[Secret]) -> impl Iterator<Item = String> {
    let own = all.iter().filter(|it| it.kv_path().is_none());
    own.filter_map(|it| Some(it.name.parse::<SecretName>().ok()?.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_needs_the_secrets_of_its_tasks_and_of_its_registry() {
        let image = serde_json::json!({ "name": "web", "auth_secret": "b" });
        let keys = serde_json::json!({ "image": image, "env": { "K": { "secret": "a" } } });
        let service = serde_json::from_value(keys).unwrap();
        let (_, spec) = shoal_workload::compile::service("web", &service).unwrap();
        assert_eq!(Vec::from_iter(secrets(&spec)), ["/a", "/b"]);
    }

    #[test]
    fn only_a_deployed_site_that_is_no_longer_selected_has_a_warning() {
        let mut rollout = Rollout::default();
        for (site, owned) in [("a", Some(1)), ("b", Some(2)), ("c", None)] {
            rollout.sites.entry(site.to_owned()).or_default().owned = owned;
        }
        assert_eq!(
            dropped("/db", &rollout, |it| it == "a").unwrap(),
            "this rollback removes /db from these sites: b"
        );
        assert_eq!(dropped("/db", &rollout, |_| true), None);
    }
}
