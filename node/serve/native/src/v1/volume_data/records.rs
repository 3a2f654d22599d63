//! Shows and commits the records of snapshots for the API.

pub use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::snapshots::retention;
use shoal_host::clock;
use shoal_master::{Answer, Refused, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::limits::RECORD_ATTEMPTS;
use shoal_master_shell::records::read;
pub use shoal_status::volumes::is_snapshot_visible as is_visible;
use shoal_v1::volumes::VolumeSnapshot;

/// A snapshot as the API shows it.
pub fn describe(record: &SnapshotRecord, state: &State) -> VolumeSnapshot {
    shoal_status::volumes::describe_snapshot(record, state, now())
}

/// In seconds since 1970.
pub fn now() -> u64 {
    clock::calendar().as_seconds() as u64
}

/// Records `new`, and removes and returns the snapshots that `choose` picks.
pub(super) async fn commit(
    master: &Mailbox,
    new: Option<&SnapshotRecord>,
    choose: impl Fn(&State) -> Vec<SnapshotRecord>,
) -> Result<Vec<SnapshotRecord>, Refused> {
    for _ in 0..RECORD_ATTEMPTS {
        let state = read(master).await?;
        let removed = choose(&state);
        let Answer::Refused(refused) = master.ask(retention::commit(&state, new, &removed)).await
        else {
            return Ok(removed);
        };
        if !matches!(refused, Refused::Conflict) {
            return Err(refused);
        }
    }
    Err(Refused::Busy)
}
