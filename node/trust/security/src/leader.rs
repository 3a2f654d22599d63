//! What the leader does to complete rotations and evictions.
//!
//! Each step follows from the records alone, so a new leader resumes the work and only restarts the timers. No step
//! waits for a node.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::{NodeId, RaftId};
use shoal_gossip_shell::tags;
use shoal_host::clock;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};
use shoal_master_shell::records;
use shoal_offers::AgentOrder;
use shoal_pki::certificate::to_seconds;
use shoal_pki::records::GossipKeys;
use shoal_pki::{Authority, PkiError};
use tokio::time::{Instant, timeout};

use crate::master::Master;
use crate::trust::publisher::Feed;
use crate::trust::snapshot::Snapshot;
use crate::{eviction, limits, rotation};

/// Runs on every master until it is dropped, and acts while that master leads.
pub async fn run(master: &Master, feed: Feed) {
    tokio::join!(
        rotate_gossip_keys(master, feed.clone()),
        rotate_cas(master, feed.clone()),
        evict(master, feed),
    );
}

/// Waits for a change of the records or for the next tick. Returns the records if this master leads.
async fn tick(master: &Master, feed: &mut Feed) -> Option<Arc<Snapshot>> {
    drop(timeout(limits::LEADER_TICK, feed.changed()).await);
    let published = feed.borrow_and_update().clone()?;
    let is_leading = master.board.leadership()?.leading;
    is_leading.then_some(published.snapshot)
}

/// Whether `since` was set at least `period` ago.
fn has_lasted<T>(since: Option<&(T, Instant)>, period: Duration) -> bool {
    since.is_some_and(|(_, since)| since.elapsed() >= period)
}

async fn rotate_gossip_keys(master: &Master, mut feed: Feed) {
    let mut stage: Option<(Vec<Vec<u8>>, Instant)> = None;
    loop {
        let snapshot = tick(master, &mut feed).await;
        let keys = snapshot.map(|snapshot| rotation::gossip_keys(&snapshot.records));
        let Some(seen) = keys.filter(rotation::is_rotating).map(|keys| keys.sealed) else {
            stage = None;
            continue;
        };
        stage.take_if(|(timed, _)| *timed != seen);
        if !has_lasted(stage.as_ref(), limits::GOSSIP_KEY_STAGE) {
            stage.get_or_insert((seen, Instant::now()));
            continue;
        }
        let advance = |records: &Records, transaction: &mut Transaction| {
            let keys = rotation::gossip_keys(records);
            if keys.sealed == seen {
                let keys = rotation::next_stage(keys, &master.cluster_key);
                transaction.put(GossipKeys::NAME, &keys);
            }
            Ok(())
        };
        commit(master, "advanced the gossip key rotation", advance).await;
    }
}

async fn rotate_cas(master: &Master, mut feed: Feed) {
    let mut grace: Option<(u32, Instant)> = None;
    let mut due: Option<((), Instant)> = None;
    loop {
        let snapshot = tick(master, &mut feed).await;
        let Some((authority, current)) = snapshot
            .as_ref()
            .and_then(|snapshot| Some((&snapshot.authority, snapshot.authority.current().ok()?)))
        else {
            grace = None;
            continue;
        };
        let is_over = has_lasted(grace.as_ref(), limits::CA_GRACE);
        if let Some((generation, _)) = grace.take_if(|_| is_over) {
            let retire = |records: &Records, transaction: &mut Transaction| {
                rotation::retire_before(generation, records, transaction)
            };
            commit(master, "retired the previous CA", retire).await;
        } else if authority.trusted().count() > 1 {
            grace.get_or_insert((current.generation, Instant::now()));
        } else {
            grace = None;
        }
        let now = clock::calendar();
        let age = to_seconds(now).saturating_sub(current.created);
        let is_due = age >= limits::CA_ROTATION_AGE.as_secs().cast_signed();
        due = is_due.then(|| due.unwrap_or(((), Instant::now())));
        if has_lasted(due.as_ref(), limits::CA_ROTATION_DELAY) {
            let rotate =
                |records: &Records, transaction: &mut Transaction| match Authority::of(records)?
                    .current()?
                    .generation
                    == current.generation
                {
                    true => rotation::rotate_ca(records, transaction, &master.cluster_key, now),
                    false => Ok(()),
                };
            commit(master, "rotated the CA because of its age", rotate).await;
        }
    }
}

async fn evict(master: &Master, mut feed: Feed) {
    loop {
        let Some(snapshot) = tick(master, &mut feed).await else {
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
                continue;
            }
            if !is_outside {
                continue;
            }
            let revoke = |records: &Records, transaction: &mut Transaction| {
                let (key, now) = (&master.cluster_key, clock::calendar());
                eviction::revoke(id, records, transaction, key, now)
            };
            commit(
                master,
                "revoked an evicted master and rotated the CA",
                revoke,
            )
            .await;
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

/// Commits a change and logs it. A change that fails is attempted again at a later tick.
async fn commit(
    master: &Master,
    done: &str,
    change: impl Fn(&Records, &mut Transaction) -> Result<(), PkiError>,
) {
    let updated = records::update(&master.mailbox, |records, transaction| {
        change(records, transaction).map(|()| !transaction.is_empty())
    });
    match updated.await {
        Ok(Ok(true)) => tracing::info!("{done}"),
        Ok(Ok(false)) => {}
        Ok(Err(error)) => tracing::error!(%error, "cannot rotate the cluster's keys"),
        Err(refused) => tracing::debug!(%refused, "a step of a rotation is refused"),
    }
}
