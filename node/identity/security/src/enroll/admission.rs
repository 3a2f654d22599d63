//! Decides whether a node may join. The decision is a function of the records, the members and the time.

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Name, NodeId, Timestamp};
use shoal_host::roles::NodeRoles;
use shoal_ledger::records::{Records, Transaction};
use shoal_pki::Authority;
use shoal_pki::certificate::to_seconds;
use shoal_pki::fingerprint::Fingerprint;
use shoal_pki::records::{ApprovalRecord, JoinTokenRecord, NodeRecord};
use shoal_pki::token::Token;

use super::message::Application;
use crate::limits;
use crate::trust::renewal;

/// Why a node may not join. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request cannot be decoded, or its signature is wrong.
    #[error("the request is malformed")]
    Malformed,
    /// No token has this id and this secret.
    #[error(
        "the join token is unknown, expired or revoked; create one with `shoal cluster token create`"
    )]
    UnknownToken,
    /// The token has expired.
    #[error("the join token has expired; create one with `shoal cluster token create`")]
    Expired,
    /// The token has no use left.
    #[error("the join token has no uses left; create one with `shoal cluster token create`")]
    UsedUp,
    /// The token is an enrollment token, and no admin has decided about the node's key.
    #[error("the machine is waiting for approval")]
    Unapproved,
    /// An admin has rejected the node's key.
    #[error("an admin has rejected this machine; `shoal cluster approve` can still approve it")]
    Rejected,
    /// The token does not grant a role.
    #[error(
        "the join token grants {granted}, not {wanted}; create one with `shoal cluster token create --roles {wanted}`"
    )]
    WrongRole {
        /// The token's roles.
        granted: NodeRoles,
        /// The node's roles.
        wanted: NodeRoles,
    },
    /// A retry asks for other roles than the first attempt.
    #[error("this node has already joined as {0}; run the command again with `--roles {0}`")]
    OtherRoles(NodeRoles),
    /// The node's id belongs to another key.
    #[error("node {0} has already joined with another key; run `shoal reset`, then join again")]
    OtherKey(NodeId),
    /// The node was evicted.
    #[error("node {0} was evicted; run `shoal reset`, then join again")]
    Evicted(NodeId),
    /// Another node has the name.
    #[error("node {holder} already has the name {name}; choose another with `--name`")]
    NameTaken {
        /// The name.
        name: String,
        /// The id of the other node.
        holder: String,
    },
    /// A new machine cannot gossip with a cluster that still uses the operator's keys.
    #[error(
        "the cluster is migrating to TLS; finish with `shoal cluster enforce` before you add a machine"
    )]
    Migrating,
    /// The cluster has [`limits::ENROLLED_NODES`] records.
    #[error(
        "the cluster has reached its limit of {} nodes",
        limits::ENROLLED_NODES
    )]
    Full,
}

impl Refusal {
    /// Its label in the metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Refusal::Malformed => "malformed",
            Refusal::UnknownToken => "unknown_token",
            Refusal::Expired => "expired",
            Refusal::UsedUp => "used_up",
            Refusal::Unapproved => "waiting",
            Refusal::Rejected => "rejected",
            Refusal::WrongRole { .. } | Refusal::OtherRoles(_) => "wrong_role",
            Refusal::OtherKey(_) => "other_key",
            Refusal::Evicted(_) => "evicted",
            Refusal::NameTaken { .. } => "name_taken",
            Refusal::Migrating => "migrating",
            Refusal::Full => "full",
        }
    }
}

/// Decides on an application whose signature is verified. If the node may join, this adds the writes to the
/// transaction and returns the node's record.
///
/// A node that proves the key in its record is repeating an interrupted join. It needs no valid token, and uses none.
///
/// # Errors
/// See [`Refusal`]. The transaction must then be dropped.
pub fn admit(
    application: &Application,
    records: &Records,
    members: &[Member],
    now: Timestamp,
    transaction: &mut Transaction,
) -> Result<(NodeId, NodeRecord), Refusal> {
    let node = check_form(application).ok_or(Refusal::Malformed)?;
    let (id, roles) = (node.to_string(), NodeRoles::from_bits(application.roles));
    let known = records.get::<NodeRecord>(&id);
    let mut record = match &known {
        Some(known) if known.public_key == application.public_key => known.clone(),
        Some(_) | None => redeem(application, records, now, transaction)?,
    };
    if let Some(known) = &known {
        if known.evicted.is_some() {
            return Err(Refusal::Evicted(node));
        }
        if known.public_key != application.public_key {
            return Err(Refusal::OtherKey(node));
        }
        if known.roles != roles.bits() {
            return Err(Refusal::OtherRoles(NodeRoles::from_bits(known.roles)));
        }
    }
    if Authority::of(records).is_ok_and(|it| it.permissive) && !application.has_gossip_key {
        return Err(Refusal::Migrating);
    }
    let mut others: Vec<(&str, NodeRecord)> = records.list().collect();
    if known.is_none() && others.len() >= limits::ENROLLED_NODES {
        return Err(Refusal::Full);
    }
    others.retain(|(other, record)| *other != id && record.evicted.is_none());
    if !record.is_approved {
        record.name.clone_from(&application.name);
    }
    if let Some(holder) = name_holder(&record.name, node, &others, members, now) {
        let name = record.name;
        return Err(Refusal::NameTaken { name, holder });
    }
    record.hosts = permitted_hosts(&application.hosts, roles, &others);
    if known.as_ref() != Some(&record) {
        transaction.put(&id, &record);
    }
    Ok((node, record))
}

