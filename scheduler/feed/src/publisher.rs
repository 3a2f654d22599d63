//! The publisher's side of a table: its current version and its recent changes.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message;

use crate::limits::HISTORY;
use crate::patch::Patch;
use crate::table::{Table, Update, Version};

/// One table for all subscribers that may see the same rows. Each change is computed once.
///
/// The remembered patches are never larger than the table. A clone shares both.
#[derive(Clone, Debug, Default)]
pub struct Publisher {
    table: Table,
    /// Consecutive patches that end at `table`, each with the version that it applies to.
    history: VecDeque<(Version, Arc<Patch>)>,
    history_bytes: usize,
}

impl Publisher {
    /// The current table.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Replaces the table. Returns whether it has changed.
    pub fn publish(&mut self, table: Table) -> bool {
        if table == self.table {
            return false;
        }
        let old = std::mem::replace(&mut self.table, table);
        // A subscriber without a table gets a full copy, so it never sees rows that were removed before it came.
        if !old.bytes().is_empty() {
            let patch = Patch::between(old.bytes(), self.table.bytes());
            self.history_bytes += patch.encoded_len();
            self.history.push_back((old.version(), Arc::new(patch)));
        }
        while (self.history.len() > HISTORY || self.history_bytes > self.table.bytes().len())
            && let Some((_, oldest)) = self.history.pop_front()
        {
            self.history_bytes -= oldest.encoded_len();
        }
        true
    }

    /// The update for a subscriber that holds `held`: no rows if it is current, and a full copy if it is unknown.
    pub fn update(&self, held: Version) -> Update {
        let version = self.table.version();
        let first = match held == version {
            true => Some(self.history.len()),
            false => self.history.iter().rposition(|(base, _)| *base == held),
        };
        let Some(first) = first else {
            return Update::full(&self.table);
        };
        let patches = self.history.range(first..).map(|(_, it)| Patch::clone(it));
        Update {
            base: Some(held),
            version,
            patches: patches.collect(),
        }
    }
}
