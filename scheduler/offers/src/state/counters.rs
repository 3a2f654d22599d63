//! Sequence numbers for ids.

use shoal_api::LaunchIndex;
use shoal_api::operation::Change;
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::model::{Context, Counters};
use crate::state::section::{COUNTERS, VERSION};

/// The low bits of a launch index count launches. The rest hold the incarnation.
const LAUNCH_BITS: u32 = 40;

/// Assigns ascending numbers. The table always has exactly one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdCounters {
    rows: Table<(), Counters>,
}

impl IdCounters {
    pub(super) fn new() -> IdCounters {
        let mut rows = Table::new(COUNTERS);
        rows.insert((), Counters::default());
        IdCounters { rows }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<IdCounters, SnapshotError> {
        let rows = Table::read(COUNTERS, VERSION, snapshot)?;
        if rows.is_empty() {
            return Err(SnapshotError::Missing { section: COUNTERS });
        }
        Ok(IdCounters { rows })
    }

    pub(super) fn table(&self) -> &Table<(), Counters> {
        &self.rows
    }

    pub(super) fn hash_changed(&mut self) {
        self.rows.hash_changed();
    }

    /// The next numbers, without assigning them.
    pub(crate) fn peek(&self) -> &Counters {
        self.rows.get(&()).expect("the counters have a row")
    }

    /// Assigns `count` numbers, and returns the first.
    pub(crate) fn take(
        &mut self,
        count: u64,
        which: impl FnOnce(&mut Counters) -> &mut u64,
    ) -> u64 {
        let first = self.rows.update_often(&(), |counters| {
            let counter = which(counters);
            let next = counter.checked_add(count).expect("64 bits do not run out");
            std::mem::replace(counter, next)
        });
        first.expect("the counters have a row")
    }

    /// The number of the next launch or volume. It includes the incarnation, so it is unique even after a restore.
    pub(crate) fn peek_launch(&self, context: &Context<'_>) -> u64 {
        let number = self.peek().launch;
        assert!(number < 1 << LAUNCH_BITS, "launches ran out of numbers");
        (context.incarnation.0 << LAUNCH_BITS) | number
    }

    pub(crate) fn take_launch(&mut self, context: &Context<'_>) -> LaunchIndex {
        let number = self.peek_launch(context);
        self.take(1, |next| &mut next.launch);
        LaunchIndex(number)
    }

    /// Consumes a launch index if the change creates volumes, so that their numbers are unique even after a restore.
    pub(crate) fn take_for_volumes(&mut self, change: &Change) {
        if let Change::Create(_) = change {
            self.take(1, |next| &mut next.launch);
        }
    }
}
