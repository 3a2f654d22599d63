//! Decides which scheduled times of a site job this holder takes.
//!
//! Holders share no lock. Each announces a *mark*, the newest time that it knows to be taken, and *claims* the first
//! time after all marks only inside its own window. The window of rank r opens r × [`JOB_STAGGER`] after that time, and
//! again after every holder has had one. Two holders' windows never overlap, so a note can arrive between them.
//!
//! A holder evaluates the calendar as late as its window opens. The job's `catch_up`, `start_deadline` and `overlap`
//! therefore treat a time as punctual on every rank.

use std::time::Duration;

use shoal_api::Timestamp;
use shoal_api::local::{Calendar, Coming, LocalJob, Progress, Times};
use shoal_site::limits::JOB_STAGGER;

use crate::limits::{CLOCK_POLL, JOB_POLL, JOB_WINDOW};

const _: () = assert!(2 * JOB_WINDOW.as_millis() <= JOB_STAGGER.as_millis());

/// What a holder knows about the others.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Holders {
    /// The number of holders, including this one.
    pub count: u32,
    /// How long after a time this holder's first window opens.
    pub delay: Duration,
    /// The newest mark of the others.
    pub taken: Option<Timestamp>,
    /// Whether this holder is in the plan, and has listened long enough to know the others' marks.
    pub is_informed: bool,
    /// The time since it finished listening.
    pub informed_for: Duration,
    /// Whether a holder of a better rank is up.
    pub is_preceded: bool,
    /// Whether a holder of a worse rank is up.
    pub is_followed: bool,
}

/// The outcome of [`Turn::evaluate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    /// The moment for which to ask the calendar. Every untaken time up to it belongs to this holder.
    pub horizon: Timestamp,
    /// When to evaluate again.
    pub wake: Timestamp,
}

/// One holder's share of a site job. It is not stored: a restart forfeits claimed times that have not started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turn {
    /// The progress after the times that other holders took.
    passed: Progress,
    /// The newest time that this holder has claimed.
    claim: Option<Timestamp>,
}

impl Turn {
    /// The holder's stored progress, advanced past the times that others took.
    pub fn progress(&self, stored: Progress) -> Progress {
        match self.passed.taken > stored.taken {
            true => Progress {
                again: stored.again,
                ..self.passed
            },
            false => stored,
        }
    }

    /// The mark to announce.
    pub fn mark(&self, stored: Progress) -> Option<Timestamp> {
        self.progress(stored).taken.max(self.claim)
    }

    /// Passes over what others took, and claims what is due in this holder's window.
    pub fn evaluate(
        &mut self,
        times: Timetable<'_>,
        stored: Progress,
        holders: Holders,
        now: Timestamp,
    ) -> Grant {
        // Claimed times that wait for a run must not be passed over.
        let has_backlog = self.first_owned(times, stored).is_some();
        if !has_backlog {
            self.passed = times.through(self.progress(stored), holders.taken);
        }
        let own = times.through(self.progress(stored), self.claim);
        let mut known = times.through(own, holders.taken);
        let delayed = earlier(now, holders.delay);
        let is_due = |open: Timestamp| {
            // A time that this holder is too late for is still punctual for the next one.
            let is_late = || !(times.calendar)(times.job, &known, delayed).over.is_empty();
            let yields = holders.is_followed && delayed < open + JOB_WINDOW && is_late();
            holders.is_informed && holders.window(open, now) <= now && !yields
        };
        let mut horizon = delayed;
        if known == own && times.next(known).is_some_and(is_due) {
            // After an outage, the windows are those of the oldest open time. A time that fell due while this holder
            // waited for its window is not late.
            let waited = holders.informed_for.min(JOB_STAGGER * holders.count);
            let newest = times.through(known, Some(delayed)).taken;
            let is_delayed = |at: &_| Some(*at) > times.next(known) && earlier(now, waited) <= *at;
            horizon = newest.filter(is_delayed).unwrap_or(delayed);
            // On a schedule shorter than the delay, the better holder's windows have always closed before it learns
            // which time is next. Claiming up to the present hands the job back.
            let until = if holders.is_preceded { now } else { delayed };
            known = times.through(known, Some(until));
            self.claim = known.taken;
        }
        let unowned = times.next(times.through(own, self.claim));
        let owned = self.first_owned(times, stored).map(|at| at + holders.delay);
        let open = times.next(known).into_iter();
        let open = open.flat_map(|at| [at.max(now + JOB_POLL), holders.window(at, now)]);
        let wakes = open.chain(owned).filter(|at| *at > now);
        Grant {
            horizon: unowned.map_or(horizon, |at| {
                horizon.min(earlier(at, Duration::from_nanos(1)))
            }),
            wake: wakes.fold(now + CLOCK_POLL, Timestamp::min),
        }
    }

