//! Collects the warnings of `apply` and `plan`.

use std::collections::BTreeMap;

use shoal_api::job::{JobSpec, Switch};
use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::services::{Moment, Others, ServiceChange, Wanted};
use shoal_builtin::{Services, ServicesCommand};
use shoal_master::batch::Step;
use shoal_master::{State, View};
use shoal_serve_core::protected_routes::uncovered;
use shoal_serve_core::state::Api;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::{Job, Service};

use super::{data, outages, routes};
use crate::v1::updates::unmeasured;

/// The warnings about new definitions and removals. `staged` returns the services with the new definitions.
pub(super) fn all(
    api: &Api,
    state: &State,
    services: &[(&ServiceId, &ServiceSpec)],
    removed: &[ServiceId],
    staged: impl FnOnce() -> Option<Services>,
) -> Vec<Warning> {
    let mut all = Vec::new();
    for (id, new) in services {
        all.extend(data::warnings(state, id, new));
        all.extend(data::not_backed_up(state, id, new));
        all.extend(outages::warnings(state, id, new));
        let message = unmeasured(state, id, new);
        all.extend(message.map(|it| Warning::new(Code::ErrorRateUnmeasured, it).about_service(id)));
        let old = state.services.service(id).map(|row| &*row.spec);
        if old.and_then(ServiceSpec::private_networks) != new.private_networks() {
            let others = || state.services.services().map(|(_, row)| &*row.spec);
            all.extend(
                not_internal(new, others).map(|it| about(id, Code::NetworkNotInternal, &it)),
            );
        }
    }
    let written = services.iter().map(|(id, new)| (*id, Some(*new)));
    let changes = removed.iter().map(|id| (id, None)).chain(written);
    let opened = uncovered(&state.services, &changes.collect()).into_iter();
    all.extend(opened.map(|mut it| {
        it.message += "; if that is unintended, protect that service's route too";
        it
    }));
    let services = services.iter().copied();
    all.extend(routes::warnings(state, staged, api.secrets_key(), services));
    all
}

/// A warning whose message starts with the id of its service.
pub(super) fn about(id: &ServiceId, code: Code, why: &str) -> Warning {
    Warning::new(code, format!("{id}: {why}")).about_service(id)
}

/// The warnings about a definition with `sites`, whose rollout will make these changes.
pub fn site_warnings(api: &Api, view: &View, changes: &[ServiceChange]) -> Vec<Warning> {
    merged(of_changes(api, view, changes))
}

/// The warnings about changes that are not staged yet.
pub(super) fn of_changes(api: &Api, view: &View, changes: &[ServiceChange]) -> Vec<Warning> {
    let written = || changes.iter().filter(|it| it.wanted.spec().is_some());
    let staged = || {
        let mut now = Moment::new(view.time, shoal_host::clock::calendar());
        now.level = view.state.level();
        let step = Step::Services(ServicesCommand::Change {
            changes: written().cloned().collect(),
            groups: Vec::new(),
            others: Others::Cancel,
        });
        Some(view.state.stage(vec![step], now).ok()?.services)
    };
    let specs = written().filter_map(|it| Some((&it.service, it.wanted.spec()?)));
    let removals = changes.iter().filter(|it| it.wanted == Wanted::Nothing);
    let removed = Vec::from_iter(removals.map(|it| it.service.clone()));
    all(api, &view.state, &Vec::from_iter(specs), &removed, staged)
}

/// Merges the warnings of different sites that have the same code and the same other objects. The first site's message stays.
fn merged(warnings: Vec<Warning>) -> Vec<Warning> {
    let (mut seen, mut groups) = (BTreeMap::new(), BTreeMap::<_, Warning>::new());
    for warning in warnings {
        let (services, others): (Vec<_>, Vec<_>) =
            (warning.objects.iter().cloned()).partition(|it| it.kind == Kind::Service);
        // One site can have several, for example one for each volume.
        let position = seen
            .entry((warning.code, others.clone(), services.clone()))
            .or_insert(0);
        *position += 1;
        groups
            .entry((warning.code, others, *position))
            .and_modify(|first| first.objects.extend(services))
            .or_insert(warning);
    }
    let all = groups.into_values().map(|mut first| {
        let count = first.names(Kind::Service).count();
        if count > 1 {
            first.message += &format!(" ({count} sites have this warning)");
        }
        first
    });
    all.collect()
}

