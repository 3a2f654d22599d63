//! A copy-on-write sorted map, on which every table and index is built.
//!
//! It has no hash and no table number; [`crate::Table`] adds those.

use std::cmp::Ordering;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering as Memory};

use crate::limits::{CHUNKS_PER_BRANCH, ROWS_PER_CHUNK};

/// A sorted map whose clones share all chunks. A write copies only the chunk that it touches.
///
/// It is used directly for data that is derived from tables (indices, sums). Such data is neither
/// hashed nor in snapshots, and is rebuilt on restore.
///
/// The tree has three levels: branches, chunks and rows. `clone` copies one pointer. The first
/// write after it copies the list of branches, and each write copies the branch and the chunk that
/// it touches, if they are still shared.
///
/// # Invariants
/// - keys strictly ascend within and across chunks;
/// - no branch and no chunk is empty, none is larger than [`CHUNKS_PER_BRANCH`] and
///   [`ROWS_PER_CHUNK`]; `first` is the key of the first row below it.
pub struct Sorted<K, V> {
    branches: Arc<Vec<Branch<K, V>>>,
    len: usize,
    near: Hint,
}

/// A branch or a chunk: its children, and its first key.
struct Part<K, T> {
    first: K,
    below: Arc<Vec<T>>,
}

type Chunk<K, V> = Part<K, (K, V)>;
type Branch<K, V> = Part<K, Chunk<K, V>>;

impl<K: Clone, T> Part<K, T> {
    fn new(first: K, below: Vec<T>) -> Part<K, T> {
        Part {
            first,
            below: Arc::new(below),
        }
    }
}

impl<K: Clone, T> Clone for Part<K, T> {
    fn clone(&self) -> Part<K, T> {
        Part {
            first: self.first.clone(),
            below: Arc::clone(&self.below),
        }
    }
}

/// Where a row is, or where it would be.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    branch: usize,
    chunk: usize,
    row: usize,
}

/// The position of the last search. Results never depend on it, so it may hold any value, and many
/// threads may search one snapshot view.
struct Hint(AtomicU64);

impl Default for Hint {
    /// An invalid position. An append-only map is then searched at its end, not at its start.
    fn default() -> Hint {
        Hint(AtomicU64::new(u64::MAX))
    }
}

impl Hint {
    fn get(&self) -> Place {
        let bits = self.0.load(Memory::Relaxed);
        Place {
            branch: (bits >> 32) as usize,
            chunk: (bits >> 16 & 0xffff) as usize,
            row: (bits & 0xffff) as usize,
        }
    }

    fn set(&self, place: Place) {
        let bits = (place.branch as u64) << 32 | (place.chunk as u64) << 16 | place.row as u64;
        self.0.store(bits, Memory::Relaxed);
    }
}

const _: () = assert!(CHUNKS_PER_BRANCH < 1 << 16 && ROWS_PER_CHUNK < 1 << 16);

impl<K, V> Clone for Sorted<K, V> {
    fn clone(&self) -> Sorted<K, V> {
        Sorted {
            branches: Arc::clone(&self.branches),
            len: self.len,
            near: Hint::default(),
        }
    }
}

impl<K, V> Default for Sorted<K, V> {
    fn default() -> Sorted<K, V> {
        Sorted {
            branches: Arc::new(Vec::new()),
            len: 0,
            near: Hint::default(),
        }
    }
}

impl<K, V> Sorted<K, V> {
    /// An empty map.
    pub fn new() -> Sorted<K, V> {
        Sorted::default()
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All rows in order.
    pub fn iter(&self) -> Rows<'_, K, V> {
        let start = Place {
            branch: 0,
            chunk: 0,
            row: 0,
        };
        self.rows_from(start)
    }

    fn rows_from(&self, place: Place) -> Rows<'_, K, V> {
        let (mut branches, mut chunks, mut rows) = ([].iter(), [].iter(), [].iter());
        if let Some(branch) = self.branches.get(place.branch) {
            branches = self.branches[place.branch + 1..].iter();
            chunks = branch.below[place.chunk + 1..].iter();
            rows = branch.below[place.chunk].below[place.row..].iter();
        }
        Rows {
            branches,
            chunks,
            rows,
        }
    }

    /// The row of the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The row of the highest key.
    pub fn last(&self) -> Option<(&K, &V)> {
        let (key, value) = self.branches.last()?.below.last()?.below.last()?;
        Some((key, value))
    }
}

