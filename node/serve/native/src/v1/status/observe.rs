//! Collects what this master knows beside the ledger.

use shoal_api::member::MemberStatus;
use shoal_gossip_shell::tags;
use shoal_master::View;
use shoal_pki::certificate::to_seconds;
use shoal_pki::limits::CA_LIFETIME;
use shoal_serve_core::state::Api;
use shoal_status::{AgentReports, Expiries, Observed, Voter};

use super::super::security::sso;

/// The inputs of the status, at this moment.
pub fn observe<'a>(api: &'a Api, view: &View) -> Observed<'a> {
    Observed {
        now: shoal_host::clock::calendar(),
        agents: AgentReports::of(&api.routes, &view.state),
        voters: voters(api, view),
        expiries: expiries(api),
        sso_failures: sso::failures(api),
        oversized: api.routes.oversized(),
        snapshot_bytes: api.board.snapshot_bytes(),
        kv_quota: api.facts.kv_quota,
        image_volumes: api.image_findings().running.clone(),
        key: api.secrets_key(),
        links: Some(&api.links),
    }
}

fn expiries(api: &Api) -> Option<Expiries> {
    let trust = api.trust.get()?.current();
    let ca = trust.bundle.authority.current().ok();
    Some(Expiries {
        certificate: to_seconds(trust.info.expires),
        ca: ca.map(|ca| ca.created + CA_LIFETIME.as_secs().cast_signed()),
    })
}

/// The voters, as this master's gossip sees them.
fn voters(api: &Api, view: &View) -> Vec<Voter> {
    let (masters, members) = (api.board.masters(), api.board.members());
    let info = |raft| masters.iter().find(|info| info.raft == raft);
    let alive = |raft| {
        let node = info(raft)?.node;
        members
            .iter()
            .find(|it| it.id == node && it.status == MemberStatus::Alive)
    };
    // A master that is cut off knows no leader, but gossip still brings it the leader's report.
    let all = view.membership.voters.iter().copied();
    let report = all
        .filter(|raft| view.leader.is_none_or(|it| it == *raft))
        .find_map(|raft| Some((raft, alive(raft)?.tags.get(tags::STALLED_VOTERS)?)));
    let leader = view.leader.or(report.map(|(raft, _)| raft));
    let stalled = Vec::from_iter(report.iter().flat_map(|(_, ids)| ids.split(',')));
    let voters = view.membership.voters.iter().map(|raft| {
        let (info, alive) = (info(*raft), alive(*raft));
        let has_tag = |tag| alive.is_some_and(|member| member.tags.contains_key(tag));
        Voter {
            is_disk_full: has_tag(tags::DISK_FULL),
            has_failed_backup: has_tag(tags::BACKUP_FAILED),
            failing_controller: alive.and_then(|it| it.tags.get(tags::CONTROLLER_FAILED).cloned()),
            name: info.map_or_else(|| raft.to_string(), |info| info.name.to_string()),
            is_alive: alive.is_some(),
            is_leader: leader == Some(*raft),
            is_stalled: stalled.contains(&raft.to_string().as_str()),
        }
    });
    voters.collect()
}
