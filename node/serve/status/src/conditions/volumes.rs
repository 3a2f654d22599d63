//! The problems of volumes: stalled moves, failing or unavailable snapshots, and lost or diverged data.

use std::collections::{BTreeMap, BTreeSet};

use crate::conditions;
use shoal_api::{AgentId, ServiceId};
use shoal_builtin::services::transfers::{Subject, Transfer};
use shoal_controllers::failovers;
use shoal_controllers::offsite::latest_backup;
use shoal_controllers::snapshots::inventory::{InventoryRecord, connected_members};
use shoal_controllers::snapshots::schedule::{self, Schedule};
use shoal_v1::status::{Problem, Severity};
use shoal_v1::volumes::{LostWrites, VolumeProtection};

use super::{Inspector, problem};
use crate::limits::{LOST_WRITES_WARNING, STATUS_INSTANCES};
use crate::volumes::{describe_snapshot, is_snapshot_visible, is_visible, name_of};
use shoal_controllers::snapshots::record::{FailureRecord, SnapshotRecord};
use shoal_controllers::volumes::{agent_name, is_moving, known_agent, services_of, subjects};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let related = inspector.only.as_ref().map(|it| &it.related);
    let state = &inspector.view.state;
    let (transfers, own) = (
        &state.services.volumes.transfers,
        related.map(|all| Vec::from_iter(all.iter().flat_map(|it| subjects(state, it.as_str())))),
    );
    if own.as_ref().is_some_and(Vec::is_empty) {
        return Vec::new();
    }
    let is_wanted = |it: &Subject| own.as_ref().is_none_or(|own| own.contains(it));
    let active = transfers
        .active()
        .filter(|it| it.subjects().any(|it| is_wanted(&it)));
    let mut all = Vec::from_iter(active.filter_map(|it| stalled_move(inspector, it)));
    let lost = Vec::from_iter(transfers.lost().filter(is_wanted));
    all.extend(lost.iter().filter_map(|it| lost_volume(inspector, it)));
    let schedules = schedule::all(state);
    for (subject, schedule) in &schedules {
        if is_wanted(subject) && !lost.contains(subject) {
            all.extend(failing_snapshots(inspector, subject, schedule));
        }
    }
    let mut by_subject = BTreeMap::<Subject, Vec<&SnapshotRecord>>::new();
    for record in inspector.snapshots() {
        for subject in record
            .subjects()
            .filter(|it| is_wanted(it) && record.is_of_present(state, it))
        {
            by_subject.entry(subject).or_default().push(record);
        }
    }
    for (subject, held) in &by_subject {
        all.extend(unavailable_snapshot(inspector, subject, held));
        // A schedule takes a new snapshot at once, or reports its failure.
        let is_unscheduled = || {
            !state
                .moves_with(subject)
                .iter()
                .any(|it| schedules.contains_key(it))
        };
        all.extend(colocated_snapshots(inspector, subject, held).filter(|_| is_unscheduled()));
        all.extend(lost_writes(inspector, subject));
    }
    let leased = failovers::leased(state).filter(|it| is_wanted(&it.1));
    all.extend(leased.filter_map(|(id, subject)| blocked_failover(inspector, id, &subject)));
    let losses = state.services.volumes.with_losses().filter(is_wanted);
    all.extend(losses.filter_map(|it| unacknowledged_losses(inspector, &it)));
    all.extend(diverged_data(inspector, |name| {
        related.is_some_and(|all| all.iter().any(|it| it.as_str() == name))
            || is_wanted(&Subject::Named(name.to_owned()))
    }));
    all.retain(|it| {
        it.object
            .as_ref()
            .is_some_and(|name| is_visible(state, inspector.sight, name))
    });
    all
}

