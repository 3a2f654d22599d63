//! An agent's side: combines the stored table, the masters' and its site's, and registers its tunnel.

use std::path::Path;
use std::sync::Arc;

use shoal_api::{HostPort, NodeId};
use shoal_host::stop::Stop;
use shoal_peer::Identity;
use shoal_site::View;
use shoal_site::network::{Report, Table, Tunnel};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::protocol::{Greeting, Networks};
use crate::store::Store;
use crate::{follow, limits};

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
    /// The peer addresses of the masters, the preferred one first.
    pub masters: watch::Receiver<Vec<HostPort>>,
    /// Whether the masters' routes name this agent as a peer.
    pub is_listed: watch::Receiver<bool>,
    /// The agent's site.
    pub site: watch::Receiver<Option<Arc<View>>>,
    /// Whether that site is remote, so that its plan has the table.
    pub is_remote: bool,
}

/// Keeps an agent's table current. An agent that takes no part opens no connection and writes no file.
#[derive(Debug)]
pub struct Client {
    store: Store<Networks>,
    /// Includes the tasks that have no address.
    whole: watch::Sender<Networks>,
    table: watch::Sender<Option<Arc<Table>>>,
    report: watch::Receiver<Report>,
}

impl Client {
    /// Reads the stored table in the agent's directory.
    pub fn open(directory: &Path) -> (Client, Channels) {
        let (store, stored) = Store::open(directory.join(FILE));
        let (table, report) = (
            watch::channel(addressed(&stored)),
            watch::channel(Report::default()),
        );
        let client = Client {
            store,
            whole: watch::Sender::new(stored),
            table: table.0,
            report: report.1,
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
    pub async fn run(self, sources: Sources, mut stop: Stop) {
        let (received, of_masters) = watch::channel(self.whole.borrow().clone());
        tokio::select! {
            () = self.store.clone().keep(self.whole.subscribe()) => {}
            () = self.combine(&sources, of_masters) => {}
            () = self.register(&sources) => {}
            () = follow_masters(&sources, received), if !sources.is_remote => {}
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

    /// Holds a connection to every master for as long as there is something to report.
    async fn register(&self, sources: &Sources) {
        let (mut own, mut whole, mut masters) = (
            self.report.clone(),
            self.whole.subscribe(),
            sources.masters.clone(),
        );
        let (mut sent, mut connections) = (None, JoinSet::new());
        loop {
            let report = unreported(
                &own.borrow_and_update(),
                &whole.borrow_and_update(),
                sources.identity.node,
                sources.boot,
            );
            let all = masters.borrow_and_update().clone();
            if sent.replace((report.clone(), all.clone())) != sent {
                connections.shutdown().await;
                let greeting = Greeting {
                    network: Some(report.clone()),
                    ..Greeting::default()
                };
                for master in all.into_iter().filter(|_| report != Report::default()) {
                    connections.spawn(follow::hold_report(
                        sources.identity.clone(),
                        master,
                        greeting.clone(),
                    ));
                }
            }
            tokio::select! {
                Ok(()) = own.changed() => {}
                Ok(()) = masters.changed() => {}
                _ = whole.changed() => {}
                () = sleep(limits::NETWORK_REGISTER), if report.tunnel.is_some() => sent = None,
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
    }
}

fn addressed(networks: &Networks) -> Option<Arc<Table>> {
    let mut table = networks.table.clone()?;
    table.tasks.retain(|it| it.address != 0);
    Some(Arc::new(table))
}

/// Follows a master while the agent is listed or has a table. Only a master takes a table away.
async fn follow_masters(sources: &Sources, received: watch::Sender<Networks>) {
    let greeting = Greeting {
        follows: true,
        network: Some(Report::default()),
        ..Greeting::default()
    };
    let (mut is_listed, mut held, mut following) = (
        sources.is_listed.clone(),
        received.subscribe(),
        JoinSet::new(),
    );
    loop {
        let is_wanted = *is_listed.borrow_and_update() || held.borrow_and_update().table.is_some();
        if !is_wanted {
            following.shutdown().await;
        } else if following.is_empty() {
            following.spawn(follow::follow_with(
                sources.identity.clone(),
                sources.masters.clone(),
                greeting.clone(),
                received.clone(),
            ));
        }
        tokio::select! {
            Ok(()) = is_listed.changed() => {}
            _ = held.changed() => {}
        }
    }
}
