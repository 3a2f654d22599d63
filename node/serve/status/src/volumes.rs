//! Names and describes volumes and their snapshots for a caller.

use shoal_auth::authorize::Sight;
use shoal_builtin::services::transfers::Subject;
use shoal_controllers::snapshots::record::{Part, SnapshotRecord};
use shoal_controllers::volumes::{agent_name, service};
use shoal_master::State;
use shoal_v1::volumes::{SnapshotVolume, VolumeSnapshot};

/// The instance index of a service's own volumes.
pub fn index_of(state: &State, subject: &Subject) -> Option<u32> {
    match subject {
        Subject::Home(home) => state.services.volumes.index_of_home(*home),
        Subject::Named(_) => None,
    }
}

/// The service or named volume, and the instance index. `None` once the service is removed.
pub fn name_of(state: &State, subject: &Subject) -> Option<(String, Option<u32>)> {
    let name = match subject {
        Subject::Home(home) => state.services.service_of(*home)?.0.to_string(),
        Subject::Named(name) => name.clone(),
    };
    Some((name, index_of(state, subject)))
}

/// Whether a caller sees the service or named volume with this full name.
pub fn is_visible(state: &State, sight: &Sight, name: &str) -> bool {
    let sees_tasks = match service(state, name) {
        Some(row) => row.spec.users().all(|user| sight.built_in(user)),
        None => sight.built_in(None),
    };
    sight.covers(name) && sees_tasks
}

/// Whether a caller sees all volumes of a snapshot.
pub fn is_snapshot_visible(record: &SnapshotRecord, sight: &Sight) -> bool {
    let sees = |it: &Part| {
        sight.covers(&it.name) && it.users.iter().all(|user| sight.built_in(Some(user)))
    };
    record.parts.iter().all(sees)
}

/// A snapshot as the API shows it. `now` is in seconds since 1970.
pub fn describe_snapshot(record: &SnapshotRecord, state: &State, now: u64) -> VolumeSnapshot {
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
        age_seconds: now.saturating_sub(record.taken),
        size_bytes: record.size_bytes,
        frozen_ms: record.frozen_ms,
    }
}
