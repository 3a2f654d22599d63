//! The sets of `shoal apply --set`: labels their objects, lists them, and prunes those that have left the files.
//!
//! A label ends with its object, so pruning never removes a later object of the same name. Lanes and definitions with
//! `sites` store it themselves. The label of a service or a job has the object's number. A service that takes over kept
//! volumes also takes over their number, so the label has the time of that takeover too.

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use prost::Message;
use shoal_api::job::JobName;
use shoal_api::service::Deployed;
use shoal_api::{Feature, FormatLevel, ServiceId, ServiceRefusal};
use shoal_auth::authorize::Caller;
use shoal_builtin::services::Attribution;
use shoal_controllers::projects::record::{Operation, Stage};
use shoal_controllers::projects::start;
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::reply::{self, Reply};
use shoal_lanes::LaneRecord;
use shoal_ledger::Proto;
use shoal_ledger::records::{Record, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Refused, State, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::{Review, made};
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, authorization, lanes};
use shoal_serve_native::v1::apply::{Refusal, commit};
use shoal_v1::apply_sets::{
    ApplyLabels, ApplySet, Labelled, Prune, Pruned, SetMember, SetObject, check_revision,
};
use shoal_v1::project_operations::{DEFAULT_TIMEOUT, Kind, Verb};
use shoal_v1::warning::{Code, Warning};

use super::plan::{Project, allowed, problem, refusal};
use super::request::{body_of, parse, read};
use super::stop::{Removal, remove_job};
use crate::limits::ROLLOUT_COMMIT_ATTEMPTS;
use crate::rollouts::permit::Permit;

type Outcome<T = Reply> = Result<T, Box<Reply>>;

/// The set of a service or a job. The record's name is the object's.
#[derive(Clone, PartialEq, Message)]
struct Label {
    #[prost(string, tag = "1")]
    set: String,
    #[prost(uint64, tag = "2")]
    number: u64,
    /// In nanoseconds since 1970, or 0 if the number was new.
    #[prost(int64, tag = "3")]
    taken_over: i64,
}

impl Label {
    /// The label that the existing service or job with this name has in a set.
    fn of(state: &State, name: &str, set: &str) -> Option<Label> {
        let (number, taken_over) = match name.starts_with('/') {
            true => {
                let number = state.services.service(&ServiceId::new(name).ok()?)?.number;
                (number, state.services.volumes.stopped.taken_over(number))
            }
            false => (state.jobs.job(&JobName::new(name).ok()?)?.number, None),
        };
        Some(Label {
            set: set.to_owned(),
            number,
            taken_over: taken_over.map_or(0, |it| it.as_nanos()),
        })
    }

    /// Whether it belongs to the object that has this name now.
    fn is_current(&self, state: &State, name: &str) -> bool {
        Label::of(state, name, &self.set).as_ref() == Some(self)
    }
}

impl Record for Label {
    const KIND: u32 = 103;
}

/// Only the id of a service starts with a slash.
fn object_named(name: &str) -> SetObject {
    let kind = if name.starts_with('/') {
        Kind::Service
    } else {
        Kind::Job
    };
    SetObject {
        kind,
        name: name.to_owned(),
    }
}

/// A name is below the caller's prefix unless it is absolute, so that teams cannot share a set by accident.
fn full_name(caller: &Caller, name: &str) -> Outcome<String> {
    let base = caller
        .prefix()
        .filter(|_| !name.starts_with('/'))
        .map(ToString::to_string);
    let path = ServiceId::new(&format!(
        "{}/{}",
        base.unwrap_or_default(),
        name.trim_start_matches('/')
    ));
    let error = || {
        format!(
            "'{name:.200}' is not the name of a set, which is written like the name of a service"
        )
    };
    let path = path.map_err(|_| problem(StatusCode::BAD_REQUEST, error(), ""))?;
    allowed(caller.may_change(path.as_str())).map(|()| path.to_string())
}

async fn read_current(master: &Mailbox) -> Outcome<View> {
    let view = read(master).await?;
    match view.state.level().supports(Feature::ApplySets) {
        true => Ok(view),
        false => Err(Refusal::from(Refused::NeedsLevel(Feature::ApplySets.level())).into()),
    }
}

fn members(state: &State, set: &str) -> Vec<SetMember> {
    let (records, mut all) = (&state.records, Vec::new());
    let mut add = |object, removing| {
        all.push(SetMember {
            object,
            sized_volumes: false,
            removing,
        });
    };
    for (name, label) in records.list::<Label>() {
        if label.set == set && label.is_current(state, name) {
            add(object_named(name), false);
        }
    }
    for (name, rollout) in records
        .list::<Rollout>()
        .filter(|it| it.1.set.as_deref() == Some(set))
    {
        add(object_named(name), rollout.is_removing);
    }
    for (name, _) in records
        .list::<LaneRecord>()
        .filter(|it| it.1.set.as_deref() == Some(set))
    {
        add(
            SetObject {
                kind: Kind::Lane,
                name: name.to_owned(),
            },
            false,
        );
    }
    all
}