impl<K: Ord + Clone, V: Clone> Sorted<K, V> {
    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        let (place, found) = self.find(key);
        found.then(|| &self.branches[place.branch].below[place.chunk].below[place.row].1)
    }

    /// The keys of the chunks that `other` does not share, which include every row that was written since one map was
    /// cloned from the other. It skips shared branches, so the work follows the number of writes.
    pub fn unshared<'a>(&'a self, other: &'a Sorted<K, V>) -> impl Iterator<Item = &'a K> {
        let branch_of = |key: &K| {
            let after = other.branches.partition_point(|it| it.first <= *key);
            other.branches.get(after.checked_sub(1)?)
        };
        let branches = self.branches.iter().filter(move |own| {
            branch_of(&own.first).is_none_or(|it| !Arc::ptr_eq(&it.below, &own.below))
        });
        let chunks = branches.flat_map(|it| it.below.iter()).filter(move |own| {
            let mut theirs = branch_of(&own.first).into_iter().flat_map(|it| &*it.below);
            !theirs.any(|it| Arc::ptr_eq(&it.below, &own.below))
        });
        chunks.flat_map(|it| it.below.iter().map(|(key, _)| key))
    }

    /// Whether there is such a key.
    pub fn contains(&self, key: &K) -> bool {
        self.find(key).1
    }

    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if self.branches.is_empty() {
            let chunk = Chunk::new(key.clone(), vec![(key.clone(), value)]);
            self.branches = Arc::new(vec![Branch::new(key, vec![chunk])]);
            self.len = 1;
            return None;
        }
        // Most keys that are inserted ascend.
        let (place, found) = match self.end_before(&key) {
            Some(place) => (place, false),
            None => self.find(&key),
        };
        let branches = Arc::make_mut(&mut self.branches);
        let branch = &mut branches[place.branch];
        let chunks = Arc::make_mut(&mut branch.below);
        let last = place.chunk + 1 == chunks.len();
        let chunk = &mut chunks[place.chunk];
        if found {
            let rows = Arc::make_mut(&mut chunk.below);
            return Some(std::mem::replace(&mut rows[place.row].1, value));
        }
        self.len += 1;
        if place.row == 0 {
            chunk.first = key.clone();
            if place.chunk == 0 {
                branch.first = key.clone();
            }
        }
        if chunk.below.len() < ROWS_PER_CHUNK {
            let rows = Arc::make_mut(&mut chunk.below);
            make_room(rows, ROWS_PER_CHUNK);
            rows.insert(place.row, (key, value));
            return None;
        }
        // Ascending keys start a new chunk instead of splitting, which leaves chunks full.
        let upper = if place.row == ROWS_PER_CHUNK && last {
            let mut upper = Vec::with_capacity(ROWS_PER_CHUNK);
            upper.push((key, value));
            upper
        } else {
            split_rows(Arc::make_mut(&mut chunk.below), place.row, (key, value))
        };
        make_room(chunks, CHUNKS_PER_BRANCH + 1);
        chunks.insert(place.chunk + 1, Chunk::new(upper[0].0.clone(), upper));
        if chunks.len() > CHUNKS_PER_BRANCH {
            split_branch(branches, place.branch);
        }
        None
    }

    /// The value of a key, to be changed in place.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (place, found) = self.find(key);
        if !found {
            return None;
        }
        let branch = &mut Arc::make_mut(&mut self.branches)[place.branch];
        let chunk = &mut Arc::make_mut(&mut branch.below)[place.chunk];
        Some(&mut Arc::make_mut(&mut chunk.below)[place.row].1)
    }

    /// Removes a row, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (place, found) = self.find(key);
        if !found {
            return None;
        }
        self.len -= 1;
        let branches = Arc::make_mut(&mut self.branches);
        let chunks = Arc::make_mut(&mut branches[place.branch].below);
        let rows = Arc::make_mut(&mut chunks[place.chunk].below);
        let (_, value) = rows.remove(place.row);
        mend_chunk(chunks, place);
        mend_branch(branches, place);
        Some(value)
    }

    /// Removes the rows whose keys are in the range, and calls `show` with each value first. It
    /// drops whole chunks where possible.
    pub fn remove_range(&mut self, range: &std::ops::Range<K>, mut show: impl FnMut(&V)) {
        while let Some((place, count)) = self.first_in(range) {
            self.len -= count;
            let branches = Arc::make_mut(&mut self.branches);
            let chunks = Arc::make_mut(&mut branches[place.branch].below);
            let rows = &mut chunks[place.chunk].below;
            let going = place.row..place.row + count;
            for (_, value) in &rows[going.clone()] {
                show(value);
            }
            if count == rows.len() {
                chunks.remove(place.chunk);
            } else {
                Arc::make_mut(rows).drain(going);
                mend_chunk(chunks, place);
            }
            mend_branch(branches, place);
        }
    }

    /// The position of the first row in a range, and the number of the range's rows in that chunk,
    /// which is at least one.
    fn first_in(&self, range: &std::ops::Range<K>) -> Option<(Place, usize)> {
        let (mut place, _) = self.find(&range.start);
        let chunks = &self.branches.get(place.branch)?.below;
        if place.row == chunks[place.chunk].below.len() {
            // The next key, if there is one, begins the next chunk.
            place.row = 0;
            place.chunk += 1;
            if place.chunk == chunks.len() {
                place.chunk = 0;
                place.branch += 1;
            }
        }
        let rows = &self.branches.get(place.branch)?.below[place.chunk].below[place.row..];
        let inside = rows.iter().take_while(|(key, _)| *key < range.end);
        let count = inside.count();
        (count > 0).then_some((place, count))
    }

    /// The rows whose keys are in the range, in order.
    pub fn range<'a, R: RangeBounds<K>>(&'a self, range: R) -> Range<'a, K, V, R> {
        let rows = match range.start_bound() {
            Bound::Unbounded => self.iter(),
            Bound::Included(key) => self.rows_from(self.find(key).0),
            Bound::Excluded(key) => {
                let (mut place, found) = self.find(key);
                place.row += usize::from(found);
                self.rows_from(place)
            }
        };
        Range {
            rows,
            range,
            ended: false,
        }
    }

    /// Where the key is, or where it would be inserted: in the only chunk that can hold it.
    fn find(&self, key: &K) -> (Place, bool) {
        let near = self.near.get();
        if let Some((place, found)) = self.beside(near, key) {
            if place.row != near.row {
                self.near.set(place);
            }
            return (place, found);
        }
        // Appended keys need no hint, so it stays unchanged.
        if let Some(place) = self.end_before(key) {
            return (place, false);
        }
        let mut place = Place {
            branch: part_of(&self.branches, key),
            chunk: 0,
            row: 0,
        };
        let Some(branch) = self.branches.get(place.branch) else {
            return (place, false);
        };
        place.chunk = part_of(&branch.below, key);
        let rows = &branch.below[place.chunk].below;
        let found = rows.binary_search_by(|row| row.0.cmp(key));
        place.row = found.unwrap_or_else(|row| row);
        self.near.set(place);
        (place, found.is_ok())
    }
}

