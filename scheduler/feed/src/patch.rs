//! The difference between two encoded protobuf messages.
//!
//! A *row* is one field, such as one element of a repeated field. Its key is its content, so a patch needs no schema and
//! preserves the order of rows. Row boundaries affect only the size of a patch, never its result.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Range;

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::limits::{ROW_BYTES, ROW_DEPTH, TABLE_BYTES};

/// Builds a table from its predecessor.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Patch {
    #[prost(message, repeated, tag = "1")]
    splices: Vec<Splice>,
}

/// A range of the old table, followed by new rows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
struct Splice {
    #[prost(uint32, tag = "1")]
    start: u32,
    #[prost(uint32, tag = "2")]
    end: u32,
    #[prost(bytes = "vec", tag = "3")]
    inserted: Vec<u8>,
}

/// Omits the rows, which may hold private keys.
impl std::fmt::Debug for Splice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}..{}+{}", self.start, self.end, self.inserted.len())
    }
}

impl Patch {
    /// The patch that needs no predecessor.
    pub fn full(new: &[u8]) -> Patch {
        let splices = vec![Splice {
            inserted: new.to_vec(),
            ..Splice::default()
        }];
        Patch { splices }
    }

    pub fn between(old: &[u8], new: &[u8]) -> Patch {
        let offsets = LazyCell::new(|| {
            BTreeMap::from_iter(
                rows(old)
                    .into_iter()
                    .map(|it| (&old[it.clone()], it.start as u32)),
            )
        });
        let (mut splices, mut open) = (Vec::new(), Splice::default());
        for row in rows(new).into_iter().map(|it| &new[it]) {
            if open.inserted.is_empty() && old[open.end as usize..].starts_with(row) {
                open.end += row.len() as u32;
            } else if let Some(&start) = offsets.get(row) {
                splices.push(std::mem::take(&mut open));
                (open.start, open.end) = (start, start + row.len() as u32);
            } else {
                open.inserted.extend_from_slice(row);
            }
        }
        splices.push(open);
        widen(&mut splices, old);
        Patch { splices }
    }

    /// `None` if a range is outside `old`, or the result is too large.
    pub fn apply(&self, old: &[u8]) -> Option<Vec<u8>> {
        let mut new = Vec::with_capacity(old.len());
        for splice in &self.splices {
            let kept = old.get(splice.start as usize..splice.end as usize)?;
            if new.len() + kept.len() + splice.inserted.len() > TABLE_BYTES {
                return None;
            }
            new.extend_from_slice(kept);
            new.extend_from_slice(&splice.inserted);
        }
        Some(new)
    }
}

/// Extends the ranges on both sides of each insertion over the bytes that a changed row shares with the old one.
fn widen(splices: &mut [Splice], old: &[u8]) {
    let mut rest = splices;
    while let Some((splice, later)) = rest.split_first_mut() {
        let pairs = splice.inserted.iter().zip(&old[splice.end as usize..]);
        let shared = pairs.take_while(|(new, old)| new == old).count();
        splice.inserted.drain(..shared);
        splice.end += shared as u32;
        if let Some(next) = later.first_mut() {
            let pairs = splice
                .inserted
                .iter()
                .rev()
                .zip(old[..next.start as usize].iter().rev());
            let shared = pairs.take_while(|(new, old)| new == old).count();
            splice.inserted.truncate(splice.inserted.len() - shared);
            next.start -= shared as u32;
        }
        rest = later;
    }
}

/// Consecutive ranges that cover `bytes`.
fn rows(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut rows = Vec::new();
    split(bytes, 0, ROW_DEPTH, &mut rows);
    rows
}

/// Splits `bytes[start..]`. From the first malformed field on, as in a long string, the rest is one row.
fn split(bytes: &[u8], mut start: usize, depth: usize, rows: &mut Vec<Range<usize>>) {
    while start < bytes.len() {
        let Some(value) = field_value(bytes, start) else {
            return rows.push(start..bytes.len());
        };
        if value.len() > ROW_BYTES && depth > 0 {
            rows.push(start..value.start);
            split(&bytes[..value.end], value.start, depth - 1, rows);
        } else {
            rows.push(start..value.end);
        }
        start = value.end;
    }
}

/// What follows the key and any varint of the field at `start`.
fn field_value(bytes: &[u8], start: usize) -> Option<Range<usize>> {
    let mut rest = &bytes[start..];
    let length = match decode_key(&mut rest).ok()?.1 {
        WireType::Varint => decode_varint(&mut rest).ok().map(|_| 0)?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let start = bytes.len() - rest.len();
    (length <= rest.len()).then(|| start..start + length)
}
