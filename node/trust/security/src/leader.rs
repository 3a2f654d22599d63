//! Runs the controllers for keys and secrets, and completes evictions.
//!
//! Each step of an eviction follows from the records alone, so a new leader resumes it.

use shoal_api::{NodeId, RaftId};
use shoal_controllers::keys::{KeyRotation, Step};
use shoal_controllers::limits::LEADER_TICK;
use shoal_controllers::restarts::SecretRestarts;
use shoal_gossip_shell::tags;
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{Answer, Request, View};
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::records;
use shoal_offers::AgentOrder;
use tokio::time::timeout;

use crate::master::Master;
use crate::trust::publisher::Feed;
use crate::{eviction, rotation};

/// Runs the controller for keys until it is dropped.
pub async fn rotate(driver: Driver, key: shoal_pki::ClusterKey) {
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

pub(crate) async fn evict(master: &Master, mut feed: Feed) {
    loop {
        drop(timeout(LEADER_TICK, feed.changed()).await);
        let is_leading = master.board.leadership().is_some_and(|it| it.leading);
        let published = feed.borrow_and_update().clone().filter(|_| is_leading);
        let Some(snapshot) = published.map(|it| it.snapshot) else {
            continue;
        };
        let (evicting, evicted) = (&snapshot.evicting, &snapshot.bundle.evicted);
        if evicting.is_empty() && evicted.is_empty() {
            continue;
        }
        let Answer::State(view) = master.mailbox.ask(Request::ReadStale).await else {
            continue;
        };
        for id in evicting.iter().chain(evicted) {
            let Ok(node) = id.parse() else { continue };
            let is_outside = remove_from_quorum(master, &view, node).await;
            if !evicting.contains(id) {
                mark_gone(master, &view, node).await;
            } else if is_outside {
                revoke(master, id).await;
            }
        }
    }
}

/// Marks the agent of a revoked node gone, so that its tasks are replaced.
async fn mark_gone(master: &Master, view: &View, node: NodeId) {
    let offers = &view.state.offers;
    let down = || offers.down_agents().find(|(_, row)| row.node == node);
    if let Some(agent) = offers.agent_of(node).or_else(|| Some(down()?.0)) {
        let gone = Request::OrderAgent(AgentOrder::Gone { agent });
        ask(master, node, gone).await;
    }
}

/// Returns whether the node is outside the quorum.
async fn remove_from_quorum(master: &Master, view: &View, node: NodeId) -> bool {
    let mut is_outside = true;
    for raft in view.membership.members() {
        if node_of(master, view, raft) == Some(node) {
            // A leader that is asked to remove itself refuses, and hands over to another master.
            is_outside &= ask(master, node, Request::RemoveMaster(raft)).await;
        }
    }
    is_outside
}

/// The node of a quorum member. Gossip counts only for a new member that the ledger does not know yet.
fn node_of(master: &Master, view: &View, raft: RaftId) -> Option<NodeId> {
    let known = view.state.charter.master(raft).map(|info| info.node);
    known.or_else(|| {
        let members = master.board.members();
        let member = members.iter().find(|it| tags::raft_id(it) == Some(raft));
        member.map(|member| member.id)
    })
}

async fn ask(master: &Master, node: NodeId, request: Request) -> bool {
    let answer = master.mailbox.ask(request).await;
    if let Answer::Refused(refused) = &answer {
        tracing::debug!(%node, %refused, "a step of an eviction is refused, and will be repeated");
    }
    matches!(answer, Answer::Done)
}

/// A revocation that fails is attempted again at a later tick.
async fn revoke(master: &Master, id: &str) {
    let updated = records::update(&master.mailbox, |records, transaction| {
        let (key, now) = (&master.cluster_key, clock::calendar());
        eviction::revoke(id, records, transaction, key, now).map(|()| !transaction.is_empty())
    });
    match updated.await {
        Ok(Ok(true)) => tracing::info!("revoked an evicted master and rotated the CA"),
        Ok(Ok(false)) => {}
        Ok(Err(error)) => tracing::error!(%error, "cannot rotate the cluster's keys"),
        Err(refused) => tracing::debug!(%refused, "a step of a rotation is refused"),
    }
}
