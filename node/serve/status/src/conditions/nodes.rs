//! The problems of masters, agents and plain members.

use std::collections::BTreeMap;

use crate::conditions;
use shoal_controllers::members::failed_plain;
use shoal_v1::status::{Nodes, Object, ObjectKind, Problem, Severity};

use super::{Inspector, problem};
use crate::observed::Voter;
use shoal_consequences::limits::NAMED_AGENTS;
use shoal_consequences::placement::{Unavailable, unavailable};

pub(super) fn no_leader(inspector: &Inspector<'_>) -> Option<Problem> {
    let message = match inspector.observed.voters.iter().any(|it| it.is_leader) {
        true => {
            "the master that answers cannot reach the leader: it refuses changes, and this status may be stale"
        }
        false => {
            "the cluster has no leader: tasks keep running, changes are refused, and this status may be stale"
        }
    };
    let found = || {
        problem(
            Severity::Error,
            conditions::NO_LEADER,
            message.to_owned(),
            "shoal members".to_owned(),
        )
    };
    inspector.view.leader.is_none().then(found)
}

/// Counts the nodes.
pub(crate) fn count(inspector: &Inspector<'_>) -> Nodes {
    let (voters, state) = (&inspector.observed.voters, &inspector.view.state);
    let ready = state
        .offers
        .agents()
        .filter(|(id, _)| unavailable(state, *id).is_none());
    Nodes {
        leader: voters
            .iter()
            .find(|it| it.is_leader)
            .map(|it| it.name.clone()),
        masters: voters.len() as u32,
        masters_alive: voters.iter().filter(|it| it.is_alive).count() as u32,
        agents: state.offers.agents().count() as u32,
        agents_ready: ready.count() as u32,
    }
}

pub(super) fn masters(inspector: &Inspector<'_>) -> impl Iterator<Item = Problem> {
    let voters = &inspector.observed.voters;
    let all = missing_masters(voters).into_iter().chain(of_disks(voters));
    all.chain(stalled_masters(voters))
        .chain(of_controllers(voters))
}

/// Reads only the ledger, so every master reports the same, whatever its own gossip has learned.
pub(super) fn failed_members(inspector: &Inspector<'_>) -> Option<Problem> {
    let mut failed = Vec::from_iter(failed_plain(inspector.view).map(|(id, it)| (it.name, id)));
    failed.sort_unstable();
    // A member chooses its own name, and an operator pastes this command into a shell.
    let (name, id) = failed.first()?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let word = match name.chars().all(is_plain) && !name.starts_with('-') {
        true => name.clone(),
        false => id.to_string(),
    };
    let next = format!("shoal force-leave {word}  # if it will not return");
    let names = Vec::from_iter(failed.iter().map(|it| it.0.as_str()));
    let objects = Vec::from_iter(names.iter().map(|it| Object::new(ObjectKind::Member, it)));
    let message = format!("{} not responding to gossip", subject("member", names));
    Some(Problem {
        object: (failed.len() == 1).then(|| name.clone()),
        objects,
        ..problem(Severity::Warning, conditions::MEMBER_FAILED, message, next)
    })
}

fn missing_masters(voters: &[Voter]) -> Option<Problem> {
    let (subject, objects) = masters_that(voters, |it| !it.is_alive)?;
    let (alive, majority) = (voters.len() - objects.len(), voters.len() / 2 + 1);
    let message = format!(
        "{subject} missing: {alive} of {} are alive, and {majority} are required",
        voters.len()
    );
    let (severity, next) = match alive < majority {
        true => (Severity::Error, "shoal members"),
        false => (Severity::Warning, "shoal quorum list"),
    };
    Some(Problem {
        objects,
        ..problem(
            severity,
            conditions::MASTER_MISSING,
            message,
            next.to_owned(),
        )
    })
}

fn stalled_masters(voters: &[Voter]) -> Option<Problem> {
    let (subject, objects) = masters_that(voters, Voter::is_only_stalled)?;
    let current = voters.iter().filter(|it| it.is_alive && !it.is_stalled);
    let message = format!(
        "{subject} alive but not receiving log entries from the leader: {} of {} voters replicate, and {} are required",
        current.count(),
        voters.len(),
        voters.len() / 2 + 1
    );
    let next = "shoal quorum list  # the masters must reach each other's peer addresses".to_owned();
    Some(Problem {
        objects,
        ..problem(Severity::Warning, conditions::MASTER_STALLED, message, next)
    })
}

/// The subject of a sentence about some voters, and their objects. `None` if there are none.
fn masters_that(voters: &[Voter], has: fn(&Voter) -> bool) -> Option<(String, Vec<Object>)> {
    let names = Vec::from_iter(
        voters
            .iter()
            .filter(|it| has(it))
            .map(|it| it.name.as_str()),
    );
    let objects = Vec::from_iter(names.iter().map(|it| Object::new(ObjectKind::Master, it)));
    (!names.is_empty()).then(|| (subject("master", names), objects))
}

