//! A node's side: reports to a master and follows its orders, until a trial must start.

use std::io;
use std::sync::Arc;

use shoal_controllers::upgrades::local::{Local, Trial, Verdict};
use shoal_controllers::upgrades::record::Order;
use shoal_serve_core::state::Api;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use crate::health::is_healthy;
use crate::limits::{TRIAL_HEARTBEAT, UPGRADE_ERROR_CHARS, UPGRADE_RETRY_MAX, UPGRADE_SETTLE};
use crate::prepare::{self, Unready};
use crate::protocol::{Call, Dialer, expect};
use crate::store::Store;

struct Follower {
    api: Arc<Api>,
    store: Store,
    /// Equal to what is on disk, except for the note.
    local: Local,
    order: Order,
    /// The dialer of the next download.
    dialer: Dialer,
    /// At most one.
    download: JoinSet<(Dialer, Result<(), Unready>)>,
}

/// Returns once a trial is stored. The node must then stop and become its watcher.
pub async fn run(api: Arc<Api>, mut dialer: Dialer) {
    let store = Store::of(&api.facts.data);
    let local = loop {
        let store = store.clone();
        match spawn_blocking(move || store.open())
            .await
            .unwrap_or_else(|it| Err(it.into()))
        {
            Ok(local) => break local,
            Err(error) => tracing::warn!(%error, "cannot store the upgrade state; retrying"),
        }
        sleep(UPGRADE_RETRY_MAX).await;
    };
    // The first report lets the next node restart, so it waits until this node is healthy. A
    // failure halts the upgrade instead, and must be reported before the next crash.
    let has_failed = local.report.failure.is_some() && !local.is_superseded;
    while !has_failed && !is_healthy(&api, dialer.me().roles).await {
        sleep(TRIAL_HEARTBEAT).await;
    }
    if !has_failed && local.report.answered.is_some() && dialer.me().roles.agent {
        sleep(UPGRADE_SETTLE).await;
    }
    let mut follower = Follower {
        api,
        store,
        local,
        order: Order::default(),
        dialer: dialer.clone(),
        download: JoinSet::new(),
    };
    while let Err(error) = follower.follow(&mut dialer).await {
        tracing::debug!(%error, "not receiving upgrade orders");
    }
}

impl Follower {
    fn call(&self) -> Call {
        Call {
            report: Some(self.local.report.clone()),
            ..Call::default()
        }
    }

    async fn follow(&mut self, dialer: &mut Dialer) -> io::Result<()> {
        let mut sent = self.call();
        let mut connection = dialer.call(&sent).await?;
        self.obey(expect(&mut connection).await?).await?;
        dialer.succeeded();
        while self.local.trial.is_none() {
            if sent != self.call() {
                sent = self.call();
                connection.send(&sent).await?;
            }
            self.start_download();
            tokio::select! {
                order = connection.receive() => self.obey(order.map_err(io::Error::other)?).await?,
                Some(joined) = self.download.join_next() => self.downloaded(joined?).await?,
            }
        }
        Ok(())
    }

    async fn obey(&mut self, order: Order) -> io::Result<()> {
        let is_new = order.release != self.order.release;
        if is_new || !order.may_download {
            self.download = JoinSet::new();
            self.dialer.succeeded();
        }
        if is_new {
            let (store, binaries, own) = (
                self.store.clone(),
                order.release.binaries.clone(),
                [self.local.confirmed.clone(), self.local.previous.clone()],
            );
            spawn_blocking(move || store.retain(binaries.iter().chain(own.iter().flatten())))
                .await?;
        }
        let mut local = self.local.clone();
        local.obey(&order);
        if let Some(Trial { binary, .. }) = &local.trial {
            // The file or the keys may have changed since the download.
            if let Err(why) = prepare::verify(&self.api, binary).await {
                local.report.is_ready = false;
                local.conclude(Verdict::Interrupted(why));
            } else if let Err(why) =
                prepare::probe(&self.store.binary(&binary.digest), &binary.version).await
            {
                tracing::error!(why, "the new binary is broken");
                local.conclude(Verdict::Broken(why));
            }
        }
        self.order = order;
        self.save(local).await
    }

    fn start_download(&mut self) {
        let (report, release) = (&self.local.report, &self.order.release);
        if !self.order.may_download
            || report.is_ready
            || report.refusal.is_some()
            || !self.download.is_empty()
        {
            return;
        }
        let binaries = match release.binary_for(&report.running) {
            // A master serves all architectures.
            _ if self.dialer.me().roles.master => release.binaries.clone(),
            Ok(binary) if binary.digest != report.running.digest => vec![binary.clone()],
            Ok(_) | Err(_) => return,
        };
        let (api, mut dialer) = (Arc::clone(&self.api), self.dialer.clone());
        self.download.spawn(async move {
            let result = prepare::fetch(&api, &mut dialer, &binaries).await;
            (dialer, result)
        });
    }

    async fn downloaded(
        &mut self,
        (dialer, result): (Dialer, Result<(), Unready>),
    ) -> io::Result<()> {
        let mut local = self.local.clone();
        self.dialer = dialer;
        match result {
            Ok(()) => (local.report.is_ready, local.report.note) = (true, None),
            Err(Unready::Refused(why)) => {
                tracing::error!(why, "refusing the new binary");
                local.report.refusal = Some(why);
            }
            Err(Unready::Unavailable(error)) => {
                // The note is not saved to disk, so that it is reported even if the disk is full.
                self.local.report.note = Some(format!(
                    "retrying: {:.UPGRADE_ERROR_CHARS$}",
                    error.to_string()
                ));
                return Ok(());
            }
        }
        self.save(local).await
    }

    async fn save(&mut self, local: Local) -> io::Result<()> {
        if local != self.local {
            let store = self.store.clone();
            let saved = spawn_blocking(move || store.save(&local).map(|()| local)).await?;
            self.local = saved
                .inspect_err(|error| tracing::warn!(%error, "cannot store the upgrade state"))?;
        }
        Ok(())
    }
}
