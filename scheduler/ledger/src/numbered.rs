//! A table whose rows are found by a number in their key.

use std::fmt;
use std::ops::RangeBounds;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::hash::StateHash;
use crate::snapshot::{SectionId, Snapshot, SnapshotError, Writer};
use crate::sorted::Sorted;
use crate::table::{Row, hash_row};

/// A row that contains its own key.
pub trait NumberedRow: Row {
    /// The key, which orders the rows in snapshots and iterators.
    type Key: Ord + Clone + Serialize + DeserializeOwned;

    /// A number that few keys share, and that mostly ascends as rows are added.
    fn number(key: &Self::Key) -> u64;

    /// This row's key. It must not change while the row is in a table.
    fn key(&self) -> &Self::Key;
}

/// A key's number, and 0 unless another row had that slot first. Slots depend on the order of writes, so they are
/// neither stored nor exposed.
type Slot = (u64, u64);

/// Has the hash, snapshot section and order of a [`crate::Table`] with the same rows.
///
/// A lookup compares integers instead of keys, and rows of the same age share chunks. In return, iteration needs one
/// lookup for each row.
///
/// # Invariants
/// - `slots` maps the keys one-to-one onto the entries of `rows`;
/// - `sum` is the sum of the rows' hashes.
#[derive(Clone)]
pub struct NumberedTable<V: NumberedRow> {
    id: SectionId,
    slots: Sorted<V::Key, Slot>,
    rows: Sorted<Slot, (V, StateHash)>,
    collisions: u64,
    sum: StateHash,
    scratch: Vec<u8>,
}

impl<V: NumberedRow> NumberedTable<V> {
    /// An empty table.
    pub fn new(id: SectionId) -> Self {
        NumberedTable {
            id,
            slots: Sorted::new(),
            rows: Sorted::new(),
            collisions: 0,
            sum: StateHash::EMPTY,
            scratch: Vec::new(),
        }
    }

    /// The sum of all rows' hashes.
    pub fn hash(&self) -> StateHash {
        self.sum
    }

    /// Recomputes [`Self::hash`] from the rows.
    pub fn rehash(&self) -> StateHash {
        let mut scratch = Vec::new();
        self.iter().fold(StateHash::EMPTY, |sum, (key, row)| {
            sum.with(hash_row(self.id, key, row, &mut scratch))
        })
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    fn find(&self, key: &V::Key) -> Option<(Slot, &V)> {
        let usual = (V::number(key), 0);
        match self.rows.get(&usual) {
            Some((row, _)) if row.key() == key => Some((usual, row)),
            _ => self.slots.get(key).map(|slot| (*slot, self.row_at(slot))),
        }
    }

    fn row_at(&self, slot: &Slot) -> &V {
        &self.rows.get(slot).expect("each slot has a row").0
    }

    /// The row of a key.
    pub fn get(&self, key: &V::Key) -> Option<&V> {
        self.find(key).map(|(_, row)| row)
    }

    /// Sets the row of a key, and returns the previous one.
    pub fn insert(&mut self, key: V::Key, row: V) -> Option<V> {
        let mut slot = (V::number(&key), 0);
        if self.rows.contains(&slot) {
            self.collisions += 1;
            slot.1 = self.collisions;
        }
        let hash = hash_row(self.id, &key, &row, &mut self.scratch);
        self.sum = self.sum.with(hash);
        self.rows.insert(slot, (row, hash));
        let previous = self.slots.insert(key, slot)?;
        self.vacate(previous)
    }

    /// Changes a row in place. Returns `None` if there is no such key.
    pub fn update<R>(&mut self, key: &V::Key, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let (slot, _) = self.find(key)?;
        let (row, hash) = self.rows.get_mut(&slot)?;
        let result = change(row);
        self.sum = self.sum.without(*hash);
        *hash = hash_row(self.id, key, row, &mut self.scratch);
        self.sum = self.sum.with(*hash);
        Some(result)
    }

    /// Removes a row and returns it.
    pub fn remove(&mut self, key: &V::Key) -> Option<V> {
        let slot = self.slots.remove(key)?;
        self.vacate(slot)
    }

    fn vacate(&mut self, slot: Slot) -> Option<V> {
        let (row, hash) = self.rows.remove(&slot)?;
        self.sum = self.sum.without(hash);
        Some(row)
    }

    /// All rows in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&V::Key, &V)> {
        self.range(..)
    }

