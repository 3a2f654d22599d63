//! Reports an agent's inventory to a master, after each change and in each new session.
//!
//! The agent reads its disk only after a master's prompt, so the master knows which records precede the listing.

use std::error::Error;
use std::io;

use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::trash::{InventoryStamp, VolumeTrash};
use shoal_api::{HostPort, Resources};
use shoal_auth::purpose::Purpose;
use shoal_client::copy::Snapshot;
use shoal_client::trash::{Entry, Reason};
use shoal_controllers::limits::{
    INVENTORY_ANSWER, INVENTORY_SETTLE_TICKS, INVENTORY_TICK, INVENTORY_VOLUMES,
};
use shoal_controllers::snapshots::inventory::{HeldSnapshot, Inventory, Notices, Prompt};
use shoal_host::clock::next_tick;
use shoal_peer::masters::backoff;
use shoal_peer::{Identity, dial};
use shoal_volumes::limits::TRASH_ENTRIES;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, sleep_until, timeout};

use crate::limits::TRASH_WARNING_PERCENT;

type Failure = Box<dyn Error + Send + Sync>;

/// Runs until the agent stops.
pub async fn run(me: Identity, addresses: watch::Receiver<Vec<HostPort>>, window: AgentHandle) {
    let mut status = window.status.clone();
    let mut reporter = Reporter {
        me,
        addresses,
        trash: window.trash.clone(),
        resources: window.info.resources.clone(),
        pace: Pace::default(),
    };
    // Most agents of a large cluster never have anything to report. After a restore, new volumes wait for all.
    while window.info.site().is_none()
        && !status.borrow().was_restored
        && reporter.trash.inventory.stamp() == reporter.pace.stamp
    {
        sleep_until(next_tick(INVENTORY_TICK)).await;
    }
    loop {
        let opened = status.wait_for(|it| it.connected);
        let Ok(session) = opened.await.map(|it| it.counters.sessions) else {
            return;
        };
        let ended = async {
            status
                .wait_for(|it| !it.connected || it.counters.sessions != session)
                .await
                .is_err()
        };
        tokio::select! {
            has_stopped = ended => if has_stopped { return; },
            () = reporter.follow() => {}
        }
    }
}

struct Reporter {
    me: Identity,
    addresses: watch::Receiver<Vec<HostPort>>,
    trash: VolumeTrash,
    /// They name the disks.
    resources: Resources,
    pace: Pace,
}

/// Decides when to read the disk again.
#[derive(Default)]
struct Pace {
    /// The stamp of the latest listing.
    stamp: InventoryStamp,
    /// The ticks since the stamp last changed, until it has settled.
    quiet_ticks: Option<u32>,
}

impl Pace {
    /// Every listing must record its stamp. Otherwise a return to the previous stamp would go unnoticed.
    fn record(&mut self, stamp: InventoryStamp) {
        if stamp != self.stamp {
            (self.stamp, self.quiet_ticks) = (stamp, Some(0));
        }
    }

    /// Whether a listing is due. A trash entry gets its data some time after its directory appears.
    fn tick(&mut self, stamp: InventoryStamp) -> bool {
        self.record(stamp);
        self.quiet_ticks = (self.quiet_ticks)
            .filter(|it| *it < INVENTORY_SETTLE_TICKS)
            .map(|it| it + 1);
        self.quiet_ticks.is_some_and(u32::is_power_of_two)
    }
}

impl Reporter {
    /// Reports now and after each change.
    async fn follow(&mut self) {
        let (mut backoff, mut turn) = (backoff(INVENTORY_TICK, INVENTORY_ANSWER), 0);
        loop {
            match self.exchange(turn).await {
                Ok(confirmed) => {
                    backoff.reset();
                    self.changed(&confirmed).await;
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot report snapshots to a master; will retry");
                    turn += 1;
                    sleep(backoff.pause()).await;
                }
            }
        }
    }

