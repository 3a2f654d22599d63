//! Turns the next stage of an operation into ledger commands for the current state.
//!
//! A stage was authorized for the definitions that its request saw. It therefore never overwrites one that another request
//! has written since, but it follows scalings, restarts and automatic rollbacks.

use std::fmt;

use shoal_api::job::JobName;
use shoal_api::service::DeploymentId;
use shoal_api::{InstanceId, ServiceId, ServiceSpec};
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_builtin::{JobsCommand, Services, ServicesCommand};
use shoal_ledger::records::Transaction;
use shoal_master::batch::Step;
use shoal_master::{State, View};
use shoal_spec::operations::{self, Action, Kind};

use super::record::{Change, Operation, Stage};
use crate::limits::VOLUME_STAGE;
use crate::restarts;
use crate::rollouts::observe::locking;
use crate::rollouts::record::Rollout;

/// Why a stage cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A deployment in progress changes this service.
    Locked(ServiceId, DeploymentId),
    /// Another request has changed the object with this name.
    Changed(String),
    /// The masters have recorded a local override of this service since the request.
    Overridden(ServiceId),
    /// A task of a removed service may still write to this volume.
    InUse(String),
    /// The stored commands cannot be decoded.
    Unreadable,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Locked(id, deployment) => {
                write!(f, "service {id} is locked by deployment {deployment}")
            }
            Obstacle::Changed(name) => write!(f, "another request has changed {name}"),
            Obstacle::Overridden(id) => write!(
                f,
                "{id} was suspended or rolled back in its site; to end that override, repeat the command"
            ),
            Obstacle::InUse(name) => write!(
                f,
                "a task of a removed service still uses the volume {name}; retry when it has stopped"
            ),
            Obstacle::Unreadable => f.write_str("its next stage is unreadable"),
        }
    }
}

/// Marks the next stage as started, and returns its commands. They must be committed together with `writes`, and with the
/// operation if that is stored. After an error, the caller discards both arguments.
///
/// # Errors
/// [`Obstacle`].
pub fn start(
    operation: &mut Operation,
    view: &View,
    writes: &mut Transaction,
) -> Result<Vec<Step>, Obstacle> {
    let (state, position) = (&*view.state, operation.started());
    if position == 0 {
        for change in operation.stages.iter_mut().flat_map(|it| &mut it.changes) {
            change.overrides = overrides(state, change);
        }
    }
    let stage = &mut operation.stages[position];
    if let Some(name) = still_written(state, &stage.inherited) {
        return Err(Obstacle::InUse(name));
    }
    for change in stage.changes.iter_mut().filter(|it| !it.is_unchanged) {
        if change.has_sites {
            write_rollout(state, change, writes)?;
        } else if change.kind() == Kind::Job {
            check_job(state, change)?;
        }
    }
    let mut steps = match position {
        0 => Vec::new(),
        _ => guard_overrides(state, stage)?,
    };
    for mut step in stage.take_steps().ok_or(Obstacle::Unreadable)? {
        if refresh(state, &mut step, stage)? {
            steps.push(step);
        }
    }
    let own = stage
        .take_writes(&state.records)
        .ok_or_else(|| Obstacle::Changed("one of its secrets or lanes".to_owned()))?;
    writes.append(&own);
    restart_users(state, stage, &steps, writes);
    stage.after = Some(
        state
            .services
            .deployments
            .all()
            .last()
            .map_or(0, |(it, _)| it.0),
    );
    if stage.changes.iter().any(Change::is_open_task) {
        operation.time = operation.time.max((view.time + VOLUME_STAGE).as_nanos());
    }
    if operation.remaining().next().is_none() && position + 1 == operation.stages.len() {
        operation.end(view, operations::State::Finished);
    }
    Ok(steps)
}

/// The revisions of the local overrides that are in force for an object.
fn overrides(state: &State, change: &Change) -> Vec<i64> {
    if change.has_sites {
        let rollout = state.records.get::<Rollout>(&change.name);
        let sites = rollout.into_iter().flat_map(|it| it.sites.into_values());
        return sites.filter_map(|it| Some(it.hold?.revision)).collect();
    }
    Vec::from_iter((change.service()).and_then(|id| state.services.override_revision(&id)))
}

/// The commands that keep a queued stage from ending an override that its request did not see.
fn guard_overrides(state: &State, stage: &Stage) -> Result<Vec<Step>, Obstacle> {
    let (services, mut steps) = (&state.services, Vec::new());
    let is_release =
        |it: &&Change| !it.is_unchanged && matches!(it.action(), Action::Write | Action::Rollback);
    for change in stage.changes.iter().filter(is_release) {
        let Some(id) = change.service() else { continue };
        let revision = services.override_revision(&id);
        if revision.is_some_and(|it| !change.overrides.contains(&it)) {
            return Err(Obstacle::Overridden(id));
        }
        let guard = services.expect_override(&id, revision, state.level());
        steps.extend(guard.map(Step::Services));
    }
    Ok(steps)
}

/// Restarts the users of the stage's secrets. A service that `steps` update gets the new values without another restart.
fn restart_users(state: &State, stage: &Stage, steps: &[Step], writes: &mut Transaction) {
    let mut own = Transaction::new(&state.records);
    for (name, replaced) in &stage.secrets {
        restarts::request(
            &state.services,
            &state.records,
            (name, Some(*replaced).filter(|it| *it > 0)),
            &mut own,
        );
    }
    writes.append(&own);
    let mut records = state.records.clone();
    if !own.is_empty() && records.apply(own) {
        changes_of(steps).for_each(|it| restarts::confirm(&records, it, writes));
    }
}

