//! Delays a join event until the member's name and tags are known. Gossip learns of a member first,
//! and receives its metadata shortly afterwards.
//!
//! The member list is not delayed: it shows every member immediately.

use std::collections::BTreeMap;

use shoal_api::NodeId;
use shoal_api::member::{Member, MemberEvent};
use tokio::time::Instant;

use crate::limits;

/// Members that have joined and whose name and tags have not arrived. Bounded by the member list.
#[derive(Debug, Default)]
pub(super) struct PendingJoins {
    waiting: BTreeMap<NodeId, (Instant, Member)>,
}

impl PendingJoins {
    /// Handles an event, and returns the events to publish, in order.
    pub fn take(&mut self, event: MemberEvent, now: Instant) -> Vec<MemberEvent> {
        match event {
            MemberEvent::Joined(member) if !is_described(&member) => {
                let until = now + limits::JOIN_EVENT_WAIT;
                self.waiting.insert(member.id, (until, member));
                Vec::new()
            }
            MemberEvent::Joined(member) => {
                self.waiting.remove(&member.id);
                vec![MemberEvent::Joined(member)]
            }
            MemberEvent::Updated(member) => match self.waiting.get_mut(&member.id) {
                Some((_, held)) if !is_described(&member) => {
                    *held = member;
                    Vec::new()
                }
                Some(_) => {
                    self.waiting.remove(&member.id);
                    vec![MemberEvent::Joined(member)]
                }
                None => vec![MemberEvent::Updated(member)],
            },
            MemberEvent::StatusChanged(_) | MemberEvent::Reaped(_) => {
                let id = match &event {
                    MemberEvent::Reaped(id) => *id,
                    MemberEvent::Joined(member)
                    | MemberEvent::StatusChanged(member)
                    | MemberEvent::Updated(member) => member.id,
                };
                let joined = self.waiting.remove(&id);
                let joined = joined.map(|(_, member)| MemberEvent::Joined(member));
                joined.into_iter().chain([event]).collect()
            }
        }
    }

    /// When the earliest pending join times out.
    pub fn due(&self) -> Option<Instant> {
        self.waiting.values().map(|(until, _)| *until).min()
    }

    /// Takes the joins that have timed out. They are published without metadata.
    pub fn late(&mut self, now: Instant) -> Vec<MemberEvent> {
        let late = self.waiting.extract_if(.., |_, (until, _)| *until <= now);
        late.map(|(_, (_, member))| MemberEvent::Joined(member))
            .collect()
    }
}

/// Whether a member's metadata has arrived. Every node has built-in tags, which it sends with its
/// name. A new generation has no tags until then.
fn is_described(member: &Member) -> bool {
    member.name.is_some() && !member.tags.is_empty()
}

#[cfg(test)]
mod tests {
    use shoal_api::member::MemberStatus;
    use shoal_api::{Generation, Name};

    use super::*;

    fn member(status: MemberStatus, name: Option<&str>) -> Member {
        Member {
            id: NodeId(7),
            generation: Generation(1),
            name: name.map(|name| Name::new(name).expect("a name")),
            gossip: "10.0.0.7:7946".parse().expect("an address"),
            status,
            tags: (name.iter())
                .map(|name| ("roles".into(), (*name).into()))
                .collect(),
        }
    }

    #[test]
    fn a_join_is_reported_with_its_name_or_after_a_timeout() {
        let mut all = PendingJoins::default();
        let now = Instant::now();
        let (bare, named) = (
            member(MemberStatus::Alive, None),
            member(MemberStatus::Alive, Some("db")),
        );
        let joined = MemberEvent::Joined(named.clone());
        assert_eq!(all.take(MemberEvent::Joined(bare.clone()), now), []);
        let updated = MemberEvent::Updated(named);
        assert_eq!(all.take(updated.clone(), now), [joined]);
        assert_eq!(all.take(updated.clone(), now), [updated]);
        assert_eq!(all.due(), None);

        assert_eq!(all.take(MemberEvent::Joined(bare.clone()), now), []);
        let failed = MemberEvent::StatusChanged(member(MemberStatus::Failed, None));
        let both = [MemberEvent::Joined(bare.clone()), failed.clone()];
        assert_eq!(all.take(failed, now), both);

        assert_eq!(all.take(MemberEvent::Joined(bare.clone()), now), []);
        assert_eq!(all.late(now), []);
        let due = all.due().expect("one waits");
        assert_eq!(all.late(due), [MemberEvent::Joined(bare)]);
        assert_eq!(all.due(), None);
    }
}
