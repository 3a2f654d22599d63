//! Source: ARCHITECTURE.md: "Replicas at the same index have the same hash", also a replica that starts from a snapshot.

use shoal_api::Bugs;
use shoal_master::State;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "a snapshot reads back as the state that was written";

#[derive(Debug)]
pub(super) struct SnapshotsReadBack;

impl Invariant for SnapshotsReadBack {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Snapshot { state, chunks } = fact else {
            return Ok(());
        };
        let read = State::read(chunks, Bugs::NONE).map_err(|error| error.to_string())?;
        read.check().map_err(|violation| violation.to_string())?;
        let (written, verified) = (state.hash(), State::verify(chunks));
        if read.hash() != written || verified != Ok(written) {
            return Err(format!(
                "{written} is read as {} and verified as {verified:?}",
                read.hash()
            ));
        }
        Ok(())
    }
}