pub(super) fn agents(inspector: &Inspector<'_>) -> Vec<Problem> {
    let state = &inspector.view.state;
    if state.offers.agents().next().is_none() {
        let (message, next) = (
            "the cluster has no agents".to_owned(),
            "shoal members".to_owned(),
        );
        return vec![problem(
            Severity::Warning,
            conditions::NO_AGENTS,
            message,
            next,
        )];
    }
    // A dark site with work has a problem of its own, which stands for its agents.
    let is_dark = |name| {
        let site = inspector.sites().get(&name);
        site.is_some_and(|it| it.is_dark() && it.services.len() + it.jobs.len() > 0)
    };
    let mut groups = BTreeMap::<Unavailable, Vec<&str>>::new();
    for (id, row) in state.offers.agents() {
        if let Some(why) = unavailable(state, id)
            && (row.is_connected() || !row.info.site().is_some_and(is_dark))
        {
            groups.entry(why).or_default().push(row.info.name.as_str());
        }
    }
    groups
        .into_iter()
        .map(|(why, names)| of_agents(why, names))
        .collect()
}

/// A token with a prefix sees the wait only if it delays one of its services.
pub(super) fn awaited_agents(inspector: &Inspector<'_>) -> Option<Problem> {
    let wait = inspector.wait()?;
    let mut services = inspector.services();
    if !inspector.sees_nodes() && !services.any(|(_, it)| wait.for_service(it).is_some()) {
        return None;
    }
    let until = wait.until.to_string();
    let until = until.split('.').next().unwrap_or_default();
    let left = (wait.until.as_seconds() - inspector.observed.now.as_seconds()).max(0.0) as u64;
    let agents = match wait.agents.len() {
        1 => "1 agent".to_owned(),
        count => format!("{count} agents"),
    };
    let next = "shoal agents --end-wait";
    let message = format!(
        "Shoal is waiting for {agents} until {until}Z (in {}m{}s), in case the network has failed, and replaces only \
         stateless instances of failed machines; `{next}` ends the wait",
        left / 60,
        left % 60
    );
    let condition = conditions::AGENT_REMOVAL_PAUSED;
    Some(problem(
        Severity::Error,
        condition,
        message,
        next.to_owned(),
    ))
}

/// Full disks and failing backups.
fn of_disks(voters: &[Voter]) -> impl Iterator<Item = Problem> {
    let full = masters_that(voters, |it| it.is_disk_full).map(|(subject, objects)| {
        let message = format!("{subject} out of disk space and cannot store changes");
        let next = "shoal doctor  # on that master".to_owned();
        Problem {
            objects,
            ..problem(Severity::Error, conditions::MASTER_DISK_FULL, message, next)
        }
    });
    let failing = masters_that(voters, |it| it.has_failed_backup).map(|(subject, objects)| {
        let message = format!("{subject} failing to write scheduled backups");
        let next = "shoal cluster backups  # with --addr of that master".to_owned();
        Problem {
            objects,
            ..problem(Severity::Warning, conditions::BACKUP_FAILING, message, next)
        }
    });
    full.into_iter().chain(failing)
}

fn of_controllers(voters: &[Voter]) -> Option<Problem> {
    let leader = voters.iter().find(|it| it.is_leader)?;
    let (controller, name) = (leader.failing_controller.as_ref()?, &leader.name);
    let message = format!(
        "the `{controller}` controller has crashed on the leader {name}, and its work may be stalled; that master's \
         log has the cause"
    );
    let next = format!("journalctl -u shoal | grep -A 2 panic  # on {name}");
    let condition = conditions::CONTROLLER_FAILING;
    Some(problem(Severity::Error, condition, message, next))
}

fn of_agents(why: Unavailable, mut names: Vec<&str>) -> Problem {
    names.sort_unstable();
    let (severity, next) = match why {
        Unavailable::Disconnected | Unavailable::DiskFull => {
            (Severity::Error, "shoal agents".to_owned())
        }
        Unavailable::Draining | Unavailable::ShuttingDown => {
            (Severity::Warning, "shoal agents".to_owned())
        }
        Unavailable::Drained => (Severity::Warning, format!("shoal undrain {}", names[0])),
        Unavailable::Cordoned => (Severity::Warning, format!("shoal uncordon {}", names[0])),
    };
    let condition = match why {
        Unavailable::Disconnected => conditions::AGENT_DISCONNECTED,
        Unavailable::DiskFull => conditions::AGENT_DISK_FULL,
        Unavailable::Draining
        | Unavailable::Drained
        | Unavailable::Cordoned
        | Unavailable::ShuttingDown => conditions::AGENT_CORDONED,
    };
    let object = (names.len() == 1).then(|| names[0].to_owned());
    let objects = names.iter().map(Object::agent).collect();
    let message = format!("{} {}", subject("agent", names), why.as_str());
    Problem {
        object,
        objects,
        ..problem(severity, condition, message, next)
    }
}

/// `agent a1 is`, or `agents a1, a2 are`.
pub(super) fn subject(noun: &str, mut names: Vec<&str>) -> String {
    let more = names.len().saturating_sub(NAMED_AGENTS);
    names.truncate(NAMED_AGENTS);
    match (&names[..], more) {
        ([name], _) => format!("{noun} {name} is"),
        (_, 0) => format!("{noun}s {} are", names.join(", ")),
        _ => format!("{noun}s {} and {more} more are", names.join(", ")),
    }
}
