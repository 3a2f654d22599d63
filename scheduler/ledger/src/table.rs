//! Tables: sorted rows with an incrementally updated hash.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeBounds;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::form::append_hashed;
use crate::hash::StateHash;
use crate::snapshot::{SectionId, Snapshot, SnapshotError, Writer};
use crate::sorted::{Range, Rows, Sorted};

/// Identifies a table within its module, in hashes and snapshots. A number is never reused for
/// another table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableNumber(pub u16);

/// The value of a table's row. It must not contain hash maps or floats, so that equal rows have
/// equal bytes.
pub trait Row: Clone + Serialize + DeserializeOwned {
    /// Appends the row's hash input. A [`crate::Sealed`] part contributes only its digest.
    fn hashed(&self, out: &mut Vec<u8>) {
        append_hashed(self, out);
    }
}

/// A copy-on-write table of sorted rows, with an incrementally updated hash.
///
/// # Invariants
/// - the hash is the sum of the row hashes, each of which covers table, key and value;
/// - `sum` is the sum of the hashes that are cached in the rows;
/// - the key of a row without a cached hash is in `changed`, which may also have other keys and
///   duplicates;
/// - a clone is never changed by writes to another.
pub struct Table<K, V> {
    /// Seeds the hashes of the rows.
    id: SectionId,
    /// The table's section in a snapshot.
    section: SectionId,
    rows: Sorted<K, Hashed<V>>,
    sum: StateHash,
    /// The keys of frequently updated rows, whose hashes are computed lazily.
    changed: Vec<K>,
    scratch: Vec<u8>,
}

struct Hashed<V> {
    value: V,
    /// [`StateHash::EMPTY`] until it is computed.
    hash: StateHash,
}

impl<V: Clone> Clone for Hashed<V> {
    fn clone(&self) -> Hashed<V> {
        Hashed {
            value: self.value.clone(),
            hash: self.hash,
        }
    }
}

