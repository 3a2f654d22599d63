//! The operations on members and their keyrings. Every node serves them.

use super::Operation;
use crate::keyring::{ClusterKeyring, GossipKeyId, KeyringListing, NewGossipKey};
use crate::member_events::GossipEvent;
use crate::members::{
    ChangeTags, JoinMembers, JoinResult, LocalMember, MemberInfo, MemberList, NewQuery,
    NewUserEvent, ProbeMembers, QueryResult, Reachability, RemoveMember, RoundTrip,
};
use crate::responses::Empty;

pub(super) fn operations() -> Vec<Operation> {
    let all = [reads(), changes(), keyring()];
    all.into_iter().flatten().collect()
}

fn reads() -> Vec<Operation> {
    vec![
        Operation::get("members", "List members")
            .query::<String>("status", "`alive`, `suspect`, `leaving`, `left` or `failed`.")
            .query::<String>("role", "`master`, `agent`, or `member` for neither.")
            .query::<Vec<String>>("name", "Only members with one of these names.")
            .query::<Vec<String>>(
                "tag",
                "`KEY=EXPRESSION`: only members whose whole tag value matches each regular expression.",
            )
            .paged()
            .returns::<MemberList>(),
        Operation::get("members/self", "Get this node's view of itself").returns::<LocalMember>(),
        Operation::get("members/stream", "Stream membership events and the log")
            .query::<String>("type", "Only these types or prefixes, separated by commas.")
            .query::<String>("log", "Adds the node's log, with a filter like `log_level`.")
            .responds::<GossipEvent>(200, "text/event-stream"),
        Operation::get("members/rtt", "Estimate a round-trip time")
            .query::<String>("from", "A name or an id. This node by default.")
            .query::<String>("to", "A name or an id. This node by default.")
            .returns::<RoundTrip>(),
    ]
}

fn changes() -> Vec<Operation> {
    vec![
        Operation::post("members/join", "Join a cluster")
            .takes::<JoinMembers>()
            .returns::<JoinResult>(),
        Operation::post("members/leave", "Leave the cluster and shut down")
            .responds::<Empty>(202, "application/json"),
        Operation::post("members/remove", "Mark a failed member as left")
            .takes::<RemoveMember>()
            .returns::<MemberInfo>(),
        Operation::post("members/tags", "Change this node's tags")
            .takes::<ChangeTags>()
            .returns::<LocalMember>(),
        Operation::post("members/event", "Broadcast a user event")
            .takes::<NewUserEvent>()
            .responds::<Empty>(202, "application/json"),
        Operation::post("members/query", "Query members")
            .takes::<NewQuery>()
            .returns::<QueryResult>(),
        Operation::post("members/reachability", "Probe all members")
            .takes::<ProbeMembers>()
            .returns::<Reachability>(),
    ]
}

fn keyring() -> Vec<Operation> {
    vec![
        Operation::get("keyring", "List the gossip keys")
            .query::<bool>("local", "Only this node's keys.")
            .returns::<KeyringListing>(),
        Operation::post("keyring/install", "Install a gossip key on all members")
            .takes::<NewGossipKey>()
            .returns::<ClusterKeyring>(),
        Operation::post("keyring/use", "Make a gossip key the primary one")
            .takes::<GossipKeyId>()
            .returns::<ClusterKeyring>(),
        Operation::post("keyring/remove", "Remove a gossip key from all members")
            .takes::<GossipKeyId>()
            .returns::<ClusterKeyring>(),
    ]
}
