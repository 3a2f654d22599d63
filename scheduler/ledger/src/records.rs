//! A transactional store of named protobuf records, from format level 2.
//!
//! It holds state that the shell decides, because the decision needs keys, entropy or the calendar: certificates, tokens
//! and secrets. Apply never interprets a record. It only checks that nothing changed since the transaction was read.

use bytes::Bytes;
use prost::Message;

use crate::{
    Module, ModuleNumber, Proto, SectionId, Snapshot, SnapshotError, StateHash, Table, TableNumber,
    Violation, Writer,
};

const ROWS: SectionId = SectionId {
    module: Records::NUMBER,
    table: TableNumber(1),
};
const VERSION: u16 = 1;
/// The key of the row that holds the revision. No record type has kind 0.
const REVISION: (u32, String) = (0, String::new());

/// A type of record. It can gain fields, but an older master drops them when it rewrites the record.
pub trait Record: Message + Default {
    /// Its number, from 1. `docs/internals/security.md` lists the numbers in use.
    const KIND: u32;
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Row {
    /// The revision that wrote the row.
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// All records, by kind and name. A clone is cheap.
#[derive(Clone, Debug)]
pub struct Records {
    rows: Table<(u32, String), Proto<Row>>,
}

impl Default for Records {
    fn default() -> Records {
        Records {
            rows: Table::new(ROWS),
        }
    }
}

impl Records {
    /// The number of transactions that were applied.
    pub fn revision(&self) -> u64 {
        self.rows.get(&REVISION).map_or(0, |row| row.0.revision)
    }

    /// The record of a type with a name.
    pub fn get<R: Record>(&self, name: &str) -> Option<R> {
        let row = self.rows.get(&(R::KIND, name.to_owned()))?;
        R::decode(row.0.value.clone()).ok()
    }

    /// All records of a type, in the order of their names.
    pub fn list<R: Record>(&self) -> impl Iterator<Item = (&str, R)> {
        let keys = (R::KIND, String::new())..(R::KIND + 1, String::new());
        self.rows.range(keys).filter_map(|((_, name), row)| {
            Some((name.as_str(), R::decode(row.0.value.clone()).ok()?))
        })
    }

    /// The number of records of a type, and the revision that last wrote one. Every change to them changes this pair.
    pub fn version<R: Record>(&self) -> (usize, u64) {
        let keys = (R::KIND, String::new())..(R::KIND + 1, String::new());
        self.rows
            .range(keys)
            .fold((0, 0), |(count, newest), (_, row)| {
                (count + 1, newest.max(row.0.revision))
            })
    }

    /// For each write of a transaction, the revision that last wrote that record, or 0. The result changes if one of
    /// those records does.
    pub fn revisions(&self, transaction: &Transaction) -> Vec<u64> {
        let rows = transaction
            .writes
            .iter()
            .map(|it| self.rows.get(&(it.kind, it.name.clone())));
        rows.map(|row| row.map_or(0, |it| it.0.revision)).collect()
    }

    /// Applies a transaction. Returns false, and changes nothing, if the store has changed since it began.
    #[must_use]
    pub fn apply(&mut self, transaction: Transaction) -> bool {
        if transaction.revision != self.revision() {
            return false;
        }
        let revision = transaction.revision + 1;
        for Write { kind, name, value } in transaction.writes {
            match value {
                // A copy, so that the row does not keep the whole entry in memory.
                Some(value) => {
                    let value = Bytes::copy_from_slice(&value);
                    self.rows
                        .insert((kind, name), Proto(Row { revision, value }))
                }
                None => self.rows.remove(&(kind, name)),
            };
        }
        let value = Bytes::new();
        self.rows.insert(REVISION, Proto(Row { revision, value }));
        true
    }
}

/// Writes that apply together, and only to the revision that they were based on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Transaction {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(message, repeated, tag = "2")]
    writes: Vec<Write>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Write {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(string, tag = "2")]
    name: String,
    /// Absent for a deletion.
    #[prost(bytes = "bytes", optional, tag = "3")]
    value: Option<Bytes>,
}

impl Transaction {
    /// An empty transaction that is based on these records.
    pub fn new(records: &Records) -> Transaction {
        Transaction {
            revision: records.revision(),
            writes: Vec::new(),
        }
    }

    /// Creates or replaces a record.
    pub fn put<R: Record>(&mut self, name: &str, record: &R) {
        self.write(R::KIND, name, Some(record.encode_to_vec().into()));
    }

    /// Deletes a record, if it exists.
    pub fn delete<R: Record>(&mut self, name: &str) {
        self.write(R::KIND, name, None);
    }

    /// Appends the writes of another transaction, whatever it was based on.
    pub fn append(&mut self, other: &Transaction) {
        self.writes.extend(other.writes.iter().cloned());
    }

    /// Whether it writes nothing.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    fn write(&mut self, kind: u32, name: &str, value: Option<Bytes>) {
        let name = name.to_owned();
        self.writes.push(Write { kind, name, value });
    }
}

impl Module for Records {
    const NUMBER: ModuleNumber = ModuleNumber(8);

    fn hash(&self) -> StateHash {
        self.rows.hash()
    }

    fn write(&self, writer: &mut Writer) {
        self.rows.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Records, SnapshotError> {
        let rows = Table::read_or_empty(ROWS, VERSION, snapshot)?;
        Ok(Records { rows })
    }

    fn check(&self) -> Result<(), Violation> {
        let newest = self.revision();
        match self.rows.iter().find(|(_, row)| row.0.revision > newest) {
            None => Ok(()),
            Some((key, _)) => Err(Violation {
                module: Records::NUMBER,
                invariant: "no record is newer than the store",
                detail: format!("{key:?}"),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Record for String {
        const KIND: u32 = 1;
    }

    impl Record for u64 {
        const KIND: u32 = 2;
    }

    #[test]
    fn of_two_concurrent_transactions_only_the_first_applies() {
        let mut records = Records::default();
        let (mut first, mut second) = (Transaction::new(&records), Transaction::new(&records));
        first.put("uses", &1_u64);
        second.put("uses", &2_u64);
        assert!(records.apply(first));
        assert!(!records.apply(second));
        assert_eq!((records.get("uses"), records.revision()), (Some(1_u64), 1));
    }

    #[test]
    fn kinds_are_separate_and_survive_a_snapshot() {
        let mut records = Records::default();
        let mut transaction = Transaction::new(&records);
        transaction.put("", &0_u64);
        transaction.put("b", &"text".to_owned());
        transaction.put("gone", &7_u64);
        transaction.delete::<u64>("gone");
        let encoded = transaction.encode_to_vec();
        assert!(records.apply(Transaction::decode(&encoded[..]).unwrap()));

        let mut writer = Writer::new();
        records.write(&mut writer);
        let mut snapshot = Snapshot::open(&writer.finish(records.hash())).unwrap();
        let read = Records::read(&mut snapshot).unwrap();
        assert_eq!(read.list::<u64>().collect::<Vec<_>>(), [("", 0)]);
        assert_eq!(read.list::<String>().count(), 1);
        assert_eq!((read.hash(), read.check()), (records.hash(), Ok(())));
    }
}
