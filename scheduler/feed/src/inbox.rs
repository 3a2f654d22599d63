//! The reports that a master holds. Each counts while its connection is open, so connections bound their number.

use std::collections::BTreeMap;

use shoal_api::{Generation, NodeId};

use crate::client::LinkId;

/// Orders the reports of one node, in whatever order a master serves its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The agent's process.
    pub generation: Generation,
    /// The report's number. Zero from an agent that does not number them.
    pub number: u64,
    /// The master's number for the connection.
    pub link: LinkId,
}

/// The reports of each node.
#[derive(Debug)]
pub struct Inbox<T>(BTreeMap<NodeId, BTreeMap<Stamp, T>>);

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Inbox(BTreeMap::new())
    }
}

impl<T> Inbox<T> {
    /// Stores a report, and drops older ones. One with the same number stays: an agent may know two addresses of a master.
    pub fn insert(&mut self, node: NodeId, stamp: Stamp, report: T) {
        let reports = self.0.entry(node).or_default();
        reports.retain(|it, _| {
            it.link != stamp.link && (it.generation, it.number) >= (stamp.generation, stamp.number)
        });
        reports.insert(stamp, report);
    }

    /// Drops the report of a connection that has closed.
    pub fn close(&mut self, node: NodeId, link: LinkId) {
        let reports = self.0.entry(node).or_default();
        reports.retain(|it, _| it.link != link);
        if reports.is_empty() {
            self.0.remove(&node);
        }
    }

    /// The newest report of a node.
    pub fn get(&self, node: NodeId) -> Option<&T> {
        self.0.get(&node)?.values().next_back()
    }

    /// The newest report of each node.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &T)> {
        self.0
            .keys()
            .filter_map(|node| Some((*node, self.get(*node)?)))
    }
}
