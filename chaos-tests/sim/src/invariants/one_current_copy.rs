//! Source: docs/how-to/move-volumes.md. Whichever agent or leader dies during a move, a task finds everything that
//! earlier tasks wrote, and the last copy of that never goes to the trash.
//!
//! The data of a copy is the number of writes that it contains. Two documented cases lose writes: the restore of a
//! snapshot, and the restore of a backup that is older than the last move (docs/how-to/recovery.md).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{Instant, NodeId, Volume};

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "tasks use the one current copy of a volume";

/// What happens to one copy of a volume.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// A task writes to it.
    Write,
    /// The pass with this number reads it.
    Read(u64),
    /// It is replaced by what that pass has read.
    Install(u64),
    /// It is replaced by a snapshot, after its agent was lost.
    Restore,
    /// It goes to the trash.
    Trash,
}

#[derive(Debug, Default)]
pub(super) struct OneCurrentCopy {
    volumes: BTreeMap<Arc<str>, Data>,
    /// The time of the newest ledger.
    time: Instant,
}

#[derive(Debug, Default)]
struct Data {
    writes: u64,
    copies: BTreeMap<(NodeId, u64), u64>,
    passes: BTreeMap<u64, u64>,
    /// The copies that hold a snapshot and have not been used. The restore may still be cancelled.
    restored: BTreeSet<(NodeId, u64)>,
    /// The copies that a snapshot has replaced. A disconnected agent keeps writing to its own.
    abandoned: BTreeSet<(NodeId, u64)>,
    /// The ledger time at which a copy was last created, first used, read or removed.
    changed: Instant,
    /// The copy that was written last.
    used: Option<(NodeId, u64)>,
    /// Whether the masters were restored from a backup that is older than `changed`.
    is_forgotten: bool,
}

impl Data {
    /// Tracks restores of snapshots. Returns false for a write that the operator has given up.
    fn admit(&mut self, copy: (NodeId, u64), access: Access, time: Instant) -> bool {
        if !matches!(access, Access::Write) || self.used.replace(copy) != Some(copy) {
            self.changed = time;
        }
        let was_restored = self.restored.remove(&copy);
        match access {
            Access::Write | Access::Read(_) if was_restored => {
                let current = self.copies.iter().filter(|it| *it.1 == self.writes);
                self.abandoned.extend(current.map(|it| *it.0));
                self.copies.insert(copy, self.writes);
            }
            Access::Write => return !self.abandoned.contains(&copy),
            Access::Restore => _ = self.restored.insert(copy),
            Access::Read(_) | Access::Install(_) | Access::Trash => {}
        }
        self.abandoned.remove(&copy);
        true
    }
}

impl Invariant for OneCurrentCopy {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            self.time = state.charter.time();
        }
        if let Fact::Restored(state) = fact {
            let is_moving = state.services.volumes.transfers.active().next().is_some();
            for data in self.volumes.values_mut() {
                data.is_forgotten |= is_moving || data.changed >= state.charter.time();
            }
        }
        let Fact::Volume(node, Volume { id, created, .. }, access) = fact else {
            return Ok(());
        };
        let data = self.volumes.entry(Arc::clone(id)).or_default();
        if data.is_forgotten || !data.admit((*node, *created), *access, self.time) {
            return Ok(());
        }
        let (writes, copy) = (
            data.writes,
            data.copies.entry((*node, *created)).or_default(),
        );
        match access {
            Access::Write if *copy != writes => {
                return Err(format!(
                    "a task on {node} finds {copy} of the {writes} writes to {id}"
                ));
            }
            Access::Write => (*copy, data.writes) = (writes + 1, writes + 1),
            Access::Read(pass) => _ = data.passes.insert(*pass, *copy),
            Access::Install(pass) => *copy = data.passes.get(pass).copied().unwrap_or(0),
            Access::Restore => *copy = writes,
            Access::Trash => *copy = 0,
        }
        match !data.restored.is_empty() || data.copies.values().any(|it| *it == data.writes) {
            true => Ok(()),
            false => Err(format!("{access:?} on {node} loses the last copy of {id}")),
        }
    }
}
