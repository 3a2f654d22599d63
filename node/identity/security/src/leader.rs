//! Runs the controllers for keys, secrets and evictions.

use std::sync::Arc;

use shoal_api::{NodeId, RaftId, Timestamp};
use shoal_controllers::Inputs;
use shoal_controllers::evictions::{Evictions, NodeStore, Stage};
use shoal_controllers::keys::{KeyRotation, Step};
use shoal_controllers::restarts::SecretRestarts;
use shoal_gossip_shell::tags;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_ledger::records::{Records, Transaction};
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::status_cache::StatusCache;
use shoal_pki::ClusterKey;
use shoal_pki::records::NodeRecord;

use crate::{eviction, rotation};

/// Runs the controller for keys until it is dropped.
pub async fn rotate(driver: Driver, key: ClusterKey) {
    let keys = || KeyRotation::new(rotation::Store(key.clone()));
    let rotating = driver.run(keys, |step, _| match step {
        Ok(Step::AdvanceGossipKeys) => tracing::info!("advanced the gossip key rotation"),
        Ok(Step::RetireBefore(_)) => tracing::info!("retired the previous CA"),
        Ok(Step::RotateCa) => tracing::info!("rotated the CA because of its age"),
        Err(error) => tracing::error!(%error, "cannot rotate the cluster's keys"),
    });
    rotating.await;
}

/// Runs the controller for secrets until it is dropped.
pub async fn restart(driver: Driver) {
    let restarting = driver.run(SecretRestarts::default, |service, _| {
        tracing::info!(service, "a secret changed; started a rolling restart");
        counter(&catalogue::SECRET_ROLLOUTS, &[]).increment(1);
    });
    restarting.await;
}

/// Runs the controller for evictions until it is dropped.
pub async fn evict(driver: Driver, key: ClusterKey) {
    let new = || Evictions::new(Nodes(key.clone(), Arc::clone(&driver.board)));
    let evicting = driver.run_with(
        driver.board.watch_members(),
        new,
        |revoked, _| match revoked {
            Ok(node) => tracing::info!(%node, "revoked an evicted master and rotated the CA"),
            Err(error) => tracing::error!(%error, "cannot rotate the cluster's keys"),
        },
    );
    evicting.await;
}

#[derive(Debug)]
struct Nodes(ClusterKey, Arc<StatusCache>);

impl NodeStore for Nodes {
    fn inputs(&self, records: &Records) -> Inputs {
        Inputs::default().records::<NodeRecord>(records)
    }

    fn evictions(&self, records: &Records) -> Vec<(NodeId, Stage)> {
        let all = records
            .list::<NodeRecord>()
            .filter(|(_, it)| it.evicting || it.evicted.is_some());
        let stage = |it: NodeRecord| it.evicted.map_or(Stage::Leaving, |_| Stage::Revoked);
        all.filter_map(|(id, it)| Some((id.parse().ok()?, stage(it))))
            .collect()
    }

    fn advertised(&self, raft: RaftId) -> Option<NodeId> {
        let members = self.1.members();
        let member = members.iter().find(|it| tags::raft_id(it) == Some(raft));
        member.map(|it| it.id)
    }

    fn revoke(
        &self,
        node: NodeId,
        records: &Records,
        now: Timestamp,
    ) -> Result<Transaction, String> {
        let mut writes = Transaction::new(records);
        let revoked = eviction::revoke(&node.to_string(), records, &mut writes, &self.0, now);
        revoked.map(|()| writes).map_err(|error| error.to_string())
    }
}
