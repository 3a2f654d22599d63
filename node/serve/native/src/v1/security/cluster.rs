//! Serves the cluster's certificates and keys: their status, evictions, rotations and the end of a migration.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::Deserialize;
use shoal_api::container::Setting;
use shoal_api::member::{Member, MemberStatus};
use shoal_gossip_shell::keyring::Slot;
use shoal_gossip_shell::tags;
use shoal_host::clock;
use shoal_host::roles::NodeRoles;
use shoal_http::reply::Reply;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, Request, View};
use shoal_master_shell::records::AppliedRecords;
use shoal_pki::limits::CA_LIFETIME;
use shoal_pki::records::NodeRecord;
use shoal_pki::token::{hex, sha256};
use shoal_pki::{Authority, Bundle, Ca, ClusterKey, PkiError};
use shoal_security::eviction::{self, EvictionError, Voters};
use shoal_security::limits::EVICTION_WAIT;
use shoal_security::rotation;
use shoal_security::trust::keyring;
use shoal_serve_core::route::security::ClusterRoute;
use shoal_v1::consequences::Reviewed;
use shoal_v1::lifecycle::{
    CaStatus, ClusterStatus, ConfineImages, Enforce, NodeEntry, NodeList, NodeTrust,
};
use shoal_v1::warning::Warning;

use super::warnings;
use super::{Call, Outcome, pki_problem, problem, refusal};
use crate::v1::listing;

/// The body of a request without parameters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Empty {}

const ENFORCE_FIRST: &str = "finish the migration with `shoal cluster enforce`";

pub(super) async fn cluster(call: &Call<'_>, route: ClusterRoute) -> Outcome {
    let (_, key) = super::trust(call)?;
    match route {
        ClusterRoute::Status => {
            return cluster_status(call, &call.view().await?, key, Vec::new());
        }
        ClusterRoute::Nodes => {
            let view = call.view().await?;
            let nodes = node_entries(call, &view);
            return Ok(listing(&view, &NodeList { nodes }));
        }
        ClusterRoute::Evict(node) => return evict(call, &node, key).await,
        ClusterRoute::RotateCa => {
            let Empty {} = call.json()?;
            super::update_records(call, |records, transaction| {
                rotation::rotate_ca(records, transaction, key, clock::calendar())
                    .map_err(pki_problem)
            })
            .await?;
        }
        ClusterRoute::RotateGossipKey => {
            rotate_gossip_key(call, key).await?;
            let view = call.stale().await?;
            return cluster_status(call, &view, key, warnings::rotation_warnings(call, &view));
        }
        ClusterRoute::Enforce => enforce(call, key).await?,
        ClusterRoute::ConfineImages => confine_images(call).await?,
    }
    cluster_status(call, &call.stale().await?, key, Vec::new())
}

/// All nodes, including the status of those in remote sites.
pub(super) fn node_entries(call: &Call<'_>, view: &View) -> Vec<NodeEntry> {
    let mut nodes = nodes(&view.state.records, &call.api.board.members());
    add_remote_status(view, &mut nodes);
    nodes
}

fn cluster_status(
    call: &Call<'_>,
    view: &View,
    key: &ClusterKey,
    findings: Vec<Warning>,
) -> Outcome {
    let status = status(view, &call.api.board.members(), key).map_err(pki_problem)?;
    Ok(listing(view, &ClusterStatus { findings, ..status }))
}

async fn rotate_gossip_key(call: &Call<'_>, key: &ClusterKey) -> Result<(), Box<Reply>> {
    let Empty {} = call.json()?;
    super::update_records(call, |records, transaction| {
        if Authority::of(records).map_err(pki_problem)?.permissive {
            let error = "nodes use their configured gossip keys until the migration ends";
            return Err(problem(StatusCode::CONFLICT, error, ENFORCE_FIRST));
        }
        rotation::rotate_gossip_key(records, transaction, key);
        Ok(())
    })
    .await
}

/// Refuses a request until the format level has confined containers.
pub(super) async fn require_confinement(call: &Call<'_>) -> Result<(), Box<Reply>> {
    let level = Setting::Confined.required_level();
    match call.view().await?.state.level() < level {
        true => Err(Box::new(refusal(&Refused::NeedsLevel(level)))),
        false => Ok(()),
    }
}

