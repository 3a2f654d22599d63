//! Checks a new version of a definition against the cluster, and works out what it changes.

use std::collections::BTreeMap;

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_builtin::services::{ServiceChange, Wanted};
use shoal_consequences::Change;
use shoal_controllers::rollouts::record::Rollout;
use shoal_controllers::rollouts::{Member, Object, change_to, object, select};
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_serve_core::publishing;
use shoal_serve_core::review::{self, refusal_among};
use shoal_serve_native::v1::apply::check_anonymous;
use shoal_serve_native::v1::apply::rollback::of_sites;
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{AppliedSites, ApplySites};
use shoal_workload::Workload;

use super::permit::{Permit, samples};
use crate::limits::SITE_ROLLOUTS;

/// The result of a request, and the record to write unless it changes nothing. The same operation writes `secrets`.
pub(crate) fn plan(
    permit: Permit<'_>,
    view: &View,
    request: &ApplySites,
    secrets: &BTreeMap<String, bool>,
) -> Result<(AppliedSites, Option<Rollout>), Box<Reply>> {
    let completed = with_digests(view, request);
    let request = completed.as_ref().unwrap_or(request);
    let (wanted, state) = (&request.wanted, &*view.state);
    let (name, kind) = (&wanted.name, wanted.kind.table());
    permit.name(wanted)?;
    permit.define(state, &samples(wanted)?)?;
    shoal_spec::store::check_multi_site(wanted, state.level()).map_err(|errors| {
        let why = shoal_workload::KeyError::join(&errors);
        conflict(format!("{kind} {name}: {why}"), "")
    })?;
    let mut rollout = state.records.get::<Rollout>(name).unwrap_or_default();
    let old = rollout.target.read();
    match &old {
        Some(old) => permit.change(state, &rollout, old)?,
        None if object(state, wanted.kind, name, "") != Object::Absent => {
            let hint = "remove it first, or use another name";
            return Err(conflict(
                format!("{kind} {name} already exists without `sites`"),
                hint,
            ));
        }
        None if state.records.list::<Rollout>().count() >= SITE_ROLLOUTS => {
            let error = format!(
                "the cluster has {SITE_ROLLOUTS} definitions with `sites`, which is the limit"
            );
            return Err(conflict(error, "remove one"));
        }
        None => {}
    }
    if old.as_ref() == Some(wanted) && !rollout.is_removing {
        let applied = AppliedSites {
            version: rollout.target.number,
            unchanged: true,
            ..AppliedSites::default()
        };
        return Ok((applied, None));
    }
    let mut applied = compare(permit, view, &rollout, request)?;
    check_selection(request, &applied)?;
    let change = Change {
        // The plan of the dry run already reports the consequences of these removals.
        already_removed: removals(view, request)
            .into_iter()
            .map(|it| it.service)
            .collect(),
        secrets: secrets.clone(),
        ..of_sites(view, &rollout, wanted, false)
    };
    applied.findings = permit
        .review
        .findings(permit.api, permit.caller, view, change);
    if let Some(refused) = refusal_among(&applied.findings) {
        return Err(Box::new(review::refusal(&refused)));
    }
    applied.warnings = shoal_v1::warning::warnings(&applied.findings);
    rollout.define(serde_json::to_string(wanted).expect("a definition is JSON"));
    applied.version = rollout.target.number;
    Ok((applied, Some(rollout)))
}

/// The request with the deployed digests, if its client knows none.
fn with_digests(view: &View, request: &ApplySites) -> Option<ApplySites> {
    let sample = |all: &MultiSite| match all.samples().ok()?.pop()?.spec {
        Workload::Service(service) => Some(service),
        Workload::Job(_) | Workload::Lane(_) => None,
    };
    let old = view
        .state
        .records
        .get::<Rollout>(&request.wanted.name)?
        .target
        .read()?;
    let (mut new, old) = (sample(&request.wanted)?, sample(&old)?);
    new.inherit_digests(&old);
    (!new.digests.is_empty()).then(|| {
        let mut request = request.clone();
        request.wanted.definition.insert(
            "digests".to_owned(),
            serde_json::to_value(&new.digests).expect("digests are plain data"),
        );
        request
    })
}

