//! Catches up with key rotations that happened while this node was offline. The node adopts the
//! cluster's primary key, and removes the keys that the cluster has removed.
//!
//! A node that has none of the current keys cannot catch up. Sending it one would require
//! encrypting with a removed key, which may have leaked.

use std::sync::Arc;

use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_auth::key_text;
use shoal_membership::KeyId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::cluster::{Told, ask_one};
use super::{Change, Keys};
use crate::limits::KEYS_ASK_AGAIN;

/// Keeps the keyring in step with the cluster until gossip stops. `primary_key` reports the key
/// with which the cluster encrypts.
pub async fn follow(mut primary_key: watch::Receiver<Option<KeyId>>, keys: Arc<Keys>) {
    let mut up_to_date = false;
    loop {
        tokio::select! {
            biased;
            changed = primary_key.changed() => {
                if changed.is_err() {
                    return;
                }
                let id = *primary_key.borrow_and_update();
                if let Some(id) = id {
                    change(&keys, Change::Use(id)).await;
                }
                up_to_date = false;
            }
            () = forget_with_others(&keys), if !up_to_date => up_to_date = true,
        }
    }
}

/// Asks one live member which keys were removed, and removes them here. Waits until there is such a
/// member. Does nothing if the keyring has only one key.
async fn forget_with_others(keys: &Arc<Keys>) {
    let me = keys.gossip.me().id;
    let mut members = keys.gossip.watch_members();
    while keys.ids().len() > 1 && !keys.is_managed() {
        let other = neighbour(&members.borrow_and_update(), me);
        let Some(other) = other else {
            if members.changed().await.is_err() {
                return;
            }
            continue;
        };
        if let Some(told) = ask_one(keys, &other).await {
            for id in outdated(&keys.ids(), &told) {
                change(keys, Change::Remove(id)).await;
            }
            return;
        }
        sleep(KEYS_ASK_AGAIN).await;
    }
}

/// The next live, named member in id order, so that nodes spread their queries.
fn neighbour(members: &[Member], me: NodeId) -> Option<Member> {
    let can = |member: &&Member| {
        member.id != me && member.status == MemberStatus::Alive && member.name.is_some()
    };
    let next = members.iter().filter(can).find(|member| member.id > me);
    next.or_else(|| members.iter().find(can)).cloned()
}

/// This node's keys that another member has removed, except the primary key.
fn outdated(own: &[String], told: &Told) -> Vec<KeyId> {
    let forgotten = own.iter().skip(1).filter(|id| told.forgotten.contains(id));
    forgotten
        .filter_map(|id| key_text::parse_id(id).ok())
        .collect()
}

async fn change(keys: &Arc<Keys>, change: Change) {
    if keys.is_managed() {
        return;
    }
    let keys = Arc::clone(keys);
    let changed = tokio::task::spawn_blocking(move || keys.change(&change)).await;
    if let Err(error) = changed.expect("changing a keyring does not panic") {
        tracing::warn!(%error, "this node's keyring differs from the cluster's");
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Generation, Name};

    use super::*;

    fn member(id: u128, status: MemberStatus) -> Member {
        Member {
            id: NodeId(id),
            generation: Generation(1),
            name: Some(Name::new(&format!("n{id}")).unwrap()),
            gossip: "10.0.0.1:7946".parse().unwrap(),
            status,
            tags: shoal_api::member::Tags::new(),
        }
    }

    #[test]
    fn each_node_queries_the_next_live_member() {
        use MemberStatus::{Alive, Failed};
        let all = [(1, Alive), (2, Failed), (3, Alive)].map(|(id, status)| member(id, status));
        let asks = |me| neighbour(&all, NodeId(me)).map(|member| member.id.0);
        assert_eq!([1, 2, 3].map(asks), [Some(3), Some(3), Some(1)]);
        assert_eq!(neighbour(&all[..2], NodeId(1)), None, "nobody else lives");
    }

    #[test]
    fn only_what_was_forgotten_goes_and_never_the_primary_key() {
        let ids = |ids: [u32; 3]| ids.map(|id| KeyId(id).to_string()).to_vec();
        let told = Told {
            forgotten: ids([1, 3, 9]),
            ..Told::default()
        };
        assert_eq!(outdated(&ids([1, 2, 3]), &told), [KeyId(3)]);
        assert_eq!(outdated(&[], &told), []);
    }
}
