//! A master's copy of one kind of report. Each report counts for as long as its connection is open.
//!
//! An agent opens a new connection for each change, and the master may serve those in any order. An outdated report can
//! therefore replace the current one. The master closes the connection of a replaced report, so that an agent that still
//! holds it sends it again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use shoal_api::NodeId;
use tokio::sync::oneshot;

/// The last report of each agent.
#[derive(Debug)]
pub struct Reports<T>(Mutex<BTreeMap<NodeId, Entry<T>>>);

#[derive(Debug)]
struct Entry<T> {
    report: Arc<T>,
    /// Dropping it ends the call of [`Reports::hold`] that stored the report.
    _holder: oneshot::Sender<()>,
}

impl<T> Default for Reports<T> {
    fn default() -> Self {
        Reports(Mutex::default())
    }
}

impl<T> Reports<T> {
    /// All reports.
    pub fn by_node(&self) -> BTreeMap<NodeId, Arc<T>> {
        let entries = self.entries();
        entries
            .iter()
            .map(|(node, it)| (*node, Arc::clone(&it.report)))
            .collect()
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Arc<T>> {
        self.entries().get(&node).map(|it| Arc::clone(&it.report))
    }

    /// Stores a report until `closed` completes or another report replaces it. The caller then closes the connection.
    pub(crate) async fn hold(&self, node: NodeId, report: T, closed: impl Future) {
        let (report, (holder, replaced)) = (Arc::new(report), oneshot::channel());
        let entry = Entry {
            report: Arc::clone(&report),
            _holder: holder,
        };
        self.entries().insert(node, entry);
        tokio::select! {
            _ = closed => {}
            _ = replaced => {}
        }
        let mut entries = self.entries();
        if (entries.get(&node)).is_some_and(|it| Arc::ptr_eq(&it.report, &report)) {
            entries.remove(&node);
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<NodeId, Entry<T>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;

    const NODE: NodeId = NodeId(1);

    fn has_ended(hold: Pin<&mut impl Future>) -> bool {
        hold.poll(&mut Context::from_waker(Waker::noop()))
            .is_ready()
    }

    #[test]
    fn an_outdated_report_that_is_served_last_ends_the_current_connection() {
        let reports = Reports::default();
        let mut current = pin!(reports.hold(NODE, "current", pending::<()>()));
        assert!(!has_ended(current.as_mut()));

        assert!(has_ended(pin!(reports.hold(NODE, "outdated", ready(())))));
        assert_eq!(reports.get(NODE), None);
        assert!(has_ended(current));
    }

    #[test]
    fn the_end_of_a_replaced_connection_keeps_the_new_report() {
        let reports = Reports::default();
        let mut old = pin!(reports.hold(NODE, "old", pending::<()>()));
        let mut new = pin!(reports.hold(NODE, "new", pending::<()>()));
        assert!(!has_ended(old.as_mut()) && !has_ended(new.as_mut()));

        assert!(has_ended(old));
        assert_eq!(reports.by_node(), BTreeMap::from([(NODE, Arc::new("new"))]));
    }
}