    /// Reports until the master closes the idle connection, and returns what it has confirmed.
    async fn exchange(&mut self, turn: usize) -> Result<Inventory, Failure> {
        let addresses = self.addresses.borrow().clone();
        let address = addresses
            .get(turn % addresses.len().max(1))
            .ok_or("no master is known")?;
        let mut connection = dial(&self.me, address, Purpose::Inventory).await?;
        let mut sent = Inventory::default();
        loop {
            let mut prompt: Prompt = timeout(INVENTORY_ANSWER, connection.receive()).await??;
            if prompt.is_deferred {
                prompt = connection.receive().await?;
            }
            for id in prompt.delete {
                let snapshots = self.trash.copies.snapshots.clone();
                if let Err(error) = spawn_blocking(move || snapshots.delete(&id)).await? {
                    tracing::debug!(%error, "cannot delete a snapshot; will retry after the next report");
                }
            }
            let current = match prompt.is_urgent {
                true => self.list().await?,
                false => tokio::select! {
                    current = self.changed(&sent) => current,
                    _closed = connection.reader.next() => break,
                },
            };
            let mut difference = current.since(&sent);
            if prompt.wants_volumes {
                let (trash, resources) = (self.trash.clone(), self.resources.clone());
                difference.volumes = spawn_blocking(move || trash.volumes(&resources)).await??;
                difference.volumes.truncate(INVENTORY_VOLUMES);
            }
            connection.send(&difference).await?;
            sent = current;
        }
        Ok(sent)
    }

    /// Waits until the inventory differs from `known`.
    async fn changed(&mut self, known: &Inventory) -> Inventory {
        loop {
            sleep_until(next_tick(INVENTORY_TICK)).await;
            if self.pace.tick(self.trash.inventory.stamp()) {
                match self.list().await {
                    Ok(current) if current != *known => return current,
                    Ok(_) => {}
                    Err(error) => tracing::warn!(%error, "cannot list the snapshots or the trash"),
                }
            }
        }
    }

    async fn list(&mut self) -> io::Result<Inventory> {
        let (trash, stamp) = (self.trash.clone(), self.trash.inventory.stamp());
        self.pace.record(stamp.clone());
        spawn_blocking(move || list(&trash, stamp)).await?
    }
}

fn list(trash: &VolumeTrash, stamp: InventoryStamp) -> io::Result<Inventory> {
    let entries = trash.store.list()?.into_iter();
    let trash_limit = approached_limit(entries.as_slice());
    let diverged = entries.filter(|it| it.reason == Reason::Diverged);
    Ok(Inventory {
        snapshots: trash
            .copies
            .snapshots
            .list()?
            .into_iter()
            .map(describe)
            .collect(),
        removed: Vec::new(),
        notices: Some(Notices {
            diverged: diverged.map(|it| (it.id, it.service)).collect(),
            failures: stamp.failures,
            trash_limit,
        }),
        volumes: Vec::new(),
    })
}

/// The limit of a trash that is nearly full. Entries that never expire do not count.
fn approached_limit(entries: &[Entry]) -> Option<u64> {
    let counted = entries.iter().filter(|it| it.expires != Entry::NEVER);
    (counted.count() * 100 >= TRASH_ENTRIES * TRASH_WARNING_PERCENT).then_some(TRASH_ENTRIES as u64)
}

fn describe(snapshot: Snapshot) -> (String, HeldSnapshot) {
    let held = HeldSnapshot {
        name: snapshot.owner.service,
        labels: snapshot.paths,
        origins: snapshot.origins,
        generation: <[u64; 3]>::from(snapshot.generation).to_vec(),
        serial: snapshot.serial,
        taken: snapshot.taken,
        size_bytes: snapshot.size_bytes,
        frozen_ms: snapshot.frozen_ms,
    };
    (snapshot.id, held)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_only_a_prompted_listing_saw_is_cleared() {
        let (mut pace, mut failing) = (Pace::default(), InventoryStamp::default());
        assert!(!pace.tick(InventoryStamp::default()));
        failing.failures.entry("db".to_owned()).or_default();
        pace.record(failing);
        let listings = (0..1000).filter(|_| pace.tick(InventoryStamp::default()));
        assert_eq!(listings.count(), 7);
    }

    #[test]
    fn a_trash_is_reported_from_9000_entries_that_expire() {
        let mut entries = vec![Entry::default(); 9000];
        assert_eq!(approached_limit(&entries), Some(10_000));
        entries[0].expires = Entry::NEVER;
        assert_eq!(approached_limit(&entries), None);
    }
}