/// The last copy and the lost writes of each group of a service's volumes.
pub(super) fn volume_protection(inspector: &Inspector<'_>, service: &str) -> Vec<VolumeProtection> {
    let state = &inspector.view.state;
    let subjects = subjects(state, service);
    if subjects.is_empty() {
        return Vec::new();
    }
    let (all, mut seen) = (inspector.snapshots(), BTreeSet::new());
    let groups = subjects
        .iter()
        .filter(|it| seen.insert(state.moves_with(it)));
    let described = groups.take(STATUS_INSTANCES).filter_map(|subject| {
        let (name, index) = name_of(state, subject)?;
        let last = all.iter().rfind(|it| {
            it.is_of_present(state, subject)
                && !it.is_lost(state)
                && state.services.volumes.agent_of(subject) != Some(it.agent())
                && is_snapshot_visible(it, inspector.sight)
        });
        let generation = state.volume_generation(subject);
        let unacknowledged = LostWrites::unacknowledged(&generation);
        let loss = generation.and_then(|it| it.loss);
        (last.is_some() || loss.is_some() || !unacknowledged.is_empty()).then(|| VolumeProtection {
            name,
            index,
            last_copy: last.map(|it| describe_snapshot(it, state, inspector.seconds())),
            lost: loss.map(LostWrites::from),
            unacknowledged,
        })
    });
    described.collect()
}

fn unavailable_snapshot(
    inspector: &Inspector<'_>,
    subject: &Subject,
    held: &[&SnapshotRecord],
) -> Option<Problem> {
    let state = &inspector.view.state;
    let owner = state.services.volumes.agent_of(subject)?;
    let mut elsewhere = held.iter().filter(|it| it.agent() != owner);
    // The members of a dark site can still reach each other's snapshots.
    if elsewhere.clone().any(|it| it.is_available(state))
        || connected_members(state, subject).is_some_and(|it| it.is_empty())
    {
        return None;
    }
    let (newest, (name, _)) = (elsewhere.next_back()?, name_of(state, subject)?);
    let (id, holder) = (&newest.id, agent_name(state, newest.agent()));
    let why = if newest.is_missing {
        "has lost it"
    } else {
        "is not connected"
    };
    let message = format!(
        "{name} has no available snapshot on another agent: {id} was stored on {holder}, which {why}"
    );
    let next = snapshot_remedy(state, owner, &name);
    Some(
        problem(
            Severity::Warning,
            conditions::SNAPSHOT_UNAVAILABLE,
            message,
            next,
        )
        .about(inspector.volume(&name)),
    )
}

/// The command to suggest. A new snapshot needs two connected agents: the volume's own, and another
/// one in the same site, or outside all sites if the volume's agent has no site.
fn snapshot_remedy(state: &shoal_master::State, owner: AgentId, name: &str) -> String {
    let site = state.offers.agent(owner).and_then(|it| it.info.site());
    let mut agents = state.offers.agents();
    let has_holder =
        agents.any(|(id, it)| id != owner && it.info.site() == site && state.has_session(id));
    match has_holder && state.has_session(owner) {
        true => format!("shoal volumes snapshot {name}"),
        false => format!("shoal volumes snapshots {name}"),
    }
}

/// A move or a restore can put a volume on the agent that stores its snapshots.
fn colocated_snapshots(
    inspector: &Inspector<'_>,
    subject: &Subject,
    held: &[&SnapshotRecord],
) -> Option<Problem> {
    let state = &inspector.view.state;
    let owner = state
        .services
        .volumes
        .agent_of(subject)
        .filter(|it| is_sole_holder(*it, held) && state.has_session(*it))?;
    let ((name, _), agent) = (name_of(state, subject)?, agent_name(state, owner));
    let message = format!(
        "{name} and all its snapshots are on agent {agent}, so they would be lost together"
    );
    let next = snapshot_remedy(state, owner, &name);
    Some(
        problem(
            Severity::Warning,
            conditions::SNAPSHOT_UNAVAILABLE,
            message,
            next,
        )
        .about(inspector.volume(&name)),
    )
}

