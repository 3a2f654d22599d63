//! Decides which snapshots a new one replaces.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::Feature;
use shoal_builtin::services::transfers::{Subject, set_snapshotted};
use shoal_ledger::Proto;
use shoal_ledger::records::{Records, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Request, State};
use shoal_workload::defaults::SNAPSHOTS_KEPT;

use super::record::{FailureRecord, SnapshotRecord};
use super::{inventory, schedule, thinning};
use crate::limits::{SNAPSHOT_CLEANUP, SNAPSHOTS_REMOVED_AT_ONCE};
use crate::volumes::{known_agent, services_of};

/// The snapshots of one series on an agent, oldest first: each id, and when it was taken.
pub type Listing = Vec<(String, u64)>;

/// Which snapshots of a group of volumes stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// How many of the newest ones.
    pub newest: u32,
    /// Whether older ones are [thinned](thinning). Otherwise they are deleted.
    pub thins: bool,
    /// Whether no service has the key `snapshots`. The snapshots from the time of that key then stay.
    pub lacks_policy: bool,
}

impl Retention {
    /// Keeps what any service that mounts these volumes asks for.
    pub(super) fn of(state: &State, group: &BTreeSet<Subject>) -> Retention {
        let services = group.iter().flat_map(|it| services_of(state, it));
        let policy = |id| schedule::policy(&state.services.service(&id)?.spec);
        let counts = Vec::from_iter(services.filter_map(policy).map(|it| it.keep));
        let newest = counts.iter().map(|it| it.unwrap_or(SNAPSHOTS_KEPT)).max();
        let can_thin = state.level().supports(Feature::ThinnedSnapshots);
        Retention {
            newest: newest.unwrap_or(SNAPSHOTS_KEPT),
            thins: can_thin && (counts.is_empty() || counts.contains(&None)),
            lacks_policy: can_thin && counts.is_empty(),
        }
    }

    /// Keeps what either keeps.
    fn or(self, other: Retention) -> Retention {
        Retention {
            newest: self.newest.max(other.newest),
            thins: self.thins || other.thins,
            lacks_policy: self.lacks_policy || other.lacks_policy,
        }
    }
}

/// The snapshots to remove with the commit of `new`. Both the `planned` and the present retention count.
pub fn replaced(state: &State, new: &SnapshotRecord, planned: Retention) -> Vec<SnapshotRecord> {
    let retention = planned.or(Retention::of(state, &new.subjects().collect()));
    let mut expired = expired(SnapshotRecord::all(state), new, retention);
    expired.retain(|it| is_removable(state, it));
    expired
}

/// The oldest thinned snapshots, if the cluster has more than `most` snapshots.
pub(super) fn surplus(state: &State, most: usize) -> Vec<SnapshotRecord> {
    let all = SnapshotRecord::all(state);
    let excess = all.len().saturating_sub(most);
    if excess == 0 {
        return Vec::new();
    }
    let mut oldest = thinned(all, |it| Retention::of(state, &it.subjects().collect()));
    oldest.retain(|it| is_removable(state, it));
    oldest.truncate(excess.min(SNAPSHOTS_REMOVED_AT_ONCE));
    oldest
}