    /// The first claimed time that is not taken yet.
    fn first_owned(&self, times: Timetable<'_>, stored: Progress) -> Option<Timestamp> {
        let next = times.next(self.progress(stored));
        next.filter(|at| Some(*at) <= self.claim)
    }
}

impl Holders {
    /// The start of this holder's current or next window for a time.
    fn window(&self, time: Timestamp, now: Timestamp) -> Timestamp {
        let first = time + self.delay;
        if now < first || self.count < 2 {
            return first;
        }
        let round = JOB_STAGGER * self.count;
        let elapsed = u128::from(now.as_nanos().abs_diff(first.as_nanos()));
        let phase = Duration::from_nanos((elapsed % round.as_nanos()) as u64);
        match phase < JOB_WINDOW {
            true => earlier(now, phase),
            false => earlier(now, phase) + round,
        }
    }
}

/// The scheduled times of a job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timetable<'a> {
    pub calendar: Calendar,
    pub job: &'a LocalJob,
}

impl Timetable<'_> {
    /// The first time after `progress`.
    fn next(self, progress: Progress) -> Option<Timestamp> {
        (self.calendar)(self.job, &progress, Timestamp::from_nanos(i64::MIN)).next
    }

    /// The progress after all times up to `until`.
    fn through(self, mut progress: Progress, until: Option<Timestamp>) -> Progress {
        let is_behind = |progress: Progress| {
            until > progress.taken && self.next(progress).is_some_and(|at| Some(at) <= until)
        };
        let Some(until) = until.filter(|_| is_behind(progress)) else {
            return progress;
        };
        // Without a deadline, the calendar returns all past times at once.
        let mut job = self.job.clone();
        job.spec.lateness = None;
        loop {
            let Coming { over, at, .. } = (self.calendar)(&job, &progress, until);
            let over = over.into_iter().map(|(times, _)| times);
            let before = progress;
            over.chain(at.map(Times::of))
                .for_each(|times| progress.take(&times));
            if progress == before {
                return progress;
            }
        }
    }
}

