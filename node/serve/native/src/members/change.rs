//! The routes that change membership and tags, or broadcast a user event.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_controllers::members::KnownMember;
use shoal_gossip_shell::gossip::{Removal, TagChange};
use shoal_http::reply::{self, Reply};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::known_members;
use shoal_membership::{EventBody, EventName};
use shoal_v1::members::{ChangeTags, MemberInfo, NewUserEvent, RemoveMember};
use shoal_v1::responses::Empty;

use super::list;
use super::{Call, Outcome, bad, ended, payload};

/// Makes this node leave gracefully, which ends its process.
pub fn leave(call: &Call<'_>) -> Outcome {
    match call.api.leave.get() {
        Some(leave) => leave.stop(),
        None => return Err(ended(&shoal_gossip_shell::gossip::Ended)),
    }
    Ok(reply::json(StatusCode::ACCEPTED, &Empty {}))
}

/// Removes a failed member from the member list, and from the ledger if this node is a master.
pub async fn remove(call: &Call<'_>) -> Outcome {
    let RemoveMember { member, prune } = call.json()?;
    let found = match find(&call.gossip.members(), &member) {
        Ok(found) => found,
        Err(unknown) => return remove_forgotten(call, &member).await?.ok_or(unknown),
    };
    if !matches!(found.status, MemberStatus::Failed | MemberStatus::Left) {
        return Err(Box::new(reply::problem(
            StatusCode::CONFLICT,
            format!(
                "member {member} is {}; only a failed member can be removed",
                found.status
            ),
            "",
            "to remove a live node, run `shoal leave --addr` with its API address",
        )));
    }
    let how = match prune {
        true => Removal::Prune,
        false => Removal::Leave,
    };
    if prune || found.status == MemberStatus::Failed {
        let removed = call.gossip.remove(found.id, how).await;
        removed.map_err(|error| ended(&error))?;
    }
    // The leader deletes the record of a member that has left, but may never see a pruned one leave.
    if let Some((master, node, _)) = known(call, &found.id.to_string())
        && let Err(error) = known_members::forget(master, node).await
    {
        tracing::warn!(%node, %error, "a removed member may stay a known member");
    }
    Ok(reply::json(StatusCode::OK, &super::row(&found)))
}

/// Removes a node that only the ledger remembers. `None` if there is none.
async fn remove_forgotten(call: &Call<'_>, wanted: &str) -> Result<Option<Reply>, Box<Reply>> {
    let Some((master, node, known)) = known(call, wanted) else {
        return Ok(None);
    };
    let forgotten = known_members::forget(master, node).await;
    forgotten.map_err(|refused| Box::new(crate::v1::refusal(&refused)))?;
    let row = MemberInfo {
        id: node.to_string(),
        name: Some(known.name),
        addr: known.gossip,
        status: MemberStatus::Failed.as_str().to_owned(),
        tags: [("http", known.http), ("roles", known.roles)]
            .map(|(key, value)| (key.to_owned(), value))
            .into(),
        generation: known.generation,
    };
    Ok(Some(reply::json(StatusCode::OK, &row)))
}

/// This node's master and its record of the node with this name or id.
fn known<'a>(call: &Call<'a>, wanted: &str) -> Option<(&'a Mailbox, NodeId, KnownMember)> {
    let records = call.api.board.watch_records().borrow().records.clone();
    let mut all = records.list::<KnownMember>();
    let (id, known) = all.find(|(id, it)| *id == wanted || it.name == wanted)?;
    Some((call.api.master.get()?, id.parse().ok()?, known))
}

/// Changes the tags that an operator gave this node.
pub async fn tags(call: &Call<'_>) -> Outcome {
    let ChangeTags { set, delete } = call.json()?;
    let change = TagChange {
        set: (set.into_iter())
            .map(|(key, value)| (Arc::from(key), Arc::from(value)))
            .collect(),
        delete: delete.into_iter().map(Arc::from).collect(),
    };
    let changed = call.gossip.change_tags(change).await;
    match changed.map_err(|error| ended(&error))? {
        Ok(()) => list::own(call).await,
        Err(error) => Err(bad(error.to_string(), "")),
    }
}

/// Broadcasts a user event.
pub async fn event(call: &Call<'_>) -> Outcome {
    let event: NewUserEvent = call.json()?;
    let name = event_name(&event.name)?;
    let payload = payload(event.payload, event.payload_base64)?;
    let body = EventBody::new(name, payload, event.coalesce)
        .map_err(|error| bad(format!("cannot send the event: {error}"), ""))?;
    let told = call.gossip.publish_event(body).await;
    told.map_err(|error| ended(&error))?;
    Ok(reply::json(StatusCode::ACCEPTED, &Empty {}))
}

/// Validates the name of a user event.
pub fn event_name(text: &str) -> Result<EventName, Box<Reply>> {
    let name = EventName::new(text).map_err(|error| bad(error.to_string(), ""))?;
    if name.is_internal() {
        let prefix = shoal_membership::limits::INTERNAL_PREFIX;
        let error = format!("names that start with {prefix} are reserved for internal use");
        return Err(bad(error, ""));
    }
    Ok(name)
}

pub(super) fn find(members: &[Member], wanted: &str) -> Result<Member, Box<Reply>> {
    let named = |member: &&Member| {
        (member.name.as_ref()).is_some_and(|name| name.as_str() == wanted)
            || member.id.to_string() == wanted
    };
    let mut found: Vec<&Member> = members.iter().filter(named).collect();
    // A live node may have reused the name.
    found.sort_by_key(|member| member.status != MemberStatus::Failed);
    match found.as_slice() {
        [] => Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!(
                "member {} does not exist",
                wanted.chars().take(200).collect::<String>()
            ),
            "",
            "`shoal members` lists members",
        ))),
        [one, ..] => Ok((*one).clone()),
    }
}
