//! A versioned table, and the subscriber's side of an update.

use bytes::Bytes;
use prost::Message;

use crate::limits::HISTORY;
use crate::patch::Patch;

/// An encoded protobuf message with its version. A clone shares the bytes. The default is empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Table {
    version: Version,
    bytes: Bytes,
}

/// The XXH3 hash of a table, or zero for the empty one. Versions have no order.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Version {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

/// Takes a subscriber from one version to another.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Update {
    /// The version that it applies to. Absent in a full copy.
    #[prost(message, optional, tag = "1")]
    pub base: Option<Version>,
    /// The version of the result.
    #[prost(message, required, tag = "2")]
    pub version: Version,
    #[prost(message, repeated, tag = "3")]
    pub(crate) patches: Vec<Patch>,
}

/// An update was rejected, and the table is unchanged. The subscriber must send its version to the publisher again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the update does not apply to this version of the table")]
pub struct Gap;

impl Update {
    /// A full copy, which applies to any version.
    pub fn full(table: &Table) -> Update {
        Update {
            base: None,
            version: table.version,
            patches: vec![Patch::full(&table.bytes)],
        }
    }
}

impl Table {
    /// The table of an encoded message.
    pub fn new(bytes: Bytes) -> Table {
        let hash = match bytes.is_empty() {
            true => 0,
            false => xxhash_rust::xxh3::xxh3_128(&bytes),
        };
        let version = Version {
            high: (hash >> 64) as u64,
            low: hash as u64,
        };
        Table { version, bytes }
    }

    /// The table of a message.
    pub fn of(message: &impl Message) -> Table {
        Table::new(message.encode_to_vec().into())
    }

    /// Its version.
    pub fn version(&self) -> Version {
        self.version
    }

    /// The encoded message.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Applies an update, and verifies the hash of the result.
    ///
    /// # Errors
    /// An earlier update was lost, or this one is damaged.
    pub fn apply(&mut self, update: &Update) -> Result<(), Gap> {
        if update.base.is_some_and(|it| it != self.version) || update.patches.len() > HISTORY {
            return Err(Gap);
        }
        let mut bytes = self.bytes.clone();
        for patch in &update.patches {
            bytes = patch.apply(&bytes).ok_or(Gap)?.into();
        }
        let new = Table::new(bytes);
        if new.version != update.version {
            return Err(Gap);
        }
        *self = new;
        Ok(())
    }
}

/// Omits the rows, which may hold private keys.
impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Table({:016x}, {} bytes)",
            self.version.high,
            self.bytes.len()
        )
    }
}
