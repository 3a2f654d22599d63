//! Takes the scheduled snapshots of volumes, and deletes those that they replace.
//!
//! A snapshot is copied, then recorded, and only then is older data deleted. A new leader abandons the copies of its
//! predecessor, and a later snapshot deletes their data. A snapshot on request uses the same [`Plan`] and [`retention`].

pub mod inventory;
mod plan;
pub mod record;
pub mod retention;
pub mod schedule;
mod temporary;
pub mod thinning;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{AgentId, Feature, Instant, ServiceId, Timestamp};
use shoal_builtin::services::transfers::Subject;
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, State, View};

pub use self::plan::{Plan, contents};
use self::record::{FailureRecord, SnapshotRecord};
use self::retention::Listing;
use self::schedule::Schedule;
use self::temporary::TemporaryCopies;
use crate::grace::Grace;
use crate::limits::{
    CROWDED_SNAPSHOTS, SNAPSHOT_DELAY, SNAPSHOT_HOLDER_AWAY, SNAPSHOT_TICK, SNAPSHOTS_AT_ONCE,
};
use crate::{Controller, Inputs, Round, volumes};

/// What [`Snapshots`] asks of the shell.
#[derive(Debug)]
pub enum Effect {
    /// Copy the volumes to the holder.
    Copy(Subject, Arc<Plan>),
    /// List the series on the holder.
    List(Subject, Arc<Plan>),
    /// Delete the data of the snapshot with this id.
    Delete(AgentId, String),
    /// A snapshot was recorded.
    Taken(SnapshotRecord),
    /// A snapshot of this service failed.
    Failed(ServiceId, String),
}

/// The result of an [`Effect`].
#[derive(Debug)]
pub enum Report {
    /// The record to commit, or the error.
    Copied(Subject, Result<SnapshotRecord, String>),
    /// What the holder stores.
    Listed(Subject, Listing),
    /// A deletion has ended. If it failed, a later snapshot finds the data unrecorded.
    Deleted,
}

/// The controller.
#[derive(Debug, Default)]
pub struct Snapshots {
    /// Whether a service has the key `snapshots`, or a temporary copy exists. Otherwise there are fewer inputs.
    has_work: bool,
    temporary: TemporaryCopies,
    timers: BTreeMap<Subject, Timer>,
    /// The disconnected holders of the newest snapshots.
    away: Grace<AgentId>,
    /// At most [`SNAPSHOTS_AT_ONCE`].
    running: BTreeMap<Subject, (Arc<Plan>, Stage)>,
    /// The failures that are not recorded yet, by the key of their subject.
    failures: BTreeMap<String, FailureRecord>,
}

/// When a schedule is due. It is monotonic, because each snapshot that a jump of the calendar adds would delete another.
#[derive(Debug)]
struct Timer {
    /// The newest snapshot and the interval from which `due` was derived.
    basis: (Option<u64>, Duration),
    due: Instant,
    /// Spaces the attempts.
    not_before: Instant,
}

#[derive(Debug)]
enum Stage {
    /// An effect is running.
    Waiting,
    Failed(String),
    /// The new snapshot, and those that its latest commit removes.
    Recording(SnapshotRecord, Vec<SnapshotRecord>),
    Listed(Listing),
}