impl<K, V> Table<K, V>
where
    K: Ord + Clone + Serialize + DeserializeOwned,
    V: Row,
{
    /// An empty table.
    pub fn new(id: SectionId) -> Table<K, V> {
        Table {
            id,
            section: id,
            rows: Sorted::new(),
            sum: StateHash::EMPTY,
            changed: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Moves the table to another snapshot section. The hashes of its rows stay the same.
    #[must_use]
    pub fn stored_in(self, section: SectionId) -> Table<K, V> {
        Table { section, ..self }
    }

    /// The sum of all row hashes. It computes the pending ones, which [`Table::hash_changed`] would
    /// cache.
    pub fn hash(&self) -> StateHash {
        let changed: BTreeSet<&K> = self.changed.iter().collect();
        let mut scratch = Vec::new();
        changed.into_iter().fold(self.sum, |sum, key| {
            let row = self.rows.get(key);
            match row.filter(|row| row.hash == StateHash::EMPTY) {
                Some(row) => sum.with(hash_row(self.id, key, &row.value, &mut scratch)),
                None => sum,
            }
        })
    }

    /// Computes and caches the hashes that [`Table::update_often`] has deferred.
    pub fn hash_changed(&mut self) {
        while let Some(key) = self.changed.pop() {
            let Some(row) = self.rows.get_mut(&key) else {
                continue;
            };
            if row.hash == StateHash::EMPTY {
                row.hash = hash_row(self.id, &key, &row.value, &mut self.scratch);
                self.sum = self.sum.with(row.hash);
            }
        }
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.rows.get(key).map(|row| &row.value)
    }

    /// Whether there is such a key.
    pub fn contains(&self, key: &K) -> bool {
        self.rows.contains(key)
    }

    /// The keys whose rows may differ from those of an earlier clone, including removed ones. A key can occur twice.
    pub fn written_since<'a>(&'a self, earlier: &'a Table<K, V>) -> impl Iterator<Item = &'a K> {
        let (new, old) = (&self.rows, &earlier.rows);
        new.unshared(old).chain(old.unshared(new))
    }

    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let hash = self.hash_of(&key, &value);
        self.sum = self.sum.with(hash);
        let before = self.rows.insert(key, Hashed { value, hash })?;
        self.sum = self.sum.without(before.hash);
        Some(before.value)
    }

    /// Changes a value in place; `None` if there is no such key.
    pub fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let row = self.rows.get_mut(key)?;
        let result = change(&mut row.value);
        if row.hash != StateHash::EMPTY {
            let hash = hash_row(self.id, key, &row.value, &mut self.scratch);
            self.sum = self.sum.without(row.hash).with(hash);
            row.hash = hash;
        }
        Some(result)
    }

    /// Like [`Table::update`], for a row that many commands of an entry change, such as a counter.
    /// Its hash is computed once, by [`Table::hash_changed`].
    pub fn update_often<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let row = self.rows.get_mut(key)?;
        if row.hash != StateHash::EMPTY {
            self.sum = self.sum.without(row.hash);
            row.hash = StateHash::EMPTY;
            self.changed.push(key.clone());
        }
        Some(change(&mut row.value))
    }

    /// Removes a row, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let row = self.rows.remove(key)?;
        self.sum = self.sum.without(row.hash);
        Some(row.value)
    }

    /// Removes the rows whose keys are in the range, and returns their number.
    pub fn remove_range(&mut self, range: &std::ops::Range<K>) -> usize {
        let (before, sum) = (self.rows.len(), &mut self.sum);
        self.rows
            .remove_range(range, |row| *sum = sum.without(row.hash));
        before - self.rows.len()
    }

    /// All rows in order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(self.rows.iter())
    }

    /// The rows whose keys are in the range, in order.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> TableRange<'_, K, V, R> {
        TableRange(self.rows.range(range))
    }

    /// The row of the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The row of the highest key.
    pub fn last(&self) -> Option<(&K, &V)> {
        self.rows.last().map(|(key, row)| (key, &row.value))
    }

    /// Writes all rows as one section of a snapshot.
    pub fn write(&self, version: u16, writer: &mut Writer) {
        writer.declare(self.section, self.len());
        writer.begin(self.section, version);
        for (key, value) in self.iter() {
            writer.row(&(key, value));
        }
    }

    /// Writes the section only if the table has rows.
    ///
    /// Every table added after level 1 is written this way: an older release refuses a snapshot with a
    /// section that it does not know, even an empty one.
    pub fn write_unless_empty(&self, version: u16, writer: &mut Writer) {
        match self.is_empty() {
            true => writer.declare(self.section, 0),
            false => self.write(version, writer),
        }
    }

    /// Reads what [`Table::write_unless_empty`] wrote: a missing section is an empty table.
    ///
    /// # Errors
    /// [`SnapshotError`]: the section is newer, or a row is malformed or out of order.
    pub fn read_or_empty(
        id: SectionId,
        version: u16,
        snapshot: &mut Snapshot,
    ) -> Result<Table<K, V>, SnapshotError> {
        Table::new(id).filled(version, snapshot)
    }

    /// Fills an empty table from its section, if the snapshot has one.
    ///
    /// # Errors
    /// [`SnapshotError`]: the section is newer, or a row is malformed or out of order.
    pub fn filled(
        mut self,
        version: u16,
        snapshot: &mut Snapshot,
    ) -> Result<Table<K, V>, SnapshotError> {
        let section = self.section;
        if snapshot.version(section).is_none() {
            return Ok(self);
        }
        let keeps_rows = snapshot.keeps_rows || size_of::<K>() == 0;
        let mut dropped: Option<K> = None;
        for row in snapshot.take::<(K, V)>(section, version)? {
            let (key, value) = row?;
            let previous = dropped.as_ref().or(self.last().map(|(key, _)| key));
            if previous.is_some_and(|previous| *previous >= key) {
                return Err(SnapshotError::Disordered { section });
            }
            if keeps_rows {
                self.insert(key, value);
            } else {
                self.sum = self.hash_of(&key, &value).with(self.sum);
                dropped = Some(key);
            }
        }
        Ok(self)
    }

    /// Reads a table back from its section, which this version must know.
    ///
    /// # Errors
    /// [`SnapshotError`]: the section is missing, newer, or a row is malformed or out of order.
    pub fn read(
        id: SectionId,
        version: u16,
        snapshot: &mut Snapshot,
    ) -> Result<Table<K, V>, SnapshotError> {
        match snapshot.version(id) {
            Some(_) => Table::new(id).filled(version, snapshot),
            None => Err(SnapshotError::Missing { section: id }),
        }
    }

    /// Recomputes the hash from all rows. It differs from [`Table::hash`] only if a row was changed
    /// without the table's knowledge.
    pub fn rehash(&self) -> StateHash {
        let mut scratch = Vec::new();
        self.iter().fold(StateHash::EMPTY, |sum, (key, value)| {
            sum.with(hash_row(self.id, key, value, &mut scratch))
        })
    }

    fn hash_of(&mut self, key: &K, value: &V) -> StateHash {
        hash_row(self.id, key, value, &mut self.scratch)
    }
}

fn hash_row<K: Serialize, V: Row>(
    id: SectionId,
    key: &K,
    value: &V,
    scratch: &mut Vec<u8>,
) -> StateHash {
    scratch.clear();
    append_hashed(key, scratch);
    value.hashed(scratch);
    StateHash::of_row(id.seed(), scratch)
}

/// All rows of a [`Table`].
pub struct Iter<'a, K, V>(Rows<'a, K, Hashed<V>>);

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        self.0.next().map(|(key, row)| (key, &row.value))
    }
}

/// The rows of a [`Table`] within a range of keys.
pub struct TableRange<'a, K, V, R>(Range<'a, K, Hashed<V>, R>);

impl<'a, K: Ord, V, R: RangeBounds<K>> Iterator for TableRange<'a, K, V, R> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        self.0.next().map(|(key, row)| (key, &row.value))
    }
}

impl<K, V> fmt::Debug for Iter<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Iter")
    }
}

impl<K, V, R> fmt::Debug for TableRange<'_, K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TableRange")
    }
}

