//! Scheduled backups: every master writes its own, so that each surviving disk has one.

pub mod file;
pub mod offsite;
pub mod store;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{ClusterId, Name, Timestamp};
use shoal_host::clock;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_master::{Answer, Request};
use shoal_pki::records::GossipKeys;
use shoal_pki::{Authority, ClusterKey};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::drive::mailbox::Mailbox;
use crate::limits;
use crate::records::AppliedRecords;
use store::Store;

/// The backup settings of a master.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The time between two backups. `None` turns them off.
    pub interval: Option<Duration>,
    /// The number of backups to keep.
    pub keep: usize,
    /// The directory that holds the backups.
    pub directory: PathBuf,
}

/// A master's schedule and its backups.
#[derive(Debug)]
pub struct Backups {
    /// The settings.
    pub schedule: Schedule,
    /// The files.
    pub store: Store,
    error: watch::Sender<Option<String>>,
}

impl Backups {
    /// The backups of a master of a cluster, which has a key if it uses TLS.
    pub fn new(
        schedule: Schedule,
        cluster: ClusterId,
        master: &Name,
        key: Option<ClusterKey>,
    ) -> Backups {
        Backups {
            store: Store::new(schedule.directory.clone(), cluster, master, key),
            schedule,
            error: watch::Sender::default(),
        }
    }

    /// Why the last attempt failed, if it did.
    pub fn error(&self) -> Option<String> {
        self.error.borrow().clone()
    }

    /// Follows [`Backups::error`].
    pub fn watch_error(&self) -> watch::Receiver<Option<String>> {
        self.error.subscribe()
    }

    /// Takes backups until `stop` is set: on the schedule, and after the CA or the gossip key has changed, because
    /// nodes do not return to a ledger with older keys.
    pub async fn run(
        self: Arc<Backups>,
        master: Mailbox,
        mut records: watch::Receiver<AppliedRecords>,
        mut stop: Stop,
    ) {
        let Some(interval) = self.schedule.interval else {
            return;
        };
        gauge(&catalogue::BACKUP_INTERVAL, &[]).set(interval.as_secs_f64());
        let store = self.store.clone();
        let newest = spawn_blocking(move || store.list().pop()).await;
        let newest = newest.ok().flatten().map(|stored| stored.header.taken);
        let mut pause = newest.map_or(Duration::ZERO, |taken| remaining(interval, taken));
        newest.inspect(|taken| show(*taken));
        counter(&catalogue::BACKUPS, &["failed"]).increment(0);
        // Gives the master time to replay its log.
        tokio::time::sleep(limits::BACKUP_SETTLE.min(interval)).await;
        let mut backed_up = keys(&records.borrow());
        loop {
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = keys_changed(&mut records, &backed_up) => {}
                () = stop.wanted() => return,
            }
            backed_up = keys(&records.borrow());
            let error = self.take(&master).await.err();
            let result = if error.is_some() { "failed" } else { "ok" };
            counter(&catalogue::BACKUPS, &[result]).increment(1);
            pause = match &error {
                Some(error) => {
                    let directory = self.schedule.directory.display();
                    tracing::warn!(error, %directory, "a scheduled backup failed");
                    limits::BACKUP_RETRY.min(interval)
                }
                None => interval,
            };
            self.error
                .send_if_modified(|known| std::mem::replace(known, error) != *known);
        }
    }

    async fn take(&self, master: &Mailbox) -> Result<(), String> {
        let Answer::State(view) = master.ask(Request::Read).await else {
            return Err("no leader answered".to_owned());
        };
        let header = file::header(&view).ok_or("the ledger is empty")?;
        let (store, keep, taken) = (self.store.clone(), self.schedule.keep, header.taken);
        let added = spawn_blocking(move || store.add(&header, &view.state, keep)).await;
        let path = added.map_err(|error| error.to_string())?;
        let path = path.map_err(|error| error.to_string())?;
        tracing::info!(path = %path.display(), "took a scheduled backup");
        show(taken);
        Ok(())
    }
}

/// The time until the next backup. A backup from the future does not delay it.
fn remaining(interval: Duration, taken: Timestamp) -> Duration {
    let age = u64::try_from(clock::calendar().as_nanos() - taken.as_nanos());
    age.map_or(Duration::ZERO, |age| {
        interval.saturating_sub(Duration::from_nanos(age))
    })
}

fn show(taken: Timestamp) {
    gauge(&catalogue::BACKUP_TAKEN, &[]).set(taken.as_seconds());
}

type Keys = (Option<Authority>, Option<GossipKeys>);

fn keys(applied: &AppliedRecords) -> Keys {
    let records = &applied.records;
    (records.get(Authority::NAME), records.get(GossipKeys::NAME))
}

/// Returns once the keys differ from `known` and have then stayed the same for a while: a rotation has stages.
async fn keys_changed(records: &mut watch::Receiver<AppliedRecords>, known: &Keys) {
    let mut seen = known.clone();
    loop {
        let is_changed = seen != *known;
        let next = async {
            let next = records.wait_for(|applied| keys(applied) != seen).await;
            next.map(|applied| keys(&applied))
        };
        let next = tokio::select! {
            Ok(next) = next => next,
            () = tokio::time::sleep(limits::BACKUP_SETTLE), if is_changed => return,
            else => std::future::pending().await,
        };
        seen = next;
    }
}
