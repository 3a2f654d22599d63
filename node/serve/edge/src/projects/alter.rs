//! Plans the restart, the suspension and the resumption of a project: one deployment for each service.

use std::collections::BTreeMap;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::services::{ServiceRow, Wanted};
use shoal_consequences::releases;
use shoal_controllers::projects::record::{Change, Stage};
use shoal_http::reply::Reply;
use shoal_serve_core::changes;
use shoal_serve_native::v1::projects::{self, Freshness};
use shoal_spec::apply::Apply;
use shoal_spec::export;
use shoal_spec::operations::{Action, Kind, contains};
use shoal_v1::projects::{ProjectRequest, keys};
use shoal_v1::warning::{self, Code, Severity, Warning};
use shoal_workload::Workload;
use shoal_workload::model::Pull;

use super::plan::{Draft, Project, others};

/// Restarts the services that have instances. A finished one-shot has none.
pub(super) fn restart(project: &Project, force: bool) -> Result<Draft, Box<Reply>> {
    let (mut services, mut findings) = (project.ordinary_services()?, Vec::new());
    services.retain(|_, row| row.spec.instances > 0);
    let mut parts = BTreeMap::new();
    for (id, row) in &services {
        let change = Change::new(Kind::Service, id, Action::Restart);
        parts.insert(
            id.as_str(),
            project.deployment(change, (id, row), Wanted::Restart, others(force))?,
        );
    }
    // A new build is a new definition.
    let moved = match project.caller.is_operator() {
        true => Vec::new(),
        false => moved_builds(project, &services, &mut findings),
    };
    for (id, workload) in moved {
        let mut request = Apply {
            force,
            ..Apply::default()
        };
        request.add(id.to_string(), workload);
        let mut update = project.planner.definitions(&request, &[])?.stage;
        if update.changes.iter().all(|it| !it.is_unchanged) {
            update
                .changes
                .iter_mut()
                .for_each(|it| it.set_action(Action::Restart));
            parts.insert(id.as_str(), update);
        }
    }
    Ok(Draft {
        stages: project.in_order(parts),
        findings,
        ..Draft::default()
    })
}

/// The new definitions of the services with `pull = "always"` whose tag has moved. It blocks while agents resolve the tags.
fn moved_builds<'a>(
    project: &Project,
    services: &BTreeMap<&'a ServiceId, &ServiceRow>,
    findings: &mut Vec<Warning>,
) -> Vec<(&'a ServiceId, Workload)> {
    let (mut request, mut all) = (ProjectRequest::default(), Vec::new());
    for (id, row) in services {
        let mut service = export::service(&row.spec).native;
        service.digests.clear();
        if service
            .images()
            .any(|it| it.is_pinnable() && it.pull == Some(Pull::Always))
        {
            let workload = Workload::Service(Box::new(service));
            request.add(id.to_string(), keys(&workload, None).unwrap_or_default());
            all.push((*id, workload));
        }
    }
    if all.is_empty() {
        return all;
    }
    let Project {
        api,
        caller,
        master,
        view,
        ..
    } = project;
    let plan = projects::plan(
        api,
        caller,
        master,
        &view.state,
        &request,
        Freshness::Current,
    )
    .unwrap_or_default();
    let (refusals, notes) = (
        plan.reported(Severity::Refusal),
        plan.reported(Severity::Note),
    );
    all.retain_mut(|(id, workload)| {
        let is_own = |it: &&Warning| it.service().is_none_or(|own| own == id.as_str());
        if let Some(refusal) = refusals.iter().find(is_own) {
            let message = format!("restarting the recorded build: {}", refusal.message);
            findings.push(
                Warning {
                    message,
                    ..refusal.clone()
                }
                .with_severity(Severity::Warning),
            );
            return false;
        }
        let has_moved =
            plan.moved.contains(id.as_str()) && plan.complete(id.as_str(), workload, None).is_ok();
        findings.extend(notes.iter().filter(is_own).filter(|_| has_moved).cloned());
        has_moved
    });
    all
}