impl<K: Ord, V> Sorted<K, V> {
    /// The end of the last chunk, if the key is greater than all others. Most ledger keys ascend,
    /// so this saves the search.
    fn end_before(&self, key: &K) -> Option<Place> {
        let chunks = &self.branches.last()?.below;
        let rows = &chunks.last()?.below;
        let (last, _) = rows.last()?;
        (last.cmp(key) == Ordering::Less).then_some(Place {
            branch: self.branches.len() - 1,
            chunk: chunks.len() - 1,
            row: rows.len(),
        })
    }

    /// The result of [`Sorted::find`], if it is at or next to `near`. A write usually follows a
    /// read of the same row, and consecutive writes are usually adjacent.
    fn beside(&self, near: Place, key: &K) -> Option<(Place, bool)> {
        let chunks = &self.branches.get(near.branch)?.below;
        let rows = &chunks.get(near.chunk)?.below;
        let at = |row, found| Some((Place { row, ..near }, found));
        let here = near.row.min(rows.len() - 1);
        match rows[here].0.cmp(key) {
            Ordering::Equal => at(here, true),
            Ordering::Less => {
                let row = here + 1;
                let next = match rows.get(row) {
                    Some((next, _)) => next,
                    None => &chunks.get(near.chunk + 1)?.first,
                };
                match next.cmp(key) {
                    Ordering::Greater => at(row, false),
                    Ordering::Equal if row < rows.len() => at(row, true),
                    Ordering::Equal | Ordering::Less => None,
                }
            }
            Ordering::Greater => {
                let row = here.checked_sub(1)?;
                match rows[row].0.cmp(key) {
                    Ordering::Less => at(here, false),
                    Ordering::Equal => at(row, true),
                    Ordering::Greater => None,
                }
            }
        }
    }
}