fn lost_writes(inspector: &Inspector<'_>, subject: &Subject) -> Option<Problem> {
    let state = &inspector.view.state;
    let loss = state
        .volume_generation(subject)?
        .loss
        .filter(|it| it.until.abs_diff(inspector.seconds()) < LOST_WRITES_WARNING.as_secs())?;
    let (name, _) = name_of(state, subject)?;
    let (id, seconds) = (&loss.snapshot, loss.until.saturating_sub(loss.from));
    let message =
        format!("{name} was restored from snapshot {id}; up to {seconds}s of writes were lost");
    let next = format!("shoal status {}", services_of(state, subject).first()?);
    Some(
        problem(
            Severity::Warning,
            conditions::VOLUME_WRITES_LOST,
            message,
            next,
        )
        .about(inspector.volume(&name)),
    )
}

/// While the agent is connected, other conditions report the lack of snapshots.
fn blocked_failover(
    inspector: &Inspector<'_>,
    service: &ServiceId,
    subject: &Subject,
) -> Option<Problem> {
    let state = &inspector.view.state;
    let agent = state
        .services
        .volumes
        .agent_of(subject)
        .filter(|_| !is_moving(state, subject))?;
    let why = match state.has_session(agent) {
        true => failovers::target(state, subject).err()?,
        false => failovers::plan(state, subject, 0).err()?,
    };
    let (message, next) = (
        format!("{service} cannot fail over: {why}"),
        format!("shoal status {service}"),
    );
    Some(
        problem(
            Severity::Warning,
            conditions::FAILOVER_BLOCKED,
            message,
            next,
        )
        .about(inspector.volume(service.as_str())),
    )
}

/// The losses that [`lost_writes`] no longer reports.
fn unacknowledged_losses(inspector: &Inspector<'_>, subject: &Subject) -> Option<Problem> {
    let state = &inspector.view.state;
    let mut generation = state.volume_generation(subject)?;
    if lost_writes(inspector, subject).is_some() {
        (generation.unacknowledged).retain(|it| Some(it) != generation.loss.as_ref());
    }
    let all = generation.unacknowledged;
    let (name, index) = name_of(state, subject).filter(|_| !all.is_empty())?;
    let seconds: u64 = all.iter().map(|it| it.until.saturating_sub(it.from)).sum();
    let message = format!(
        "{name} has lost up to {seconds}s of writes in earlier failovers, and the loss is not acknowledged"
    );
    let index = index.map(|it| format!(" --index {it}")).unwrap_or_default();
    let next = format!("shoal volumes acknowledge {name}{index}");
    let condition = conditions::VOLUME_LOSS_UNACKNOWLEDGED;
    Some(problem(Severity::Warning, condition, message, next).about(inspector.volume(&name)))
}

fn diverged_data(inspector: &Inspector<'_>, is_wanted: impl Fn(&str) -> bool) -> Vec<Problem> {
    let (state, mut all) = (&inspector.view.state, Vec::new());
    for (agent, record) in state.records.list::<InventoryRecord>() {
        let Some(agent) = agent.parse().ok().and_then(|it| known_agent(state, it)) else {
            continue;
        };
        for (id, name) in record.notices.diverged.iter().filter(|it| is_wanted(it.1)) {
            let message = format!(
                "agent {agent} keeps a diverged copy of {name}; save what you need, then run `shoal trash purge {id}`"
            );
            let next = format!("shoal trash restore {id} --to diverged-{id}");
            all.push(
                problem(
                    Severity::Warning,
                    conditions::VOLUME_DIVERGED,
                    message,
                    next,
                )
                .about(inspector.volume(name)),
            );
        }
    }
    all
}

