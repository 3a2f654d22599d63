//! Writes and reads the built-in tags that a node advertises in gossip.

use std::net::Ipv4Addr;
use std::sync::Arc;

use shoal_api::agent::HostPort;
use shoal_api::member::{Member, Tags};
use shoal_api::{ClusterId, FaultDomain, RaftId, Timestamp};
use shoal_host::address::parse_host_port;
use shoal_host::roles::NodeRoles;
use shoal_membership::{NodeTags, TagsError};

use crate::domain;

const ROLES: &str = "roles";
const HTTP: &str = "http";
const AGENT_HTTP: &str = "agent_http";
const PEER: &str = "peer";
const RAFT_ID: &str = "raft_id";
const CLUSTER: &str = "cluster";
const BOOTSTRAP: &str = "bootstrap_expect";
const VERSION: &str = "version";
const STARTED: &str = "started";
const DOMAIN: &str = "fault_domain";
const FLOATING: &str = "shoal_floating";
const TLS: &str = "shoal_tls";
/// The tag with the names of an agent's lanes, separated by commas.
pub(crate) const LANES: &str = "shoal_lanes";
/// The value of [`LANES`] when the names do not fit.
pub(crate) const ANY_LANE: &str = "*";
/// The tag that a master carries while its disk is full.
pub const DISK_FULL: &str = shoal_api::member::DISK_FULL_TAG;
/// The tag that a master carries while its scheduled backups fail.
pub const BACKUP_FAILED: &str = "shoal_backup_failed";
/// The tag that names a controller that has recently crashed on a master.
pub const CONTROLLER_FAILED: &str = "shoal_crashed";
/// The leader's tag with the Raft ids of the live voters that store no log entries, separated by commas.
pub const STALLED_VOTERS: &str = "shoal_stalled";

/// The keys of the built-in tags, which operators cannot set.
pub const OWN: &[&str] = &[
    ROLES,
    HTTP,
    AGENT_HTTP,
    PEER,
    RAFT_ID,
    CLUSTER,
    BOOTSTRAP,
    VERSION,
    STARTED,
    DOMAIN,
    DISK_FULL,
    BACKUP_FAILED,
    CONTROLLER_FAILED,
    STALLED_VOTERS,
    TLS,
    LANES,
    FLOATING,
];

/// The part of a node's configuration that it publishes in its tags.
#[derive(Clone, Debug)]
pub struct Advertised {
    /// The node's roles.
    pub roles: NodeRoles,
    /// The address of the node's HTTP API.
    pub http: HostPort,
    /// The address of the agent's HTTP API.
    pub agent_http: HostPort,
    /// The address of the peer port.
    pub peer: HostPort,
    /// The node's region and zone, if configured.
    pub domain: Option<FaultDomain>,
    /// The number of masters to wait for before bootstrapping a cluster.
    pub bootstrap_expect: Option<u8>,
    /// Whether the node uses a certificate.
    pub tls: bool,
    /// The floating address in its configuration.
    pub floating_address: Option<Ipv4Addr>,
}

/// Builds this node's built-in tags. `started` is the start time of its process.
///
/// # Errors
/// [`TagsError`] if a name or an address is too long for the gossip.
pub fn of(
    config: &Advertised,
    raft: Option<RaftId>,
    cluster: Option<ClusterId>,
    started: Timestamp,
) -> Result<NodeTags, TagsError> {
    let mut tags = Tags::new();
    let mut put = |key: &str, value: String| tags.insert(Arc::from(key), Arc::from(value));
    put(ROLES, config.roles.to_string());
    put(VERSION, shoal_host::trial::version().to_owned());
    put(HTTP, config.http.to_string());
    if config.roles.agent {
        put(AGENT_HTTP, config.agent_http.to_string());
    }
    if let Some(address) = config.floating_address.filter(|_| config.roles.agent) {
        put(FLOATING, address.to_string());
    }
    if config.tls {
        put(TLS, "true".to_owned());
    }
    if let Some(domain) = &config.domain {
        put(DOMAIN, domain.to_string());
    }
    if let Some(raft) = raft {
        put(PEER, config.peer.to_string());
        put(RAFT_ID, raft.to_string());
        put(STARTED, started.as_nanos().to_string());
        put(
            CLUSTER,
            cluster.map(|id| id.to_string()).unwrap_or_default(),
        );
        if let Some(expect) = config.bootstrap_expect {
            put(BOOTSTRAP, expect.to_string());
        }
    }
    NodeTags::new(tags)
}

fn text<'a>(member: &'a Member, key: &str) -> Option<&'a str> {
    member.tags.get(key).map(|value| &**value)
}

/// Whether a member advertises that it uses a certificate.
pub fn uses_tls(member: &Member) -> bool {
    text(member, TLS).is_some()
}

/// The floating address in an agent's configuration.
pub fn floating_address(member: &Member) -> Option<Ipv4Addr> {
    text(member, FLOATING)?.parse().ok()
}

/// The roles that a member advertises.
pub fn roles(member: &Member) -> NodeRoles {
    NodeRoles::from_tag(text(member, ROLES).unwrap_or_default())
}

/// The highest format level that a member's release supports.
pub fn level(member: &Member) -> shoal_api::FormatLevel {
    shoal_api::FormatLevel::of_agent(text(member, VERSION).unwrap_or_default())
}

/// The address of a member's HTTP API.
pub fn http(member: &Member) -> Option<HostPort> {
    parse_host_port(text(member, HTTP)?).ok()
}

/// The address of its agent's API.
pub fn agent_http(member: &Member) -> Option<HostPort> {
    parse_host_port(text(member, AGENT_HTTP)?).ok()
}

/// Whether its agent announces any lane.
pub fn has_lanes(member: &Member) -> bool {
    text(member, LANES).is_some()
}

/// Whether its agent announces this lane, or has more lanes than its tags can name.
pub fn may_have_lane(member: &Member, lane: &str) -> bool {
    let names = text(member, LANES);
    names.is_some_and(|names| names == ANY_LANE || names.split(',').any(|name| name == lane))
}

/// The address of a master's peer port.
pub fn peer(member: &Member) -> Option<HostPort> {
    parse_host_port(text(member, PEER)?).ok()
}

/// A master's Raft id.
pub fn raft_id(member: &Member) -> Option<RaftId> {
    let number: u64 = text(member, RAFT_ID)?.parse().ok()?;
    (number != 0).then_some(RaftId(number))
}

/// A master's cluster. `None` until it belongs to one.
pub fn cluster(member: &Member) -> Option<ClusterId> {
    text(member, CLUSTER)?.parse().ok()
}

/// When a master's process started.
pub fn started(member: &Member) -> Option<Timestamp> {
    text(member, STARTED)?
        .parse()
        .ok()
        .map(Timestamp::from_nanos)
}

/// A member's fault domain, if it advertises one.
pub fn domain(member: &Member) -> Option<FaultDomain> {
    domain::parse(text(member, DOMAIN)?).ok()
}

/// The number of masters that a member waits for before it bootstraps a cluster.
pub fn bootstrap_expect(member: &Member) -> Option<u8> {
    text(member, BOOTSTRAP)?.parse().ok()
}
