//! A master's side of the connections for routes: sends routes to agents, and collects their reports.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use prost::Message;
use shoal_api::NodeId;
use shoal_feed::client::LinkId;
use shoal_feed::limits::TABLE_BYTES;
use shoal_feed::{FeedRequest, Publisher, Stamp, Table, Version};
use shoal_peer::feed::{Sender, is_legacy};
use shoal_peer::{Connection, ReadError};
use shoal_proxy::protocol::{Failure, Forwarding, Greeting, NETWORKS, ROUTES, Routes};
use shoal_site::fault::Fault;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::limits;
use crate::reports::{Reports, printable};

/// The routes that one master offers, and the failures that agents have reported to it.
#[derive(Debug, Default)]
pub struct Hub {
    /// `None` while this master cannot keep them current.
    routes: watch::Sender<Option<Arc<Publisher>>>,
    /// Whether the latest routes were too large to send.
    is_oversized: AtomicBool,
    /// Numbers the connections.
    links: AtomicU64,
    reports: Reports<(Arc<[Failure]>, Vec<Fault>)>,
    /// The same for private networks.
    pub networks: crate::networks::Hub,
    /// The problems of agents with forwarding logs and metrics.
    pub forwarding: Reports<Forwarding>,
    /// The problems of agents with NFS servers.
    pub nfs: Reports<String>,
    /// The secret names that files on agents claim.
    pub secret_files: Reports<Vec<String>>,
    /// The engines of the named volumes that hold database files.
    databases: Reports<BTreeMap<String, String>>,
    /// The services to which agents cannot forward clients, or that fail their neighbours.
    pub broken_paths: Reports<Vec<Failure>>,
    /// The holders of floating addresses.
    pub floating: crate::floating::Hub,
}

impl Hub {
    /// Sends the changes of the routes to all followers.
    pub fn offer(&self, routes: &Routes) {
        let table = Table::of(routes);
        let bytes = table.bytes().len();
        self.is_oversized
            .store(bytes > TABLE_BYTES, Ordering::Relaxed);
        if bytes > TABLE_BYTES {
            return tracing::error!(bytes, "the routes of published ports are too large to send");
        }
        let offered = self.routes.borrow().as_deref().cloned();
        let (is_first, mut publisher) = (offered.is_none(), offered.unwrap_or_default());
        if publisher.publish(table) || is_first {
            self.routes.send_replace(Some(Arc::new(publisher)));
        }
    }

    /// Describes each table that is too large to send.
    pub fn oversized(&self) -> Vec<String> {
        let tables = [
            ("routes", &self.is_oversized),
            ("private networks", &self.networks.is_oversized),
        ];
        let unsent = tables.iter().filter(|(_, it)| it.load(Ordering::Relaxed));
        let limit = TABLE_BYTES >> 20;
        Vec::from_iter(unsent.map(|(name, _)| {
            format!("the table of {name} exceeds {limit} MiB, so agents receive no changes; remove services or instances")
        }))
    }

    /// Disconnects all followers. They keep their routes and dial another master.
    pub fn withdraw(&self) {
        self.routes.send_replace(None);
    }

    /// The ports that agents cannot publish, by node.
    pub fn failures(&self) -> BTreeMap<NodeId, Arc<[Failure]>> {
        self.reports
            .by_node()
            .iter()
            .map(|(node, it)| (*node, Arc::clone(&it.0)))
            .collect()
    }

    /// The faults that a member of a site has reported.
    pub fn site_faults(&self, node: NodeId) -> Vec<Fault> {
        self.reports
            .get(node)
            .map(|it| it.1.clone())
            .unwrap_or_default()
    }

    /// The engine whose files an agent has found in the named volume with this full name, such as `PostgreSQL`.
    pub fn database_in(&self, node: NodeId, volume: &str) -> Option<String> {
        self.databases.get(node)?.get(volume).cloned()
    }

    /// Serves one agent. The offered routes must come from a linearizable read that began after it connected.
    pub async fn serve(self: Arc<Self>, mut connection: Connection) {
        let first = timeout(
            shoal_peer::limits::PEER_HANDSHAKE,
            first_request(&mut connection),
        );
        let Ok(Ok((request, tables))) = first.await else {
            return;
        };
        let (peer, link) = (
            &connection.peer,
            LinkId(self.links.fetch_add(1, Ordering::Relaxed)),
        );
        let certificate = peer.certificate.as_ref();
        if certificate.is_some_and(|it| it.identity.site.is_some()) && !is_open_to_sites(&request) {
            return;
        }
        let (node, stamp) = (
            peer.node,
            Stamp {
                generation: peer.generation,
                number: 0,
                link,
            },
        );
        let sender = Sender::new(connection, &request.versions);
        if let Err(error) = self.exchange(sender, stamp, request, tables).await {
            tracing::debug!(%node, %error, "a connection for routes ended");
        }
        self.store(node, stamp, Greeting::default());
    }

