//! The watches of one master's connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_kv::{Error, NodeEvent, path};
use shoal_master::Conn;

use crate::limits;

/// The event type of a change of a node's children.
pub(crate) const CHILDREN_CHANGED: i32 = 4;

/// The type of a watch. The numbers are ZooKeeper's watcher types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Watch {
    Children = 1,
    Data = 2,
    Persistent = 4,
    Recursive = 5,
}

impl Watch {
    pub const ALL: [Watch; 4] = [
        Watch::Children,
        Watch::Data,
        Watch::Persistent,
        Watch::Recursive,
    ];
}

#[derive(Debug, Default)]
struct Owned {
    watches: BTreeSet<(Arc<str>, Watch)>,
    bytes: usize,
}

/// All watches, by path and by connection.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    by_path: BTreeMap<Arc<str>, BTreeSet<(Watch, Conn)>>,
    by_connection: BTreeMap<Conn, Owned>,
    bytes: usize,
}

fn size(path: &str) -> usize {
    path.len() + limits::WATCH_OVERHEAD_BYTES
}

impl Watches {
    pub fn count(&self) -> usize {
        self.by_connection
            .values()
            .map(|owned| owned.watches.len())
            .sum()
    }

    pub fn has(&self, conn: Conn, path: &str, watch: Watch) -> bool {
        self.by_path
            .get(path)
            .is_some_and(|all| all.contains(&(watch, conn)))
    }

    pub fn add(&mut self, conn: Conn, path: &str, watch: Watch) -> Result<(), Error> {
        if self.has(conn, path, watch) {
            return Ok(());
        }
        let (owned, size) = (self.by_connection.entry(conn).or_default(), size(path));
        if owned.bytes + size > limits::CONNECTION_WATCH_BYTES
            || self.bytes + size > limits::MASTER_WATCH_BYTES
        {
            return Err(Error::QuotaExceeded);
        }
        let path: Arc<str> = Arc::from(path);
        owned.watches.insert((Arc::clone(&path), watch));
        owned.bytes += size;
        self.bytes += size;
        self.by_path.entry(path).or_default().insert((watch, conn));
        Ok(())
    }

    pub fn remove(&mut self, conn: Conn, path: &str, watch: Watch) {
        let Some(all) = self.by_path.get_mut(path) else {
            return;
        };
        if !all.remove(&(watch, conn)) {
            return;
        }
        if all.is_empty() {
            self.by_path.remove(path);
        }
        self.bytes -= size(path);
        if let Some(owned) = self.by_connection.get_mut(&conn) {
            owned.watches.remove(&(Arc::from(path), watch));
            owned.bytes -= size(path);
        }
    }

    pub fn remove_all(&mut self, conn: Conn) {
        let owned = self.by_connection.remove(&conn).unwrap_or_default();
        owned
            .watches
            .iter()
            .for_each(|(path, watch)| self.remove(conn, path, *watch));
    }

    /// Calls `notify` once for each connection and event, and removes the one-shot watches that fire.
    pub fn fire(&mut self, event: NodeEvent, path: &str, mut notify: impl FnMut(Conn, i32, &str)) {
        if self.by_path.is_empty() {
            return;
        }
        let mut watchers = BTreeSet::new();
        self.trigger(path, &[Watch::Data, Watch::Persistent], &mut watchers);
        if event == NodeEvent::Deleted {
            self.trigger(path, &[Watch::Children], &mut watchers);
        }
        for ancestor in path::ancestors(path) {
            self.trigger(ancestor, &[Watch::Recursive], &mut watchers);
        }
        std::mem::take(&mut watchers)
            .into_iter()
            .for_each(|conn| notify(conn, event as i32, path));
        if let Some(parent) = path::parent(path).filter(|_| event != NodeEvent::DataChanged) {
            self.trigger(parent, &[Watch::Children, Watch::Persistent], &mut watchers);
            watchers
                .into_iter()
                .for_each(|conn| notify(conn, CHILDREN_CHANGED, parent));
        }
    }

    fn trigger(&mut self, path: &str, types: &[Watch], watchers: &mut BTreeSet<Conn>) {
        let Some(all) = self.by_path.get(path) else {
            return;
        };
        let of_type = |watch: &Watch| all.range((*watch, Conn(0))..=(*watch, Conn(u64::MAX)));
        for (watch, conn) in Vec::from_iter(types.iter().flat_map(of_type).copied()) {
            watchers.insert(conn);
            if matches!(watch, Watch::Data | Watch::Children) {
                self.remove(conn, path, watch);
            }
        }
    }
}