impl Controller for Snapshots {
    const INTERVAL: Duration = SNAPSHOT_TICK;
    /// The subject whose snapshot is being recorded.
    type Purpose = Option<Subject>;
    type Effect = Effect;
    type Report = Report;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let State {
            services,
            offers,
            records,
            ..
        } = &*view.state;
        let inputs = match self.has_work {
            true => Inputs::default()
                .value(view.state.level().0)
                .module(services)
                .tables(offers.agents_hash())
                .records::<SnapshotRecord>(records),
            false => Inputs::default()
                .tables(services.definitions_hash())
                .records::<SnapshotRecord>(records),
        };
        // During the hold after a restore, the ledger may name a superseded copy of a volume.
        (view.state.level().supports(Feature::VolumeCopies) && services.hold().is_none())
            .then_some(inputs)
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let state = Arc::clone(&round.view.state);
        self.has_work = state
            .services
            .services()
            .any(|(_, row)| schedule::policy(&row.spec).is_some());
        let mut schedules = schedule::all(&state);
        schedules.retain(|subject, _| !state.is_scheduled_by_site(subject));
        self.replace_holders(round, &mut schedules);
        for (subject, (plan, stage)) in std::mem::take(&mut self.running) {
            match advance(round, &subject, &plan, stage) {
                Ok(next) => self.running.extend(next.map(|it| (subject, (plan, it)))),
                Err(error) => self.fail(round, &subject, schedules.get(&subject), error),
            }
        }
        self.set_timers(round, &schedules);
        self.start_due(round, &schedules);
        self.record_failures(round, &schedules);
        remove_surplus(round);
        self.has_work |= self.temporary.sweep(round);
    }

    fn answered(&mut self, round: &mut Round<Self>, subject: Option<Subject>, answer: Answer) {
        if let (Some(subject), Answer::Batch(_)) = (subject, answer)
            && let Some((plan, stage)) = self.running.get_mut(&subject)
            && let Stage::Recording(new, removed) = std::mem::replace(stage, Stage::Waiting)
        {
            recorded(round, &subject, plan, new, removed);
        }
    }

    fn reported(&mut self, report: Report) {
        let (subject, stage) = match report {
            Report::Copied(subject, Ok(new)) => {
                self.failures.remove(&subject.key());
                (subject, Stage::Recording(new, Vec::new()))
            }
            Report::Copied(subject, Err(error)) => (subject, Stage::Failed(error)),
            Report::Listed(subject, stored) => (subject, Stage::Listed(stored)),
            Report::Deleted => return,
        };
        self.running.entry(subject).and_modify(|it| it.1 = stage);
    }

    fn reset(&mut self) -> Vec<Effect> {
        *self = Snapshots::default();
        Vec::new()
    }
}

impl Snapshots {
    /// Makes a snapshot due if the holder of the newest stays away, and another agent can store one.
    fn replace_holders(
        &mut self,
        round: &mut Round<Self>,
        schedules: &mut BTreeMap<Subject, Schedule>,
    ) {
        let (state, now) = (&round.view.state, round.now);
        let holders = schedules.values().filter_map(|it| it.holder);
        let away = holders.filter(|it| !state.has_session(*it));
        self.away.observe(away, now, SNAPSHOT_HOLDER_AWAY);
        for (_, end) in self.away.running(now) {
            round.wake.at(*end);
        }
        for (subject, schedule) in schedules {
            if self
                .away
                .expired(now)
                .any(|it| schedule.holder == Some(*it))
                && Plan::of(state, subject).is_ok()
            {
                schedule.newest = None;
            }
        }
    }

    fn set_timers(&mut self, round: &Round<Self>, schedules: &BTreeMap<Subject, Schedule>) {
        self.timers
            .retain(|subject, _| schedules.contains_key(subject));
        for (subject, schedule) in schedules {
            let (now, basis) = (round.now, (schedule.newest, schedule.every));
            let due = now + schedule.remaining(round.calendar.as_seconds() as u64);
            // A new service gets time to initialize its data.
            let not_before = schedule
                .newest
                .map_or(now + schedule.every.min(SNAPSHOT_DELAY), |_| now);
            let timer = self.timers.entry(subject.clone()).or_insert(Timer {
                basis,
                due,
                not_before,
            });
            if std::mem::replace(&mut timer.basis, basis) != basis {
                timer.due = due;
            }
        }
    }

    /// The schedule whose last attempt is the oldest goes first.
    fn start_due(&mut self, round: &mut Round<Self>, schedules: &BTreeMap<Subject, Schedule>) {
        let mut all = Vec::from_iter(schedules);
        all.sort_by_key(|(subject, _)| self.timers[*subject].not_before);
        for (subject, schedule) in all {
            let timer = self.timers.get_mut(subject).expect("each schedule has one");
            let at = timer.due.max(timer.not_before);
            let is_busy = self.running.contains_key(subject)
                || volumes::is_moving(&round.view.state, subject);
            if round.now < at {
                round.wake.at(at);
            } else if !is_busy && self.running.len() < SNAPSHOTS_AT_ONCE {
                timer.not_before = round.now + schedule.every.min(SNAPSHOT_DELAY);
                round.wake.at(timer.not_before);
                match Plan::of(&round.view.state, subject).map(Arc::new) {
                    Ok(plan) => {
                        round
                            .effects
                            .push(Effect::Copy(subject.clone(), Arc::clone(&plan)));
                        self.running.insert(subject.clone(), (plan, Stage::Waiting));
                    }
                    Err(error) => self.fail(round, subject, Some(schedule), error),
                }
            }
        }
    }

