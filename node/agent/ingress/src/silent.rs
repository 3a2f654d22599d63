//! The instances whose hosts do not answer. The probes of a data plane write the set, and its proxies read it.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The instances that get a client only if their route has no other, each as `HOST:PORT`. A clone shares the set.
///
/// Each entry belongs to running probes, whose limit bounds the set.
#[derive(Clone, Debug, Default)]
pub struct SilentInstances(Arc<RwLock<Marks>>);

/// The number of marks on each address.
type Marks = BTreeMap<String, usize>;

/// Keeps an instance in the set until it is dropped.
#[derive(Debug)]
pub struct Mark(SilentInstances, String);

impl SilentInstances {
    /// Adds an instance.
    pub fn mark(&self, address: &str) -> Mark {
        let mut all = self.write();
        let count = all.entry(address.to_owned()).or_insert_with(|| {
            tracing::warn!(address, "avoiding an instance whose host does not answer");
            0
        });
        *count += 1;
        Mark(self.clone(), address.to_owned())
    }

    /// Whether an instance has a mark.
    pub fn contains(&self, address: &str) -> bool {
        self.read().contains_key(address)
    }

    /// The number of instances.
    pub fn count(&self) -> usize {
        self.read().len()
    }

    fn read(&self) -> RwLockReadGuard<'_, Marks> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Marks> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        let mut all = self.0.write();
        if let Some(others @ 1..) = all.remove(&self.1).map(|count| count - 1) {
            all.insert(std::mem::take(&mut self.1), others);
        } else {
            tracing::info!(address = self.1, "no longer avoiding an instance");
        }
    }
}
