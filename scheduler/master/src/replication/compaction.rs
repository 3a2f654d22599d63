//! Decides when a master takes a snapshot, so that it can discard the log before it.

use std::time::Duration;

use bytes::Bytes;
use shoal_api::Index;
use shoal_quorum::Input as RaftInput;

use super::Replica;
use crate::config::Tuning;
use crate::input::Output;

/// How long the ledger must be unchanged to count as idle.
const IDLE: Duration = Duration::from_secs(2);
/// An idle master replays a shorter log too quickly for a snapshot to help.
const IDLE_LOG_BYTES: u64 = 1 << 20;

/// The last snapshot and the log after it. Sizes are those before compression, which predict the time of a restart.
#[derive(Debug, Default)]
pub(crate) struct Compaction {
    snapshot_index: Index,
    snapshot_bytes: u64,
    log_bytes: u64,
    is_forced: bool,
    /// Whether the shell is serializing a snapshot.
    is_serializing: bool,
}

impl Compaction {
    /// Counts an applied entry.
    pub(crate) fn add_entry(&mut self, data: &[u8]) {
        self.log_bytes += shoal_ledger::Entry::original_len(data) as u64;
    }

    /// A snapshot replaces the log up to this index.
    pub(crate) fn reset(&mut self, index: Index) {
        (self.snapshot_index, self.log_bytes, self.is_forced) = (index, 0, false);
    }

    /// Makes a snapshot due at the next entry.
    pub(crate) fn force(&mut self) {
        self.is_forced = true;
    }

    /// Records the size of that snapshot.
    pub(crate) fn measure(&mut self, chunks: &[Bytes]) {
        let lengths = chunks
            .iter()
            .map(|chunk| shoal_ledger::snapshot::original_len(chunk));
        self.snapshot_bytes = lengths.sum::<usize>() as u64;
    }

    /// Whether a snapshot is due, however busy the master is.
    pub(crate) fn is_due(&self, applied: Index, tuning: &Tuning) -> bool {
        let is_long = applied.0 >= self.snapshot_index.0 + tuning.snapshot_entries
            || self.log_bytes >= tuning.snapshot_bytes;
        self.is_forced
            || is_long && self.log_bytes >= self.snapshot_bytes * tuning.snapshot_expansion
    }

    /// Whether a snapshot is due after a burst of work. The log of the burst would otherwise stay in memory, and slow down
    /// the next restart.
    pub(crate) fn is_due_when_idle(&self, unchanged_for: Duration) -> bool {
        unchanged_for >= IDLE && self.log_bytes >= IDLE_LOG_BYTES.max(self.snapshot_bytes / 2)
    }

    pub(crate) fn take_snapshot(&mut self, replica: &mut Replica) {
        if self.is_serializing {
            return;
        }
        self.is_serializing = true;
        replica.stats.images += 1;
        let index = replica.quorum.applied();
        self.reset(index);
        let image = std::sync::Arc::new(replica.state.clone());
        replica.emit(Output::TakeSnapshot { index, image });
    }

    /// Passes a serialized snapshot to Raft.
    pub(crate) fn snapshot_ready(
        &mut self,
        replica: &mut Replica,
        index: Index,
        chunks: std::sync::Arc<[Bytes]>,
    ) {
        self.is_serializing = false;
        self.measure(&chunks);
        let taken = RaftInput::SnapshotTaken { index, chunks };
        replica.step_raft(taken);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_master_compacts_a_log_of_half_its_snapshot() {
        let (mut compaction, mebibyte) = (Compaction::default(), Bytes::from(vec![0; 1 << 20]));
        assert!(!compaction.is_due_when_idle(IDLE));
        compaction.add_entry(&mebibyte);
        assert!(!compaction.is_due(Index(1), &Tuning::default()));
        assert!(!compaction.is_due_when_idle(IDLE / 2));
        assert!(compaction.is_due_when_idle(IDLE));

        compaction.reset(Index(1));
        compaction.measure(&vec![mebibyte.clone(); 4]);
        compaction.add_entry(&mebibyte);
        assert!(!compaction.is_due_when_idle(IDLE));
        compaction.add_entry(&mebibyte);
        assert!(compaction.is_due_when_idle(IDLE));
    }
}
