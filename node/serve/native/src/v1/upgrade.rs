//! Reports the format level and each node's version, and finalizes an upgrade.

use std::collections::BTreeMap;

use http::StatusCode;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Feature, FormatLevel, NodeId, host_ports};
use shoal_builtin::placement::FixedPorts;
use shoal_gossip_shell::tags;
use shoal_http::reply::{self, Reply};
use shoal_master::upgrade::{Blocker, Process, VERSION_TAG};
use shoal_master::{Request, State, View};
use shoal_v1::upgrade::{FINALIZE_PATH, NodeVersion, UpgradeStatus};
use shoal_v1::warning::{Code, Kind, Warning};

use super::quorum;
use super::{Call, Outcome, listing};

pub(super) async fn upgrade_status(call: &Call<'_>) -> Outcome {
    Ok(status_reply(call, &call.view().await?))
}

pub(super) async fn finalize_upgrade(call: &Call<'_>) -> Outcome {
    // Checked here too, because a leader of release 0.1 does not have this route.
    let view = call.ask_for_view(Request::Read).await?;
    let before = status(&view, &call.api.board.members());
    if let Some(why) = before.refusal() {
        let hint = before.next_step().unwrap_or_default();
        return Err(Box::new(reply::problem(
            StatusCode::CONFLICT,
            why,
            "",
            hint,
        )));
    }
    if before.is_finalized() {
        return Ok(status_reply(call, &view));
    }
    let reply = quorum::as_leader(call, FINALIZE_PATH, Request::FinalizeUpgrade).await?;
    if !reply.status().is_success() {
        return Ok(reply);
    }
    Ok(status_reply(call, &call.ask_for_view(Request::Read).await?))
}

fn status_reply(call: &Call<'_>, view: &View) -> Reply {
    let document = serde_json::to_value(status(view, &call.api.board.members()));
    listing(view, &document.expect("a status is plain data"))
}

fn status(view: &View, members: &[Member]) -> UpgradeStatus {
    let by_node: BTreeMap<NodeId, &Member> =
        members.iter().map(|member| (member.id, member)).collect();
    let level = view.state.level();
    let (mut masters, mut blockers) = (Vec::new(), Vec::new());
    for raft in view.membership.members() {
        let row = view.state.charter.master(raft);
        let member = match row {
            Some(row) => by_node.get(&row.node).copied(),
            None => members
                .iter()
                .find(|member| tags::raft_id(member) == Some(raft)),
        };
        let name = row.map(|row| &row.name).or_else(|| member?.name.as_ref());
        let name = name.map_or_else(|| raft.to_string(), ToString::to_string);
        if level < FormatLevel::NEWEST
            && let Some(blocker) = Blocker::of(row, member.map(Process::of))
        {
            blockers.push(format!("master {name} {blocker}"));
        }
        let role = if view.membership.votes(raft) {
            "voter"
        } else {
            "learner"
        };
        masters.push(node_version(name, role, member));
    }
    for member in members {
        if let Some(raft) = tags::raft_id(member)
            && member.status == MemberStatus::Alive
            && !view.membership.contains(raft)
        {
            let name = member
                .name
                .as_ref()
                .map_or_else(|| raft.to_string(), ToString::to_string);
            masters.push(node_version(name, "outside", Some(member)));
        }
    }
    let agents = view.state.offers.agents().map(|(_, row)| {
        let member = by_node.get(&row.info.node).copied();
        let node = node_version(row.info.name.to_string(), "agent", member);
        match row.info.is_confined() {
            true => NodeVersion {
                status: remote_status(row).to_owned(),
                version: Some(row.info.version.to_string()),
                supported_level: Some(FormatLevel::of_agent(&row.info.version)),
                ..node
            },
            false => node,
        }
    });
    let mut agents: Vec<NodeVersion> = agents.collect();
    masters.sort();
    agents.sort();
    blockers.sort();
    let mut findings = pending_host_ports(&view.state);
    findings.extend(shoal_consequences::pending_refusals(&view.state));
    findings.extend(backup_warning(level).map(|it| Warning::new(Code::NeedsUpgrade, it)));
    UpgradeStatus {
        level,
        target_level: FormatLevel::NEWEST,
        masters,
        agents,
        blockers,
        rollout: super::upgrade_rollout::describe(view),
        warnings: shoal_v1::warning::messages(&findings),
        findings,
    }
}

/// Warns that finalizing breaks `shoal backup` of release 0.3, which discards a backup unless it
/// can decode every row.
pub(super) fn backup_warning(level: FormatLevel) -> Option<String> {
    let text = "after finalizing, `shoal backup` of Shoal 0.3 exits with 1 and saves nothing; upgrade the \
                command line on every machine that takes backups";
    (!level.supports(Feature::StableBackupFormat)).then(|| text.to_owned())
}

/// Names the definitions that wait for a host port which only the next level offers. No port grant was checked for them.
fn pending_host_ports(state: &State) -> Vec<Warning> {
    if state.level().supports(Feature::HostPorts) {
        return Vec::new();
    }
    let mut wanted = Vec::new();
    for (id, row) in state.services.services() {
        wanted.extend(
            FixedPorts::of(&row.spec)
                .map(|port| ((Kind::Service, "service", id.to_string()), port)),
        );
    }
    for (name, row) in state.jobs.jobs() {
        let ranges = host_ports::ranges(&row.spec.task.resources, "ports");
        let ports =
            ranges.flat_map(|it| (it.begin..=it.end).map_while(|port| u16::try_from(port).ok()));
        wanted.extend(ports.map(|port| ((Kind::Job, "job", name.to_string()), port)));
    }
    wanted.retain(|(_, port)| {
        let mut agents = state.offers.agents();
        !host_ports::is_dynamic(*port)
            && !agents.any(|(_, row)| host_ports::includes(&row.info.resources, "ports", *port))
    });
    let warn = |((kind, noun, name), port)| {
        let message = format!(
            "{noun} {name} waits for host port {port}, and may open it on every address of an agent after \
             finalizing; remove the port if it must stay closed"
        );
        Warning::new(Code::HostPortOpens, message).about(kind, name)
    };
    wanted.into_iter().map(warn).collect()
}

/// The member status of an agent in a remote site, which the masters' gossip does not see.
pub(super) fn remote_status(agent: &shoal_offers::AgentRow) -> &'static str {
    match agent.is_connected() {
        true => MemberStatus::Alive.as_str(),
        false => "disconnected",
    }
}

fn node_version(name: String, role: &str, member: Option<&Member>) -> NodeVersion {
    let version = member.and_then(|member| member.tags.get(VERSION_TAG));
    NodeVersion {
        name,
        role: role.to_owned(),
        status: member
            .map_or("unknown", |member| member.status.as_str())
            .to_owned(),
        version: version.map(ToString::to_string),
        supported_level: version.map(|version| FormatLevel::of_version(version)),
    }
}
