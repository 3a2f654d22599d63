//! Section ids, the snapshot version, and eviction from bounded tables.

use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_ledger::{ModuleNumber, Row, SectionId, Table, TableNumber};

pub(crate) const NUMBER: ModuleNumber = ModuleNumber(1);

/// The version of every section that this build writes.
pub(crate) const VERSION: u16 = 2;

pub(super) const AGENTS: SectionId = section(1);
pub(super) const FRAMEWORKS: SectionId = section(2);
pub(super) const OFFERS: SectionId = section(3);
pub(super) const TASKS: SectionId = section(4);
pub(super) const COMPLETED_TASKS: SectionId = section(5);
pub(super) const COMPLETED_FRAMEWORKS: SectionId = section(6);
pub(super) const COUNTERS: SectionId = section(7);
pub(super) const OPERATIONS: SectionId = section(8);
pub(super) const CONSTRAINTS: SectionId = section(16);
pub(super) const CHANGES: SectionId = section(17);
pub(super) const WEIGHTS: SectionId = section(20);
pub(super) const QUOTAS: SectionId = section(21);
pub(super) const ORDERS: SectionId = section(30);
pub(super) const GONE: SectionId = section(31);
pub(super) const MACHINES: SectionId = section(40);
pub(super) const DOWN: SectionId = section(41);
pub(super) const INVERSE: SectionId = section(42);
pub(super) const LENT: SectionId = section(50);

const fn section(table: u16) -> SectionId {
    SectionId {
        module: NUMBER,
        table: TableNumber(table),
    }
}

/// If a table has more than `limit` rows, removes the one with the lowest `order` and returns its key.
pub(crate) fn evict_oldest<K: Ord + Clone + Serialize + DeserializeOwned, V: Row>(
    table: &mut Table<K, V>,
    limit: usize,
    order: impl Fn(&V) -> u64,
) -> Option<K> {
    if table.len() <= limit {
        return None;
    }
    let oldest = table.iter().min_by_key(|(_, row)| order(row))?.0.clone();
    table.remove(&oldest);
    Some(oldest)
}
