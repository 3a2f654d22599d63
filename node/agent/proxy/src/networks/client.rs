//! An agent's side: combines the stored table, the masters' and its site's, and registers its tunnel.

use std::path::Path;
use std::sync::Arc;

use shoal_api::NodeId;
use shoal_host::stop::Stop;
use shoal_peer::Identity;
use shoal_site::View;
use shoal_site::network::{Report, Table, Tunnel};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::follow::Feed;
use crate::limits;
use crate::protocol::Networks;
use crate::store::Store;

/// The last table, in the agent's directory.
const FILE: &str = "network-table";

/// The ends that the agent's router holds.
#[derive(Debug)]
pub struct Channels {
    /// The table, at first the stored one. `None` while this agent takes no part.
    pub table: watch::Receiver<Option<Arc<Table>>>,
    /// The agent's tunnel and problems.
    pub report: watch::Sender<Report>,
}

/// Where a [`Client`] learns its table.
#[derive(Debug)]
pub struct Sources {
    /// The node's identity.
    pub identity: Identity,
    /// Changes when the machine reboots.
    pub boot: u64,
    /// The agent's site.
    pub site: watch::Receiver<Option<Arc<View>>>,
    /// Whether that site is remote, so that its plan has the table.
    pub is_remote: bool,
}

/// Keeps an agent's table current. An agent that takes no part writes no file.
#[derive(Debug)]
pub struct Client {
    store: Store<Networks>,
    /// Includes the tasks that have no address.
    whole: watch::Sender<Networks>,
    table: watch::Sender<Option<Arc<Table>>>,
    report: watch::Receiver<Report>,
    feed: Feed,
}

impl Client {
    /// Reads the stored table in the agent's directory, and passes it to a feed that does not run yet.
    pub fn open(directory: &Path, feed: &Feed) -> (Client, Channels) {
        let (store, stored) = Store::<Networks>::open(directory.join(FILE));
        let (table, report) = (
            watch::channel(addressed(&stored)),
            watch::channel(Report::default()),
        );
        feed.networks.send_replace(stored.clone());
        let client = Client {
            store,
            whole: watch::Sender::new(stored),
            table: table.0,
            report: report.1,
            feed: feed.clone(),
        };
        (
            client,
            Channels {
                table: table.1,
                report: report.0,
            },
        )
    }

    /// Runs until `stop` is set.
    pub async fn run(mut self, sources: Sources, mut stop: Stop) {
        self.store.overwrites = sources.is_remote;
        let of_masters = self.feed.networks.subscribe();
        tokio::select! {
            () = self.store.clone().keep(self.whole.subscribe()) => {}
            () = self.combine(&sources, of_masters) => {}
            () = self.register(&sources) => {}
            () = stop.wanted() => {}
        }
    }

    async fn combine(&self, sources: &Sources, mut of_masters: watch::Receiver<Networks>) {
        let mut site = sources.site.clone();
        // After a restart, the stored table knows more than a view that lacks the neighbours' notes.
        let mut is_settled = self.whole.borrow().table.is_none();
        let mut settling = std::pin::pin!(sleep(shoal_site::limits::SETTLE));
        loop {
            let view = site.borrow_and_update().clone().filter(|_| is_settled);
            let mut table = match &view {
                Some(view) if sources.is_remote => view.plan.network.clone(),
                Some(_) | None => of_masters.borrow_and_update().table.clone(),
            };
            table.take_if(|it| it.peer(sources.identity.node).is_none());
            if let (Some(table), Some(view)) = (&mut table, &view) {
                super::site::overlay(table, view);
            }
            let new = Networks { table };
            self.table
                .send_if_modified(|old| std::mem::replace(old, addressed(&new)) != *old);
            self.whole
                .send_if_modified(|old| std::mem::replace(old, new) != *old);
            tokio::select! {
                Ok(()) = of_masters.changed() => {}
                Ok(()) = site.changed() => {}
                () = &mut settling, if !is_settled => is_settled = true,
                else => return,
            }
        }
    }

    /// Reports the problems, and repeats the tunnel until the table has it.
    async fn register(&self, sources: &Sources) {
        let (mut own, mut whole) = (self.report.clone(), self.whole.subscribe());
        let mut repeat = interval(limits::NETWORK_REGISTER);
        repeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let report = unreported(
                &own.borrow_and_update(),
                &whole.borrow_and_update(),
                sources.identity.node,
                sources.boot,
            );
            let is_unregistered = report.tunnel.is_some();
            self.feed
                .report(|it| it.network = (report != Report::default()).then_some(report));
            tokio::select! {
                Ok(()) = own.changed() => {}
                _ = whole.changed() => {}
                _ = repeat.tick(), if is_unregistered => self.feed.repeat_report(),
            }
        }
    }
}

/// The problems, and the tunnel unless the table has it.
fn unreported(own: &Report, networks: &Networks, me: NodeId, boot: u64) -> Report {
    let peer = networks.table.as_ref().and_then(|it| it.peer(me));
    let tunnel = own.tunnel.clone().map(|it| Tunnel { boot, ..it });
    Report {
        tunnel: tunnel.filter(|own| peer.is_some_and(|it| it.tunnel.as_ref() != Some(own))),
        problems: own.problems.clone(),
        occupied: own.occupied.clone(),
        silent_peers: own.silent_peers.clone(),
    }
}

fn addressed(networks: &Networks) -> Option<Arc<Table>> {
    let mut table = networks.table.clone()?;
    table.tasks.retain(|it| it.address != 0);
    Some(Arc::new(table))
}