/// Warns if `new` enables a job that was disabled by something other than its file.
pub(super) fn enabled_again(name: &str, old: &JobSpec, new: &JobSpec) -> Option<Warning> {
    let is_enabled = old.switch == Switch::Off && new.switch == Switch::On;
    if !is_enabled || Job::stored(&old.definition).is_some_and(|it| it.disabled) {
        return None;
    }
    let message = format!(
        "this file enables the disabled job {name}; to keep it disabled, set `disabled = true`"
    );
    Some(Warning::new(Code::JobEnabled, message).about(Kind::Job, name))
}

/// In Docker, `internal` belongs to a network. Here each member declares it.
fn not_internal<'a, I>(new: &ServiceSpec, others: impl Fn() -> I) -> Option<String>
where
    I: Iterator<Item = &'a ServiceSpec>,
{
    let project = |spec: &ServiceSpec| Service::stored(&spec.definition).and_then(|it| it.project);
    let networks = &new.private_networks()?.networks;
    let (own, mut names) = (project(new)?, Vec::new());
    for open in networks.iter().filter(|it| !it.internal) {
        others().find(|other| {
            let mut joined = other
                .private_networks()
                .into_iter()
                .flat_map(|it| &it.networks);
            joined.any(|it| it.internal && it.name == open.name)
                && project(other).as_ref() != Some(&own)
        })?;
        names.push(&*open.name);
    }
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "it can connect to the outside, although other services declare {} internal; \
         add `internal: true` to the network in this file too",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sites_share_a_warning() {
        let of = |id, code, why| about(&ServiceId::new(id).unwrap(), code, why);
        let all = merged(vec![
            of("/db/a", Code::VolumeShrinks, "one"),
            of("/db/b", Code::VolumeShrinks, "one"),
            of("/db/b", Code::VolumeShrinks, "two"),
            of("/db/a", Code::CertificateMissing, "a").about(Kind::Route, "a.test"),
            of("/db/b", Code::CertificateMissing, "b").about(Kind::Route, "b.test"),
        ]);
        assert_eq!(
            shoal_v1::warning::messages(&all),
            [
                "/db/a: one (2 sites have this warning)",
                "/db/b: two",
                "/db/a: a",
                "/db/b: b"
            ]
        );
        assert_eq!(
            Vec::from_iter(all[0].names(Kind::Service)),
            ["/db/a", "/db/b"]
        );
    }

    #[test]
    fn enabling_a_job_has_a_warning_unless_its_file_had_disabled_it() {
        let [on, off] = [false, true].map(|disabled| {
            let keys = json!({ "command": "true", "schedule": "0 3 * * *", "disabled": disabled });
            let job = serde_json::from_value(keys).unwrap();
            let now = shoal_api::Timestamp::from_seconds(1.8e9);
            shoal_spec::store::job("a", &job, shoal_api::FormatLevel::NEWEST, now)
                .unwrap()
                .spec
        });
        let mut switched = on.clone();
        switched.switch = Switch::Off;
        assert!(
            enabled_again("a", &switched, &on)
                .unwrap()
                .message
                .contains("job a;")
        );
        assert_eq!(enabled_again("a", &switched, &off), None);
        assert_eq!(enabled_again("a", &off, &on), None);
        assert_eq!(enabled_again("a", &on, &on), None);
    }

    #[test]
    fn joining_only_internal_networks_of_another_project_has_a_warning() {
        let spec = |project: &str, networks: serde_json::Value| {
            let keys = json!({ "image": "a", "project": project, "private_network": networks });
            let (name, service) = (
                format!("{project}/web"),
                serde_json::from_value(keys).unwrap(),
            );
            shoal_workload::compile::service(&name, &service).unwrap().1
        };
        let internal = json!({ "name": "a/back", "internal": true });
        let owner = spec("a", internal.clone());
        let warning = |new: ServiceSpec| not_internal(&new, || std::iter::once(&owner));
        assert!(
            warning(spec("b", json!("a/back")))
                .unwrap()
                .contains("declare /a/back internal")
        );
        assert_eq!(warning(spec("b", json!(["a/back", "default"]))), None);
        assert_eq!(warning(spec("b", internal)), None);
        assert_eq!(warning(spec("a", json!("a/back"))), None);
    }
}
