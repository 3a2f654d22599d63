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
