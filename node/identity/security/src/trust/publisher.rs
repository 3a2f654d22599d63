//! Follows a master's applied records: publishes them to its `Trust` connections and to its own trust store.

use std::sync::Arc;

use shoal_api::HostPort;
use shoal_host::clock;
use shoal_master_shell::records;
use shoal_pki::PkiError;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::snapshot::{Snapshot, Subscriber};
use super::wire::Verdict;
use super::{Local, Standing, service};
use crate::limits;
use crate::master::Master;

/// What a master serves.
#[derive(Clone, Debug)]
pub struct Published {
    /// Its records.
    pub snapshot: Arc<Snapshot>,
    /// [`Verdict::Current`] or [`Verdict::Stale`].
    pub verdict: Verdict,
}

/// Follows what a master serves; `None` until its ledger has a CA. It notifies only of changes that nodes need.
pub type Feed = watch::Receiver<Option<Published>>;

/// Runs until it is dropped. It needs no quorum, so that masters with expired certificates can form one.
pub async fn run(master: &Master, local: &Local, feed: watch::Sender<Option<Published>>) {
    let (found, has_quorum) = watch::channel(false);
    tokio::join!(
        probe(master, found),
        record_self(master, local, feed.subscribe()),
        publish(master, local, has_quorum, feed),
    );
}

/// Checks by linearizable reads that this master is in contact with a quorum and has applied what it committed.
async fn probe(master: &Master, has_quorum: watch::Sender<bool>) {
    loop {
        let read = timeout(limits::QUORUM_PATIENCE, records::read(&master.mailbox));
        // A master with a full disk answers reads from its own state.
        let found = matches!(read.await, Ok(Ok(_))) && !master.board.is_disk_full();
        has_quorum.send_replace(found);
        sleep(match found {
            true => limits::QUORUM_PROBE,
            false => limits::QUORUM_PROBE_AGAIN,
        })
        .await;
    }
}

/// Writes this master's hosts to its node record, once. A cluster with a single master has no other
/// master to write them.
async fn record_self(master: &Master, local: &Local, mut feed: Feed) {
    let is_current = |it: &Option<Published>| {
        let mut published = it.iter();
        published.any(|it| it.verdict == Verdict::Current)
    };
    let current = feed.wait_for(is_current).await;
    if let Some(published) = current.ok().and_then(|it| it.clone()) {
        let certificate = &local.trust().current().info;
        let claim = service::Claim {
            certificate,
            is_verified: true,
            name: None,
            hosts: local.hosts(),
        };
        service::record(master, &published.snapshot, &claim).await;
    }
}

/// Wakes at each change of the records and at each probe, which also notices new masters and due certificates.
async fn publish(
    master: &Master,
    local: &Local,
    mut has_quorum: watch::Receiver<bool>,
    feed: watch::Sender<Option<Published>>,
) {
    let mut applied = master.board.watch_records();
    let mut own = Subscriber {
        certificate: local.trust().current().info.clone(),
        hosts: local.hosts().to_vec(),
        sent: None,
    };
    let (mut snapshot, mut built_from) = (None::<Arc<Snapshot>>, None);
    loop {
        let is_current = *has_quorum.borrow_and_update() && local.standing() == Standing::Trusted;
        let verdict = match is_current {
            true => Verdict::Current,
            false => Verdict::Stale,
        };
        let records = applied.borrow_and_update().clone();
        let masters = master.board.masters();
        let masters: Vec<HostPort> = masters.iter().map(|info| info.peer.clone()).collect();
        let source = (records.incarnation, records.records.revision(), masters);
        if built_from.as_ref() != Some(&source) {
            let key = &master.cluster_key;
            match Snapshot::new(&records, &source.2, key, snapshot.as_deref()) {
                Ok(new) => snapshot = Some(Arc::new(new)),
                Err(PkiError::NoAuthority) => {}
                Err(error) => tracing::error!(%error, "cannot build the trust bundle"),
            }
            built_from = Some(source);
        }
        if let Some(snapshot) = snapshot.clone() {
            let update = snapshot.update(&mut own, verdict, &master.cluster_key, clock::calendar());
            // Most revisions concern no connected node, and must not wake thousands of connections.
            feed.send_if_modified(|published| {
                let is_same = |old: &Published| {
                    old.verdict == verdict && old.snapshot.is_equivalent(&snapshot)
                };
                let is_new = !published.as_ref().is_some_and(is_same);
                *published = Some(Published { snapshot, verdict });
                is_new
            });
            local.install(update).await;
        }
        local.age().await;
        tokio::select! {
            _ = applied.changed() => {}
            _ = has_quorum.changed() => {}
        }
    }
}
