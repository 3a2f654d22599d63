//! Plans the apply of a project: edited files first, then the removal of its orphans, then all definitions and secrets at once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http::StatusCode;
use shoal_api::ServiceId;
use shoal_client::secrets::SecretName;
use shoal_controllers::projects::record::{Change, Stage};
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::reply::Reply;
use shoal_master::View;
use shoal_serve_native::v1::projects::written_storage;
use shoal_spec::export;
use shoal_spec::limits::EDITED_FILES_BYTES;
use shoal_spec::operations::{Action, Kind, contains};
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{AppliedSites, ApplySites};
use shoal_v1::project_operations::ApplyProject;
use shoal_workload::Workload;

use super::plan::{Draft, Plan, Project, allowed, problem};
use super::stop::{Removal, of_sites};
use crate::rollouts;

pub(super) fn plan(project: &Project, request: &ApplyProject) -> Result<Plan, Box<Reply>> {
    let orphans = orphans(project, request)?;
    let removed = orphans.ids();
    let mut definitions = project.planner.definitions(&request.apply, &removed)?;
    check_ordinary(project, &definitions.stage)?;
    let secrets = request
        .secrets
        .keys()
        .filter_map(|it| it.parse::<SecretName>().ok());
    let secrets = BTreeMap::from_iter(secrets.map(|it| (it.to_string(), true)));
    definitions.change.secrets.clone_from(&secrets);
    let (mut findings, mut sites) = (project.planner.review(definitions.change)?, BTreeMap::new());
    for wanted in &request.sites {
        let (applied, change) =
            with_sites(project, (&definitions.after, &secrets), request, wanted)?;
        findings.extend(applied.findings.iter().cloned());
        definitions.stage.changes.push(change);
        if sites.insert(wanted.name.clone(), applied).is_some() {
            return Err(problem(
                StatusCode::BAD_REQUEST,
                format!("{:.200} is defined twice", wanted.name),
                "",
            ));
        }
    }
    definitions.stage.inherited = inherited(project, request, &removed);
    let mut stages = vec![
        files(project, request)?,
        orphans.stage(project, request.apply.force)?,
    ];
    stages.retain(|it| !it.changes.is_empty());
    project
        .planner
        .add_secrets(&project.master, &request.secrets, &mut definitions.stage)?;
    stages.push(definitions.stage);
    let plan = project.plan(Draft {
        stages,
        findings,
        ..Draft::default()
    })?;
    Ok(Plan { sites, ..plan })
}

/// The services to remove that still exist.
fn orphans(project: &Project, request: &ApplyProject) -> Result<Removal, Box<Reply>> {
    let (state, mut removal) = (&project.view.state, Removal::default());
    for name in BTreeSet::from_iter(&request.remove) {
        let is_defined = request
            .apply
            .service
            .keys()
            .any(|it| shoal_marathon::absolute("", it) == *name)
            || request.sites.iter().any(|it| it.name == *name);
        let Some(id) = ServiceId::new(name)
            .ok()
            .filter(|_| contains(&project.path, name) && !is_defined)
        else {
            let error = format!(
                "cannot remove {name:.200}: expected the id of a service of {} that the request does not define",
                project.path
            );
            return Err(problem(StatusCode::BAD_REQUEST, error, ""));
        };
        allowed(project.caller.may_change(name))?;
        let rollout = state
            .records
            .get::<Rollout>(name)
            .and_then(|it| it.target.read().map(|wanted| (it, wanted)));
        match rollout {
            Some(rollout) => removal.rollouts.push(rollout),
            None => removal
                .services
                .extend(state.services.service(&id).map(|_| id)),
        }
    }
    Ok(removal)
}

/// Refuses to replace a definition with `sites` by one without.
fn check_ordinary(project: &Project, stage: &Stage) -> Result<(), Box<Reply>> {
    let has_sites = |it: &&Change| {
        it.kind() != Kind::Lane
            && project
                .view
                .state
                .records
                .get::<Rollout>(&it.name)
                .is_some()
    };
    stage.changes.iter().find(has_sites).map_or(Ok(()), |it| {
        let error = format!(
            "{} is deployed with `sites`, and this definition has none",
            it.name
        );
        Err(problem(
            StatusCode::CONFLICT,
            error,
            "add `sites`, or remove it first",
        ))
    })
}

/// `after` has the definitions without `sites`, so that a conflict with one of them refuses the whole request.
fn with_sites(
    project: &Project,
    (after, secrets): (&View, &BTreeMap<String, bool>),
    request: &ApplyProject,
    wanted: &MultiSite,
) -> Result<(AppliedSites, Change), Box<Reply>> {
    let own = ApplySites {
        wanted: wanted.clone(),
        force: request.apply.force,
        dry_run: false,
        removed: request.remove.clone(),
    };
    let (applied, rollout) = rollouts::apply::plan(project.permit(), after, &own, secrets)?;
    let known = after
        .state
        .records
        .get::<Rollout>(&wanted.name)
        .map_or(0, |it| it.target.number);
    let mut change = of_sites(wanted, Action::Write, known);
    change.is_unchanged = rollout.is_none();
    change.payload = rollout
        .map(|it| Bytes::from(it.target.definition))
        .unwrap_or_default();
    Ok((applied, change))
}

/// The storage that passes from an orphan to one of the new definitions.
fn inherited(project: &Project, request: &ApplyProject, removed: &[ServiceId]) -> Vec<String> {
    if removed.is_empty() {
        return Vec::new();
    }
    let mut wanted = BTreeSet::new();
    for (name, service) in &request.apply.service {
        wanted.extend(written_storage(
            &shoal_marathon::absolute("", name),
            service,
        ));
    }
    for all in &request.sites {
        for sample in all.samples().unwrap_or_default() {
            if let Workload::Service(service) = &sample.spec {
                wanted.extend(written_storage(&all.name, service));
            }
        }
    }
    let rows = removed
        .iter()
        .filter_map(|id| Some((id, project.view.state.services.service(id)?)));
    let held =
        rows.flat_map(|(id, row)| written_storage(id.as_str(), &export::service(&row.spec).native));
    // The volume of a site has the site as its last segment.
    let is_wanted = |name: &String| {
        wanted.contains(name)
            || name
                .rsplit_once('/')
                .is_some_and(|it| wanted.contains(it.0))
    };
    held.filter(is_wanted).collect()
}

fn files(project: &Project, request: &ApplyProject) -> Result<Stage, Box<Reply>> {
    if request
        .files
        .iter()
        .map(|it| it.stream.expose().len())
        .sum::<usize>()
        > EDITED_FILES_BYTES
    {
        let error = format!("`files` has more than {} MiB", EDITED_FILES_BYTES >> 20);
        return Err(problem(
            StatusCode::PAYLOAD_TOO_LARGE,
            error,
            "send larger edits with `PUT volumes/files`",
        ));
    }
    let mut stage = Stage::default();
    for edits in &request.files {
        project
            .planner
            .may_write_files(&project.master, &edits.volume, edits.generation)?;
        if stage.changes.iter().any(|it| it.name == edits.volume) {
            return Err(problem(
                StatusCode::BAD_REQUEST,
                format!("`files` names the volume {} twice", edits.volume),
                "",
            ));
        }
        let mut change = Change::new(Kind::Volume, &edits.volume, Action::Write);
        (change.known, change.payload) = (
            edits.generation,
            Bytes::copy_from_slice(edits.stream.expose()),
        );
        stage.changes.push(change);
    }
    Ok(stage)
}
