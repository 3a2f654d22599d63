//! Decides when a node must stop because of its membership state in the gossip.

use shoal_gossip_shell::gossip::{End, GossipState};
use shoal_host::failure::{Exit, Failure};
use tokio::sync::watch;

use crate::limits;

/// Waits until this node must leave the gossip. A name conflict does not stop a node that runs
/// tasks or may be a voter, if it has joined or was a member before its restart. Such a node logs
/// the conflict periodically.
pub async fn gossip_over(
    mut standing: watch::Receiver<GossipState>,
    is_needed: bool,
    was_member: bool,
) -> Failure {
    let mut patience = limits::NAME_PATIENCE;
    loop {
        let seen = standing.borrow_and_update().clone();
        match seen {
            GossipState::Running => {}
            GossipState::NameRefused {
                ref name,
                holder,
                joined,
            } => {
                let told = format!("another live node, {holder}, has the name {name}");
                match tokio::time::timeout(patience, standing.changed()).await {
                    Ok(Ok(())) => continue,
                    Err(_) if is_needed && (joined || was_member) => {
                        let hint = "restart one of them with a different --name";
                        let how = match joined {
                            true => "both keep running, and differ only in their ids",
                            false => "this one stays outside the cluster until the name is free",
                        };
                        tracing::error!(hint, "{told}; {how}");
                        patience = limits::NAME_REMINDER;
                        continue;
                    }
                    Ok(Err(_)) | Err(_) => {
                        return Failure::new(Exit::Failed, told, "choose a different --name");
                    }
                }
            }
            GossipState::Ended(End::Superseded { by }) => {
                return Failure::new(
                    Exit::Failed,
                    format!("another process runs as this node, with generation {by}"),
                    "if this data directory is a copy or an old snapshot, `shoal reset DIR` makes it a new node",
                );
            }
            GossipState::Ended(End::Left | End::Abandoned) => {
                return Failure::new(Exit::Failed, "gossip stopped", "");
            }
        }
        if standing.changed().await.is_err() {
            return Failure::new(Exit::Failed, "gossip stopped", "");
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::{Name, NodeId};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_who_is_not_needed_ends_for_a_name_that_another_member_has() {
        for (is_needed, joined, was_member, ends) in [
            (false, true, true, true),
            (false, false, false, true),
            (true, false, false, true),
            (true, false, true, false),
            (true, true, false, false),
        ] {
            let refused = GossipState::NameRefused {
                name: Name::new("twin").expect("a name"),
                holder: NodeId(2),
                joined,
            };
            let (_shown, standing) = watch::channel(refused);
            let over = gossip_over(standing, is_needed, was_member);
            let over = tokio::time::timeout(limits::NAME_REMINDER * 3, over).await;
            let case = (is_needed, joined, was_member);
            assert_eq!(over.is_ok(), ends, "{case:?}");
        }
    }
}
