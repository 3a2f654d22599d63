//! Shows and commits the records of snapshots for the API.

use shoal_auth::authorize::Sight;
pub use shoal_controllers::snapshots::record::{FailureRecord, Part, SnapshotRecord};
use shoal_controllers::snapshots::retention;
use shoal_host::clock;
use shoal_master::{Answer, Refused, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::limits::RECORD_ATTEMPTS;
use shoal_master_shell::records::read;
use shoal_v1::volumes::{SnapshotVolume, VolumeSnapshot};

use super::select::agent_name;

/// Whether a caller sees all volumes of a snapshot.
pub fn is_visible(record: &SnapshotRecord, sight: &Sight) -> bool {
    let sees = |it: &Part| {
        sight.covers(&it.name) && it.users.iter().all(|user| sight.built_in(Some(user)))
    };
    record.parts.iter().all(sees)
}

/// A snapshot as the API shows it.
pub fn describe(record: &SnapshotRecord, state: &State) -> VolumeSnapshot {
    let volume = |it: &Part| SnapshotVolume {
        name: it.name.clone(),
        index: it.index,
        path: it.path.clone(),
    };
    VolumeSnapshot {
        id: record.id.clone(),
        volumes: record.parts.iter().map(volume).collect(),
        agent: agent_name(state, record.agent()),
        available: record.is_available(state),
        taken: record.taken,
        age_seconds: now().saturating_sub(record.taken),
        size_bytes: record.size_bytes,
        frozen_ms: record.frozen_ms,
    }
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