fn earlier(time: Timestamp, by: Duration) -> Timestamp {
    let by = i64::try_from(by.as_nanos()).unwrap_or(i64::MAX);
    Timestamp::from_nanos(time.as_nanos().saturating_sub(by))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::job::{
        CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobRunId, JobSpec, Overlap,
        Schedule, Step, Switch, Trigger, UntrustedClock, Urgency,
    };
    use shoal_api::local::LocalResult;
    use shoal_api::service::{Backoff, TaskTemplate};
    use shoal_api::{Command, Resources};

    use super::*;
    use crate::limits::ON_TIME;

    const START: i64 = 1_800_000_000;

    fn at(tenths: i64) -> Timestamp {
        Timestamp::from_nanos((START * 10 + tenths) * 100_000_000)
    }

    /// The calendar's rules for a fixed period. Agents get the real calendar from their shell.
    fn coming(job: &LocalJob, progress: &Progress, now: Timestamp) -> Coming {
        let Trigger::Schedule(Schedule {
            step: Step::Period { nanos, .. },
            ..
        }) = job.spec.trigger
        else {
            panic!("the job has a period");
        };
        let (period, spec) = (Duration::from_nanos(nanos), &job.spec);
        let mut next = progress.taken.map_or(at(0), |taken| taken + period);
        let mut due = Coming::default();
        while next <= now && due.at.is_none() {
            let is_expired = spec.lateness.is_some_and(|lateness| next + lateness < now)
                || (spec.catch_up == CatchUp::None && next + ON_TIME < now);
            let catches_up = spec.catch_up == CatchUp::All && spec.lateness.is_some();
            match is_expired || (next + period <= now && !catches_up) {
                true => due.over.push((Times::of(next), LocalResult::Missed)),
                false => due.at = Some(next),
            }
            next = next + period;
        }
        due.next = Some(next);
        due
    }

    fn job(period: u64, catch_up: CatchUp, lateness: Option<u64>) -> LocalJob {
        let task = TaskTemplate {
            command: Command::Shell(Arc::from("")),
            context: Vec::new(),
            environment: Vec::new(),
            user: None,
            resources: Resources::new(),
            uris: Vec::new(),
            constraints: Vec::new(),
            kill_grace: None,
            image: None,
        };
        let (months, days, nanos) = (0, 0, period * 1_000_000_000);
        let (first, factor, most) = (Duration::ZERO, 1_000, Duration::ZERO);
        let spec = JobSpec {
            task,
            trigger: Trigger::Schedule(Schedule {
                first: at(0),
                times: None,
                zone: Arc::from(""),
                step: Step::Period {
                    months,
                    days,
                    nanos,
                },
                clocks: Clocks::default(),
            }),
            retries: 0,
            retry_wait: Backoff {
                first,
                factor,
                most,
            },
            lateness: lateness.map(Duration::from_secs),
            catch_up,
            overlap: Overlap::Skip,
            delivery: Delivery::Local,
            limit: None,
            failure: Failure::Hard,
            urgency: Urgency::Normal,
            switch: Switch::On,
            news: Vec::new(),
            definition: bytes::Bytes::new(),
            decoded: Default::default(),
            completion: Completion::Task,
            untrusted_clock: UntrustedClock::Run,
            kept_uris: Vec::new(),
            secrets: Vec::new(),
        };
        LocalJob {
            name: JobName::new("report").unwrap(),
            pin: JobRunId { job: 1, number: 1 },
            written: at(0),
            spec,
            progress: Progress::default(),
        }
    }

    /// Runs three holders for four minutes, with notes that take 0.1 s. Returns the second at which each run was
    /// due, with the rank that ran it, and the number of times that got no run.
    fn simulate(job: &LocalJob, is_up: impl Fn(usize, i64) -> bool) -> (Vec<(i64, usize)>, u32) {
        let times = Timetable {
            calendar: coming,
            job,
        };
        let mut all = [(Turn::default(), Progress::default()); 3];
        let (mut runs, mut dropped) = (Vec::new(), 0);
        let mut up_since = [0; 3];
        for tenth in 0..2_400 {
            let up = [0, 1, 2].map(|rank| is_up(rank, tenth / 10));
            up_since = [0, 1, 2].map(|rank| if up[rank] { up_since[rank] } else { tenth + 1 });
            let marks = all.map(|(turn, stored)| turn.mark(stored));
            for (rank, (turn, stored)) in all.iter_mut().enumerate().filter(|(rank, _)| up[*rank]) {
                let others = (0..3).filter(|other| *other != rank && up[*other]);
                let holders = Holders {
                    count: 3,
                    delay: JOB_STAGGER * rank as u32,
                    taken: others.filter_map(|other| marks[other]).max(),
                    is_informed: true,
                    informed_for: Duration::from_millis(100) * (tenth - up_since[rank]) as u32,
                    is_preceded: up[..rank].contains(&true),
                    is_followed: up[rank + 1..].contains(&true),
                };
                let grant = turn.evaluate(times, *stored, holders, at(tenth));
                assert!(grant.wake > at(tenth));
                *stored = turn.progress(*stored);
                let due = coming(job, stored, grant.horizon);
                for (times, _) in due.over {
                    stored.take(&times);
                    dropped += times.count;
                }
                if let Some(time) = due.at {
                    stored.take(&Times::of(time));
                    runs.push((time.as_seconds() as i64 - START, rank));
                }
            }
        }
        runs.sort_unstable();
        (runs, dropped)
    }

    #[test]
    fn each_time_runs_once_through_failures_and_returns() {
        let is_up = |rank, second| match rank {
            0 => !(31..151).contains(&second),
            1 => !(81..121).contains(&second),
            _ => true,
        };
        for period in [1, 3, 7, 10, 30] {
            for catch_up in [CatchUp::None, CatchUp::Last, CatchUp::All] {
                for lateness in [None, Some(2), Some(600)] {
                    let (runs, dropped) = simulate(&job(period, catch_up, lateness), is_up);
                    let case = format!("{period} {catch_up:?} {lateness:?}: {runs:?}");
                    let expected = (0..240).step_by(period as usize);
                    assert!(runs.iter().map(|run| run.0).eq(expected), "{case}");
                    assert_eq!((dropped, runs[runs.len() - 1].1), (0, 0), "{case}");
                    assert!(runs.iter().any(|run| run.1 == 2), "{case}");
                }
            }
        }
    }

    #[test]
    fn after_a_power_cut_one_holder_catches_up() {
        for back in 125..155 {
            let is_up = |_, second| !(1..back).contains(&second);
            let (runs, _) = simulate(&job(100, CatchUp::Last, None), is_up);
            assert!(runs.iter().map(|run| run.0).eq([0, 100, 200]), "{runs:?}");
        }
    }

    #[test]
    fn a_time_after_a_power_cut_runs_although_missed_times_precede_it() {
        for (back, survivor) in (60..100).flat_map(|back| [0, 1, 2].map(|rank| (back, rank))) {
            let is_up = |rank, second| second == 0 || (rank == survivor && second >= back);
            let (runs, _) = simulate(&job(50, CatchUp::None, None), is_up);
            let case = format!("rank {survivor} returns at {back}: {runs:?}");
            let times = runs.iter().map(|run| run.0).filter(|time| *time != 50);
            assert!(times.eq([0, 100, 150, 200]), "{case}");
        }
    }
}
