//! The routes that list and filter members, and describe this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{Name, NodeId};
use shoal_gossip_shell::tags;
use shoal_http::query::{queries, query};
use shoal_http::reply::{self, Reply};
use shoal_membership::Filter;
use shoal_serve_core::state::Api;
use shoal_v1::members::{
    GossipQueues, ListedMember, LocalMember, MemberInfo, MemberList, OpenQueries, RoundTrip,
};

use super::change::find;
use super::{Call, Outcome, bad, ended};
use crate::v1::paging::Paging;

/// All statuses, in the order of a member's lifecycle.
pub const STATUSES: [MemberStatus; 5] = [
    MemberStatus::Alive,
    MemberStatus::Suspect,
    MemberStatus::Leaving,
    MemberStatus::Left,
    MemberStatus::Failed,
];

/// The members of the gossip, as this node sees them, and this node's clock in seconds since 1970.
pub fn list(api: &Api, wanted: Option<&str>) -> Outcome {
    let status = query(wanted, "status").map(|text| status_of(&text));
    let status = status.transpose()?;
    let (filter, paging) = (filter(wanted)?, Paging::of(wanted)?);
    let role = query(wanted, "role");
    let role = role.as_deref();
    if let Some(role) = role
        && !matches!(role, "master" | "agent" | "member")
    {
        let hint = "one of master, agent, member";
        return Err(unknown(format!("'{role}' is not a node role"), hint));
    }
    let members = api.board.members();
    let holders = holders(&members);
    let matching = members
        .iter()
        .filter(|member| status.is_none_or(|status| member.status == status))
        .filter(|member| role.is_none_or(|role| has_role(member, role)))
        .filter(|member| filter.matches(member))
        .filter(|member| paging.matches(&[member.name.as_ref().map_or("", Name::as_str)]));
    let (page, total) = paging.page(matching);
    let listed = |member: &Member| {
        let holder = member.name.as_ref().and_then(|name| holders.get(name));
        let holder = holder.filter(|holder| lives(member) && **holder != member.id);
        ListedMember {
            member: row(member),
            name_taken_by: holder.map(ToString::to_string),
        }
    };
    let document = MemberList {
        members: page.into_iter().map(listed).collect(),
        total,
        time: shoal_host::clock::calendar().as_seconds(),
    };
    Ok(reply::json(StatusCode::OK, &document))
}

fn lives(member: &Member) -> bool {
    match member.status {
        MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving => true,
        MemberStatus::Left | MemberStatus::Failed => false,
    }
}

/// The owner of each name: the live member with the lowest id. `members` must be sorted by id.
fn holders(members: &[Member]) -> BTreeMap<&Name, NodeId> {
    let mut holders = BTreeMap::new();
    for member in members.iter().filter(|member| lives(member)) {
        if let Some(name) = &member.name {
            holders.entry(name).or_insert(member.id);
        }
    }
    holders
}

fn status_of(text: &str) -> Result<MemberStatus, Box<Reply>> {
    let known = STATUSES.iter().find(|known| known.as_str() == text);
    known.copied().ok_or_else(|| {
        let known: Vec<&str> = STATUSES.iter().map(|known| known.as_str()).collect();
        let hint = format!("one of {}", known.join(", "));
        unknown(format!("'{text}' is not a member status"), &hint)
    })
}

fn has_role(member: &Member, role: &str) -> bool {
    let roles = tags::roles(member);
    match role {
        "master" => roles.master,
        "agent" => roles.agent,
        // The tags of a newly discovered member are not known yet.
        _ => !roles.master && !roles.agent && member.name.is_some(),
    }
}

fn filter(wanted: Option<&str>) -> Result<Filter, Box<Reply>> {
    let mut conditions = Vec::new();
    for tag in queries(wanted, "tag") {
        let Some((key, expression)) = tag.split_once('=') else {
            return Err(bad(
                format!("'{tag}' is not a tag filter; expected KEY=VALUE"),
                "",
            ));
        };
        conditions.push((Arc::from(key), Arc::from(expression)));
    }
    let mut names = Vec::new();
    for name in queries(wanted, "name") {
        let read = shoal_api::Name::new(&name);
        names.push(read.map_err(|error| bad(error.to_string(), ""))?);
    }
    Filter::new(names, &conditions).map_err(|error| bad(error.to_string(), ""))
}

fn unknown(error: String, hint: &str) -> Box<Reply> {
    let error: String = error.chars().take(200).collect();
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
}

/// Describes one member for the API.
pub fn row(member: &Member) -> MemberInfo {
    let tags = member.tags.iter();
    MemberInfo {
        id: member.id.to_string(),
        name: member.name.as_ref().map(ToString::to_string),
        addr: member.gossip.to_string(),
        status: member.status.as_str().to_owned(),
        tags: tags
            .map(|(key, value)| (key.to_string(), value.to_string()))
            .collect(),
        generation: member.generation.0,
    }
}

/// Estimates the round-trip time between two members from their network coordinates.
pub async fn distance(call: &Call<'_>) -> Outcome {
    let members = call.gossip.members();
    let mut ends = Vec::new();
    for key in ["from", "to"] {
        let end = match query(call.query, key) {
            Some(name) => find(&members, &name)?,
            None => {
                call.gossip
                    .local_status()
                    .await
                    .map_err(|error| ended(&error))?
                    .me
            }
        };
        ends.push(end);
    }
    let (from, to) = (&ends[0], &ends[1]);
    let trip = call.gossip.rtt(from.id, to.id).await;
    let Some(trip) = trip.map_err(|error| ended(&error))? else {
        return Err(Box::new(reply::problem(
            StatusCode::CONFLICT,
            "the network coordinates of one of the two members are not known yet",
            "",
            "probes measure the coordinates; retry in a few seconds",
        )));
    };
    let name = |member: &Member| member.name.as_ref().map(|name| name.as_str().to_owned());
    let document = RoundTrip {
        from: name(from),
        to: name(to),
        rtt_seconds: trip.as_secs_f64(),
    };
    Ok(reply::json(StatusCode::OK, &document))
}

/// Describes this node and the state of its gossip.
pub async fn own(call: &Call<'_>) -> Outcome {
    let local_status = call
        .gossip
        .local_status()
        .await
        .map_err(|error| ended(&error))?;
    let mut counts = BTreeMap::new();
    for member in call.gossip.members().iter() {
        *counts
            .entry(member.status.as_str().to_owned())
            .or_insert(0_u64) += 1;
    }
    let ((news, broadcasts), (asked, open)) = (local_status.queued, local_status.queries);
    let document = LocalMember {
        member: row(&local_status.me),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        members: counts,
        joined: local_status.joined,
        name_taken_by: local_status.name_holder.map(|id| id.to_string()),
        event_time: local_status.clocks.event.0,
        query_time: local_status.clocks.query.0,
        queued: GossipQueues { news, broadcasts },
        queries: OpenQueries { asked, open },
    };
    Ok(reply::json(StatusCode::OK, &document))
}
