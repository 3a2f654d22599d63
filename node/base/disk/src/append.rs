//! Appends one batch to a stopped node's log, for forced recovery.

use std::path::Path;

use shoal_quorum::Batch;

use crate::file::System;
use crate::log::Log;
use crate::recovery::{DamageError, cut, read};
use crate::snapshot;

/// Appends a batch to the log in a directory, which is created if necessary. The batch is durable
/// when this returns. The caller must hold the data directory's lock.
///
/// # Errors
/// [`DamageError`] if the log is damaged or an IO operation fails. A restart then still finds the
/// earlier contents.
pub fn append(directory: &Path, batch: &Batch) -> Result<(), DamageError> {
    let io = |error| DamageError::io("write", directory, error);
    crate::create_private_directory(directory).map_err(io)?;
    let found = read(directory)?;
    cut(directory, &found.position).map_err(io)?;
    if let Some(taken) = &batch.snapshot {
        snapshot::save(&System, directory, taken).map_err(io)?;
    }
    let mut log = Log::open(directory, found.position).map_err(io)?;
    log.write(&System, &[batch]).map_err(io)?;
    log.sync(&System).map_err(io)?;
    log.mark(&System);
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use shoal_api::{Index, Term};
    use shoal_quorum::{EntryKind, HardState, LogEntry};

    use super::*;
    use crate::recover;

    fn batch(index: u64) -> Batch {
        Batch {
            hard_state: Some(HardState {
                term: Term(index),
                vote: None,
                commit: Index(index),
            }),
            entries: vec![LogEntry {
                index: Index(index),
                term: Term(index),
                kind: EntryKind::Data,
                data: Bytes::from_static(b"x"),
            }],
            snapshot: None,
        }
    }

    #[test]
    fn what_is_appended_follows_what_was_there() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path().join("master");
        append(&directory, &batch(1)).unwrap();
        append(&directory, &batch(2)).unwrap();
        let recovered = recover(&directory).unwrap().unwrap();
        assert_eq!(recovered.entries.len(), 2);
        assert_eq!(recovered.hard_state.term, Term(2));
    }
}