/// The changes to services among some commands.
pub(super) fn changes_of(steps: &[Step]) -> impl Iterator<Item = &ServiceChange> {
    steps.iter().flat_map(|step| {
        if let Step::Services(ServicesCommand::Change { changes, .. }) = step {
            &changes[..]
        } else if let Step::Services(ServicesCommand::ChangeIndexes { change, .. }) = step {
            std::slice::from_ref(change)
        } else {
            &[]
        }
    })
}

fn write_rollout(
    state: &State,
    change: &mut Change,
    writes: &mut Transaction,
) -> Result<(), Obstacle> {
    let mut rollout = state
        .records
        .get::<Rollout>(&change.name)
        .unwrap_or_default();
    match (change.action(), rollout.target.number) {
        (Action::Remove, 0) => return Ok(()),
        (_, number) if number != change.known => {
            return Err(Obstacle::Changed(change.name.clone()));
        }
        (Action::Remove, _) => rollout.is_removing = true,
        (Action::Write | Action::Restart | Action::Scale | Action::Rollback, _) => {
            let definition = String::from_utf8(std::mem::take(&mut change.payload).into());
            rollout.define(definition.map_err(|_| Obstacle::Unreadable)?);
            let holds = rollout.sites.values_mut().filter_map(|it| it.hold.as_mut());
            for hold in holds.filter(|it| !change.overrides.contains(&it.revision)) {
                hold.version = rollout.target.number;
            }
        }
    }
    writes.put(&change.name, &rollout);
    Ok(())
}

fn check_job(state: &State, change: &Change) -> Result<(), Obstacle> {
    let row = JobName::new(&change.name)
        .ok()
        .and_then(|it| state.jobs.job(&it));
    match row.map_or(0, |it| it.written.as_nanos().cast_unsigned()) {
        0 if change.action() == Action::Remove => Ok(()),
        written if written == change.known => Ok(()),
        _ => Err(Obstacle::Changed(change.name.clone())),
    }
}

/// Updates a command to the current versions of its services. Returns whether it still has work.
fn refresh(state: &State, step: &mut Step, stage: &mut Stage) -> Result<bool, Obstacle> {
    let services = &state.services;
    if let Step::Services(ServicesCommand::Change {
        changes, others, ..
    }) = step
    {
        for mut change in std::mem::take(changes) {
            if follow(services, &mut change, *others)? {
                changes.push(change);
            } else {
                let own = stage
                    .changes
                    .iter_mut()
                    .filter(|it| it.name == change.service.as_str());
                own.for_each(|it| it.is_unchanged = true);
            }
        }
        Ok(!changes.is_empty())
    } else if let Step::Services(ServicesCommand::ChangeIndexes { change, others, .. }) = step {
        follow(services, change, *others)
    } else if let Step::Services(ServicesCommand::Cancel { deployment, .. }) = step {
        Ok(services.deployment(*deployment).is_some_and(|it| it.runs()))
    } else if let Step::Jobs(JobsCommand::Remove(name)) = step {
        Ok(state.jobs.job(name).is_some())
    } else {
        Ok(true)
    }
}

/// Updates a change to the current version of its service. Returns whether it is still needed.
fn follow(
    services: &Services,
    change: &mut ServiceChange,
    others: Others,
) -> Result<bool, Obstacle> {
    let (id, row) = (&change.service, services.service(&change.service));
    if row.map(|it| it.version) != change.known {
        let is_same = |a: &ServiceSpec, b: &ServiceSpec| {
            (a.config, &a.definition) == (b.config, &b.definition)
        };
        let seen = services
            .versions(id)
            .find(|(at, _)| Some(*at) == change.known);
        let is_expected = row.is_some_and(|row| {
            seen.is_some_and(|(_, it)| {
                is_same(&it.spec, &row.spec) || services.definitions.is_rolled_back(id, row)
            }) || change
                .wanted
                .spec()
                .is_some_and(|it| is_same(it, &row.spec))
        });
        match &change.wanted {
            _ if is_expected => change.known = row.map(|it| it.version),
            // The other request has replaced or removed the instances.
            Wanted::Restart => return Ok(false),
            Wanted::Nothing | Wanted::Stopped if row.is_none() => return Ok(false),
            Wanted::Nothing | Wanted::Stopped | Wanted::Spec(_) | Wanted::Kept(_) => {
                return Err(Obstacle::Changed(id.to_string()));
            }
        }
    }
    match locking(services, id).filter(|_| others == Others::Respect) {
        Some((deployment, _)) => Err(Obstacle::Locked(id.clone(), deployment)),
        None => Ok(true),
    }
}

/// One of `names` to which a task of a removed service may still write. A removal ends although an agent is unreachable.
fn still_written(state: &State, names: &[String]) -> Option<String> {
    let live = state
        .offers
        .tasks()
        .take_while(|_| !names.is_empty())
        .filter(|it| it.row.holds());
    let specs = live.map(|it| &it.row.assignment.spec);
    let mut removed = specs.filter(|it| {
        InstanceId::parse(it.id.as_str())
            .is_some_and(|own| state.services.service_of(own).is_none())
    });
    removed.find_map(|spec| {
        let named = spec
            .named_volumes()
            .iter()
            .map(|it| (&*it.name, it.read_only));
        let exports = shoal_api::nfs::mounts(&spec.demands).map(|it| (&*it.export, it.read_only));
        let mut written = named.chain(exports).filter(|it| !it.1).map(|it| it.0);
        // The volume of a site has the site as its last segment.
        let is_inherited = |own: &&str| {
            names
                .iter()
                .any(|it| it == own || own.rsplit_once('/').is_some_and(|(parent, _)| parent == it))
        };
        written.find(is_inherited).map(str::to_owned)
    })
}
