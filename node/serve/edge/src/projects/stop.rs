//! Plans removals: of a whole project and its volumes, and of the services that have left its file.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::ServiceId;
use shoal_api::job::JobName;
use shoal_builtin::services::{GroupChange, GroupWanted, ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, ServicesCommand};
use shoal_controllers::projects::order;
use shoal_controllers::projects::record::{Change, Stage};
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::reply::Reply;
use shoal_master::batch::Step;
use shoal_serve_core::{authorization, changes, visibility};
use shoal_spec::apply::dependency_path;
use shoal_spec::export::{self, Specs};
use shoal_spec::limits::SITE_STOP_ORDER;
use shoal_spec::operations::{Action, Kind, contains};
use shoal_spec::read::{self, MultiSite};
use shoal_v1::project_operations::StopProject;
use shoal_workload::model::ProjectVolumes;

use super::plan::{Draft, Project, allowed, others};

/// Services and definitions with `sites` that are removed in one stage.
#[derive(Default)]
pub(super) struct Removal {
    pub services: Vec<ServiceId>,
    pub rollouts: Vec<(Rollout, MultiSite)>,
    groups: Vec<GroupChange>,
}

/// The services or jobs that a definition with `sites` has created.
pub(super) fn members((rollout, wanted): &(Rollout, MultiSite)) -> impl Iterator<Item = String> {
    rollout
        .sites
        .iter()
        .filter(|it| it.1.owned.is_some())
        .map(|it| wanted.member(it.0))
}

impl Removal {
    pub fn of_sites(rollouts: Vec<(Rollout, MultiSite)>) -> Removal {
        Removal {
            rollouts,
            ..Removal::default()
        }
    }

    /// The ids of all its services, including those of each site.
    pub fn ids(&self) -> Vec<ServiceId> {
        let of_sites = self
            .rollouts
            .iter()
            .filter(|it| it.1.kind == read::Kind::Service)
            .flat_map(members);
        self.services
            .iter()
            .cloned()
            .chain(of_sites.filter_map(|it| ServiceId::new(&it).ok()))
            .collect()
    }

    /// One deployment removes all services, so that the ledger stops dependents first. Their volumes stay.
    pub fn stage(self, project: &Project, force: bool) -> Result<Stage, Box<Reply>> {
        let (state, mut stage, mut all) = (&project.view.state, Stage::default(), Vec::new());
        for service in self.services {
            stage
                .changes
                .push(Change::new(Kind::Service, &service, Action::Remove));
            let row = state.services.service(&service);
            let change = ServiceChange {
                service,
                known: row.map(|it| it.version),
                wanted: row.map_or(Wanted::Nothing, |it| Wanted::stopping(&it.spec)),
            };
            allowed(changes::may_change_service(
                &project.api.policy,
                &project.caller,
                state,
                &change,
            ))?;
            all.push(change);
        }
        if !all.is_empty() {
            stage.push(&Step::Services(ServicesCommand::Change {
                changes: all,
                groups: self.groups,
                others: others(force),
            }));
        }
        for (rollout, wanted) in &self.rollouts {
            project.permit().change(state, rollout, wanted)?;
            stage
                .changes
                .push(of_sites(wanted, Action::Remove, rollout.target.number));
        }
        Ok(stage)
    }
}

/// The change to a definition with `sites` whose current version is `known`.
pub(super) fn of_sites(wanted: &MultiSite, action: Action, known: u64) -> Change {
    let kind = match wanted.kind {
        read::Kind::Service => Kind::Service,
        read::Kind::Job => Kind::Job,
    };
    let mut change = Change::new(kind, &wanted.name, action);
    (change.has_sites, change.known) = (true, known);
    change
}

pub(super) fn draft(project: &Project, request: &StopProject) -> Result<Draft, Box<Reply>> {
    let (definitions, path) = (&project.view.state.services.definitions, &project.path);
    let mut all = Removal::of_sites(project.rollouts());
    if project.services().is_empty()
        && all
            .rollouts
            .iter()
            .all(|it| it.1.kind != read::Kind::Service)
    {
        return Err(project.unknown());
    }
    let owned = BTreeSet::from_iter(all.rollouts.iter().flat_map(members));
    let below = definitions.services_below(path).map(|it| it.0);
    all.services = below
        .filter(|id| contains(path, id.as_str()) && !owned.contains(id.as_str()))
        .cloned()
        .collect();
    if all.rollouts.is_empty() {
        let groups = definitions
            .groups_below(path)
            .map(|it| it.0.clone())
            .chain(ServiceId::new(path).ok());
        all.groups = groups
            .map(|group| GroupChange {
                group,
                wanted: GroupWanted::Nothing,
            })
            .collect();
    }
    let force = request.force || !project.shares_deployment();
    let mut stages = dependents(project, &mut all, force)?;
    let mut last = all.stage(project, force)?;
    remove_jobs(project, &owned, &mut last)?;
    stages.push(last);
    if request.volumes {
        stages.extend(Some(volumes(project, request)?).filter(|it| !it.changes.is_empty()));
    }
    Ok(Draft {
        stages,
        ..Draft::default()
    })
}

