//! Decides which snapshots a new one replaces.

use std::collections::{BTreeMap, BTreeSet};

use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_ledger::Proto;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Request, State};
use shoal_workload::defaults::SNAPSHOTS_KEPT;

use super::record::{FailureRecord, SnapshotRecord};
use super::{inventory, schedule};
use crate::limits::SNAPSHOT_CLEANUP;
use crate::volumes::{known_agent, services_of};

/// The snapshots of one series on an agent, oldest first: each id, and when it was taken.
pub type Listing = Vec<(String, u64)>;

/// The snapshots to remove with the commit of `new`. If `keep` has risen since its copy began, the higher value counts.
pub fn replaced(state: &State, new: &SnapshotRecord, keep: u32) -> Vec<SnapshotRecord> {
    let keep = keep.max(kept(state, &new.subjects().collect()));
    let mut expired = expired(SnapshotRecord::all(state), new, keep);
    expired.retain(|it| is_removable(state, it));
    expired
}

/// Records `new` and removes others. The same command marks which volumes have a snapshot, and so wait for a restore
/// when their agent is gone.
pub fn commit(state: &State, new: Option<&SnapshotRecord>, removed: &[SnapshotRecord]) -> Request {
    let mut writes = Transaction::new(&state.records);
    let mut kept = SnapshotRecord::all(state);
    kept.retain(|it| removed.iter().all(|old| old.id != it.id));
    inventory::mark_deleted(state, removed, &mut writes);
    removed
        .iter()
        .for_each(|it| writes.delete::<SnapshotRecord>(&it.id));
    if let Some(mut new) = new.cloned() {
        new.revision = state.records.revision();
        writes.put(&new.id, &new);
        new.parts
            .iter()
            .for_each(|it| writes.delete::<FailureRecord>(&it.subject));
        kept.push(new);
    }
    let subjects =
        BTreeSet::from_iter(removed.iter().chain(new).flat_map(SnapshotRecord::subjects));
    let mut steps = vec![Step::Records(Proto(writes))];
    for subject in subjects {
        let has_snapshots = kept.iter().any(|it| it.covers(&subject));
        steps.push(Step::Services(set_snapshotted(&subject, has_snapshots)));
    }
    Request::Batch(steps)
}

/// The unrecorded snapshots to delete on an agent that reports no inventory: those that are older than all recorded ones.
///
/// The newest `keep` always stay. After a restore of the cluster they may be the only history, although none is recorded.
pub fn orphans(records: &Records, mut stored: Listing, keep: u32) -> Vec<String> {
    let Some(oldest) = stored
        .iter()
        .position(|it| records.get::<SnapshotRecord>(&it.0).is_some())
    else {
        return Vec::new();
    };
    // Another master may be about to record a recent one.
    let before = stored[oldest].1.saturating_sub(SNAPSHOT_CLEANUP.as_secs());
    stored.truncate(oldest.min(stored.len().saturating_sub(keep as usize)));
    stored
        .into_iter()
        .filter(|it| it.1 < before)
        .map(|it| it.0)
        .collect()
}

/// A record stays while its agent is away, so that the data is deleted with it.
pub fn is_removable(state: &State, record: &SnapshotRecord) -> bool {
    let agent = record.agent();
    !record.is_being_restored(state)
        && (state.has_session(agent) || known_agent(state, agent).is_none())
}

/// The highest `snapshots.keep` of the services that mount these volumes.
pub(super) fn kept(state: &State, group: &BTreeSet<Subject>) -> u32 {
    let services = group.iter().flat_map(|it| services_of(state, it));
    let policies = services.filter_map(|id| schedule::policy(&state.services.service(&id)?.spec));
    policies
        .map(|it| it.keep.unwrap_or(SNAPSHOTS_KEPT))
        .max()
        .unwrap_or(SNAPSHOTS_KEPT)
}

/// The snapshots among `older` that a `new` one replaces. One that has any other volume is never replaced, nor is
/// the last of an earlier generation.
fn expired(mut older: Vec<SnapshotRecord>, new: &SnapshotRecord, keep: u32) -> Vec<SnapshotRecord> {
    older.retain(|old| old.parts.iter().all(|it| new.has_copy_of(it)));
    older.retain(|old| old.id != new.id && old.rank() <= new.rank());
    let stored = older.iter().filter(|it| !it.is_missing);
    let mut last = BTreeMap::from_iter(stored.map(|it| (it.rank(), it.id.clone())));
    last.remove(&new.rank());
    let mut wanted = keep.saturating_sub(1);
    while wanted > 0
        && let Some(kept) = older.pop()
    {
        // A snapshot that is missing, or known only from an agent's inventory, does not count
        // toward `keep`. Otherwise an agent's report alone could get a good snapshot deleted.
        wanted -= u32::from(!kept.is_learned && !kept.is_missing);
    }
    older.retain(|old| last.get(&old.rank()) != Some(&old.id));
    older
}

#[cfg(test)]
mod tests {
    use super::super::record::Part;
    use super::*;

    fn snapshot(id: &str, names: &[&str]) -> SnapshotRecord {
        let part = |name: &&str| Part {
            subject: Subject::Named((*name).to_owned()).key(),
            ..Part::default()
        };
        SnapshotRecord {
            id: id.to_owned(),
            parts: names.iter().map(part).collect(),
            ..SnapshotRecord::default()
        }
    }

    #[test]
    fn the_first_snapshot_after_a_restore_spares_the_unrecorded_history() {
        let mut records = Records::default();
        let mut writes = Transaction::new(&records);
        writes.put("4", &snapshot("4", &["/a"]));
        assert!(records.apply(writes));
        let stored = Listing::from_iter((1..=4).map(|it| (it.to_string(), it * 3_600)));
        assert_eq!(orphans(&records, stored.clone(), 3), ["1"]);
        assert_eq!(orphans(&records, stored.clone(), 1), ["1", "2", "3"]);
        assert!(orphans(&Records::default(), stored, 1).is_empty());
    }

    #[test]
    fn retention_spares_the_snapshots_of_an_earlier_volume_of_the_same_name() {
        let mut new = snapshot("2", &["/a"]);
        new.parts[0].origin = Some(7);
        assert_eq!(expired(vec![snapshot("1", &["/a"])], &new, 1), []);
    }

    #[test]
    fn retention_spares_the_last_of_each_earlier_generation_and_all_of_later_ones() {
        let of = |(id, epoch): (&str, u64)| SnapshotRecord {
            generation: vec![epoch, 0, 0],
            ..snapshot(id, &["/a"])
        };
        let all = [("1", 0), ("2", 0), ("3", 1), ("4", 2), ("5", 2), ("6", 3)].map(of);
        let removed = expired(all.to_vec(), &all[4], 1);
        assert_eq!(String::from_iter(removed.into_iter().map(|it| it.id)), "14");
    }

    #[test]
    fn retention_removes_the_oldest_and_spares_snapshots_with_other_volumes() {
        let older = vec![
            snapshot("1", &["/a", "/b"]),
            snapshot("2", &["/a"]),
            snapshot("3", &["/b"]),
            snapshot("4", &["/a"]),
        ];
        for (keep, wanted) in [(1, "24"), (2, "2"), (3, ""), (100, "")] {
            let removed = expired(older.clone(), &snapshot("5", &["/a"]), keep);
            assert_eq!(
                String::from_iter(removed.into_iter().map(|it| it.id)),
                wanted
            );
        }
    }
}