/// Refuses a selector or canary sites that look misspelled.
fn check_selection(request: &ApplySites, applied: &AppliedSites) -> Result<(), Box<Reply>> {
    let wanted = &request.wanted;
    let (name, kind) = (&wanted.name, wanted.kind.table());
    let matched = || {
        applied
            .create
            .iter()
            .chain(&applied.update)
            .chain(&applied.keep)
    };
    if matched().next().is_none()
        && !applied.remove.is_empty()
        && !request.force
        && !request.dry_run
    {
        let error = format!(
            "`sites` matches no site, so {kind} {name} would be removed from all its sites"
        );
        let hint = "correct `sites`, or confirm with --force (`\"force\": true` in the request)";
        return Err(Box::new(reply::coded(
            reply::ErrorCode::NeedsForce,
            StatusCode::CONFLICT,
            error,
            "",
            hint,
        )));
    }
    let canaries = wanted.sites().canaries;
    if matched().next().is_some()
        && !canaries.is_empty()
        && !matched().any(|it| canaries.contains(it))
    {
        let error = format!(
            "none of the canary sites exists and matches: {:.200}",
            canaries.join(", ")
        );
        return Err(conflict(
            error,
            "correct `sites.canaries`; `shoal site list` lists the sites",
        ));
    }
    Ok(())
}

/// Reads the definition for each site that matches now, and sorts the sites by what happens to them.
fn compare(
    permit: Permit<'_>,
    view: &View,
    rollout: &Rollout,
    request: &ApplySites,
) -> Result<AppliedSites, Box<Reply>> {
    let wanted = &request.wanted;
    let (state, sites) = (&*view.state, wanted.sites());
    let selected = select(state, &sites, rollout);
    let (mut applied, mut changes) = (AppliedSites::default(), removals(view, request));
    for site in selected.keys() {
        let rendered = wanted.render(&sites, site);
        let member = rendered.and_then(|it| Member::read(&it, state.level(), clock::calendar()));
        let member = member.map_err(|why| {
            let error = format!("the definition is invalid for the site {site}");
            Box::new(reply::problem(
                StatusCode::BAD_REQUEST,
                error,
                reply::excerpt(&why),
                "",
            ))
        })?;
        permit.define(state, std::slice::from_ref(&member))?;
        if let Member::Service(app) = member {
            let change = change_to(view, *app);
            check_anonymous(&state.services, &change)?;
            changes.push(change);
        }
        let (known, name) = (rollout.sites.get(site), wanted.member(site));
        let list = match object(state, wanted.kind, &name, site) {
            Object::Absent | Object::Stopping => &mut applied.create,
            Object::Present { number, .. } => {
                // The leader claims a new member a moment after it has written it.
                let known = known.filter(|it| it.owned.map_or(it.is_busy(), |own| own == number));
                let known = known.ok_or_else(|| {
                    let error = format!("{name} exists, and this definition did not create it");
                    conflict(error, "remove it first, or use another name")
                })?;
                match known.digest == wanted.digest(&sites, site) {
                    true => &mut applied.keep,
                    false => &mut applied.update,
                }
            }
        };
        list.push(site.clone());
    }
    let checked = publishing::check(permit.api, permit.caller, state, &changes);
    checked.map_err(|it| conflict(it.error, it.hint))?;
    let owned = rollout
        .sites
        .iter()
        .filter(|(_, site)| site.owned.is_some());
    let dropped = owned
        .map(|(name, _)| name)
        .filter(|name| !selected.contains_key(*name));
    applied.remove = dropped.cloned().collect();
    Ok(applied)
}

/// The services that count as removed, including those of each site.
fn removals(view: &View, request: &ApplySites) -> Vec<ServiceChange> {
    let removed = |id: &str| request.removed.iter().any(|it| it == id);
    let all = view.state.services.services().map(|(id, _)| id);
    all.filter(|id| {
        removed(id.as_str()) || id.as_str().rsplit_once('/').is_some_and(|it| removed(it.0))
    })
    .cloned()
    .map(removal)
    .collect()
}

fn removal(service: ServiceId) -> ServiceChange {
    ServiceChange {
        service,
        known: None,
        wanted: Wanted::Nothing,
    }
}

pub(super) fn conflict(error: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, error, "", hint))
}