/// The last part that does not begin after the key, else the first.
fn part_of<K: Ord, T>(parts: &[Part<K, T>], key: &K) -> usize {
    // The first part is the default, so its key needs no comparison.
    let later = parts.get(1..).unwrap_or_default();
    later.partition_point(|part| part.first.cmp(key) != Ordering::Greater)
}

/// Reserves room for one more element in a list of at most `bound`. Most lists rarely grow, and the
/// default doubling would waste memory and exceed the bound.
fn make_room<T>(list: &mut Vec<T>, bound: usize) {
    if list.len() == list.capacity() {
        let step = list.len().max(4).min(bound / 4);
        list.reserve_exact(step.min(bound - list.len()));
    }
}

/// Inserts a row into a full chunk, and returns the upper half of its rows. Only the half with the
/// new row keeps spare capacity, because consecutive writes are usually adjacent.
fn split_rows<T>(rows: &mut Vec<T>, at: usize, row: T) -> Vec<T> {
    let half = rows.len() / 2;
    if at <= half {
        let upper = rows.split_off(half);
        rows.insert(at, row);
        return upper;
    }
    let lower = rows.drain(..half).collect();
    let mut upper = std::mem::replace(rows, lower);
    upper.insert(at - half, row);
    upper
}

/// Splits a branch that has grown too large; the last one is left full, for ascending keys.
fn split_branch<K: Clone, V>(branches: &mut Vec<Branch<K, V>>, at: usize) {
    let last = at + 1 == branches.len();
    let chunks = Arc::get_mut(&mut branches[at].below).expect("it was just written to");
    let half = if last {
        CHUNKS_PER_BRANCH
    } else {
        chunks.len() / 2
    };
    let upper = chunks.split_off(half);
    chunks.shrink_to_fit();
    let first = upper[0].first.clone();
    branches.insert(at + 1, Branch::new(first, upper));
}

/// Repairs a chunk after rows were removed from `place` on: updates its first key, and merges or
/// removes it.
fn mend_chunk<K: Clone, V: Clone>(chunks: &mut Vec<Chunk<K, V>>, place: Place) {
    match chunks[place.chunk].below.first() {
        None => {
            chunks.remove(place.chunk);
        }
        Some((first, _)) => {
            if place.row == 0 {
                chunks[place.chunk].first = first.clone();
            }
            merge_small(chunks, place.chunk, ROWS_PER_CHUNK);
        }
    }
}

/// Repairs the branch of that chunk in the same way.
fn mend_branch<K: Clone, V>(branches: &mut Vec<Branch<K, V>>, place: Place) {
    match branches[place.branch].below.first() {
        None => {
            branches.remove(place.branch);
        }
        Some(chunk) => {
            if place.chunk == 0 {
                branches[place.branch].first = chunk.first.clone();
            }
            merge_small(branches, place.branch, CHUNKS_PER_BRANCH);
        }
    }
}

/// Joins a part with its right or left neighbour when both are mostly empty.
fn merge_small<K: Clone, T: Clone>(parts: &mut Vec<Part<K, T>>, at: usize, bound: usize) {
    let small = bound / 4;
    if parts[at].below.len() > small {
        return;
    }
    let left = if at + 1 < parts.len() && parts[at + 1].below.len() <= small {
        at
    } else if at > 0 && parts[at - 1].below.len() <= small {
        at - 1
    } else {
        return;
    };
    let right = parts.remove(left + 1);
    let more = Arc::try_unwrap(right.below).unwrap_or_else(|shared| (*shared).clone());
    Arc::make_mut(&mut parts[left].below).extend(more);
}

/// All rows of a [`Sorted`] from some position on.
#[derive(Debug)]
pub struct Rows<'a, K, V> {
    branches: std::slice::Iter<'a, Branch<K, V>>,
    chunks: std::slice::Iter<'a, Chunk<K, V>>,
    rows: std::slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iterator for Rows<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        loop {
            if let Some((key, value)) = self.rows.next() {
                return Some((key, value));
            }
            if let Some(chunk) = self.chunks.next() {
                self.rows = chunk.below.iter();
            } else {
                self.chunks = self.branches.next()?.below.iter();
            }
        }
    }
}