async fn confine_images(call: &Call<'_>) -> Result<(), Box<Reply>> {
    let ConfineImages { enabled } = call.json()?;
    require_confinement(call).await?;
    super::update_records(call, |records, transaction| {
        let mut authority = Authority::of(records).map_err(pki_problem)?;
        authority.confine_images = enabled;
        transaction.put(Authority::NAME, &authority);
        Ok(())
    })
    .await
}

async fn enforce(call: &Call<'_>, key: &ClusterKey) -> Result<(), Box<Reply>> {
    let Enforce { force } = call.json()?;
    let voters = Voters::of(&call.ask_for_view(Request::Read).await?);
    super::update_records(call, |records, transaction| {
        if Authority::of(records).map_err(pki_problem)?.permissive {
            let nodes = nodes(records, &call.api.board.members());
            check_enforce(&nodes, &voters, force)?;
        }
        rotation::enforce(records, transaction, key).map_err(pki_problem)
    })
    .await
}

async fn evict(call: &Call<'_>, name: &str, key: &ClusterKey) -> Outcome {
    let Empty {} = call.json()?;
    let view = call.ask_for_view(Request::Read).await?;
    let (voters, records) = (Voters::of(&view), &view.state.records);
    let request = |records: &Records, transaction: &mut Transaction| {
        eviction::request(
            name,
            &voters,
            (records, transaction),
            key,
            clock::calendar(),
        )
        .map_err(not_evicted)
    };
    let id = request(records, &mut Transaction::new(records))?;
    let findings = call
        .review
        .conclude(warnings::eviction_warnings(call, &view, &id).await?)?;
    let id = super::update_records(call, request).await?;
    // A master that evicts itself stops before it can see its revocation.
    if super::trust(call)?
        .0
        .current()
        .info
        .identity
        .node
        .to_string()
        != id
    {
        let is_revoked = |applied: &AppliedRecords| {
            let record = applied.records.get::<NodeRecord>(&id);
            record.is_some_and(|record| record.evicted.is_some())
        };
        let mut applied = call.api.board.watch_records();
        drop(tokio::time::timeout(EVICTION_WAIT, applied.wait_for(is_revoked)).await);
    }
    let view = call.stale().await?;
    let nodes = nodes(&view.state.records, &call.api.board.members());
    let result = nodes.iter().find(|node| node.id == id);
    Ok(listing(&view, &Reviewed { result, findings }))
}

pub(super) fn not_evicted(error: EvictionError) -> Box<Reply> {
    let (status, hint) = match &error {
        EvictionError::NotFound(_) => (
            StatusCode::NOT_FOUND,
            "`shoal cluster nodes` lists names and ids",
        ),
        EvictionError::Ambiguous(_) => (StatusCode::CONFLICT, "name the node by its id"),
        EvictionError::Permissive => (StatusCode::CONFLICT, ENFORCE_FIRST),
        EvictionError::Quorum { .. } => (
            StatusCode::CONFLICT,
            "start the masters that are down, evict them first, or add a voter; see `shoal quorum list`",
        ),
        EvictionError::Pki(_) => (StatusCode::INTERNAL_SERVER_ERROR, ""),
    };
    problem(status, error.to_string(), hint)
}

/// Refuses to lock out live members unless forced, and refuses to lock out the quorum in any case.
fn check_enforce(nodes: &[NodeEntry], voters: &Voters, force: bool) -> Result<(), Box<Reply>> {
    let plain = without_certificate(nodes);
    let uses_tls = |id: String| {
        let mut trusted = nodes.iter().filter(|it| it.trust == NodeTrust::Trusted);
        trusted.any(|node| node.id == id)
    };
    let (secure, _) = voters.count(|node| node.is_some_and(|node| uses_tls(node.to_string())));
    let join = "run `shoal cluster join` on each and restart it";
    let hint = if secure * 2 <= voters.0.len() {
        format!("{join}; without them the cluster would lose its quorum, even with --force")
    } else if !plain.is_empty() && !force {
        format!("{join}, or lock them out with --force (`\"force\": true` over HTTP)")
    } else {
        return Ok(());
    };
    let error = match plain.is_empty() {
        true => "cannot enforce TLS: too few live voters use a certificate".to_owned(),
        false => format!(
            "cannot enforce TLS: these live members do not use a certificate: {}",
            plain.join(", ")
        ),
    };
    Err(problem(StatusCode::CONFLICT, error, &hint))
}

