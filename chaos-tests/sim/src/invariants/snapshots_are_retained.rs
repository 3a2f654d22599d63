//! Source: docs/internals/volume-copies.md: the data of a snapshot is deleted only after its record, and only while
//! agents store `snapshots.keep` newer ones.

use shoal_controllers::snapshots::record::SnapshotRecord;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "snapshots of volumes are retained";

#[derive(Debug)]
pub(super) struct SnapshotsAreRetained;

impl Invariant for SnapshotsAreRetained {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::SnapshotDeleted {
            state,
            id,
            newer,
            keep,
        } = fact
        {
            if state.records.get::<SnapshotRecord>(id).is_some() {
                return Err(format!("snapshot {id} is deleted, but still recorded"));
            }
            if newer < keep {
                return Err(format!("snapshot {id} is deleted with {newer} newer ones"));
            }
        }
        Ok(())
    }
}
