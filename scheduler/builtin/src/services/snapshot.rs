//! Hashes, writes and reads the tables of all parts of the module.
//!
//! Released snapshots interleave the sections of different parts. So each part only lists its tables, with `tables!`,
//! and this file defines the order, the version and the presence of their sections.

use std::ops::RangeInclusive;

use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_ledger::{
    Module, ModuleNumber, Row, Snapshot, SnapshotError, StateHash, Table, Violation, Writer,
};

use super::{Services, level2, section};

/// The order of sections in a snapshot. Unlisted ones follow in ascending order.
const ORDER: [u16; 39] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 72, 20, 29, 30, 26, 27, 28, 31, 32,
    33, 34, 35, 36, 39, 40, 50, 62, 63, 70, 53, 54, 71,
];
/// The sections of format level 1, which are written even if they are empty.
const LEVEL_1: RangeInclusive<u16> = 1..=13;
/// The sections of level 1 that snapshots of early builds lack.
const OPTIONAL: [u16; 2] = [11, 12];
/// The sections of the trash. Release 0.2 needs both before that of the dark services.
const TRASH: [u16; 2] = [29, 30];

fn version(table: u16) -> u16 {
    match table {
        1..=13 | 26..=31 => 6,
        _ => 1,
    }
}

/// A table of any key and row type.
pub(super) trait AnyTable {
    fn hash(&self) -> StateHash;
    fn write(&self, version: u16, writer: &mut Writer);
    fn write_unless_empty(&self, version: u16, writer: &mut Writer);
    fn read(&mut self, number: u16, snapshot: &mut Snapshot) -> Result<(), SnapshotError>;
}

impl<K: Ord + Clone + Serialize + DeserializeOwned, V: Row> AnyTable for Table<K, V> {
    fn hash(&self) -> StateHash {
        Table::hash(self)
    }

    fn write(&self, version: u16, writer: &mut Writer) {
        Table::write(self, version, writer);
    }

    fn write_unless_empty(&self, version: u16, writer: &mut Writer) {
        Table::write_unless_empty(self, version, writer);
    }

    fn read(&mut self, number: u16, snapshot: &mut Snapshot) -> Result<(), SnapshotError> {
        *self = match LEVEL_1.contains(&number) && !OPTIONAL.contains(&number) {
            true => Table::read(section(number), version(number), snapshot)?,
            false => self.clone().filled(version(number), snapshot)?,
        };
        Ok(())
    }
}

/// A type that owns tables.
pub(super) trait Tables {
    /// Calls `visit` with each table and the number of its section.
    fn visit<'a>(&'a self, visit: &mut impl FnMut(u16, &'a dyn AnyTable));

    /// Fills the empty tables from a snapshot.
    fn fill(&mut self, snapshot: &mut Snapshot) -> Result<(), SnapshotError>;

    fn hash_tables(&self) -> StateHash {
        let mut sum = StateHash::EMPTY;
        self.visit(&mut |_, table| sum = sum.with(table.hash()));
        sum
    }
}

/// Implements [`Tables`]: `tables!(Type: table = section, ..; nested_part, ..)`.
macro_rules! tables {
    ($owner:ty: $($table:ident = $number:expr),* $(; $($part:ident),+)?) => {
        const _: () = {
            use shoal_ledger::{Snapshot, SnapshotError};
            use $crate::services::snapshot::{AnyTable, Tables};

            impl Tables for $owner {
                fn visit<'a>(&'a self, visit: &mut impl FnMut(u16, &'a dyn AnyTable)) {
                    $(visit($number, &self.$table);)*
                    $($(self.$part.visit(visit);)+)?
                }

                fn fill(&mut self, snapshot: &mut Snapshot) -> Result<(), SnapshotError> {
                    $(AnyTable::read(&mut self.$table, $number, snapshot)?;)*
                    $($(self.$part.fill(snapshot)?;)+)?
                    Ok(())
                }
            }
        };
    };
}
pub(super) use tables;

impl Module for Services {
    const NUMBER: ModuleNumber = ModuleNumber(4);

    fn hash(&self) -> StateHash {
        self.hash_tables()
    }

    fn write(&self, writer: &mut Writer) {
        let is_shared =
            level2::shares_section(writer.level()) && self.sites.dark_services().next().is_some();
        if is_shared {
            writer.alias(level2::DARK, level2::SHARED);
        }
        let mut all = Vec::new();
        self.visit(&mut |number, table| all.push((number, table)));
        let position = |number| ORDER.iter().take_while(|it| **it != number).count();
        all.sort_by_key(|(number, _)| (position(*number), *number));
        for (number, table) in all {
            match LEVEL_1.contains(&number) || (is_shared && TRASH.contains(&number)) {
                true => table.write(version(number), writer),
                false => table.write_unless_empty(version(number), writer),
            }
        }
    }

    fn read(snapshot: &mut Snapshot) -> Result<Services, SnapshotError> {
        let mut services = Services::default();
        // Snapshots of early builds lack this module.
        if snapshot.version(section(1)).is_some() {
            services.fill(snapshot)?;
            services.instances.rebuild_moving();
        }
        Ok(services)
    }

    fn check(&self) -> Result<(), Violation> {
        self.check_tables()
    }
}