/// The snapshots that stay only because of thinning, oldest first.
fn thinned(
    all: Vec<SnapshotRecord>,
    retention_of: impl Fn(&SnapshotRecord) -> Retention,
) -> Vec<SnapshotRecord> {
    let mut series = BTreeMap::<_, Vec<SnapshotRecord>>::new();
    for record in all.into_iter().filter(|it| !it.is_missing) {
        let volumes = Vec::from_iter(record.parts.iter().map(|it| (it.label(), it.origin)));
        let key = (volumes, record.rank());
        series.entry(key).or_default().push(record);
    }
    let mut thinned = Vec::new();
    for mut own in series.into_values() {
        let retention = retention_of(&own[0]);
        own.truncate(own.len().saturating_sub(retention.newest as usize));
        own.retain(|it| retention.thins && (it.lacks_policy || !retention.lacks_policy));
        thinned.extend(own);
    }
    thinned.sort_by_key(|it| it.taken);
    thinned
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
        // Only an operator gives up a lost volume.
        let mut lost = state.services.volumes.transfers.lost();
        if has_snapshots || lost.all(|it| it != subject) {
            steps.push(Step::Services(set_snapshotted(&subject, has_snapshots)));
        }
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

/// The snapshots among `older` that a `new` one replaces. One that has any other volume is never replaced, nor is
/// the last of an earlier generation.
fn expired(
    mut older: Vec<SnapshotRecord>,
    new: &SnapshotRecord,
    retention: Retention,
) -> Vec<SnapshotRecord> {
    older.retain(|old| old.parts.iter().all(|it| new.has_copy_of(it)));
    older.retain(|old| old.id != new.id && old.rank() <= new.rank());
    let stored = older.iter().filter(|it| !it.is_missing);
    let mut last = BTreeMap::from_iter(stored.map(|it| (it.rank(), it.id.clone())));
    last.remove(&new.rank());
    older.retain(|old| old.lacks_policy || !retention.lacks_policy);
    let mut spared = BTreeSet::from_iter(last.into_values());
    if retention.thins {
        spared.extend(history(&older, new));
    }
    let mut wanted = retention.newest.saturating_sub(1);
    while wanted > 0
        && let Some(kept) = older.pop()
    {
        // A snapshot that is missing, or known only from an agent's inventory, does not count
        // toward `keep`. Otherwise an agent's report alone could get a good snapshot deleted.
        wanted -= u32::from(!kept.is_learned && !kept.is_missing);
    }
    older.retain(|old| !spared.contains(&old.id));
    older
}

/// The ids of the snapshots that thinning keeps. One that is known only from an inventory displaces no other.
fn history(older: &[SnapshotRecord], new: &SnapshotRecord) -> BTreeSet<String> {
    let stored = older.iter().rev().filter(|it| !it.is_missing);
    let all = Vec::from_iter([new].into_iter().chain(stored));
    let recorded = Vec::from_iter(all.iter().copied().filter(|it| !it.is_learned));
    let survivors = [&all, &recorded].map(|list| thinning::survivors(list, |it| it.taken));
    let ids = survivors.iter().flatten().map(|it| it.id.clone());
    ids.collect()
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

    fn only(newest: u32) -> Retention {
        Retention {
            newest,
            thins: false,
            lacks_policy: false,
        }
    }

    /// What remains of `all`, after further ones every 10 s.
    fn after(
        mut all: Vec<SnapshotRecord>,
        times: std::ops::Range<u64>,
        retention: Retention,
    ) -> Vec<SnapshotRecord> {
        for taken in times.step_by(10) {
            let new = SnapshotRecord {
                taken,
                lacks_policy: retention.lacks_policy,
                ..snapshot(&taken.to_string(), &["/a"])
            };
            let removed = expired(all.clone(), &new, retention);
            all.retain(|it| !removed.contains(it));
            all.push(new);
        }
        all
    }

    fn times(all: &[SnapshotRecord]) -> Vec<u64> {
        all.iter().map(|it| it.taken).collect()
    }

    #[test]
    fn only_an_explicit_count_deletes_the_history() {
        let thinned = Retention {
            thins: true,
            ..only(3)
        };
        let left = after(Vec::new(), 20..200, thinned);
        assert_eq!(times(&left), [20, 60, 120, 170, 180, 190]);
        assert_eq!(times(&after(left, 200..210, only(2))), [190, 200]);
    }

    #[test]
    fn snapshots_outlive_the_key_that_took_them() {
        let scheduled = after(Vec::new(), 0..50, only(9));
        let without = Retention {
            thins: true,
            lacks_policy: true,
            ..only(3)
        };
        let left = after(scheduled, 60..120, without);
        assert_eq!(times(&left), [0, 10, 20, 30, 40, 60, 90, 100, 110]);
    }

    #[test]
    fn a_crowded_ledger_gives_up_only_thinned_snapshots() {
        let all = after(Vec::new(), 0..50, only(9));
        for (thins, lacks_policy, wanted) in [
            (true, false, vec![0, 10]),
            (false, false, vec![]),
            (true, true, vec![]),
        ] {
            let retention = Retention {
                newest: 3,
                thins,
                lacks_policy,
            };
            assert_eq!(times(&thinned(all.clone(), |_| retention)), wanted);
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
        assert_eq!(expired(vec![snapshot("1", &["/a"])], &new, only(1)), []);
    }

    #[test]
    fn retention_spares_the_last_of_each_earlier_generation_and_all_of_later_ones() {
        let of = |(id, epoch): (&str, u64)| SnapshotRecord {
            generation: vec![epoch, 0, 0],
            ..snapshot(id, &["/a"])
        };
        let all = [("1", 0), ("2", 0), ("3", 1), ("4", 2), ("5", 2), ("6", 3)].map(of);
        let removed = expired(all.to_vec(), &all[4], only(1));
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
            let removed = expired(older.clone(), &snapshot("5", &["/a"]), only(keep));
            assert_eq!(
                String::from_iter(removed.into_iter().map(|it| it.id)),
                wanted
            );
        }
    }
}
