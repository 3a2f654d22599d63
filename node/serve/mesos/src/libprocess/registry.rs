//! A bounded index of the sessions that running tasks own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use metrics::Gauge;
use shoal_host::telemetry::metrics::{catalogue, gauge};

use crate::libprocess::pid::Peer;

/// Sessions by peer. An entry disappears with the last reference to its session, so a cancelled task leaves nothing.
#[derive(Debug)]
pub(crate) struct Registry<T> {
    entries: Mutex<BTreeMap<Peer, Weak<T>>>,
    limit: usize,
}

impl<T> Registry<T> {
    pub(crate) fn new(limit: usize) -> Registry<T> {
        let entries = Mutex::default();
        Registry { entries, limit }
    }

    pub(crate) fn get(&self, peer: &Peer) -> Option<Arc<T>> {
        lock(&self.entries).get(peer)?.upgrade()
    }

    /// Adds or replaces a peer's session. `None` if the registry is full.
    pub(crate) fn insert(&self, peer: &Peer, make: impl FnOnce() -> T) -> Option<Arc<T>> {
        let mut entries = lock(&self.entries);
        entries.retain(|_, session| session.strong_count() > 0);
        if entries.len() >= self.limit && !entries.contains_key(peer) {
            return None;
        }
        let session = Arc::new(make());
        entries.insert(peer.clone(), Arc::downgrade(&session));
        Some(session)
    }

    /// The number of sessions that `selects` accepts.
    pub(crate) fn count(&self, selects: impl Fn(&T) -> bool) -> usize {
        let entries = lock(&self.entries);
        let live = entries.values().filter_map(Weak::upgrade);
        live.filter(|session| selects(session)).count()
    }
}

/// Counts a connected driver while it lives.
#[derive(Debug)]
pub(crate) struct Counted(Gauge);

impl Counted {
    pub(crate) fn new() -> Counted {
        let drivers = gauge(&catalogue::LIBPROCESS_DRIVERS, &[]);
        drivers.increment(1.0);
        Counted(drivers)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// Locks a mutex whose holders cannot leave it inconsistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::libprocess::pid::Pid;

    #[test]
    fn a_full_registry_has_room_again_when_a_session_ends() {
        let peer = |name: &str| Peer {
            source: [127, 0, 0, 1].into(),
            pid: Pid::parse(&format!("{name}@127.0.0.1:1")).unwrap(),
        };
        let registry = Registry::new(1);
        let _first = registry.insert(&peer("a"), || 1).unwrap();
        assert_eq!(registry.insert(&peer("b"), || 2), None);
        let replacement = registry.insert(&peer("a"), || 3).unwrap();
        assert_eq!(registry.get(&peer("a")).as_deref(), Some(&3));
        drop(replacement);
        assert_eq!(registry.get(&peer("a")), None);
        assert!(registry.insert(&peer("b"), || 4).is_some());
    }
}
