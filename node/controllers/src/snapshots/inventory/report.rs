//! The messages of a `Purpose::Inventory` connection. The master speaks first, and the two ends then take turns.

use std::collections::BTreeMap;

use prost::Message;
use shoal_builtin::services::FoundVolume;

use crate::limits::{INVENTORY_BYTES, INVENTORY_NOTICE_BYTES, INVENTORY_SNAPSHOTS};

/// A master's request for the next report. It confirms the previous one.
#[derive(Clone, PartialEq, Message)]
pub struct Prompt {
    /// Whether the agent must report although nothing has changed.
    #[prost(bool, tag = "1")]
    pub is_urgent: bool,
    /// The ids of deleted snapshots that the agent still holds.
    #[prost(string, repeated, tag = "2")]
    pub delete: Vec<String>,
    /// Whether the cluster is below level 4. Another prompt follows when the level has risen.
    #[prost(bool, tag = "3")]
    pub is_deferred: bool,
    /// Whether the next report must list the agent's volumes, because the cluster was restored.
    #[prost(bool, tag = "10")]
    pub wants_volumes: bool,
}

/// What an agent stores, or the difference from its previous report on the same connection.
#[derive(Clone, PartialEq, Message)]
pub struct Inventory {
    /// By id.
    #[prost(btree_map = "string, message", tag = "1")]
    pub snapshots: BTreeMap<String, HeldSnapshot>,
    /// In a difference, the ids of the snapshots that are gone.
    #[prost(string, repeated, tag = "2")]
    pub removed: Vec<String>,
    /// Absent in a difference if they are unchanged.
    #[prost(message, optional, tag = "3")]
    pub notices: Option<Notices>,
    /// The agent's volumes, only in the answer to [`Prompt::wants_volumes`].
    #[prost(message, repeated, tag = "10")]
    pub volumes: Vec<FoundVolume>,
}

/// A snapshot as its holder describes it.
#[derive(Clone, PartialEq, Message)]
pub struct HeldSnapshot {
    /// The service or named volume of the first label.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `SUBJECT:PATH` for each volume.
    #[prost(string, repeated, tag = "2")]
    pub labels: Vec<String>,
    /// The origin of each volume. Empty if they are unknown.
    #[prost(uint64, repeated, tag = "3")]
    pub origins: Vec<u64>,
    /// The three numbers of its generation's rank.
    #[prost(uint64, repeated, tag = "4")]
    pub generation: Vec<u64>,
    /// Its position within the generation.
    #[prost(uint64, tag = "5")]
    pub serial: u64,
    /// In seconds since 1970.
    #[prost(uint64, tag = "6")]
    pub taken: u64,
    /// The size of its files without holes.
    #[prost(uint64, tag = "7")]
    pub size_bytes: u64,
    /// How long tasks were frozen.
    #[prost(uint64, tag = "8")]
    pub frozen_ms: u64,
}

/// What `shoal status` reports about an agent's volumes.
#[derive(Clone, PartialEq, Message)]
pub struct Notices {
    /// The service or named volume of each trash entry with diverged data, by the entry's id.
    #[prost(btree_map = "string, string", tag = "1")]
    pub diverged: BTreeMap<String, String>,
    /// Why the latest snapshot of a site's schedule failed, by series.
    #[prost(btree_map = "string, string", tag = "2")]
    pub failures: BTreeMap<String, String>,
    /// The trash's limit on entries, while it is nearly reached. A count would cost a commit for each entry.
    #[prost(uint64, optional, tag = "3")]
    pub trash_limit: Option<u64>,
}

impl Inventory {
    /// The difference that turns `previous` into it.
    pub fn since(&self, previous: &Inventory) -> Inventory {
        let mut snapshots = self.snapshots.clone();
        snapshots.retain(|id, _| !previous.snapshots.contains_key(id));
        let ids = previous.snapshots.keys();
        Inventory {
            snapshots,
            removed: ids
                .filter(|id| !self.snapshots.contains_key(*id))
                .cloned()
                .collect(),
            notices: self
                .notices
                .clone()
                .filter(|_| self.notices != previous.notices),
            volumes: Vec::new(),
        }
    }

    /// Applies an agent's difference. Notices beyond their limit are dropped.
    ///
    /// # Errors
    /// The result is malformed or too large, and must not be used.
    pub fn apply(&mut self, difference: Inventory) -> Result<(), &'static str> {
        for id in &difference.removed {
            self.snapshots.remove(id);
        }
        self.snapshots.extend(difference.snapshots);
        if let Some(Notices {
            mut diverged,
            failures,
            trash_limit,
        }) = difference.notices
        {
            diverged.retain(|id, _| is_id(id));
            self.notices = Some(Notices {
                diverged: bounded(diverged),
                failures: bounded(failures),
                trash_limit,
            });
        }
        if self.snapshots.len() > INVENTORY_SNAPSHOTS || self.encoded_len() > INVENTORY_BYTES {
            return Err("the agent holds too many snapshots; delete some");
        }
        match self.snapshots.keys().all(|id| is_id(id)) {
            true => Ok(()),
            false => Err("the id of a snapshot is malformed"),
        }
    }
}

fn bounded(mut notices: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut bytes = 0;
    notices.retain(|key, text| {
        *text = text.replace(char::is_control, " ");
        bytes += key.len() + text.len();
        bytes <= INVENTORY_NOTICE_BYTES
    });
    notices
}

fn is_id(id: &str) -> bool {
    id.len() == 12 && id.bytes().all(|it| it.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holding(ids: std::ops::Range<usize>) -> Inventory {
        Inventory {
            snapshots: ids
                .map(|it| (format!("{it:012x}"), HeldSnapshot::default()))
                .collect(),
            ..Inventory::default()
        }
    }

    #[test]
    fn a_difference_has_only_the_changes() {
        let (mut known, next) = (holding(0..100), holding(1..101));
        let difference = next.since(&known);
        assert!(difference.encoded_len() < 50);
        known.apply(difference).unwrap();
        assert_eq!(known, next);
    }

    #[test]
    fn differences_cannot_add_up_beyond_the_limit() {
        let mut known = Inventory::default();
        known.apply(holding(1..INVENTORY_SNAPSHOTS + 1)).unwrap();
        assert!(known.apply(holding(0..1)).is_err());
    }
}
