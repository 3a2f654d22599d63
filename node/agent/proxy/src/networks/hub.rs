//! A master's side: sends the table to its peers, and collects reports.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use shoal_api::NodeId;
use shoal_peer::Connection;
use shoal_site::network::{Report, Table, Tunnel};
use tokio::sync::watch;

use crate::limits;
use crate::protocol::Networks;
use crate::reports::Reports;

/// The table that one master offers, and what agents have reported to it.
#[derive(Debug, Default)]
pub struct Hub {
    /// The peers and the encoded table. `None` while this master cannot keep them current.
    table: watch::Sender<Option<(BTreeSet<NodeId>, Bytes)>>,
    /// The tunnels that agents ask to register. The allocator removes them.
    pub tunnels: watch::Sender<BTreeMap<NodeId, Tunnel>>,
    /// The problems of each agent.
    pub problems: Reports<Vec<String>>,
}

impl Hub {
    /// Sends a table to all followers, if it has changed.
    pub fn offer(&self, table: Option<Table>) {
        let peers = table
            .iter()
            .flat_map(|it| &it.peers)
            .map(|it| it.node.into())
            .collect();
        let encoded = Bytes::from(Networks { table }.encode_to_vec());
        if encoded.len() > limits::ROUTES_BYTES {
            return tracing::error!(
                bytes = encoded.len(),
                "the table of private networks is too large to send"
            );
        }
        self.table
            .send_if_modified(|offered| offered.replace((peers, encoded)) != *offered);
    }

    pub(crate) fn withdraw(&self) {
        self.table.send_replace(None);
    }

    pub(crate) async fn send_table(&self, mut connection: Connection) {
        let mut table = self.table.subscribe();
        loop {
            let frame = match &*table.borrow_and_update() {
                Some((peers, encoded)) if peers.contains(&connection.peer.node) => encoded.clone(),
                Some(_) => Networks::default().encode_to_vec().into(),
                None => return,
            };
            if connection.writer.write(&mut vec![frame]).await.is_err() {
                return;
            }
            tokio::select! {
                _ = table.changed() => {}
                _ = connection.reader.next() => return,
            }
        }
    }

    pub(crate) async fn hold_report(&self, mut connection: Connection, report: Report) {
        let node = connection.peer.node;
        if let Some(tunnel) = report
            .tunnel
            .filter(|it| it.public_key.len() == 32 && u16::try_from(it.port).is_ok())
        {
            self.tunnels
                .send_modify(|all| drop(all.insert(node, tunnel)));
        }
        let problems = report
            .problems
            .iter()
            .take(limits::NETWORK_PROBLEMS)
            .map(|text| {
                text.chars()
                    .filter(|c| !c.is_control())
                    .take(limits::ROUTES_FAILURE_CHARS)
                    .collect::<String>()
            });
        let (problems, closed) = (Vec::from_iter(problems), connection.reader.next());
        self.problems.hold(node, problems, closed).await;
    }
}
