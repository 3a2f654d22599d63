//! Runs the controller that promotes spare masters.

use std::sync::Arc;

use shoal_api::NodeId;
use shoal_api::member::MemberStatus;
use shoal_controllers::promotions::{Liveness, Promotions};
use shoal_gossip_shell::tags;

use crate::controllers::Driver;
use crate::status_cache::StatusCache;

/// Runs until it is dropped.
pub async fn run(driver: Driver) {
    let new = || Promotions::new(Gossip(Arc::clone(&driver.board)));
    let driving = driver.run(new, |(spare, voters), _| {
        tracing::info!(raft_id = %spare, voters, "promoted a master to voter");
    });
    driving.await;
}

#[derive(Debug)]
struct Gossip(Arc<StatusCache>);

impl Liveness for Gossip {
    fn is_usable(&self, node: NodeId) -> bool {
        self.0.members().iter().any(|it| {
            it.id == node
                && it.status == MemberStatus::Alive
                && !it.tags.contains_key(tags::DISK_FULL)
        })
    }
}
