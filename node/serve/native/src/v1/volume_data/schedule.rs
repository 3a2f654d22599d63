//! The leader's loop that takes the snapshots which `snapshots.every` asks for.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::services::transfers::Subject;
use shoal_master::{Answer, Request, State};
use shoal_master_shell::records::update;
use shoal_master_shell::status_cache::Board;
use shoal_workload::Decoded;
use shoal_workload::model::Snapshots;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::super::copy::Copier;
use super::records::{FailureRecord, SnapshotRecord, now};
use super::{select, snapshots};
use crate::limits::{SNAPSHOT_DELAY, SNAPSHOT_TICK, SNAPSHOTS_AT_ONCE};

/// The schedule of one group of volumes.
pub struct Schedule {
    /// The service that asks for the shortest interval.
    pub service: ServiceId,
    pub every: Duration,
    /// When the newest snapshot on another agent that still exists was taken.
    pub newest: Option<u64>,
}

impl Schedule {
    /// A snapshot from the future does not suspend the schedule.
    fn is_due(&self, now: u64) -> bool {
        self.newest
            .is_none_or(|it| it.abs_diff(now) >= self.every.as_secs())
    }

    /// Whether two snapshots in a row are missing.
    pub fn is_overdue(&self, now: u64) -> bool {
        self.newest
            .is_some_and(|it| it + (self.every * 2 + SNAPSHOT_DELAY).as_secs() < now)
    }
}

pub(super) fn policy(spec: &ServiceSpec) -> Option<Snapshots> {
    let snapshots = Decoded::of(spec).native()?.snapshots.clone();
    snapshots.filter(|_| spec.has_volumes())
}

/// All schedules, by the first subject of each group.
pub fn all(state: &State) -> BTreeMap<Subject, Schedule> {
    let mut all = BTreeMap::<Subject, Schedule>::new();
    for (id, row) in state.services.services() {
        let Some(every) = policy(&row.spec)
            .and_then(|it| it.every)
            .map(|it| it.to_std())
        else {
            continue;
        };
        let subjects = select::subjects(state, id.as_str()).into_iter();
        for first in subjects.filter_map(|it| state.moves_with(&it).pop_first()) {
            if all.get(&first).is_none_or(|it| every < it.every) {
                all.insert(
                    first,
                    Schedule {
                        service: id.clone(),
                        every,
                        newest: None,
                    },
                );
            }
        }
    }
    for record in SnapshotRecord::all(state) {
        for subject in record.subjects() {
            if let Some(schedule) = all.get_mut(&subject)
                && state.services.agent_of(&subject) != Some(record.agent())
                && select::known_agent(state, record.agent()).is_some()
            {
                schedule.newest = Some(record.taken);
            }
        }
    }
    all
}

/// Runs until it is dropped.
pub(super) async fn run(board: &Board, copier: &Copier) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::new());
    let mut not_before = BTreeMap::<Subject, Instant>::new();
    loop {
        tokio::select! {
            () = sleep(SNAPSHOT_TICK) => {}
            Some(_) = tasks.join_next() => {}
        }
        running.retain(|_, task: &mut tokio::task::AbortHandle| !task.is_finished());
        if !board.leadership().is_some_and(|it| it.leading) {
            tasks.abort_all();
            continue;
        }
        let Answer::State(view) = copier.master.ask(Request::ReadStale).await else {
            continue;
        };
        let schedules = all(&view.state);
        not_before.retain(|subject, _| schedules.contains_key(subject));
        for (key, _) in view.state.records.list::<FailureRecord>() {
            if !schedules.contains_key(&Subject::parse(key)) {
                record_failure(copier, key, None).await;
            }
        }
        let mut due = Vec::from_iter(schedules.into_iter().filter(|(_, it)| it.is_due(now())));
        due.sort_by_key(|(subject, _)| not_before.get(subject).copied());
        for (subject, schedule) in due {
            let (now, pause) = (Instant::now(), schedule.every.min(SNAPSHOT_DELAY));
            // A new service gets time to initialize its data.
            let first = schedule.newest.map_or(now + pause, |_| now);
            let next = not_before.entry(subject.clone()).or_insert(first);
            let is_busy =
                running.contains_key(&subject) || select::is_moving(&view.state, &subject);
            if *next <= now && !is_busy && running.len() < SNAPSHOTS_AT_ONCE {
                *next = now + pause;
                running.insert(
                    subject.clone(),
                    tasks.spawn(take(copier.clone(), subject, schedule.service)),
                );
            }
        }
    }
}

async fn take(copier: Copier, subject: Subject, service: ServiceId) {
    if let Err(error) = snapshots::take(&copier, &subject).await {
        tracing::warn!(%service, error, "a scheduled snapshot failed");
        record_failure(&copier, &subject.key(), Some(FailureRecord { error })).await;
    }
}

async fn record_failure(copier: &Copier, key: &str, failure: Option<FailureRecord>) {
    let writing = update(&copier.master, |records, writes| {
        match &failure {
            _ if records.get(key) == failure => {}
            Some(failure) => writes.put(key, failure),
            None => writes.delete::<FailureRecord>(key),
        }
        Ok::<(), ()>(())
    });
    let _repeated_later = writing.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_after_one_interval_and_overdue_after_two() {
        for (newest, wanted) in [
            (None, (true, false)),
            (Some(9_001), (false, false)),
            (Some(9_000), (true, false)),
            (Some(7_000), (true, true)),
            (Some(99_000), (true, false)),
        ] {
            let schedule = Schedule {
                service: ServiceId::new("/db").unwrap(),
                every: Duration::from_secs(1_000),
                newest,
            };
            assert_eq!(
                (schedule.is_due(10_000), schedule.is_overdue(10_000)),
                wanted
            );
        }
    }
}
