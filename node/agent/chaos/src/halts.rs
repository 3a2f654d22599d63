//! What one master knows about halts and ended faults ahead of the ledger. It needs no leader.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;

use crate::order::Key;

/// The keys are those of faults in the ledger, which bounds both tables.
#[derive(Debug, Default)]
pub struct Halts(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    halted: BTreeSet<Key>,
    /// The faults that have ended, each with its error if it could not be applied.
    ended: BTreeMap<Key, Option<String>>,
    /// The number of times that all faults were halted.
    all: u64,
}

impl Halts {
    /// Asks the guards of these faults to end them.
    pub fn halt(&self, keys: impl IntoIterator<Item = Key>) {
        self.0.send_modify(|state| state.halted.extend(keys));
    }

    /// Asks every guard that is waiting, including those of faults that this master has not applied yet.
    pub fn halt_waiting(&self) {
        self.0.send_modify(|state| state.all += 1);
    }

    /// Records the end of a fault.
    pub fn end(&self, key: Key, error: Option<String>) {
        self.0.send_modify(|state| {
            state.ended.entry(key).or_insert(error);
        });
    }

    /// Forgets the faults that have left the ledger.
    pub fn retain(&self, is_recorded: impl Fn(&Key) -> bool) {
        self.0.send_if_modified(|state| {
            state.halted.retain(&is_recorded);
            state.ended.retain(|key, _| is_recorded(key));
            false
        });
    }

    /// Whether a halt was requested.
    pub fn is_halted(&self, key: Key) -> bool {
        self.0.borrow().halted.contains(&key)
    }

    /// Whether a fault has ended.
    pub fn has_ended(&self, key: Key) -> bool {
        self.0.borrow().ended.contains_key(&key)
    }

    /// Why a fault could not be applied.
    pub fn error(&self, key: Key) -> Option<String> {
        self.0.borrow().ended.get(&key)?.clone()
    }

    /// Returns once a halt is requested.
    pub async fn halted(&self, key: Key) {
        let before = self.0.borrow().all;
        self.wait(|state| state.halted.contains(&key) || state.all > before)
            .await;
    }

    /// Returns once a fault has ended.
    pub async fn ended(&self, key: Key) {
        self.wait(|state| state.ended.contains_key(&key)).await;
    }

    /// Returns at the next change.
    pub async fn changed(&self) {
        let _open = self.0.subscribe().changed().await;
    }

    async fn wait(&self, is_done: impl Fn(&State) -> bool) {
        let _open = self.0.subscribe().wait_for(is_done).await.map(drop);
    }
}