    /// All rows without a lookup for each. The order may differ between replicas.
    pub fn unordered(&self) -> impl Iterator<Item = &V> {
        self.rows.iter().map(|(_, (row, _))| row)
    }

    /// The rows whose keys are in the range, in key order.
    pub fn range<R: RangeBounds<V::Key>>(&self, range: R) -> impl Iterator<Item = (&V::Key, &V)> {
        let slots = self.slots.range(range);
        slots.map(|(key, slot)| (key, self.row_at(slot)))
    }

    /// Writes all rows as one section of a snapshot.
    pub fn write(&self, version: u16, writer: &mut Writer) {
        writer.declare(self.id, self.len());
        writer.begin(self.id, version);
        self.iter().for_each(|row| writer.row(&row));
    }

    /// Reads the table from its section.
    ///
    /// # Errors
    /// [`SnapshotError`]: the section is missing or newer, or a row is malformed or out of order.
    pub fn read(
        id: SectionId,
        version: u16,
        snapshot: &mut Snapshot,
    ) -> Result<Self, SnapshotError> {
        if snapshot.version(id).is_none() {
            return Err(SnapshotError::Missing { section: id });
        }
        let (mut table, keeps_rows) = (Self::new(id), snapshot.keeps_rows);
        let mut previous = None;
        for row in snapshot.take::<(V::Key, V)>(id, version)? {
            let (key, row) = row?;
            if previous.replace(key.clone()).is_some_and(|it| it >= key) {
                return Err(SnapshotError::Disordered { section: id });
            }
            if keeps_rows {
                table.insert(key, row);
            } else {
                table.sum = hash_row(id, &key, &row, &mut table.scratch).with(table.sum);
            }
        }
        Ok(table)
    }
}

impl<V: NumberedRow<Key: fmt::Debug> + fmt::Debug> fmt::Debug for NumberedTable<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<V: NumberedRow + PartialEq> PartialEq for NumberedTable<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: NumberedRow + Eq> Eq for NumberedTable<V> {}

#[cfg(test)]
mod tests {
    use shoal_api::Dice;

    use super::*;
    use crate::{ModuleNumber, Table, TableNumber};

    #[derive(Clone, Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Sample(u64, u64);

    impl Row for Sample {}

    impl NumberedRow for Sample {
        type Key = u64;

        fn number(key: &u64) -> u64 {
            key % 60
        }

        fn key(&self) -> &u64 {
            &self.0
        }
    }

    #[test]
    fn it_equals_a_plain_table_when_numbers_collide() {
        let id = SectionId {
            module: ModuleNumber(9),
            table: TableNumber(1),
        };
        let (mut own, mut plain) = (NumberedTable::new(id), Table::new(id));
        let mut dice = Dice::new(3);
        for step in 0..3_000 {
            let key = dice.below(150);
            let row = Sample(key, step);
            let change = |row: &mut Sample| row.1 += 1;
            match dice.below(3) {
                0 => assert_eq!(own.insert(key, row.clone()), plain.insert(key, row)),
                1 => assert_eq!(own.remove(&key), plain.remove(&key)),
                _ => assert_eq!(own.update(&key, change), plain.update(&key, change)),
            }
            assert_eq!(own.get(&key), plain.get(&key));
            assert_eq!((own.len(), own.hash()), (plain.len(), plain.hash()));
            assert!(own.range(key..).eq(plain.range(key..)));
        }
        assert_eq!(own.rehash(), plain.hash());
    }
}