pub(super) async fn show(api: &Api, caller: &Caller, master: &Mailbox, name: &str) -> Outcome {
    let (name, sight) = (full_name(caller, name)?, api.policy.sight(caller));
    let mut members = members(&read_current(master).await?.state, &name);
    members.retain(|it| match it.object.kind {
        Kind::Service | Kind::Volume => sight.covers(&it.object.name),
        Kind::Job | Kind::Lane => sight.covers_name(&it.object.name),
    });
    Ok(reply::json(StatusCode::OK, &ApplySet { name, members }))
}

/// `None` after a conflict with another request.
async fn try_commit(
    master: &Mailbox,
    level: FormatLevel,
    steps: Vec<Step>,
) -> Outcome<Option<Vec<Deployed>>> {
    match commit(master, level, steps).await {
        Ok(started) => Ok(Some(started)),
        Err(Refused::Conflict | Refused::Service(ServiceRefusal::Changed(_))) => Ok(None),
        Err(refused) => Err(Refusal::from(refused).into()),
    }
}

pub(super) async fn label(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Outcome {
    let (parts, incoming) = request.into_parts();
    let mut request: ApplyLabels = parse(&body_of(&parts, incoming).await?)?;
    request.set = request.set.map(|it| full_name(caller, &it)).transpose()?;
    let checked = request.revision.as_deref().map(check_revision).transpose();
    checked.map_err(|why| problem(StatusCode::BAD_REQUEST, why, ""))?;
    request.set.iter().for_each(|it| audit::name_object(it));
    let permit = Permit {
        api,
        caller,
        review: &Review::default(),
    };
    for _ in 0..ROLLOUT_COMMIT_ATTEMPTS {
        let state = read_current(master).await?.state;
        let (steps, labelled) = label_steps(&permit, &state, &request)?;
        if try_commit(master, state.level(), steps).await?.is_some() {
            return Ok(reply::json(StatusCode::OK, &labelled));
        }
    }
    Err(Refusal::from(Refused::Conflict).into())
}

fn label_steps(
    permit: &Permit<'_>,
    state: &State,
    request: &ApplyLabels,
) -> Outcome<(Vec<Step>, Labelled)> {
    let (records, mut result) = (&state.records, Labelled::default());
    let (mut writes, mut attribution) = (Transaction::new(records), Attribution::default());
    for (name, _) in records
        .list::<Label>()
        .filter(|it| Label::of(state, it.0, "").is_none())
    {
        writes.delete::<Label>(name);
    }
    for object in &request.objects {
        let (name, set) = (&object.name, request.set.as_ref());
        let version = request.revision.as_ref().and(request.versions.get(name));
        authorize(permit, state, object)?;
        let earlier = if object.kind == Kind::Lane {
            relabel(records.get::<LaneRecord>(name), (name, &mut writes), |it| {
                set.and_then(|set| it.set.replace(set.clone()))
            })
        } else if let Some(rollout) = records.get::<Rollout>(name) {
            relabel(Some(rollout), (name, &mut writes), |it| {
                if version == Some(&it.target.number.to_string()) {
                    it.target.revision.clone_from(&request.revision);
                }
                set.and_then(|set| it.set.replace(set.clone()))
            })
        } else {
            let all = ServiceId::new(name)
                .into_iter()
                .flat_map(|id| Vec::from_iter(state.services.versions(&id).map(|it| it.0)));
            let own = all.filter(|it| version == Some(&it.to_string()));
            attribution
                .labelled
                .extend(own.map(|it| (name.clone(), it.as_nanos())));
            let new = set.and_then(|set| Label::of(state, name, set));
            new.and_then(|new| {
                let label = records.get::<Label>(name).unwrap_or_default();
                let old = relabel(Some(label), (name, &mut writes), |it| {
                    Some(std::mem::replace(it, new))
                });
                old.filter(|it| it.is_current(state, name)).map(|it| it.set)
            })
        };
        result
            .moved
            .extend(earlier.filter(|it| Some(it) != set).map(|_| object.clone()));
    }
    attribution.label.clone_from(&request.revision);
    let versions = (!attribution.labelled.is_empty()).then(|| Step::Services(attribution.into()));
    let labels = (!writes.is_empty()).then(|| Step::Records(Proto(writes)));
    Ok((labels.into_iter().chain(versions).collect(), result))
}

/// Writes a record if `edit` changes it.
fn relabel<R: Record + Clone + PartialEq, T>(
    record: Option<R>,
    (name, writes): (&str, &mut Transaction),
    edit: impl FnOnce(&mut R) -> Option<T>,
) -> Option<T> {
    let (mut new, old) = (record.clone()?, record?);
    let result = edit(&mut new);
    if new != old {
        writes.put(name, &new);
    }
    result
}

/// Checks that the caller may change an object, if it exists.
fn authorize(permit: &Permit<'_>, state: &State, object: &SetObject) -> Outcome<()> {
    let (Permit { api, caller, .. }, name) = (permit, &object.name);
    if object.kind == Kind::Lane {
        let spec = state
            .records
            .get::<LaneRecord>(name)
            .and_then(|it| it.spec());
        allowed(lanes::may_name(caller, name))?;
        return allowed(spec.map_or(Ok(()), |it| lanes::may_manage(api, caller, name, &it)));
    }
    if let Some(rollout) = state.records.get::<Rollout>(name) {
        let wanted = rollout
            .target
            .read()
            .ok_or_else(|| problem(StatusCode::CONFLICT, "a later release has written it", ""))?;
        return permit.change(state, &rollout, &wanted);
    }
    if let Some(id) = ServiceId::new(name).ok().filter(|_| name.starts_with('/')) {
        let row = state.services.service(&id);
        return allowed(row.map_or(Ok(()), |it| {
            authorization::serve(&api.policy, caller, &id, &it.spec)
        }));
    }
    let job = JobName::new(name)
        .ok()
        .and_then(|id| Some((state.jobs.job(&id)?, id)));
    allowed(job.map_or(Ok(()), |(row, id)| {
        authorization::job(
            &api.policy,
            caller,
            (&id, &row.spec),
            state.jobs.demands_of(row.number),
        )
    }))
}

pub(super) async fn prune(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    name: &str,
    request: Request<Incoming>,
) -> Outcome {
    let (parts, incoming) = request.into_parts();
    let request: Arc<Prune> = Arc::new(parse(&body_of(&parts, incoming).await?)?);
    let (set, review) = (full_name(caller, name)?, Review::of(&parts));
    for _ in 0..ROLLOUT_COMMIT_ATTEMPTS {
        let (view, request) = (read_current(master).await?, Arc::clone(&request));
        let level = view.state.level();
        let project = Project::new(
            api,
            caller,
            master,
            view,
            (Verb::Stop, &set),
            (DEFAULT_TIMEOUT, review.clone()),
        )?;
        let planned = tokio::task::spawn_blocking(move || removal(&project, &request)).await;
        let (steps, removed, findings) =
            planned.map_err(|error| reply::unchanged(error.to_string(), ""))??;
        removed.iter().for_each(|it| audit::name_object(&it.name));
        let findings = review.conclude(findings)?;
        if let Some(started) = try_commit(master, level, steps).await? {
            let deployment = started.first().map(|it| it.deployment.to_string());
            return Ok(made(
                Pruned {
                    removed,
                    deployment,
                },
                findings,
            ));
        }
    }
    Err(Refusal::from(Refused::Conflict).into())
}

/// The commands, the objects that they remove, and their consequences. The project's path is the set's name.
fn removal(
    project: &Project,
    request: &Prune,
) -> Outcome<(Vec<Step>, Vec<SetObject>, Vec<Warning>)> {
    let (view, state) = (&project.view, &project.view.state);
    let mut members = members(state, &project.path);
    members.retain(|it| request.objects.contains(&it.object) && !it.removing);
    let objects = Vec::from_iter(members.iter().map(|it| it.object.clone()));
    let mut writes = Transaction::new(&state.records);
    let stages = vec![stage(project, &objects, request.force, &mut writes)?];
    let mut change = project.change_of(&stages);
    change
        .consents
        .add_codes(request.force_prune.then_some(Code::RouteUnprotected));
    let findings = project.planner.review(change)?;
    let mut operation = Operation::new(view, &project.path, Verb::Stop, project.timeout);
    operation.stages = stages;
    let mut steps = start(&mut operation, view, &mut writes).map_err(|it| refusal(&it))?;
    steps.extend((!writes.is_empty()).then(|| Step::Records(Proto(writes))));
    project
        .planner
        .stage(steps.clone())
        .map_err(|(_, refused)| Refusal::from(refused))?;
    Ok((steps, objects, findings))
}

fn stage(
    project: &Project,
    objects: &[SetObject],
    force: bool,
    writes: &mut Transaction,
) -> Outcome<Stage> {
    let (state, mut removal, mut jobs) = (&project.view.state, Removal::default(), Vec::new());
    for object in objects {
        let name = &object.name;
        authorize(&project.permit(), state, object)?;
        if object.kind == Kind::Lane {
            writes.delete::<LaneRecord>(name);
        } else if let Some(rollout) = state.records.get::<Rollout>(name) {
            removal
                .rollouts
                .extend(rollout.target.read().map(|wanted| (rollout, wanted)));
        } else {
            // Deleting the label makes this commit conflict with a concurrent move to another set.
            writes.delete::<Label>(name);
            match object.kind == Kind::Service {
                true => removal.services.extend(ServiceId::new(name)),
                false => jobs.extend(JobName::new(name)),
            }
        }
    }
    let mut stage = removal.stage(project, force)?;
    for name in &jobs {
        remove_job(project, name, &mut stage)?;
        let mut others = state.jobs.jobs().filter(|it| !jobs.contains(it.0));
        if let Some((child, _)) = others.find(|it| it.1.parents().contains(name)) {
            let error = format!("cannot prune: the job {child} depends on the job {name}");
            return Err(problem(
                StatusCode::CONFLICT,
                error,
                "change or remove that job first",
            ));
        }
    }
    Ok(stage)
}