    async fn exchange(
        &self,
        mut sender: Sender,
        stamp: Stamp,
        first: FeedRequest,
        tables: &[u32],
    ) -> io::Result<()> {
        let (node, follows) = (sender.connection.peer.node, !first.versions.is_empty());
        let (mut routes, mut networks) = (self.routes.subscribe(), self.networks.table.subscribe());
        let mut request = Some(first);
        loop {
            if let Some(FeedRequest { number, report, .. }) = request.take() {
                self.store(node, Stamp { number, ..stamp }, Greeting::decode(report)?);
            }
            if follows {
                let Some(offered) = routes.borrow_and_update().clone() else {
                    return Ok(());
                };
                // A route may lead to an address that the agent's router must know first.
                for (table, publisher) in [
                    (NETWORKS, self.networks.visible_to(node)),
                    (ROUTES, Some(offered)),
                ] {
                    if let Some(publisher) = publisher.filter(|_| tables.contains(&table)) {
                        sender.update(table, &publisher).await?;
                    }
                }
            }
            tokio::select! {
                _ = routes.changed(), if follows => {}
                _ = networks.changed(), if follows => {}
                next = sender.connection.receive() => request = Some(next.map_err(io::Error::other)?),
            }
        }
    }

    fn store(&self, node: NodeId, stamp: Stamp, report: Greeting) {
        let has_failures = !report.failures.is_empty() || !report.faults.is_empty();
        let faults = report.faults.iter().take(shoal_site::limits::FAULTS);
        let faults = faults.map(|it| Fault::new(it.kind(), &it.subject, it.port, &it.error));
        let bounded = |all: Vec<Failure>| {
            all.into_iter()
                .take(limits::ROUTES_FAILURES)
                .map(|it| Failure {
                    error: printable(&it.error),
                    ..it
                })
        };
        let broken = [report.failed_neighbours, report.broken_paths].concat();
        let broken = Some(broken).filter(|it| !it.is_empty());
        self.broken_paths
            .set(node, stamp, broken.map(|it| bounded(it).collect()));
        let both = has_failures.then(|| (bounded(report.failures).collect(), faults.collect()));
        self.reports.set(node, stamp, both);
        let forwarding = report.forwarding.map(|it| Forwarding {
            failing: printable(&it.failing),
            dropping: printable(&it.dropping),
        });
        self.forwarding.set(node, stamp, forwarding);
        self.nfs
            .set(node, stamp, report.nfs.as_deref().map(printable));
        let files = report
            .secret_files
            .iter()
            .take(shoal_proxy::limits::SECRET_FILES);
        let files = Vec::from_iter(files.map(|it| printable(it)));
        self.secret_files
            .set(node, stamp, Some(files).filter(|it| !it.is_empty()));
        let databases = report.databases.iter();
        let databases = databases.take(shoal_proxy::limits::DATABASE_VOLUMES);
        let databases = BTreeMap::from_iter(databases.map(|it| (printable(it.0), printable(it.1))));
        self.databases
            .set(node, stamp, Some(databases).filter(|it| !it.is_empty()));
        self.floating.store(node, stamp, report.floating);
        self.networks.store(node, stamp, report.network);
    }
}

/// Also returns the tables that the connection can carry.
async fn first_request(
    connection: &mut Connection,
) -> Result<(FeedRequest, &'static [u32]), ReadError> {
    match is_legacy(connection) {
        true => Ok(legacy_request(&connection.receive().await?)),
        false => Ok((connection.receive().await?, &[ROUTES, NETWORKS])),
    }
}

/// An agent without the feed follows one table, or sends one kind of report.
fn legacy_request(greeting: &Greeting) -> (FeedRequest, &'static [u32]) {
    let mut request = FeedRequest::default();
    match greeting.follows {
        true => request.versions = vec![Version::default(); 2],
        false => request.report = greeting.encode_to_vec().into(),
    }
    match greeting.network {
        Some(_) => (request, &[NETWORKS]),
        None => (request, &[ROUTES]),
    }
}

/// The routes and the table list the instances of the whole cluster, which an agent of a remote site must not learn.
fn is_open_to_sites(request: &FeedRequest) -> bool {
    request.versions.is_empty()
}

#[cfg(test)]
mod tests;
