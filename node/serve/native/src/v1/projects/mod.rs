//! `POST /shoal/v1/plan-project`: compares a Compose project with the cluster before it is applied. It changes nothing.
//!
//! It chooses the rules of each service, has agents inspect the images and resolve their tags, derives the anonymous volumes, and finds the
//! orphans. The client then applies ordinary definitions, so no permission depends on this answer.

mod additions;
pub(super) mod at_risk;
mod digests;
mod host_pid;
mod inspect;
mod native;
mod nfs;
mod notes;
mod old_client;
mod orphans;
mod rules;
mod subject;
#[cfg(test)]
mod tests;
mod traefik;

use std::collections::BTreeSet;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::Feature;
use shoal_auth::authorize::{Caller, Sight};
use shoal_http::reply;
use shoal_master::State;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_v1::mounts::Deployed;
use shoal_v1::projects::{Keys, ProjectPlan, ProjectRequest, keys};
use shoal_v1::warning::{Code, Warning};
use shoal_workload::Workload;

use self::digests::Resolver;
pub use self::inspect::Freshness;
use self::inspect::Inspections;
use self::native::NativeVolumes;
pub use self::old_client::OldClient;
pub use self::orphans::written_storage;
use self::rules::Rules;
use self::subject::Subject;
use super::apply::aside;
use super::{Call, Outcome, allowed};

/// Why a project cannot be planned.
#[derive(Debug)]
pub struct Unplanned {
    /// The id of the invalid service, if one is the cause.
    pub service: Option<String>,
    /// The problem.
    pub message: String,
}

pub(super) async fn plan_project(call: &Call<'_>) -> Outcome {
    let mut request: ProjectRequest = call.json()?;
    let mut seeds = Vec::new();
    if let Some(old) = OldClient::of(call.headers) {
        let all = request.services.iter_mut();
        seeds.extend(all.filter_map(|(id, keys)| old.keep_finished(keys).then(|| id.clone())));
    }
    let mut ids = request.services.keys();
    allowed(ids.try_for_each(|id| {
        call.caller
            .check_prefix("plan these definitions", |it| it.covers(id))
    }))?;
    let state = call.view().await?.state;
    let (api, caller, master) = (
        Arc::clone(call.api),
        call.caller.clone(),
        call.master.clone(),
    );
    let invalid = |why: Unplanned| {
        Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            "invalid service",
            reply::excerpt(&why.message),
            "",
        ))
    };
    aside(call.api, move || {
        let plan = plan(&api, &caller, &master, &state, &request, Freshness::Current);
        let mut plan = plan.map_err(invalid)?;
        seeds.retain(|it| !plan.earlier.contains(it));
        if !seeds.is_empty() {
            plan.add(old_client::note(&seeds));
        }
        Ok(plan)
    })
    .await
}