    fn fail(
        &mut self,
        round: &mut Round<Self>,
        subject: &Subject,
        schedule: Option<&Schedule>,
        error: String,
    ) {
        round
            .effects
            .extend(schedule.map(|it| Effect::Failed(it.service.clone(), error.clone())));
        self.failures.insert(subject.key(), FailureRecord { error });
    }

    fn record_failures(
        &mut self,
        round: &mut Round<Self>,
        schedules: &BTreeMap<Subject, Schedule>,
    ) {
        let records = &round.view.state.records;
        let is_scheduled = |key: &str| schedules.contains_key(&Subject::parse(key));
        let mut writes = Transaction::new(records);
        self.failures
            .retain(|key, it| is_scheduled(key) && records.get(key).as_ref() != Some(&*it));
        for (key, failure) in &self.failures {
            writes.put(key, failure);
        }
        for (key, _) in records
            .list::<FailureRecord>()
            .filter(|it| !is_scheduled(it.0))
        {
            writes.delete::<FailureRecord>(key);
        }
        if !writes.is_empty() && round.requests.is_empty() {
            round
                .requests
                .push_back((Request::ChangeRecords(writes), None));
        }
    }
}

/// Keeps the ledger below its limit of snapshots. The holders delete the data when they next report their inventory.
fn remove_surplus(round: &mut Round<Snapshots>) {
    let state = &round.view.state;
    let surplus = retention::surplus(state, CROWDED_SNAPSHOTS);
    if !surplus.is_empty() && round.requests.is_empty() {
        let commit = retention::commit(state, None, &surplus);
        round.requests.push_back((commit, None));
    }
}

/// The next stage of a snapshot, or `None` at its end.
fn advance(
    round: &mut Round<Snapshots>,
    subject: &Subject,
    plan: &Arc<Plan>,
    stage: Stage,
) -> Result<Option<Stage>, String> {
    let state = Arc::clone(&round.view.state);
    let find = |it: &SnapshotRecord| state.records.get::<SnapshotRecord>(&it.id);
    Ok(match stage {
        Stage::Failed(error) => return Err(error),
        // The answer to the commit was lost.
        Stage::Recording(new, mut removed) if find(&new).is_some_and(|it| !it.is_learned) => {
            removed.retain(|it| find(it).is_none());
            recorded(round, subject, plan, new, removed);
            Some(Stage::Waiting)
        }
        // A second transaction on the same records would conflict.
        Stage::Recording(new, _) if round.requests.is_empty() => {
            let removed = retention::replaced(&state, &new, plan.retention);
            round.requests.push_back((
                retention::commit(&state, Some(&new), &removed),
                Some(subject.clone()),
            ));
            Some(Stage::Recording(new, removed))
        }
        Stage::Waiting | Stage::Recording(..) => Some(stage),
        Stage::Listed(_) if inventory::is_reported_by(&state, plan.holder) => None,
        Stage::Listed(stored) => {
            let newest = plan.retention.newest;
            let orphans = retention::orphans(&state.records, stored, newest).into_iter();
            round
                .effects
                .extend(orphans.map(|id| Effect::Delete(plan.holder, id)));
            None
        }
    })
}

/// Starts the cleanup after a commit.
fn recorded(
    round: &mut Round<Snapshots>,
    subject: &Subject,
    plan: &Arc<Plan>,
    new: SnapshotRecord,
    removed: Vec<SnapshotRecord>,
) {
    let reachable = removed
        .into_iter()
        .filter(|it| round.view.state.has_session(it.agent()));
    round
        .effects
        .extend(reachable.map(|it| Effect::Delete(it.agent(), it.id)));
    round.effects.extend([
        Effect::Taken(new),
        Effect::List(subject.clone(), Arc::clone(plan)),
    ]);
}
