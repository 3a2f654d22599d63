//! What changes the list of members, or tells them something.

use std::sync::Arc;

use http::StatusCode;
use shoal_api::member::{Member, MemberStatus};
use shoal_gossip_shell::gossip::{Removal, TagChange};
use shoal_http::reply::{self, Reply};
use shoal_membership::{EventBody, EventName};
use shoal_v1::members::{ChangeTags, NewUserEvent, RemoveMember};
use shoal_v1::responses::Empty;

use super::{Call, Outcome, bad, ended, payload};

impl Call<'_> {
    /// The node leaves in good order, and its process ends.
    pub fn leave(&self) -> Outcome {
        match self.api.leave.get() {
            Some(leave) => leave.stop(),
            None => return Err(ended(&shoal_gossip_shell::gossip::Ended)),
        }
        Ok(reply::json(StatusCode::ACCEPTED, &Empty {}))
    }

    /// Takes a member that failed off the list.
    pub async fn remove(&self) -> Outcome {
        let RemoveMember { member, prune } = self.json()?;
        let found = find(&self.gossip.members(), &member)?;
        let removable = match (found.status, prune) {
            (MemberStatus::Failed, _) | (MemberStatus::Left, true) => true,
            (MemberStatus::Left, false) => {
                return Ok(reply::json(StatusCode::OK, &super::row(&found)));
            }
            (MemberStatus::Alive | MemberStatus::Suspect | MemberStatus::Leaving, _) => false,
        };
        if !removable {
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
        let removed = self.gossip.remove(found.id, how).await;
        removed.map_err(|error| ended(&error))?;
        Ok(reply::json(StatusCode::OK, &super::row(&found)))
    }

    /// Changes the tags that an operator gave this node.
    pub async fn tags(&self) -> Outcome {
        let ChangeTags { set, delete } = self.json()?;
        let change = TagChange {
            set: (set.into_iter())
                .map(|(key, value)| (Arc::from(key), Arc::from(value)))
                .collect(),
            delete: delete.into_iter().map(Arc::from).collect(),
        };
        let changed = self.gossip.change_tags(change).await;
        match changed.map_err(|error| ended(&error))? {
            Ok(()) => self.own().await,
            Err(error) => Err(bad(error.to_string(), "")),
        }
    }

    /// Tells everyone an event.
    pub async fn event(&self) -> Outcome {
        let event: NewUserEvent = self.json()?;
        let name = event_name(&event.name)?;
        let payload = payload(event.payload, event.payload_base64)?;
        let body = EventBody::new(name, payload, event.coalesce)
            .map_err(|error| bad(format!("cannot send the event: {error}"), ""))?;
        let told = self.gossip.tell(body).await;
        told.map_err(|error| ended(&error))?;
        Ok(reply::json(StatusCode::ACCEPTED, &Empty {}))
    }
}

/// A name that people may use.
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
    // A name may have been taken over by a living node.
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
