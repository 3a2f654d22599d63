//! The problems of masters and agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::member::MemberStatus;
use shoal_gossip_shell::tags;
use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_master::{Site, View};
use shoal_serve_core::state::Api;
use shoal_v1::status::{Nodes, Problem, Severity};

use super::problem;
use shoal_consequences::limits::NAMED_AGENTS;
use shoal_consequences::placement::{Unavailable, unavailable};

/// A voting master.
pub(super) struct Voter {
    name: String,
    is_alive: bool,
    is_leader: bool,
    is_disk_full: bool,
    has_failed_backup: bool,
    failing_controller: Option<Arc<str>>,
}

/// The voters, as this master's gossip sees them.
pub(super) fn masters(api: &Api, view: &View) -> Vec<Voter> {
    let (masters, members) = (api.board.masters(), api.board.members());
    let voters = view.membership.voters.iter().map(|raft| {
        let info = masters.iter().find(|info| info.raft == *raft);
        let member = info.and_then(|info| members.iter().find(|member| member.id == info.node));
        let alive = member.filter(|member| member.status == MemberStatus::Alive);
        let has_tag = |tag| alive.is_some_and(|member| member.tags.contains_key(tag));
        Voter {
            is_disk_full: has_tag(tags::DISK_FULL),
            has_failed_backup: has_tag(tags::BACKUP_FAILED),
            failing_controller: alive.and_then(|it| it.tags.get(tags::CONTROLLER_FAILED).cloned()),
            name: info.map_or_else(|| raft.to_string(), |info| info.name.to_string()),
            is_alive: alive.is_some(),
            is_leader: view.leader == Some(*raft),
        }
    });
    voters.collect()
}

pub(super) fn no_leader(view: &View) -> Option<Problem> {
    let message = "the cluster has no leader: tasks keep running, changes are refused, and this status may be stale";
    let found = || {
        problem(
            Severity::Error,
            conditions::NO_LEADER,
            message.to_owned(),
            "shoal members".to_owned(),
        )
    };
    view.leader.is_none().then(found)
}

/// Counts the nodes, and adds their problems.
pub(super) fn describe(
    view: &View,
    sites: &BTreeMap<Arc<str>, Site<'_>>,
    voters: &[Voter],
    problems: &mut Vec<Problem>,
) -> Nodes {
    let missing = voters.iter().filter(|voter| !voter.is_alive);
    let missing: Vec<&str> = missing.map(|voter| voter.name.as_str()).collect();
    let alive = voters.len() - missing.len();
    if !missing.is_empty() {
        let (subject, majority) = (subject("master", missing), voters.len() / 2 + 1);
        let message = format!(
            "{subject} missing: {alive} of {} are alive, and {majority} are required",
            voters.len()
        );
        let (severity, next) = match alive < majority {
            true => (Severity::Error, "shoal members"),
            false => (Severity::Warning, "shoal quorum list"),
        };
        problems.push(problem(
            severity,
            conditions::MASTER_MISSING,
            message,
            next.to_owned(),
        ));
    }
    problems.extend(of_disks(voters));
    problems.extend(of_controllers(voters));
    let (mut agents, mut groups) = (0, BTreeMap::<Unavailable, Vec<&str>>::new());
    // A dark site with work has a problem of its own, which stands for its agents.
    let dark = sites
        .iter()
        .filter(|(_, site)| site.is_dark() && site.services.len() + site.jobs.len() > 0);
    let dark = BTreeMap::from_iter(dark);
    let mut in_the_dark = 0;
    for (id, row) in view.state.offers.agents() {
        agents += 1;
        if !row.is_connected() && row.info.site().is_some_and(|site| dark.contains_key(&site)) {
            in_the_dark += 1;
        } else if let Some(why) = unavailable(&view.state, id) {
            groups.entry(why).or_default().push(row.info.name.as_str());
        }
    }
    let ready = agents - in_the_dark - groups.values().map(Vec::len).sum::<usize>();
    if agents == 0 {
        let (message, next) = (
            "the cluster has no agents".to_owned(),
            "shoal members".to_owned(),
        );
        problems.push(problem(
            Severity::Warning,
            conditions::NO_AGENTS,
            message,
            next,
        ));
    }
    problems.extend(groups.into_iter().map(|(why, names)| of_agents(why, names)));
    Nodes {
        leader: voters
            .iter()
            .find(|voter| voter.is_leader)
            .map(|voter| voter.name.clone()),
        masters: voters.len() as u32,
        masters_alive: alive as u32,
        agents: agents as u32,
        agents_ready: ready as u32,
    }
}

/// Full disks and failing backups.
fn of_disks(voters: &[Voter]) -> impl Iterator<Item = Problem> {
    let subject_of = |has: fn(&Voter) -> bool| {
        let names: Vec<&str> = voters
            .iter()
            .filter(|it| has(it))
            .map(|it| &*it.name)
            .collect();
        (!names.is_empty()).then(|| subject("master", names))
    };
    let full = subject_of(|it| it.is_disk_full).map(|subject| {
        let message = format!("{subject} out of disk space and cannot store changes");
        let next = "shoal doctor  # on that master".to_owned();
        problem(Severity::Error, conditions::MASTER_DISK_FULL, message, next)
    });
    let failing = subject_of(|it| it.has_failed_backup).map(|subject| {
        let message = format!("{subject} failing to write scheduled backups");
        let next = "shoal cluster backups  # with --addr of that master".to_owned();
        problem(Severity::Warning, conditions::BACKUP_FAILING, message, next)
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
    let message = format!("{} {}", subject("agent", names), why.as_str());
    Problem {
        object,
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