/// The refusal for a node that has proved its key and was evicted.
pub fn eviction(application: &Application, records: &Records) -> Option<Refusal> {
    let node = check_form(application)?;
    let record = records.get::<NodeRecord>(&node.to_string())?;
    let is_evicted = record.public_key == application.public_key && record.evicted.is_some();
    is_evicted.then_some(Refusal::Evicted(node))
}

/// The node's id, if all fields are well formed.
fn check_form(application: &Application) -> Option<NodeId> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    let is_word = |it: &String| it.len() <= limits::HOST_BYTES && it.chars().all(is_allowed);
    let is_valid = Name::new(&application.name).is_ok()
        && is_word(&application.name)
        && NodeRoles::from_bits(application.roles).bits() == application.roles
        && application.hosts.len() <= shoal_pki::limits::CERTIFICATE_HOSTS
        && application.hosts.iter().all(is_word);
    application.node.parse().ok().filter(|_| is_valid)
}

/// Counts one use of the token, and returns the record that it entitles the node to.
fn redeem(
    application: &Application,
    records: &Records,
    now: Timestamp,
    transaction: &mut Transaction,
) -> Result<NodeRecord, Refusal> {
    let credential = Token::from_parts(&application.token_id, &application.token_secret);
    let credential = credential.ok_or(Refusal::Malformed)?;
    let token = records.get::<JoinTokenRecord>(credential.id());
    let token = token.filter(|token| credential.matches(&token.hash));
    let mut token = token.ok_or(Refusal::UnknownToken)?;
    let fingerprint = Fingerprint::of(&application.public_key).to_string();
    let approval = records.get::<ApprovalRecord>(&fingerprint);
    let approval = approval.filter(|it| token.needs_approval && to_seconds(now) < it.expires);
    // A disk image may be used after the enrollment token in it has expired. An approved machine
    // can therefore join with an expired token.
    if approval.is_none() && shoal_auth::join_token::is_expired(&token, now) {
        return Err(Refusal::Expired);
    }
    if application.roles & !token.roles != 0
        || token.needs_approval && application.roles != token.roles
    {
        return Err(Refusal::WrongRole {
            granted: NodeRoles::from_bits(token.roles),
            wanted: NodeRoles::from_bits(application.roles),
        });
    }
    if let Some(left) = token.uses_left {
        token.uses_left = Some(left.checked_sub(1).ok_or(Refusal::UsedUp)?);
        transaction.put(credential.id(), &token);
    }
    let record = NodeRecord {
        roles: application.roles,
        site: token.site,
        public_key: application.public_key.clone(),
        joined: to_seconds(now),
        join_token: credential.id().to_owned(),
        ..NodeRecord::default()
    };
    match approval {
        None if token.needs_approval => Err(Refusal::Unapproved),
        None => Ok(record),
        Some(approval) if approval.is_rejected => Err(Refusal::Rejected),
        Some(approval) => {
            transaction.delete::<ApprovalRecord>(&fingerprint);
            Ok(NodeRecord {
                name: approval.name,
                site: approval.site,
                attributes: approval.attributes,
                is_approved: true,
                ..record
            })
        }
    }
}

/// Another node with this name that is alive, or that has just joined and not started yet. The name of a failed node
/// is free, so that a machine can be replaced.
fn name_holder(
    name: &str,
    node: NodeId,
    others: &[(&str, NodeRecord)],
    members: &[Member],
    now: Timestamp,
) -> Option<String> {
    let is_named = |member: &&Member| member.name.as_ref().is_some_and(|it| it.as_str() == name);
    let named: Vec<&Member> = members.iter().filter(is_named).collect();
    let alive = named.iter().find(|member| {
        member.id != node && matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect)
    });
    let since = to_seconds(now).saturating_sub_unsigned(limits::NAME_RESERVATION.as_secs());
    let starting = others.iter().find(|(id, record)| {
        let has_started = || named.iter().any(|member| member.id.to_string() == *id);
        // Gossip never shows a node of a remote site, so its name stays taken until it is evicted.
        let is_reserved = record.joined > since || record.site.is_some();
        record.name == name && is_reserved && !has_started()
    });
    let alive = alive.map(|member| member.id.to_string());
    alive.or_else(|| starting.map(|(id, _)| (*id).to_owned()))
}

/// The hosts in canonical form. A node that is no master gets none that a master has: an HTTPS client would take it
/// for that master.
fn permitted_hosts(
    wanted: &[String],
    roles: NodeRoles,
    others: &[(&str, NodeRecord)],
) -> Vec<String> {
    let canonical = |host: &String| renewal::canonical(host);
    let masters = others.iter().map(|(_, record)| record);
    let masters = masters.filter(|record| NodeRoles::from_bits(record.roles).master);
    let reserved: Vec<String> = masters.flat_map(|it| &it.hosts).map(canonical).collect();
    let mut hosts: Vec<String> = wanted.iter().map(canonical).collect();
    hosts.retain(|host| roles.master || !reserved.contains(host));
    hosts.sort();
    hosts.dedup();
    hosts
}
