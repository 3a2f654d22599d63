//! Keeps a running master's gossip tags current.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::RaftId;
use shoal_membership::NodeTags;
use tokio::sync::watch;

use crate::gossip::Gossip;
use crate::tags::{BACKUP_FAILED, CONTROLLER_FAILED, DISK_FULL, STALLED_VOTERS};

/// Publishes a master's `own` tags, and one for each of its problems. Runs until the gossip ends.
pub async fn publish(
    gossip: Gossip,
    own: NodeTags,
    mut disk_full: watch::Receiver<bool>,
    mut backup_error: watch::Receiver<Option<String>>,
    mut failing_controllers: watch::Receiver<BTreeSet<&'static str>>,
    mut stalled_voters: watch::Receiver<BTreeSet<RaftId>>,
) {
    loop {
        let mut tags = own.get().clone();
        for (tag, is_set) in [
            (DISK_FULL, *disk_full.borrow_and_update()),
            (BACKUP_FAILED, backup_error.borrow_and_update().is_some()),
        ] {
            tags.extend(is_set.then(|| (Arc::from(tag), Arc::from("true"))));
        }
        // The size of all tags is limited, so this one holds a single name.
        let controller = failing_controllers.borrow_and_update().first().copied();
        tags.extend(controller.map(|name| (Arc::from(CONTROLLER_FAILED), Arc::from(name))));
        let stalled = Vec::from_iter(
            stalled_voters
                .borrow_and_update()
                .iter()
                .map(RaftId::to_string),
        );
        if !stalled.is_empty() {
            tags.insert(Arc::from(STALLED_VOTERS), Arc::from(stalled.join(",")));
        }
        let tags = NodeTags::new(tags).unwrap_or_else(|_| own.clone());
        if gossip.set_tags(tags).await.is_err() {
            return;
        }
        tokio::select! {
            Ok(()) = disk_full.changed() => {}
            Ok(()) = backup_error.changed() => {}
            Ok(()) = failing_controllers.changed() => {}
            Ok(()) = stalled_voters.changed() => {}
            else => return,
        }
    }
}