/// Plans a project. It blocks while agents inspect the images.
///
/// # Errors
/// A definition is invalid.
pub fn plan(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    state: &State,
    request: &ProjectRequest,
    freshness: Freshness,
) -> Result<ProjectPlan, Unplanned> {
    let (sight, mut plan) = (api.policy.sight(caller), empty_plan(state));
    let deployed = subject::deployed(state, &sight, request);
    let request = &nfs::keep_local(state, &sight, request, &deployed, &mut plan);
    let subjects = request.services.keys().map(|id| {
        Subject::read(state, id, request, &deployed).map_err(|why| Unplanned {
            service: Some(id.clone()),
            message: format!("{id}: {why}"),
        })
    });
    let mut subjects = subjects.collect::<Result<Vec<_>, _>>()?;
    let mut inspections = Inspections::new(api, caller, state);
    let rules = Vec::from_iter(
        subjects
            .iter()
            .map(|it| Rules::of(it, state.level(), request)),
    );
    let is_current =
        |it: &Subject<'_>, rules: &Rules| *rules == Rules::Docker && it.is_compose(request);
    let current = subjects.iter_mut().zip(&rules);
    let current = current.filter(|(it, rules)| is_current(it, rules));
    host_pid::plan(current.map(|it| it.0), caller, state.level(), &mut plan);
    let mut resolvers = Vec::new();
    for (subject, rules) in subjects.iter().zip(&rules) {
        let resolver = Resolver::new(state, subject, *rules, request);
        let native = NativeVolumes::of(subject, *rules, state.level(), request);
        inspections.add(subject, (*rules, native), &resolver);
        resolvers.push((resolver, native));
    }
    tokio::runtime::Handle::current().block_on(inspections.run(master, freshness));
    for ((subject, rules), (resolver, native)) in subjects.iter().zip(&rules).zip(resolvers) {
        let latest = inspections.latest(subject.id);
        let moved = resolver.plan(subject.id, &subject.wanted.service, &latest, &mut plan);
        let architectures = |name: &str| inspections.architectures(name);
        resolver.plan_fixed(
            subject.id,
            &subject.wanted.service,
            architectures,
            &mut plan,
        );
        let found = inspections.results(subject.id, &moved);
        let native = native.settled(plan.moved.contains(subject.id));
        match rules {
            Rules::Docker => additions::plan(subject, &found, native, &mut plan),
            Rules::OldAgent => plan_for_old_agent(subject, &found, &mut plan),
            Rules::Unchanged | Rules::NotFinalized => plan.earlier.push(subject.id.to_owned()),
        }
    }
    digests::check(&mut plan);
    digests::separate_architectures(&mut plan);
    plan.internal_networks = internal_networks(state, &sight);
    plan.traefik = traefik::context(state, &sight, request, &inspections);
    let current = subjects.iter().zip(&rules);
    let current = current.filter(|(it, rules)| is_current(it, rules));
    notes::add(&Vec::from_iter(current.map(|it| it.0)), &mut plan);
    rules::explain(&subjects, &rules, request, &mut plan);
    additions::inherit(&subjects, request, &mut plan);
    orphans::plan(state, request, (&subjects, &deployed), &mut plan);
    Ok(plan)
}

/// What the caller can see of these services, and of the named volumes.
pub fn deployed(
    api: &Api,
    caller: &Caller,
    state: &State,
    services: &[(String, Keys)],
) -> Deployed {
    let request = ProjectRequest {
        services: services
            .iter()
            .map(|it| (it.0.clone(), Keys::new()))
            .collect(),
        ..ProjectRequest::default()
    };
    let sight = api.policy.sight(caller);
    let all = subject::deployed(state, &sight, &request).into_iter();
    let services = all.filter_map(|(id, it)| {
        let workload = Workload::Service(Box::new(it.service));
        Some((id, keys(&workload, it.sites.as_ref())?))
    });
    let volumes = state.services.volumes.named.iter().map(|it| it.0);
    Deployed {
        services: services.collect(),
        volumes: volumes
            .filter(|it| sight.covers(it))
            .map(str::to_owned)
            .collect(),
    }
}

/// Keeps the Compose rules of release 0.3.0 for a service on an old agent, and refuses a change
/// that would lose data there.
fn plan_for_old_agent(subject: &Subject<'_>, found: &inspect::Answers, plan: &mut ProjectPlan) {
    plan.earlier.push(subject.id.to_owned());
    for (code, why) in [
        (Code::NeedsUpgrade, nfs::on_old_agent(subject)),
        (
            Code::ImageVolumeDiscarded,
            additions::loss_on_old_agent(subject, found),
        ),
    ] {
        if let Some(why) = why {
            plan.add(Warning::refusal(code, why).about_service(subject.id));
        }
    }
}

/// The networks that a service has as internal, without their sites.
fn internal_networks(state: &State, sight: &Sight) -> BTreeSet<String> {
    let services = state.services.services();
    let joined = services.filter_map(|(_, row)| row.spec.private_networks());
    let internal = joined.flat_map(|it| &it.networks).filter(|it| it.internal);
    let names = internal.filter_map(|it| it.name.split('@').next());
    names
        .filter(|it| sight.covers(it))
        .map(str::to_owned)
        .collect()
}

/// A plan that only says which keys the cluster can store.
fn empty_plan(state: &State) -> ProjectPlan {
    ProjectPlan {
        stores_expose: state.level().supports(Feature::NeighbourFailures),
        stores_whole_batch: state.level().supports(Feature::WholeBatches),
        stores_origin: state.level().supports(Feature::Rules6),
        stores_seeds: state.level().supports(Feature::SeededVolumes),
        ..ProjectPlan::default()
    }
}
