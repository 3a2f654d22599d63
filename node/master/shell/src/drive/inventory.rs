//! Receives the inventory of an agent, and commits what follows from it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{Feature, NodeId};
use shoal_builtin::services::FoundVolume;
use shoal_controllers::limits::{
    INVENTORY_ANSWER, INVENTORY_LINGER, INVENTORY_TICK, INVENTORY_VOLUMES,
};
use shoal_controllers::snapshots::inventory::{
    Inventory, Prompt, Reconciled, adoption, lacks_volumes_of, reconcile,
};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{Answer, Refused, Request, State};
use shoal_peer::Connection;
use tokio::time::{Instant, sleep, timeout};

use super::mailbox::Mailbox;
use crate::limits::{EMPTY_INVENTORY_LINGER, RECORD_ATTEMPTS};

type Failure = Box<dyn Error + Send + Sync>;

/// Serves a connection until it closes or is idle.
pub(super) async fn receive(mut connection: Connection, master: Mailbox) {
    if let Err(error) = serve(&mut connection, &master).await {
        counter(&catalogue::VOLUME_COPIES, &["inventory", "failed"]).increment(1);
        tracing::warn!(node = %connection.peer.node, %error, "cannot record the snapshots of an agent");
    }
}

async fn serve(connection: &mut Connection, master: &Mailbox) -> Result<(), Failure> {
    let (node, mut inventory) = (connection.peer.node, Inventory::default());
    if !read(master)
        .await?
        .level()
        .supports(Feature::VolumeGenerations)
    {
        connection
            .send(&Prompt {
                is_deferred: true,
                ..Prompt::default()
            })
            .await?;
        while !read(master)
            .await?
            .level()
            .supports(Feature::VolumeGenerations)
        {
            if timeout(INVENTORY_ANSWER, connection.reader.next())
                .await
                .is_ok()
            {
                return Ok(());
            }
        }
    }
    let state = read(master).await?;
    let (mut basis, mut last) = (state.records.revision(), Reconciled::default());
    last.prompt.wants_volumes =
        (state.offers.agent_of(node)).is_none_or(|it| lacks_volumes_of(&state, it));
    drop(state);
    last.prompt.is_urgent = true;
    loop {
        connection.send(&last.prompt).await?;
        let prompted = Instant::now();
        sleep(INVENTORY_TICK / 4).await;
        let mut difference = loop {
            match timeout(INVENTORY_TICK * 2, connection.receive::<Inventory>()).await {
                Ok(Ok(difference)) => break difference,
                Err(_) if prompted.elapsed() < linger(&inventory, &last.prompt) => {}
                Ok(Err(_)) | Err(_) => return Ok(()),
            }
            // After a restore, a snapshot may be reported before its volume.
            if last.ignored > 0
                && !last.prompt.is_urgent
                && read(master).await?.services.recovery.was_restored()
            {
                last = commit(master, node, &inventory, basis).await?.0;
            }
        };
        if last.prompt.wants_volumes {
            adopt(master, node, std::mem::take(&mut difference.volumes)).await?;
        }
        inventory.apply(difference)?;
        (last, basis) = commit(master, node, &inventory, basis).await?;
        counter(&catalogue::VOLUME_COPIES, &["inventory", "ok"]).increment(1);
    }
}

/// Records the report of an agent, and the volumes that a restored ledger lacks.
async fn adopt(
    master: &Mailbox,
    node: NodeId,
    mut volumes: Vec<FoundVolume>,
) -> Result<(), Failure> {
    volumes.truncate(INVENTORY_VOLUMES);
    let state = read(master).await?;
    let agent = state.offers.agent_of(node);
    let agent = agent.ok_or("the node is not a registered agent")?;
    if let Some(request) = adoption(&state, agent, volumes)
        && let Answer::Refused(refused) = master.ask(request).await
    {
        return Err(refused.to_string().into());
    }
    Ok(())
}

/// How long to wait for the next report. Without snapshots, a restore has nothing to match again.
fn linger(inventory: &Inventory, prompt: &Prompt) -> Duration {
    match inventory.snapshots.is_empty() && !prompt.is_urgent {
        true => EMPTY_INVENTORY_LINGER,
        false => INVENTORY_LINGER,
    }
}

/// Also returns the revision of the records afterwards.
async fn commit(
    master: &Mailbox,
    node: NodeId,
    inventory: &Inventory,
    basis: u64,
) -> Result<(Reconciled, u64), Failure> {
    let _turn = timeout(INVENTORY_ANSWER, master.record_writers.lock()).await?;
    for _ in 0..RECORD_ATTEMPTS {
        let state = read(master).await?;
        let agent = state
            .offers
            .agent_of(node)
            .ok_or("the node is not a registered agent")?;
        let mut result = reconcile(&state, agent, inventory, basis);
        let Some(request) = result.request.take() else {
            return Ok((result, state.records.revision()));
        };
        let Answer::Refused(refused) = master.ask(request).await else {
            return Ok((result, state.records.revision() + 1));
        };
        if !matches!(refused, Refused::Conflict) {
            return Err(refused.to_string().into());
        }
    }
    Err(Refused::Busy.to_string().into())
}

/// A linearizable read.
async fn read(master: &Mailbox) -> Result<Arc<State>, Failure> {
    let Answer::State(view) = master.ask(Request::Read).await else {
        return Err("the masters have no quorum".into());
    };
    Ok(view.state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_confirmed_empty_inventory_closes_its_connection_early() {
        let (mut inventory, mut prompt) = (Inventory::default(), Prompt::default());
        assert_eq!(linger(&inventory, &prompt), EMPTY_INVENTORY_LINGER);
        prompt.is_urgent = true;
        assert_eq!(linger(&inventory, &prompt), INVENTORY_LINGER);
        inventory.snapshots.entry("a".to_owned()).or_default();
        assert_eq!(linger(&inventory, &Prompt::default()), INVENTORY_LINGER);
    }
}