fn stalled_move(inspector: &Inspector<'_>, transfer: &Transfer) -> Option<Problem> {
    let (state, name) = (&inspector.view.state, &transfer.name);
    let kind = transfer.snapshot.as_ref().map_or("move", |_| "restore");
    let away = [transfer.sender(), transfer.to()]
        .into_iter()
        .find(|it| !state.has_session(*it));
    let away = away.map(|it| format!("agent {} is not connected", agent_name(state, it)));
    let why = transfer.error.clone().or(away)?;
    let message = format!("the {kind} of the volumes of {name} is stalled: {why}");
    let next = format!("shoal volumes moves {name}");
    Some(
        problem(
            Severity::Warning,
            conditions::VOLUME_MOVE_STALLED,
            message,
            next,
        )
        .about(inspector.volume(name)),
    )
}

fn lost_volume(inspector: &Inspector<'_>, subject: &Subject) -> Option<Problem> {
    let state = &inspector.view.state;
    let (name, index) = name_of(state, subject).filter(|_| !is_moving(state, subject))?;
    let is_usable = |it: &SnapshotRecord| it.covers(subject) && !it.is_lost(state);
    let empty_start = format!("shoal volumes remove {name}");
    let (outlook, next) = if SnapshotRecord::all(state).iter().any(is_usable) {
        let index = index.map(|it| format!(" --index {it}")).unwrap_or_default();
        (
            "wait for a restore".to_owned(),
            format!("shoal volumes restore {name}{index}"),
        )
    } else if latest_backup(state, subject).is_some() {
        let outlook = format!(
            "wait for a restore from the off-site backups; `{empty_start}` gives up the data"
        );
        (outlook, "shoal backup restore".to_owned())
    } else {
        (
            "have no snapshot; their service waits until you restore a backup or give the data up"
                .to_owned(),
            empty_start,
        )
    };
    let message = format!("the volumes of {name} were on an agent that is gone, and {outlook}");
    Some(
        problem(Severity::Error, conditions::VOLUME_LOST, message, next)
            .about(inspector.volume(&name)),
    )
}

fn failing_snapshots(
    inspector: &Inspector<'_>,
    subject: &Subject,
    schedule: &Schedule,
) -> Option<Problem> {
    let (state, name, key) = (&inspector.view.state, &schedule.service, subject.key());
    let failure = if state.is_scheduled_by_site(subject) {
        // A dark site continues its schedule, and reports the results later.
        let owner = state
            .services
            .volumes
            .agent_of(subject)
            .filter(|it| state.has_session(*it))?;
        InventoryRecord::of(state, owner)
            .notices
            .failures
            .remove(&key)
    } else {
        state.records.get::<FailureRecord>(&key).map(|it| it.error)
    };
    let message = match failure {
        Some(error) => {
            format!("the latest snapshot of {name} failed: {error}")
        }
        None if schedule.is_overdue(inspector.seconds()) => {
            format!("the newest snapshot of {name} is older than twice its `snapshots.every`")
        }
        None => return None,
    };
    let next = format!("shoal volumes snapshots {name}");
    Some(
        problem(
            Severity::Warning,
            conditions::SNAPSHOT_FAILING,
            message,
            next,
        )
        .about(inspector.volume(name.as_str())),
    )
}

fn is_sole_holder(agent: AgentId, held: &[&SnapshotRecord]) -> bool {
    !held.is_empty() && held.iter().all(|it| it.agent() == agent)
}

#[cfg(test)]
mod tests {
    use shoal_api::Origin;

    use super::*;

    #[test]
    fn one_snapshot_on_another_agent_protects_a_volume() {
        let agents = [1, 2].map(|number| AgentId {
            origin: Origin(1),
            number,
        });
        let [own, other] = agents.map(|it| SnapshotRecord {
            holder: it.to_string(),
            ..SnapshotRecord::default()
        });
        assert!(is_sole_holder(agents[0], &[&own, &own]));
        assert!(!is_sole_holder(agents[0], &[&other, &own]));
        assert!(!is_sole_holder(agents[0], &[]));
    }
}