fn status(view: &View, members: &[Member], key: &ClusterKey) -> Result<ClusterStatus, PkiError> {
    let records = &view.state.records;
    let bundle = Bundle::of(records, view.state.incarnation(), key, Vec::new())?;
    let (authority, current) = (&bundle.authority, bundle.authority.current()?);
    let retiring = authority.trusted().filter(|ca| *ca != current);
    let nodes = nodes(records, members);
    let certified = nodes
        .iter()
        .filter(|it| it.trust != NodeTrust::NoCertificate);
    Ok(ClusterStatus {
        domain: authority.domain.clone(),
        enforced: !authority.permissive,
        confine_images: authority.confine_images,
        ca: ca_status(current),
        retiring_cas: retiring.map(ca_status).collect(),
        gossip_key: match keyring::of(&bundle).0.first() {
            Some(Slot::Key(key)) => Some(key.id().to_string()),
            Some(Slot::Configured) | None => None,
        },
        gossip_key_rotating: rotation::is_rotating(&rotation::gossip_keys(records)),
        nodes: certified.count() - bundle.evicted.len(),
        evicted: bundle.evicted.len(),
        without_certificate: without_certificate(&nodes),
        findings: Vec::new(),
    })
}

fn ca_status(ca: &Ca) -> CaStatus {
    CaStatus {
        generation: ca.generation.into(),
        fingerprint: hex(&sha256(&ca.certificate)),
        expires: ca.created + CA_LIFETIME.as_secs().cast_signed(),
    }
}

fn without_certificate(nodes: &[NodeEntry]) -> Vec<String> {
    let plain = nodes.iter().filter(|node| match node.trust {
        NodeTrust::NeedsRestart | NodeTrust::NoCertificate => true,
        NodeTrust::Trusted | NodeTrust::Evicting | NodeTrust::Evicted => false,
    });
    plain.map(|node| node.name.clone()).collect()
}

/// The recorded nodes and the live members without a record, by name.
fn nodes(records: &Records, members: &[Member]) -> Vec<NodeEntry> {
    let members = members.iter().map(|member| (member.id.to_string(), member));
    let mut members: BTreeMap<String, &Member> = members.collect();
    let mut nodes = Vec::new();
    for (id, record) in records.list::<NodeRecord>() {
        let member = members.remove(id);
        let trust = if record.evicted.is_some() {
            NodeTrust::Evicted
        } else if record.evicting {
            NodeTrust::Evicting
        } else if member.is_some_and(|it| is_live(it) && it.name.is_some() && !tags::uses_tls(it)) {
            NodeTrust::NeedsRestart
        } else {
            NodeTrust::Trusted
        };
        nodes.push(NodeEntry {
            name: record.name,
            id: id.to_owned(),
            roles: NodeRoles::from_bits(record.roles).to_string(),
            site: record.site,
            trust,
            status: member.map_or("unknown", |it| it.status.as_str()).to_owned(),
        });
    }
    let unrecorded = members.into_iter().filter(|(_, member)| is_live(member));
    nodes.extend(unrecorded.map(|(id, member)| NodeEntry {
        name: (member.name.as_ref()).map_or_else(|| id.clone(), ToString::to_string),
        id,
        roles: tags::roles(member).to_string(),
        site: None,
        trust: NodeTrust::NoCertificate,
        status: member.status.as_str().to_owned(),
    }));
    nodes.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    nodes
}

fn add_remote_status(view: &View, nodes: &mut [NodeEntry]) {
    let agents = view.state.offers.agents().map(|(_, row)| row);
    let remote = agents.filter(|row| row.info.is_confined());
    let remote: BTreeMap<String, _> = remote.map(|row| (row.info.node.to_string(), row)).collect();
    for node in nodes {
        if let Some(agent) = remote.get(&node.id) {
            node.status = crate::v1::upgrade::remote_status(agent).to_owned();
        }
    }
}

fn is_live(member: &Member) -> bool {
    match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => true,
        MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => false,
    }
}
