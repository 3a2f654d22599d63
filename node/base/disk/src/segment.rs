//! Encodes and decodes a log segment in the format of [`crate::LogWriter`], for simulated disks.
//!
//! Records have consecutive sequence numbers. A segment's first record has no entries, and reuses
//! the number of the previous segment's last record.

use bytes::Bytes;
use shoal_quorum::Batch;

use crate::record::Record;
use crate::recovery::{Replay, scan};

/// The first record of a segment whose first batch has the sequence `sequence + 1`.
pub fn begin(sequence: u64) -> Vec<u8> {
    encode(sequence, sequence, &Batch::default())
}

/// The bytes of a batch. `synced` is the last sequence that was durable when it was written.
pub fn encode(sequence: u64, synced: u64, batch: &Batch) -> Vec<u8> {
    let record = Record {
        sequence,
        synced,
        hard_state: batch.hard_state,
        snapshot: batch.snapshot.as_ref().map(|snapshot| snapshot.index),
        entries: batch.entries.clone(),
    };
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

/// The sequence of the last complete batch in a log's last segment. Any later bytes are a torn
/// tail. `durable` is the sequence in the log's mark, or 0 without one.
///
/// # Errors
/// The offset at which durable data is missing. The node must not start.
pub fn last_whole(bytes: Vec<u8>, durable: u64) -> Result<u64, u64> {
    let mut sequence = None;
    let mut replay = Replay::default();
    scan(
        &Bytes::from(bytes),
        true,
        durable,
        &mut sequence,
        &mut replay,
    )?;
    Ok(sequence.expect("a segment without a record is refused"))
}
