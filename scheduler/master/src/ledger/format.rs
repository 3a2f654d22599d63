//! The ledger module that holds the cluster's format level.
//!
//! At level 1 the module has no row, no snapshot section and an empty hash, so release 0.1 computes
//! the same state. The decision to raise the level is in `replication::upgrade`.

use bytes::Bytes;
use prost::Message;
use shoal_api::FormatLevel;
use shoal_ledger::{
    Module, ModuleNumber, Proto, SectionId, Snapshot, SnapshotError, StateHash, Table, TableNumber,
    Violation, Writer,
};

const LEVEL: SectionId = SectionId {
    module: Format::NUMBER,
    table: TableNumber(1),
};

/// A command to this module.
#[derive(Clone, PartialEq, Eq, Message)]
struct FormatCommand {
    /// Raises the ledger to this level.
    #[prost(uint32, tag = "1")]
    level_raised: u32,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct LevelRow {
    #[prost(uint32, tag = "1")]
    level: u32,
}

/// The format level of the ledger.
///
/// # Invariants
/// - the level never falls;
/// - the row exists only above level 1, and holds a level that this build supports.
#[derive(Clone, Debug)]
pub struct Format {
    row: Table<(), Proto<LevelRow>>,
}

impl Default for Format {
    fn default() -> Format {
        Format {
            row: Table::new(LEVEL),
        }
    }
}

impl Format {
    /// The current level.
    pub fn level(&self) -> FormatLevel {
        let row = self.row.get(&());
        row.and_then(|row| raised(row.0.level))
            .unwrap_or(FormatLevel::FIRST)
    }

    /// Raises the level. A level that is not higher is ignored.
    pub(crate) fn raise(&mut self, level: FormatLevel) {
        if level > self.level() {
            let level = level.0.into();
            self.row.insert((), Proto(LevelRow { level }));
        }
    }

    /// The body of the command that raises the level.
    pub(crate) fn encode(level: FormatLevel) -> Bytes {
        let level_raised = level.0.into();
        FormatCommand { level_raised }.encode_to_vec().into()
    }

    /// The level in such a body, if this build supports it.
    pub(crate) fn decode(body: &[u8]) -> Option<FormatLevel> {
        raised(FormatCommand::decode(body).ok()?.level_raised)
    }
}

fn raised(number: u32) -> Option<FormatLevel> {
    FormatLevel::supported(number).filter(|level| *level > FormatLevel::FIRST)
}

impl Module for Format {
    const NUMBER: ModuleNumber = ModuleNumber(6);

    fn hash(&self) -> StateHash {
        self.row.hash()
    }

    /// The section's version is the level, so a build refuses every snapshot of a newer level.
    fn write(&self, writer: &mut Writer) {
        self.row.write_unless_empty(self.level().0, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Format, SnapshotError> {
        let row = Table::read_or_empty(LEVEL, FormatLevel::NEWEST.0, snapshot)?;
        let format = Format { row };
        match format.check() {
            Ok(()) => Ok(format),
            Err(_) => Err(SnapshotError::Malformed {
                section: LEVEL,
                row: 0,
            }),
        }
    }

    fn check(&self) -> Result<(), Violation> {
        match self.row.get(&()) {
            Some(Proto(row)) if raised(row.level).is_none() => Err(Violation {
                module: Format::NUMBER,
                invariant: "the stored level is supported and above 1",
                detail: row.level.to_string(),
            }),
            Some(_) | None => Ok(()),
        }
    }
}