/// Takes the dependents out of a project with sites, whose order no single deployment can keep. A dark site must not keep
/// the rest running, so these stages have a time limit.
fn dependents(project: &Project, all: &mut Removal, force: bool) -> Result<Vec<Stage>, Box<Reply>> {
    let services = project.services();
    if services.values().all(|row| row.spec.site().is_none()) {
        return Ok(Vec::new());
    }
    let of_rollouts = all
        .rollouts
        .iter()
        .filter(|it| it.1.kind == read::Kind::Service);
    let owners = BTreeMap::from_iter(
        of_rollouts
            .clone()
            .flat_map(|it| members(it).map(|member| (member, it.1.name.clone()))),
    );
    let unit = |name: &str| owners.get(name).cloned().unwrap_or_else(|| name.to_owned());
    let mut dependencies = BTreeMap::<String, Vec<String>>::new();
    for (id, row) in &services {
        dependencies
            .entry(unit(id.as_str()))
            .or_default()
            .extend(row.spec.dependencies.iter().map(|it| unit(it)));
    }
    // Removing a dependency would start the rollouts that wait for it.
    for (_, wanted) in of_rollouts {
        let named = wanted
            .definition
            .get("depends_on")
            .and_then(|it| it.as_array())
            .into_iter()
            .flatten();
        dependencies
            .entry(wanted.name.clone())
            .or_default()
            .extend(named.filter_map(|it| it.as_str()).map(dependency_path));
    }
    let (patience, mut stages) = (
        project.view.time + SITE_STOP_ORDER.min(project.timeout),
        Vec::new(),
    );
    for layer in order::layers(&dependencies).iter().skip(1).rev() {
        let own = Removal {
            services: all
                .services
                .extract_if(.., |it| layer.contains(&it.as_str()))
                .collect(),
            rollouts: all
                .rollouts
                .extract_if(.., |it| layer.contains(&it.1.name.as_str()))
                .collect(),
            groups: Vec::new(),
        };
        let mut stage = own.stage(project, force)?;
        stage.patience = Some(patience.as_nanos());
        stages.push(stage);
    }
    Ok(stages)
}

fn remove_jobs(
    project: &Project,
    of_sites: &BTreeSet<String>,
    stage: &mut Stage,
) -> Result<(), Box<Reply>> {
    let (jobs, sight) = (
        &project.view.state.jobs,
        project.api.policy.sight(&project.caller),
    );
    for (name, row) in jobs.jobs() {
        if contains(&project.path, name.as_str())
            && !of_sites.contains(name.as_str())
            && visibility::sees(&sight, name, row)
        {
            remove_job(project, name, stage)?;
        }
    }
    Ok(())
}

/// Adds the removal of a job, if it exists.
pub(super) fn remove_job(
    project: &Project,
    name: &JobName,
    stage: &mut Stage,
) -> Result<(), Box<Reply>> {
    let jobs = &project.view.state.jobs;
    let Some(row) = jobs.job(name) else {
        return Ok(());
    };
    allowed(authorization::job(
        &project.api.policy,
        &project.caller,
        (name, &row.spec),
        jobs.demands_of(row.number),
    ))?;
    allowed(authorization::remove_job(&project.caller, jobs, name))?;
    let mut change = Change::new(Kind::Job, name, Action::Remove);
    change.known = row.written.as_nanos().cast_unsigned();
    stage.changes.push(change);
    stage.push(&Step::Jobs(JobsCommand::Remove(name.clone())));
    Ok(())
}

fn volumes(project: &Project, request: &StopProject) -> Result<Stage, Box<Reply>> {
    let (path, kept, mut stage) = (&project.path, project_volumes(project), Stage::default());
    for volume in project
        .planner
        .named_volumes(&project.master)
        .iter()
        .filter(|it| contains(path, &it.name))
    {
        let mut change = Change::new(Kind::Volume, &volume.name, Action::Remove);
        let user = volume.used_by.iter().find(|it| !contains(path, it));
        let directory = kept.directory_reason(path, &volume.name);
        change.message = user
            .map(|it| format!("{it} uses it"))
            .or_else(|| kept.external_reason(path, &volume.name))
            .or(directory.filter(|_| !request.directories));
        change.is_unchanged = change.message.is_some();
        if !change.is_unchanged {
            project
                .planner
                .may_remove_volume(&project.master, &volume.name)?;
        }
        stage.changes.push(change);
    }
    let services = &project.view.state.services;
    let all = services.services().chain(services.volumes.stopped.iter());
    for (id, row) in all.filter(|(id, row)| contains(path, id.as_str()) && row.spec.is_resident()) {
        let (policy, caller) = (&project.api.policy, &project.caller);
        allowed(authorization::serve(policy, caller, id, &row.spec))?;
        stage.changes.push(Change::of_sized_volumes(id, row.number));
    }
    Ok(stage)
}

fn project_volumes(project: &Project) -> ProjectVolumes {
    let (mut specs, mut volumes) = (Specs::default(), ProjectVolumes::default());
    for (name, row) in project
        .view
        .state
        .jobs
        .jobs()
        .filter(|it| contains(&project.path, it.0.as_str()))
    {
        specs.add_job(name.as_str(), &row.spec);
    }
    let services = project
        .services()
        .into_values()
        .map(|row| export::service(&row.spec).native);
    let containers = services
        .flat_map(|it| Vec::from_iter(it.sidecars.values().cloned().chain([it.container()])));
    for own in containers.chain(specs.document.job.values().map(|it| it.container())) {
        volumes.add(&own);
    }
    volumes
}