/// The rows of a [`Sorted`] within a range of keys.
#[derive(Debug)]
pub struct Range<'a, K, V, R> {
    rows: Rows<'a, K, V>,
    range: R,
    ended: bool,
}

impl<'a, K: Ord, V, R: RangeBounds<K>> Iterator for Range<'a, K, V, R> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        if self.ended {
            return None;
        }
        let (key, value) = self.rows.next()?;
        let inside = match self.range.end_bound() {
            Bound::Unbounded => true,
            Bound::Included(end) => key.cmp(end) != Ordering::Greater,
            Bound::Excluded(end) => key.cmp(end) == Ordering::Less,
        };
        if !inside {
            self.ended = true;
            return None;
        }
        Some((key, value))
    }
}

impl<K, T> fmt::Debug for Part<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Part({} below)", self.below.len())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Sorted<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Sorted<K, V> {
    fn eq(&self, other: &Sorted<K, V>) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for Sorted<K, V> {}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for Sorted<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Sorted<K, V> {
        let mut sorted = Sorted::new();
        for (key, value) in rows {
            sorted.insert(key, value);
        }
        sorted
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use shoal_api::Prng;

    use super::*;

    fn check(sorted: &Sorted<u64, u64>, model: &BTreeMap<u64, u64>) {
        assert!(sorted.iter().eq(model.iter()));
        assert_eq!(sorted.len(), model.len());
        for branch in sorted.branches.iter() {
            assert!(!branch.below.is_empty() && branch.below.len() <= CHUNKS_PER_BRANCH);
            assert_eq!(branch.first, branch.below[0].first);
            for chunk in branch.below.iter() {
                assert!(!chunk.below.is_empty() && chunk.below.len() <= ROWS_PER_CHUNK);
                assert_eq!(chunk.first, chunk.below[0].0);
            }
        }
    }

    #[test]
    fn behaves_as_a_tree_map_and_images_stay() {
        for seed in 0..20 {
            let mut rng = Prng::new(seed);
            let (mut sorted, mut model) = (Sorted::new(), BTreeMap::new());
            let mut images: Vec<(Sorted<u64, u64>, BTreeMap<u64, u64>)> = Vec::new();
            let mut key = 0;
            for step in 0..3_000_u64 {
                // Runs of adjacent keys in both directions, and random jumps.
                key = match rng.below(4) {
                    0 => rng.below(400),
                    1 => (key + 399) % 400,
                    2.. => (key + 1) % 400,
                };
                match rng.below(8) {
                    0..=3 => assert_eq!(sorted.insert(key, step), model.insert(key, step)),
                    4..=6 => assert_eq!(sorted.remove(&key), model.remove(&key)),
                    7.. => {
                        if let Some(value) = sorted.get_mut(&key) {
                            *value += 1;
                            *model.get_mut(&key).unwrap() += 1;
                        }
                    }
                }
                if step % 500 == 0 {
                    images.push((sorted.clone(), model.clone()));
                }
                for near in key.saturating_sub(2)..key + 3 {
                    assert_eq!(sorted.get(&near), model.get(&near));
                }
                let (from, to) = (rng.below(400), rng.below(400));
                if from <= to {
                    assert!(sorted.range(from..to).eq(model.range(from..to)));
                    assert!(sorted.range(from..=to).eq(model.range(from..=to)));
                    let after = (Bound::Excluded(from), Bound::Unbounded);
                    assert!(sorted.range(after).eq(model.range(after)));
                }
            }
            check(&sorted, &model);
            for (image, model) in &images {
                check(image, model);
            }
        }
    }

    fn chunks(sorted: &Sorted<u64, u64>) -> Vec<&Chunk<u64, u64>> {
        let branches = sorted.branches.iter();
        branches.flat_map(|branch| branch.below.iter()).collect()
    }

    #[test]
    fn branches_split_and_join() {
        let mut rng = Prng::new(1);
        let (mut sorted, mut model) = (Sorted::new(), BTreeMap::new());
        while model.len() < 12_000 {
            let key = rng.below(1 << 40);
            assert_eq!(sorted.insert(key, key), model.insert(key, key));
        }
        check(&sorted, &model);
        let image = (sorted.clone(), model.clone());
        assert!(sorted.branches.len() > 2);
        while !model.is_empty() {
            let from = rng.below(1 << 40);
            let ends = model.range(from..).take(7).map(|(key, _)| *key);
            for key in ends.collect::<Vec<_>>() {
                assert_eq!(sorted.remove(&key), model.remove(&key));
            }
            let last = model.keys().next_back().copied();
            if let Some(key) = last {
                assert_eq!(sorted.remove(&key), model.remove(&key));
            }
            if model.len() % 500 < 8 {
                check(&sorted, &model);
            }
        }
        assert_eq!(sorted.branches.len(), 0);
        check(&image.0, &image.1);
    }

    #[test]
    fn ranges_go_whole_and_images_stay() {
        let mut rng = Prng::new(2);
        let count = (3 * CHUNKS_PER_BRANCH * ROWS_PER_CHUNK) as u64;
        let mut sorted: Sorted<u64, u64> = (0..count).map(|key| (key, key)).collect();
        let mut model: BTreeMap<u64, u64> = (0..count).map(|key| (key, key)).collect();
        let image = (sorted.clone(), model.clone());
        let some = |_| {
            let from = rng.below(count);
            from..from + rng.below(300)
        };
        let mut ranges: Vec<_> = (0..60).map(some).collect();
        // An empty range, the first branch, and the rest.
        ranges.extend([7..7, 0..count / 3, 0..count]);
        for range in ranges {
            let mut shown = Vec::new();
            sorted.remove_range(&range, |value| shown.push(*value));
            let gone = model.keys().copied().filter(|key| range.contains(key));
            assert_eq!(shown, gone.collect::<Vec<_>>());
            model.retain(|key, _| !range.contains(key));
            check(&sorted, &model);
        }
        assert_eq!(sorted.branches.len(), 0);
        sorted.remove_range(&(0..count), |_| unreachable!("it is empty"));
        check(&image.0, &image.1);
    }

    #[test]
    fn ascending_keys_fill_chunks_and_branches() {
        let count = (2 * CHUNKS_PER_BRANCH * ROWS_PER_CHUNK) as u64 + 1;
        let sorted: Sorted<u64, u64> = (0..count).map(|key| (key, key)).collect();
        assert_eq!(chunks(&sorted).len(), 2 * CHUNKS_PER_BRANCH + 1);
        assert_eq!(sorted.branches.len(), 3);
        assert_eq!(sorted.last(), Some((&(count - 1), &(count - 1))));
    }

    #[test]
    fn what_does_not_grow_has_no_room_to_grow() {
        let room = |sorted: &Sorted<u64, u64>| {
            let rows = chunks(sorted)
                .into_iter()
                .map(|chunk| chunk.below.capacity());
            rows.sum::<usize>() as f64 / sorted.len() as f64
        };
        let count = 100 * ROWS_PER_CHUNK as u64;
        let descending: Sorted<u64, u64> = (0..count).rev().map(|key| (key, key)).collect();
        assert!(room(&descending) < 1.1, "{}", room(&descending));
        // Runs of adjacent keys, each below all existing keys.
        let runs = (0..count).map(|key| (count - key / 10 * 10 + key % 10, key));
        let runs: Sorted<u64, u64> = runs.collect();
        assert!(room(&runs) < 1.3, "{}", room(&runs));
        let mut rng = Prng::new(4);
        let scattered = (0..count).map(|key| (rng.below(1 << 40), key));
        let scattered: Sorted<u64, u64> = scattered.collect();
        assert!(room(&scattered) < 1.35, "{}", room(&scattered));
        let most = chunks(&scattered)
            .into_iter()
            .map(|chunk| chunk.below.capacity());
        assert!(most.max() <= Some(ROWS_PER_CHUNK));
    }

    #[test]
    fn an_image_shares_all_but_the_touched_chunk() {
        let mut sorted: Sorted<u64, u64> = (0..320).map(|key| (key, key)).collect();
        let image = sorted.clone();
        *sorted.get_mut(&100).unwrap() = 7;
        let (own, theirs) = (chunks(&sorted), chunks(&image));
        let shared =
            |(a, b): &(&&Chunk<u64, u64>, &&Chunk<u64, u64>)| Arc::ptr_eq(&a.below, &b.below);
        assert_eq!(
            own.iter().zip(&theirs).filter(shared).count(),
            own.len() - 1
        );
    }
}
