//! A master's side: offers the table to its peers, and collects reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use shoal_api::NodeId;
use shoal_feed::limits::TABLE_BYTES;
use shoal_feed::{Publisher, Stamp};
use shoal_proxy::protocol::Networks;
use shoal_site::network::{DEFAULT_RANGES, Report, Subnet, Table, Tunnel};
use tokio::sync::watch;

use crate::limits;
use crate::reports::{Reports, printable};

/// The table that one master offers, and what agents have reported to it.
#[derive(Debug, Default)]
pub struct Hub {
    /// The peers and their table. `None` before the first offer.
    pub(crate) table: watch::Sender<Option<(BTreeSet<NodeId>, Arc<Publisher>)>>,
    /// Whether the latest table was too large to send.
    pub(crate) is_oversized: AtomicBool,
    /// The tunnels that agents ask to register, until the master has committed them.
    pub tunnels: watch::Sender<BTreeMap<NodeId, Tunnel>>,
    /// The problems of each agent.
    pub problems: Reports<Vec<String>>,
    /// The peers that each agent cannot reach, if it has no other problem.
    pub silent_peers: Reports<Vec<String>>,
    /// The default ranges that each agent's host already uses.
    pub occupied: Reports<Vec<Subnet>>,
}

impl Hub {
    /// Sends the changes of the table to its peers.
    pub fn offer(&self, table: Option<Table>) {
        let peers = table
            .iter()
            .flat_map(|it| &it.peers)
            .map(|it| it.node.into())
            .collect();
        let table = shoal_feed::Table::of(&Networks { table });
        let bytes = table.bytes().len();
        self.is_oversized
            .store(bytes > TABLE_BYTES, Ordering::Relaxed);
        if bytes > TABLE_BYTES {
            return tracing::error!(bytes, "the table of private networks is too large to send");
        }
        let offered = self
            .table
            .borrow()
            .as_ref()
            .map(|it| Publisher::clone(&it.1));
        let (is_first, mut publisher) = (offered.is_none(), offered.unwrap_or_default());
        if publisher.publish(table) || is_first {
            self.table.send_replace(Some((peers, Arc::new(publisher))));
        }
    }

    /// An agent that is not a peer gets an empty table.
    pub(crate) fn visible_to(&self, node: NodeId) -> Option<Arc<Publisher>> {
        let offered = self.table.borrow();
        offered
            .as_ref()
            .map(|(peers, publisher)| match peers.contains(&node) {
                true => Arc::clone(publisher),
                false => Arc::default(),
            })
    }

    pub(crate) fn store(&self, node: NodeId, stamp: Stamp, report: Option<Report>) {
        let Report {
            tunnel,
            problems,
            occupied,
            silent_peers,
        } = report.unwrap_or_default();
        let known = DEFAULT_RANGES
            .into_iter()
            .filter(|it| occupied.contains(it));
        self.occupied
            .set(node, stamp, (!occupied.is_empty()).then(|| known.collect()));
        if let Some(tunnel) =
            tunnel.filter(|it| it.public_key.len() == 32 && u16::try_from(it.port).is_ok())
        {
            self.tunnels
                .send_modify(|all| drop(all.insert(node, tunnel)));
        }
        let is_listed = (1..=limits::SILENT_PEERS).contains(&silent_peers.len());
        let names = is_listed.then(|| silent_peers.iter().map(|it| printable(it)).collect());
        self.silent_peers.set(node, stamp, names);
        let kept = problems
            .iter()
            .take(limits::NETWORK_PROBLEMS)
            .map(|it| printable(it));
        self.problems
            .set(node, stamp, (!problems.is_empty()).then(|| kept.collect()));
    }
}
