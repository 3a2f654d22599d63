//! An extensible encoding for rows and commands: protobuf inside the ledger's postcard framing.
//!
//! A field that has its default value takes no bytes. So a type can gain a field without changing
//! the bytes or the hash of existing rows.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::table::Row;

/// A protobuf message that is stored, sent and hashed as a byte string.
///
/// The message must not contain a `HashMap` or a float: equal rows must have equal bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proto<T>(pub T);

impl<T: prost::Message> Serialize for Proto<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0.encode_to_vec())
    }
}

impl<'de, T: prost::Message + Default> Deserialize<'de> for Proto<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Proto<T>, D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        T::decode(bytes).map(Proto).map_err(de::Error::custom)
    }
}

impl<T: prost::Message + Default + Clone> Row for Proto<T> {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ModuleNumber, SectionId, Snapshot, Table, TableNumber, Writer};

    const SECTION: SectionId = SectionId {
        module: ModuleNumber(9),
        table: TableNumber(1),
    };

    #[derive(Clone, PartialEq, prost::Message)]
    struct Before {
        #[prost(uint32, tag = "1")]
        count: u32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct After {
        #[prost(uint32, tag = "1")]
        count: u32,
        #[prost(string, tag = "2")]
        label: String,
    }

    #[test]
    fn a_row_gains_a_field_and_keeps_its_hash() {
        let mut old = Table::new(SECTION);
        old.insert(1_u8, Proto(Before { count: 7 }));
        let mut writer = Writer::new();
        old.write_unless_empty(3, &mut writer);
        let mut snapshot = Snapshot::open(&writer.finish(old.hash())).unwrap();
        assert_eq!(snapshot.version(SECTION), Some(3));

        let new: Table<u8, Proto<After>> = Table::read_or_empty(SECTION, 4, &mut snapshot).unwrap();
        assert_eq!(new.get(&1).map(|row| row.0.count), Some(7));
        assert_eq!(snapshot.finish(new.hash()), Ok(()));
    }

    #[test]
    fn an_empty_table_leaves_no_trace_in_a_snapshot() {
        let empty: Table<u8, Proto<After>> = Table::new(SECTION);
        let mut writer = Writer::new();
        empty.write_unless_empty(1, &mut writer);
        let chunks = writer.finish(empty.hash());
        assert_eq!(chunks, Writer::new().finish(crate::StateHash::EMPTY));

        let mut snapshot = Snapshot::open(&chunks).unwrap();
        assert_eq!(Table::read_or_empty(SECTION, 1, &mut snapshot), Ok(empty));
    }
}