/// Scales the services to 0, dependents first.
pub(super) fn suspend(project: &Project, force: bool) -> Result<Draft, Box<Reply>> {
    let (services, mut parts) = (&project.view.state.services, BTreeMap::new());
    for (id, row) in project.ordinary_services()? {
        if row.spec.instances > 0 {
            parts.insert(id.as_str(), scale(project, (id, row), 0, force)?);
        } else if changes::locking(services, id).next().is_some() {
            // An earlier request is still stopping it, and this one waits for that.
            let mut change = Change::new(Kind::Service, id, Action::Scale);
            change.is_unchanged = true;
            change.set_earlier(changes::last_deployed(services, [id].into_iter()));
            parts.entry(id.as_str()).or_default().changes.push(change);
        }
    }
    let sight = project.api.policy.sight(&project.caller);
    let jobs = project.view.state.jobs.jobs().filter(|(name, row)| {
        contains(&project.path, name.as_str())
            && shoal_serve_core::visibility::sees(&sight, name, row)
    });
    let findings = jobs.map(|(job, _)| {
        let message =
            format!("job {job} is unchanged; `shoal job disable {job}` stops its schedule");
        Warning::note(Code::Unchanged, message).about(warning::Kind::Job, job)
    });
    let mut stages = project.in_order(parts);
    stages.reverse();
    Ok(Draft {
        stages,
        findings: findings.collect(),
        ..Draft::default()
    })
}

/// Returns the suspended services to their former scale.
pub(super) fn resume(project: &Project, force: bool) -> Result<Draft, Box<Reply>> {
    let (services, mut parts, mut findings) =
        (&project.view.state.services, BTreeMap::new(), Vec::new());
    for (id, row) in project.ordinary_services()? {
        let is_paused = changes::locking(services, id)
            .any(|(number, it)| it.paused.is_some() || services.awaits_promotion(number));
        // Missing instances of a version with a scale above 0 have finished, and are not suspended.
        if is_paused
            || services.declared(id, row).instances > 0
            || row.spec.supervision().is_oneshot
        {
            continue;
        }
        match former_scale(project, id) {
            Some(0) => {}
            Some(instances) => {
                _ = parts.insert(id.as_str(), scale(project, (id, row), instances, force)?)
            }
            None => {
                let message =
                    format!("{id} was deployed with 0 instances; `shoal scale {id} 1` starts it");
                findings.push(Warning::note(Code::Unchanged, message).about_service(id));
            }
        }
    }
    match parts.is_empty() {
        true => Err(project.lacks("suspended service", "status")),
        false => Ok(Draft {
            stages: project.in_order(parts),
            findings,
            ..Draft::default()
        }),
    }
}

/// The last scale above 0 in the current release. Returns `Some(0)` if the service is not
/// suspended, and `None` if the release never had instances.
fn former_scale(project: &Project, id: &ServiceId) -> Option<u32> {
    let history = project.view.state.services.history(id, project.view.time);
    let mut release = history
        .chunk_by(|a, b| releases::is_same_release(a.spec, b.spec))
        .last()?
        .iter()
        .rev();
    let current = release.next()?;
    match current.spec.instances {
        0 => release.map(|it| it.spec.instances).find(|it| *it > 0),
        1.. => Some(0),
    }
}

fn scale(
    project: &Project,
    (id, row): (&ServiceId, &ServiceRow),
    instances: u32,
    force: bool,
) -> Result<Stage, Box<Reply>> {
    let mut change = Change::new(Kind::Service, id, Action::Scale);
    change.number = instances.into();
    let spec = ServiceSpec {
        instances,
        ..ServiceSpec::clone(&row.spec)
    };
    project.deployment(
        change,
        (id, row),
        Wanted::Spec(Box::new(spec)),
        others(force),
    )
}