impl<K: Clone, V> Clone for Table<K, V> {
    fn clone(&self) -> Table<K, V> {
        Table {
            id: self.id,
            section: self.section,
            rows: self.rows.clone(),
            sum: self.sum,
            changed: self.changed.clone(),
            scratch: Vec::new(),
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows.iter().map(|(key, row)| (key, &row.value));
        f.debug_map().entries(rows).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Table<K, V>) -> bool {
        let rows = |table: &'_ Table<K, V>| table.rows.len();
        rows(self) == rows(other)
            && self
                .rows
                .iter()
                .zip(other.rows.iter())
                .all(|(a, b)| a.0 == b.0 && a.1.value == b.1.value)
    }
}

impl<K: Eq, V: Eq> Eq for Table<K, V> {}

#[cfg(test)]
mod tests {
    use shoal_api::Prng;

    use super::*;
    use crate::entry::ModuleNumber;

    impl Row for String {}

    const ID: SectionId = SectionId {
        module: ModuleNumber(9),
        table: TableNumber(1),
    };

    #[test]
    fn the_hash_follows_every_change_and_forgets_the_way() {
        let mut rng = Prng::new(3);
        let mut table: Table<u64, String> = Table::new(ID);
        let mut hashes = Vec::new();
        for step in 0..2_000 {
            let key = rng.below(100);
            // A few keys are written often, so that operations frequently hit rows without a cached
            // hash.
            let often = key % 4;
            match rng.below(8) {
                0 | 1 => drop(table.insert(key, format!("{step}"))),
                2 => drop(table.remove(&key)),
                3 => drop(table.update(&key, |value| value.push('!'))),
                4 => drop(table.insert(often, format!("{step}"))),
                5 => table.hash_changed(),
                6 => {
                    let range = key..key + rng.below(5);
                    let there = table.range(range.clone()).count();
                    assert_eq!(table.remove_range(&range), there);
                }
                7.. => drop(table.update_often(&often, |value| value.push('?'))),
            }
            if rng.below(3) == 0 {
                table.remove(&often);
            }
            let image = table.clone();
            assert_eq!(table.hash(), table.rehash(), "step {step}");
            assert_eq!(image.hash(), table.hash(), "step {step}");
            hashes.push(table.hash());
        }
        let mut again: Table<u64, String> = Table::new(ID);
        for (key, value) in table.iter().collect::<Vec<_>>().into_iter().rev() {
            again.insert(*key, value.clone());
        }
        assert_eq!(again.hash(), table.hash());
        assert_eq!(again, table);
        for (key, _) in table.clone().iter() {
            table.remove(key);
        }
        assert_eq!(table.hash(), StateHash::EMPTY);
    }

    #[test]
    fn a_row_that_is_changed_often_is_hashed_once() {
        use std::cell::Cell;

        thread_local!(static HASHED: Cell<u32> = const { Cell::new(0) });

        #[derive(Clone, Serialize, serde::Deserialize)]
        struct Counted(u64);

        impl Row for Counted {
            fn hashed(&self, out: &mut Vec<u8>) {
                HASHED.set(HASHED.get() + 1);
                append_hashed(&self.0, out);
            }
        }

        let mut table = Table::new(ID);
        for key in 0..10_u64 {
            table.insert(key, Counted(0));
        }
        for _ in 0..100 {
            for key in 0..10 {
                table.update_often(&key, |row| row.0 += 1);
            }
        }
        assert_eq!(HASHED.get(), 10);
        table.hash_changed();
        assert_eq!(HASHED.get(), 20);
        let hash = table.hash();
        assert_eq!(HASHED.get(), 20);
        assert_eq!(hash, table.rehash());
    }

    #[test]
    fn equal_rows_of_two_tables_differ_in_hash() {
        let other = SectionId {
            table: TableNumber(2),
            ..ID
        };
        let (mut a, mut b) = (Table::new(ID), Table::new(other));
        a.insert(1_u64, "x".to_owned());
        b.insert(1_u64, "x".to_owned());
        assert_ne!(a.hash(), b.hash());
    }

    #[test]
    #[should_panic(expected = "two tables share section 9/1")]
    fn two_tables_with_one_number_fail_even_while_they_are_empty() {
        let mut writer = Writer::new();
        Table::<u64, String>::new(ID).write_unless_empty(1, &mut writer);
        Table::<String, String>::new(ID).write_unless_empty(1, &mut writer);
    }

    #[test]
    fn discarded_rows_are_decoded_and_hashed() {
        let mut table: Table<u64, String> = Table::new(ID);
        (0..100).for_each(|key| drop(table.insert(key, "row".to_owned())));
        let mut writer = Writer::new();
        table.write(1, &mut writer);
        let chunks = writer.finish(table.hash());
        let open = || Snapshot::open(&chunks).unwrap().discarding_rows();

        let read = Table::<u64, String>::read(ID, 1, &mut open()).unwrap();
        assert_eq!((read.len(), read.hash()), (0, table.hash()));
        let other_type = Table::<String, String>::read(ID, 1, &mut open());
        assert!(other_type.is_err());
    }
}
