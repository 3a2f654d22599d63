//! Keeps a running master's gossip tags current.

use std::sync::Arc;

use shoal_membership::NodeTags;
use tokio::sync::watch;

use crate::gossip::Gossip;
use crate::tags::DISK_FULL;

/// Publishes a master's `own` tags, and adds a tag while its disk is full. Runs until the gossip ends.
pub async fn publish(gossip: Gossip, own: NodeTags, mut disk_full: watch::Receiver<bool>) {
    loop {
        let mut tags = own.get().clone();
        if *disk_full.borrow_and_update() {
            tags.insert(Arc::from(DISK_FULL), Arc::from("true"));
        }
        let tags = NodeTags::new(tags).unwrap_or_else(|_| own.clone());
        if gossip.set_tags(tags).await.is_err() || disk_full.changed().await.is_err() {
            return;
        }
    }
}
