//! Removes the records of unused bundles, and the baselines of removed volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message;
use shoal_api::Instant;
use shoal_ledger::records::Transaction;
use shoal_master::State;

use super::record::{Baseline, ImageRecord};
use super::{Users, users};
use crate::grace::Grace;
use crate::limits::{BASELINE_COMMIT_BYTES, BASELINE_RETENTION, BASELINE_SWEEPS};

/// The records that earlier sweeps of this leader found unused.
#[derive(Debug, Default)]
pub(super) struct Collector {
    /// The keys of all versions of one name. An upload adds a key, and so restarts the period.
    bundles: Grace<Vec<String>>,
    baselines: Grace<String>,
}

impl Collector {
    /// The writes of one sweep. `calendar` is in seconds since 1970.
    pub fn collect(
        &mut self,
        state: &State,
        now: Instant,
        calendar: u64,
        period: Duration,
    ) -> Transaction {
        let (mut writes, mut expired) = (Transaction::new(&state.records), Vec::new());
        let mut bundles = ImageRecord::all(&state.records);
        bundles.retain(|it| it.1.is_bundle);
        let unused = (!bundles.is_empty()).then(|| unused(&bundles, &users(state)));
        self.bundles
            .observe(unused.unwrap_or_default(), now, period);
        for key in self.bundles.expired(now).flatten() {
            writes.delete::<ImageRecord>(key);
        }
        let seeds = state
            .services
            .services()
            .flat_map(|(_, row)| row.spec.seeds());
        let seeded = BTreeSet::from_iter(seeds.map(|it| &*it.mount.name));
        for (name, mut record) in state.records.list::<Baseline>() {
            let is_orphan =
                state.services.volumes.named.get(name).is_none() && !seeded.contains(name);
            let since = is_orphan.then(|| record.orphaned.unwrap_or(calendar));
            if std::mem::replace(&mut record.orphaned, since) != since
                && writes.encoded_len() < BASELINE_COMMIT_BYTES
            {
                writes.put(name, &record);
            }
            if since.is_some_and(|it| it + BASELINE_RETENTION.as_secs() < calendar) {
                expired.push(name.to_owned());
            }
        }
        self.baselines
            .observe(expired, now, period * BASELINE_SWEEPS);
        for name in self.baselines.expired(now) {
            writes.delete::<Baseline>(name);
        }
        writes
    }
}

/// The keys of each unused name. While one version of a name is in use, the others stay for rollbacks.
fn unused(bundles: &[(String, ImageRecord)], users: &Users) -> Vec<Vec<String>> {
    let names = BTreeSet::from_iter(bundles.iter().map(|it| &it.1.name));
    let versions = names
        .into_iter()
        .map(|name| bundles.iter().filter(move |it| it.1.name == *name));
    versions
        .filter(|all| all.clone().all(|it| !users.contains_key(&it.1.id)))
        .map(|all| all.map(|it| it.0.clone()).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::IMAGE_SWEEP;

    fn image(name: &str, id: &str) -> ImageRecord {
        ImageRecord {
            name: name.to_owned(),
            id: id.to_owned(),
            is_bundle: name.starts_with('/'),
            ..ImageRecord::default()
        }
    }

    #[test]
    fn a_used_version_keeps_the_others_of_its_name() {
        let all = [("previous", "/a"), ("used", "/a"), ("unused", "/b")];
        let all = all.map(|(id, name)| (id.to_owned(), image(name, id)));
        let users = Users::from([("used".to_owned(), "/web".to_owned())]);
        assert_eq!(unused(&all, &users), [["unused"]]);
    }

    #[test]
    fn a_calendar_that_is_ahead_shortens_no_grace_period() {
        let (mut state, mut collector) = (State::new(shoal_api::Bugs::NONE), Collector::default());
        let mut writes = Transaction::new(&state.records);
        writes.put("1", &image("/assets", "a"));
        writes.put("2", &image("web:1", "b"));
        writes.put(
            "/data",
            &Baseline {
                orphaned: Some(0),
                ..Baseline::default()
            },
        );
        assert!(state.records.apply(writes));
        for (sweep, left) in [(0, (2, 1)), (1, (1, 1)), (BASELINE_SWEEPS, (1, 0))] {
            let writes = collector.collect(
                &state,
                Instant::ZERO + IMAGE_SWEEP * sweep,
                1 << 40,
                IMAGE_SWEEP,
            );
            let records = &mut state.records;
            assert!(records.apply(writes));
            assert_eq!(
                (
                    records.version::<ImageRecord>().0,
                    records.version::<Baseline>().0
                ),
                left
            );
        }
    }
}
