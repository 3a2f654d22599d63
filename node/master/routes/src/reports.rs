//! A master's copy of one kind of report. Each report counts for as long as its connection is open.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_api::NodeId;
use shoal_feed::{Inbox, Stamp};

use crate::limits::ROUTES_FAILURE_CHARS;

/// The last report of each agent. `None` says that the agent has nothing of this kind.
#[derive(Debug)]
pub struct Reports<T>(Mutex<Inbox<Option<Arc<T>>>>);

impl<T> Default for Reports<T> {
    fn default() -> Self {
        Reports(Mutex::default())
    }
}

impl<T> Reports<T> {
    /// All reports.
    pub fn by_node(&self) -> BTreeMap<NodeId, Arc<T>> {
        let inbox = self.inbox();
        inbox
            .iter()
            .filter_map(|(node, it)| Some((node, it.clone()?)))
            .collect()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<T>> {
        self.inbox().get(node)?.clone()
    }

    /// Stores an agent's report. If the report is `None` and its stamp has no sequence number, only
    /// the report from the same connection is removed.
    pub(crate) fn set(&self, node: NodeId, stamp: Stamp, report: Option<T>) {
        match report {
            None if stamp.number == 0 => self.inbox().close(node, stamp.link),
            report => self.inbox().insert(node, stamp, report.map(Arc::new)),
        }
    }

    fn inbox(&self) -> MutexGuard<'_, Inbox<Option<Arc<T>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Shortens a message from an agent, and removes its control characters.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .filter(|it| !it.is_control())
        .take(ROUTES_FAILURE_CHARS)
        .collect()
}
