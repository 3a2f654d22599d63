//! Decides which snapshots a new one replaces.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use shoal_client::copy::Snapshot;
use shoal_controllers::snapshots::thinning;

/// Whether both have the same labels with the same origins. Unknown origins match no known ones.
pub(super) fn has_same_volumes(one: &Snapshot, other: &Snapshot) -> bool {
    let [one, other] = [one, other].map(|it| BTreeSet::from_iter(it.paths.iter().zip(&it.origins)));
    one == other
}

/// The snapshots to delete after the commit of `new`, with their holders. The newest `keep` remain, counting `new`,
/// and so do the last one of each earlier generation and the history of a thinned series. An incomplete list only makes
/// it delete less.
pub(super) fn expired<'a, H>(
    held: &'a [(H, Snapshot)],
    new: &Snapshot,
    keep: u32,
) -> Vec<&'a (H, Snapshot)> {
    let mut older = Vec::from_iter(held);
    older.retain(|(_, it)| has_same_volumes(it, new) && it.order() < new.order());
    older.sort_by_key(|(_, it)| Reverse(it.order()));
    let all = Vec::from_iter([new].into_iter().chain(older.iter().map(|it| &it.1)));
    let history = match new.keep_at_least {
        Some(_) => thinning::survivors(&all, |it| it.taken),
        None => Vec::new(),
    };
    let history = BTreeSet::from_iter(history.iter().map(|it| it.order()));
    let (mut generations, mut position) = (BTreeSet::from([new.generation]), 1);
    older.retain(|(_, it)| {
        position += 1;
        let is_last = generations.insert(it.generation);
        !is_last && position > keep && !history.contains(&it.order())
    });
    older
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clock runs backwards.
    fn snapshot(epoch: u64, serial: u64) -> Snapshot {
        Snapshot {
            paths: vec!["/db:.".to_owned()],
            origins: vec![7],
            generation: (epoch, 0, 0),
            serial,
            taken: 100 - serial,
            ..Snapshot::default()
        }
    }

    fn deleted(held: &[Snapshot], keep: u32) -> Vec<u64> {
        let held = Vec::from_iter(held.iter().cloned().enumerate());
        let expired = expired(&held, &snapshot(2, 10), keep);
        expired.iter().map(|(_, it)| it.serial).collect()
    }

    #[test]
    fn the_newest_remain_whatever_the_clock_says() {
        let held = [8, 6, 10, 9, 7].map(|serial| snapshot(2, serial));
        assert_eq!(deleted(&held, 3), [7, 6]);
        assert_eq!(deleted(&held, 0), [9, 8, 7, 6]);
    }

    #[test]
    fn later_generations_and_the_last_of_each_earlier_one_remain() {
        let held = [(0, 1), (0, 2), (1, 20), (1, 21), (3, 3), (3, 4)];
        assert_eq!(
            deleted(&held.map(|(epoch, serial)| snapshot(epoch, serial)), 1),
            [20, 1]
        );
    }

    #[test]
    fn snapshots_of_other_volumes_remain() {
        let mut held = [1, 2, 3, 4].map(|serial| snapshot(2, serial));
        held[0].origins = vec![6];
        held[1].origins.clear();
        held[2].paths = vec!["/other:.".to_owned()];
        assert_eq!(deleted(&held, 1), [4]);
    }

    #[test]
    fn a_thinned_series_keeps_the_first_of_each_minute() {
        let at = |serial| Snapshot {
            taken: serial * 20,
            keep_at_least: Some(2),
            ..snapshot(2, serial)
        };
        let held = Vec::from_iter((1..8).map(|serial| ((), at(serial))));
        let expired = expired(&held, &at(8), 2);
        assert_eq!(
            Vec::from_iter(expired.iter().map(|it| it.1.serial)),
            [5, 4, 2]
        );
    }
}
