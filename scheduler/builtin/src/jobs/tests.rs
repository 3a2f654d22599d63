//! Tests of the jobs module, with a simulated leader and clock.

mod clocks;
mod interrupt;
mod local;
mod restore;
mod rewind;
mod site;
mod waves;
mod write;

use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, News, Overlap, RepeatedHour, Schedule,
    SkippedHour, Step, Trigger, Urgency,
};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{Backoff, TaskTemplate};
use shoal_api::{AgentId, Command, Instant, Origin, Resources, TaskState};

use super::calendar::{at_wall, between, due, following, upcoming};
use super::*;

struct World {
    jobs: Jobs,
    now: Moment,
}

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

pub(crate) fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

pub(crate) fn every(seconds: u64, times: Option<u32>) -> Trigger {
    Trigger::Schedule(Schedule {
        first: at("2026-01-01T00:00:00Z"),
        times,
        zone: Arc::from(""),
        step: Step::Period {
            months: 0,
            days: 0,
            nanos: seconds * 1_000_000_000,
        },
        clocks: Clocks::default(),
    })
}

pub(crate) fn spec(trigger: Trigger) -> JobSpec {
    JobSpec {
        task: TaskTemplate {
            command: Command::Shell(Arc::from("true")),
            context: Vec::new(),
            environment: Vec::new(),
            user: None,
            resources: Resources::parse("cpus:0.1;mem:32").unwrap(),
            uris: Vec::new(),
            constraints: Vec::new(),
            kill_grace: None,
            image: None,
        },
        trigger,
        retries: 1,
        retry_wait: Backoff {
            first: Duration::from_secs(60),
            factor: 1000,
            most: Duration::from_secs(60),
        },
        lateness: None,
        catch_up: CatchUp::Last,
        overlap: Overlap::Skip,
        delivery: Delivery::Once,
        limit: None,
        failure: Failure::Hard,
        urgency: Urgency::Normal,
        switch: Switch::On,
        news: News::ALL.to_vec(),
        definition: bytes::Bytes::new(),
        decoded: Default::default(),
        completion: Completion::Task,
        untrusted_clock: shoal_api::job::UntrustedClock::Run,
        kept_uris: Vec::new(),
        secrets: Vec::new(),
    }
}

impl World {
    fn new() -> World {
        World {
            jobs: Jobs::default(),
            now: Moment::new(Instant::ZERO, at("2026-01-01T00:00:00Z")),
        }
    }

    fn apply(&mut self, command: JobsCommand) -> Result<Vec<Consequence>, JobRefusal> {
        let mut out = Vec::new();
        self.jobs.apply(self.now, command, &mut out)?;
        self.jobs.check().unwrap();
        Ok(out)
    }

    fn set(&mut self, job: &str, spec: JobSpec) -> Result<Vec<Consequence>, JobRefusal> {
        self.write(job, spec, WriteMode::Replace)
    }

    fn write(
        &mut self,
        job: &str,
        spec: JobSpec,
        mode: WriteMode,
    ) -> Result<Vec<Consequence>, JobRefusal> {
        let write = JobWrite::new(name(job), spec, Past::default(), mode, self.now.wall);
        let command = self
            .jobs
            .write_command(write, self.now.level, self.now.wall);
        command.map_or(Ok(Vec::new()), |command| self.apply(command))
    }

    fn row(&self, job: &str) -> &JobRow {
        self.jobs.job(&name(job)).unwrap()
    }

    fn news(&self) -> Vec<News> {
        self.jobs.letters().map(|(_, letter)| letter.news).collect()
    }

    /// Advances the clock, and proposes what a leader would.
    fn pass(&mut self, seconds: u64) {
        self.now.time = self.now.time + Duration::from_secs(seconds);
        let nanos = self.now.wall.as_nanos() + seconds as i64 * 1_000_000_000;
        self.now.wall = Timestamp::from_nanos(nanos);
        let found: Vec<_> = self.jobs.due_at(self.now.wall).collect();
        for (from, job) in found {
            let Some(found) = self.jobs.find_due(job, self.now.wall, self.now.level) else {
                continue;
            };
            let fire = JobsCommand::Fire {
                job,
                from,
                found,
                unheard: Vec::new(),
            };
            self.apply(fire.clone()).unwrap();
            self.apply(fire).unwrap();
        }
        self.apply(JobsCommand::Tick).unwrap();
    }

    fn agent() -> AgentId {
        AgentId {
            origin: Origin(1),
            number: 0,
        }
    }

    /// Places all queued runs.
    fn place(&mut self) -> Vec<JobRunId> {
        let waiting: Vec<JobRunId> = self.jobs.runs.queue().copied().collect();
        assert!(self.jobs.can_claim(&waiting));
        for id in &waiting {
            self.jobs
                .placed(*id, World::agent(), &Arc::from("a"), self.now);
            self.jobs.check().unwrap();
        }
        waiting
    }

    /// Delivers a status update, and returns the resulting kills.
    fn update(&mut self, id: JobRunId, state: TaskState) -> Vec<Consequence> {
        let seen = Seen {
            state,
            reason: None,
            at: self.now.wall,
            exit: None,
            message: &Arc::from(""),
        };
        let mut out = Vec::new();
        self.jobs.observe(id, &seen, self.now, &mut out);
        self.jobs.check().unwrap();
        out
    }

    /// Runs all queued runs to `state`, and returns the names of their jobs.
    fn run(&mut self, state: TaskState) -> Vec<String> {
        let waiting = self.place();
        let name = |id: &JobRunId| self.jobs.numbered(id.job).unwrap().0.to_string();
        let ran = waiting.iter().map(name).collect();
        for id in waiting {
            self.update(id, TaskState::Running);
            self.update(id, state);
        }
        ran
    }

    /// Runs `root`, then its children in `ends`. Returns 0 unless a run of `last` is queued.
    fn wave(&mut self, ends: &[(&str, TaskState)]) -> usize {
        self.pass(0);
        assert_eq!(self.run(TaskState::Finished), ["root"]);
        let waiting: Vec<JobRunId> = self.jobs.runs.queue().copied().collect();
        let mut others = 0;
        for id in waiting {
            let job = self.jobs.numbered(id.job).unwrap().0.to_string();
            if let Some((_, state)) = ends.iter().find(|(own, _)| *own == job) {
                self.jobs
                    .placed(id, World::agent(), &Arc::from("a"), self.now);
                self.update(id, TaskState::Running);
                self.update(id, *state);
            } else if job == "last" {
                others += 1;
            }
        }
        let is_last = |id: &JobRunId| self.jobs.numbered(id.job).unwrap().0.as_str() == "last";
        others + self.jobs.runs.queue().filter(|id| is_last(id)).count()
    }

    /// A job's history: the outcome, the due time in seconds, and the number of further times.
    fn outcomes(&self, job: &str) -> Vec<(Fate, i64, u32)> {
        let number = self.jobs.job(&name(job)).unwrap().number;
        let begin = at("2026-01-01T00:00:00Z").as_nanos();
        let ended = self.jobs.ended_of(number);
        let row = |row: &EndedRow| {
            let more = row.more.map_or(0, |(times, _)| times);
            (row.fate, (row.due.as_nanos() - begin) / 1_000_000_000, more)
        };
        ended.map(|(_, ended)| row(ended)).collect()
    }
}

#[test]
fn a_scheduled_time_is_claimed_once() {
    let mut world = World::new();
    world.set("tick", spec(every(10, Some(3)))).unwrap();
    world.pass(0);
    assert_eq!(world.run(TaskState::Finished), ["tick"]);
    world.pass(9);
    assert!(world.run(TaskState::Finished).is_empty());
    world.pass(1);
    assert_eq!(world.run(TaskState::Finished), ["tick"]);
    // One run catches up after a long outage, and exhausts the schedule.
    world.pass(1000);
    assert_eq!(world.run(TaskState::Finished), ["tick"]);
    let row = world.jobs.job(&name("tick")).unwrap();
    assert_eq!((row.left, row.next, row.successes), (Some(0), None, 3));
    assert_eq!(row.spec.switch, Switch::Off);
}

#[test]
fn a_job_without_times_runs_on_every_request() {
    let mut world = World::new();
    world.set("manual", spec(every(10, Some(0)))).unwrap();
    for _ in 0..2 {
        world.pass(20);
        let (job, arguments) = (name("manual"), None);
        world.apply(JobsCommand::Start { job, arguments }).unwrap();
        assert_eq!(world.run(TaskState::Finished), ["manual"]);
    }
    let row = world.jobs.job(&name("manual")).unwrap();
    assert_eq!((row.successes, row.spec.switch), (2, Switch::On));
}

#[test]
fn the_catch_up_policy_selects_past_times() {
    let outcomes = |catch_up, lateness: Option<u64>| {
        let mut world = World::new();
        let late = JobSpec {
            lateness: lateness.map(Duration::from_secs),
            catch_up,
            overlap: Overlap::Allow,
            ..spec(every(10, None))
        };
        world.set("tick", late).unwrap();
        world.pass(104);
        while world.jobs.next_time().unwrap().0 <= world.now.wall {
            world.pass(0);
        }
        world.run(TaskState::Finished);
        world.outcomes("tick")
    };
    let (missed, skipped, ran) = (Fate::Missed, Fate::Skipped, Fate::Succeeded);
    // Those from 0 s to 80 s are too late to begin.
    assert_eq!(
        outcomes(CatchUp::All, Some(15)),
        [(missed, 0, 8), (ran, 90, 0), (ran, 100, 0)]
    );
    assert_eq!(
        outcomes(CatchUp::Last, Some(15)),
        [(missed, 0, 8), (skipped, 90, 0), (ran, 100, 0)]
    );
    assert_eq!(
        outcomes(CatchUp::None, Some(15)),
        [(missed, 0, 8), (skipped, 90, 0), (ran, 100, 0)],
        "a short failover skips no run"
    );
    // By default, a run's deadline is the next scheduled time.
    for catch_up in [CatchUp::All, CatchUp::Last] {
        assert_eq!(outcomes(catch_up, None), [(missed, 0, 9), (ran, 100, 0)]);
    }
}

#[test]
fn all_times_of_a_long_absence_are_accounted_for() {
    let schedule = |trigger| match trigger {
        Trigger::Schedule(schedule) => schedule,
        Trigger::Parents(_) => panic!("expected a schedule"),
    };
    let now = at("2026-01-01T00:00:00Z");
    let first = at("1996-01-01T00:00:00Z");
    let spec = spec(every(1, None));
    let every_second = schedule(spec.trigger.clone());
    let found = due(&spec, &every_second, first, None, now);
    assert_eq!(found.missed.unwrap().times, 946_771_200);
    assert_eq!(
        (found.at, found.next),
        (Some(now), Some(at("2026-01-01T00:00:01Z")))
    );
    // The last repetition has no next time, and so no deadline.
    let found = due(&spec, &every_second, first, Some(3), now);
    assert_eq!(found.missed.unwrap().times, 2);
    assert_eq!(
        (found.at, found.next),
        (Some(at("1996-01-01T00:00:02Z")), None)
    );
}

#[test]
fn the_overlap_policy_decides_about_concurrent_runs() {
    let two = |overlap| {
        let mut world = World::new();
        let spec = JobSpec {
            overlap,
            ..spec(every(10, Some(2)))
        };
        world.set("job", spec).unwrap();
        world.pass(0);
        let [first] = world.place()[..] else {
            panic!("expected one run");
        };
        world.update(first, TaskState::Running);
        let kills = {
            let before = world.now;
            world.now.wall = at("2026-01-01T00:00:10Z");
            let (from, job) = world.jobs.next_time().unwrap();
            let found = Due {
                at: Some(from),
                ..Due::default()
            };
            let unheard = Vec::new();
            let fire = JobsCommand::Fire {
                job,
                from,
                found,
                unheard,
            };
            world.now.time = before.time;
            world.apply(fire).unwrap()
        };
        let beside = world.place().len();
        world.update(first, TaskState::Finished);
        (kills.len(), beside, world.place().len())
    };
    assert_eq!(two(Overlap::Skip), (0, 0, 0));
    assert_eq!(two(Overlap::Queue), (0, 0, 1));
    assert_eq!(two(Overlap::Replace), (1, 0, 1));
    assert_eq!(two(Overlap::Allow), (0, 1, 0));
}

#[test]
fn runs_behind_an_unreachable_run_start_in_order() {
    let mut world = World::new();
    let spec = JobSpec {
        overlap: Overlap::Queue,
        ..spec(every(10, None))
    };
    world.set("job", spec).unwrap();
    world.pass(0);
    let [first] = world.place()[..] else {
        panic!("expected one run");
    };
    world.update(first, TaskState::Running);
    world.pass(10);
    assert!(world.place().is_empty());
    let (from, job) = world.jobs.next_time().unwrap();
    world.now.wall = from;
    let found = Due {
        at: Some(from),
        ..Due::default()
    };
    let fire = JobsCommand::Fire {
        job,
        from,
        found,
        unheard: vec![first],
    };
    world.apply(fire).unwrap();
    let [second] = world.place()[..] else {
        panic!("expected one run");
    };
    let due = world.jobs.runs.get(&second).unwrap().due;
    assert_eq!(due, at("2026-01-01T00:00:10Z"));
}

#[test]
fn a_run_that_is_not_placed_by_its_deadline_is_missed() {
    let mut world = World::new();
    let spec = JobSpec {
        lateness: Some(Duration::from_secs(5)),
        ..spec(every(10, None))
    };
    world.set("job", spec).unwrap();
    world.pass(0);
    world.pass(4);
    assert!(world.jobs.is_waiting());
    world.pass(1);
    assert!(!world.jobs.is_waiting());
    assert_eq!(world.outcomes("job"), [(Fate::Missed, 0, 0)]);
}

#[test]
fn a_run_whose_offer_was_gone_waits_for_the_next() {
    let mut world = World::new();
    world.set("job", spec(every(100, None))).unwrap();
    world.pass(0);
    let waiting: Vec<JobRunId> = world.jobs.runs.queue().copied().collect();
    world.update(waiting[0], TaskState::Dropped);
    assert!(world.outcomes("job").is_empty());
    assert_eq!(world.run(TaskState::Finished), ["job"]);
}

#[test]
fn a_run_lost_past_its_deadline_sends_a_notification() {
    let mut world = World::new();
    let spec = JobSpec {
        lateness: Some(Duration::from_secs(5)),
        ..spec(every(100, Some(1)))
    };
    world.set("job", spec).unwrap();
    world.pass(0);
    let run = world.place()[0];
    world.pass(10);
    world.apply(JobsCommand::Doubt(vec![run])).unwrap();
    assert_eq!(world.outcomes("job"), [(Fate::Missed, 0, 0)]);
    let letters = world.jobs.letters();
    let news: Vec<News> = letters.map(|(_, letter)| letter.news).collect();
    assert_eq!(news, [News::Lateness, News::Disabled]);
}

#[test]
fn an_unconfirmed_run_is_rescheduled() {
    let sent = |delivery| {
        let mut world = World::new();
        let spec = JobSpec {
            delivery,
            ..spec(every(100, None))
        };
        world.set("job", spec).unwrap();
        world.pass(0);
        let [run] = world.place()[..] else {
            panic!("expected one run");
        };
        (world, run)
    };
    let (mut world, run) = sent(Delivery::Once);
    let kills = world.apply(JobsCommand::Doubt(vec![run])).unwrap();
    assert!(matches!(&kills[..], [Consequence::Kill(task, None)] if task.contains("job")));
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    // A late update from the first agent starts nothing.
    world.update(run, TaskState::Finished);
    assert_eq!(
        world.outcomes("job"),
        [(Fate::Moved, 0, 0), (Fate::Succeeded, 0, 0)]
    );
    let (mut world, run) = sent(Delivery::AtMostOnce);
    assert!(
        world
            .apply(JobsCommand::Doubt(vec![run]))
            .unwrap()
            .is_empty()
    );
    world.update(run, TaskState::Unreachable);
    assert!(!world.jobs.is_waiting());
}

#[test]
fn an_unreachable_run_stays_active_and_blocks_no_other() {
    let away = |delivery| {
        let mut world = World::new();
        let spec = JobSpec {
            delivery,
            ..spec(every(100, None))
        };
        world.set("job", spec).unwrap();
        world.pass(0);
        let run = world.place()[0];
        world.update(run, TaskState::Running);
        world.update(run, TaskState::Unreachable);
        (world, run)
    };
    let (mut world, run) = away(Delivery::Once);
    assert!(!world.jobs.is_waiting(), "the run may still be active");
    world.pass(100);
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    world.update(run, TaskState::Finished);
    assert_eq!(world.jobs.job(&name("job")).unwrap().successes, 2);
    let (mut world, _) = away(Delivery::Once);
    world.now.time = world.now.time + Duration::from_secs(600);
    world.apply(JobsCommand::Tick).unwrap();
    assert_eq!(world.outcomes("job"), [(Fate::Lost, 0, 0)]);
    let (mut world, _) = away(Delivery::AtLeastOnce);
    assert_eq!(world.run(TaskState::Finished), ["job"]);
}

#[test]
fn a_backfill_runs_in_order() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    let Trigger::Schedule(schedule) = every(10, None) else {
        panic!("expected a schedule");
    };
    let (from, to) = (at("2026-01-01T00:00:05Z"), at("2026-01-01T00:00:30Z"));
    let times = between(&schedule, from, to, 100);
    assert_eq!(times.len(), 3);
    assert_eq!(upcoming(&schedule, Some(times[0]), Some(2), 9), times[..2]);
    let ever = [i64::MIN, i64::MAX].map(Timestamp::from_nanos);
    assert_eq!(between(&schedule, ever[0], ever[1], 7).len(), 7);
    assert!(between(&schedule, ever[1], ever[1], 7).is_empty());
    let cron = Schedule {
        step: Step::Cron(Arc::from("0 0 * * *")),
        ..schedule
    };
    assert_eq!(between(&cron, ever[0], ever[1], 7).len(), 7);
    let job = name("job");
    world.apply(JobsCommand::Backfill { job, times }).unwrap();
    for _ in 0..3 {
        assert_eq!(world.run(TaskState::Finished), ["job"]);
    }
    let ran = |due| (Fate::Succeeded, due, 0);
    assert_eq!(world.outcomes("job"), [ran(10), ran(20), ran(30)]);
    let refused = world.apply(JobsCommand::Backfill {
        job: name("job"),
        times: vec![from; 1_001],
    });
    assert!(matches!(refused, Err(JobRefusal::TooManyRuns { .. })));
}

#[test]
fn no_run_starts_while_jobs_are_paused() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    world.apply(JobsCommand::Pause(Switch::On)).unwrap();
    for _ in 0..3 {
        world.pass(10);
    }
    assert!(!world.jobs.is_waiting());
    world.apply(JobsCommand::Pause(Switch::Off)).unwrap();
    assert!(!world.jobs.is_waiting(), "skipped times stay skipped");
    world.pass(10);
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    let outcomes = world.outcomes("job");
    assert!(outcomes.contains(&(Fate::Skipped, 10, 2)), "{outcomes:?}");
}

#[test]
fn a_failure_counts_after_its_last_retry() {
    let mut world = World::new();
    world.set("job", spec(every(1000, None))).unwrap();
    world.pass(0);
    assert_eq!(world.run(TaskState::Failed), ["job"]);
    world.pass(59);
    assert!(world.run(TaskState::Failed).is_empty());
    world.pass(1);
    assert_eq!(world.run(TaskState::Failed), ["job"]);
    world.pass(100);
    assert!(world.run(TaskState::Failed).is_empty());
    let row = world.jobs.job(&name("job")).unwrap();
    assert_eq!((row.errors, row.errors_since), (1, 1));
}

#[test]
fn a_child_runs_once_all_its_parents_have() {
    let mut world = World::new();
    let after = |parents: &[&str]| {
        let parents = parents.iter().map(|parent| name(parent));
        spec(Trigger::Parents(parents.collect()))
    };
    world.set("a", spec(every(10, None))).unwrap();
    world.set("b", spec(every(20, None))).unwrap();
    world.set("c", after(&["a", "b"])).unwrap();
    let refused = world.set("a", after(&["c"]));
    let path = ["a", "c", "a"].map(name).to_vec();
    assert_eq!(refused, Err(JobRefusal::Cycle(path)));
    assert!(matches!(
        world.set("d", after(&["x"])),
        Err(JobRefusal::NoParent { .. })
    ));
    world.pass(0);
    assert_eq!(world.run(TaskState::Finished), ["a", "b"]);
    assert_eq!(world.run(TaskState::Finished), ["c"]);
    world.pass(10);
    assert_eq!(world.run(TaskState::Finished), ["a"]);
    assert!(world.run(TaskState::Finished).is_empty());
    world.pass(10);
    assert_eq!(world.run(TaskState::Finished), ["a", "b"]);
    assert_eq!(world.run(TaskState::Finished), ["c"]);
    // A child inherits the schedule of its last removed parent.
    world.apply(JobsCommand::Remove(name("b"))).unwrap();
    world.apply(JobsCommand::Remove(name("a"))).unwrap();
    world.pass(10);
    assert_eq!(world.run(TaskState::Finished), ["c"]);
}

#[test]
fn an_overlapping_run_is_skipped() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    world.pass(0);
    world.pass(10);
    assert_eq!(world.run(TaskState::Finished).len(), 1);
    let start = |arguments: &str| JobsCommand::Start {
        job: name("job"),
        arguments: Some(Arc::from(arguments)),
    };
    world.apply(start("x")).unwrap();
    world.apply(JobsCommand::Stop(name("job"))).unwrap();
    assert!(!world.jobs.is_waiting());
}

#[test]
fn a_notification_stays_until_all_channels_have_it() {
    let mut world = World::new();
    let once = JobSpec {
        retries: 0,
        ..spec(every(10, None))
    };
    world.set("job", once).unwrap();
    world.pass(0);
    world.run(TaskState::Failed);
    world.pass(10);
    world.run(TaskState::Finished);
    world.pass(1000);
    let news = |world: &World| -> Vec<(u64, News)> {
        let letters = world.jobs.letters();
        letters
            .map(|(number, letter)| (number, letter.news))
            .collect()
    };
    let expected = [
        (1, News::Failure),
        (2, News::Recovery),
        (3, News::Completion),
        (4, News::Lateness),
    ];
    assert_eq!(news(&world), expected);
    let delivered = |letter, is_over| LetterDelivery {
        letter,
        channels: vec![Arc::from("ops")],
        is_over,
    };
    let deliveries = vec![delivered(1, false), delivered(2, true), delivered(1, false)];
    world.apply(JobsCommand::Delivered(deliveries)).unwrap();
    assert_eq!(news(&world), [expected[0], expected[2], expected[3]]);
    assert_eq!(world.jobs.letters().next().unwrap().1.delivered.len(), 1);
}

#[test]
fn calendar_periods_keep_their_local_time_across_dst() {
    let from = |first: &str, zone: &str, step| Schedule {
        first: at(first),
        times: None,
        zone: Arc::from(zone),
        step,
        clocks: Clocks::default(),
    };
    let schedule = |zone: &str, step| from("2026-03-28T19:00:00Z", zone, step);
    let day = |days, nanos| Step::Period {
        months: 0,
        days,
        nanos,
    };
    let evening = at_wall("2026-03-28T20:00:00".parse().unwrap(), "Europe/Berlin").unwrap();
    assert_eq!(evening, at("2026-03-28T19:00:00Z"));
    let next = following(&schedule("Europe/Berlin", day(1, 0)), evening);
    assert_eq!(next, Some(at("2026-03-29T18:00:00Z")));
    let exact = following(
        &schedule("Europe/Berlin", day(0, 86_400_000_000_000)),
        evening,
    );
    assert_eq!(exact, Some(at("2026-03-29T19:00:00Z")));
    let month = Step::Period {
        months: 1,
        days: 0,
        nanos: 0,
    };
    // A short month or a skipped hour does not shift later times.
    let ends = upcoming(
        &from("2026-01-31T00:00:00Z", "", month),
        Some(at("2026-01-31T00:00:00Z")),
        None,
        4,
    );
    let days = ["01-31", "02-28", "03-31", "04-30"].map(|day| at(&format!("2026-{day}T00:00:00Z")));
    assert_eq!(ends, days);
    let early = from("2026-03-28T01:30:00Z", "Europe/Berlin", day(1, 0));
    let nights = upcoming(&early, Some(early.first), None, 3);
    let times = ["28T01:30", "29T01:30", "30T00:30"].map(|time| at(&format!("2026-03-{time}:00Z")));
    assert_eq!(nights, times);
    assert_eq!(following(&schedule("", day(0, 0)), evening), None);
    // A skipped hour, then a repeated one.
    let cron = |text: &str| schedule("Europe/Berlin", Step::Cron(Arc::from(text)));
    let skipped = following(&cron("30 2 * * *"), at("2026-03-28T12:00:00Z"));
    assert_eq!(skipped, Some(at("2026-03-29T01:30:00Z")));
    let first = following(&cron("30 2 * * *"), at("2026-10-24T12:00:00Z"));
    assert_eq!(first, Some(at("2026-10-25T00:30:00Z")));
    let second = following(&cron("30 2 * * *"), first.unwrap());
    assert_eq!(second, Some(at("2026-10-26T01:30:00Z")));
}

#[test]
fn zones_have_the_names_that_java_knows() {
    let evening = "2014-03-08T20:00:00".parse().unwrap();
    for (zone, expected) in [
        ("PST", "2014-03-09T04:00:00Z"),
        ("JST", "2014-03-08T11:00:00Z"),
        ("GMT+2", "2014-03-08T18:00:00Z"),
        ("GMT-03:30", "2014-03-08T23:30:00Z"),
    ] {
        assert_eq!(at_wall(evening, zone), Some(at(expected)), "{zone}");
    }
    for unknown in ["GMT+25", "GMT+1:2:3", "Mars/Olympus"] {
        assert_eq!(at_wall(evening, unknown), None, "{unknown}");
    }
}

#[test]
fn rewriting_a_definition_repeats_no_run() {
    let mut world = World::new();
    world.set("job", spec(every(100, Some(3)))).unwrap();
    world.pass(0);
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    world.set("job", spec(every(100, Some(3)))).unwrap();
    world.pass(50);
    assert!(world.run(TaskState::Finished).is_empty());
    let row = world.jobs.job(&name("job")).unwrap();
    assert_eq!(row.left, Some(2));
    assert_eq!(
        world.jobs.last_taken(row.number),
        Some(at("2026-01-01T00:00:00Z"))
    );
    // Times from before a job's creation cause no lateness notification.
    world.now.wall = at("2026-01-02T00:00:00Z");
    world.set("new", spec(every(100, None))).unwrap();
    world.pass(10);
    let outcomes = world.outcomes("new");
    assert!(outcomes.is_empty(), "{outcomes:?}");
    assert_eq!(
        world
            .jobs
            .letters()
            .filter(|(_, letter)| letter.job == name("new"))
            .count(),
        0
    );
}

#[test]
fn catch_up_runs_are_sequential() {
    let mut world = World::new();
    let with_catch_up = JobSpec {
        lateness: Some(Duration::from_secs(300)),
        catch_up: CatchUp::All,
        ..spec(every(4, None))
    };
    world.set("job", with_catch_up).unwrap();
    world.pass(18);
    while world.jobs.next_time().unwrap().0 <= world.now.wall {
        world.pass(0);
    }
    for _ in 0..5 {
        assert_eq!(world.run(TaskState::Finished), ["job"]);
    }
    assert!(world.run(TaskState::Finished).is_empty());
    let ran: Vec<i64> = world
        .outcomes("job")
        .iter()
        .map(|(_, due, _)| *due)
        .collect();
    assert_eq!(ran, [0, 4, 8, 12, 16]);
}

#[test]
fn a_child_runs_for_the_wave_in_which_all_its_parents_succeeded() {
    let mut world = World::new();
    let after = |parents: &[&str]| JobSpec {
        retries: 0,
        overlap: Overlap::Queue,
        ..spec(Trigger::Parents(
            parents.iter().map(|parent| name(parent)).collect(),
        ))
    };
    world.set("root", spec(every(10, None))).unwrap();
    world.set("a", after(&["root"])).unwrap();
    world.set("b", after(&["root"])).unwrap();
    world.set("last", after(&["a", "b"])).unwrap();
    assert_eq!(
        world.wave(&[("a", TaskState::Finished), ("b", TaskState::Failed)]),
        0
    );
    world.pass(10);
    assert_eq!(
        world.wave(&[("b", TaskState::Finished)]),
        0,
        "the success of `a` counts only for the first wave"
    );
    assert_eq!(world.run(TaskState::Finished), ["a"]);
    assert_eq!(world.run(TaskState::Finished), ["last"]);
    assert_eq!(world.outcomes("last"), [(Fate::Succeeded, 10, 0)]);
    // A backfill of the failed parent completes the wave, and triggers the child.
    let (job, times) = (name("b"), vec![at("2026-01-01T00:00:00Z")]);
    world.apply(JobsCommand::Backfill { job, times }).unwrap();
    assert_eq!(world.run(TaskState::Finished), ["b"]);
    assert_eq!(world.run(TaskState::Finished), ["last"]);
    assert_eq!(world.outcomes("last")[1], (Fate::Succeeded, 0, 0));
}

#[test]
fn a_manual_run_is_retried_after_the_schedule_is_exhausted() {
    let mut world = World::new();
    world.set("job", spec(every(10, Some(1)))).unwrap();
    world.pass(0);
    world.run(TaskState::Finished);
    assert_eq!(
        world.jobs.job(&name("job")).unwrap().spec.switch,
        Switch::Off
    );
    let (job, arguments) = (name("job"), None);
    world.apply(JobsCommand::Start { job, arguments }).unwrap();
    assert_eq!(world.run(TaskState::Failed), ["job"]);
    world.pass(60);
    assert_eq!(world.run(TaskState::Failed), ["job"]);
}

#[test]
fn dst_policies_handle_skipped_and_repeated_hours() {
    let schedule = |first: &str, step: Step, clocks: Clocks| Schedule {
        first: at(first),
        times: None,
        zone: Arc::from("Europe/Berlin"),
        step,
        clocks,
    };
    let cron = |text: &str| Step::Cron(Arc::from(text));
    let daily = Step::Period {
        months: 0,
        days: 1,
        nanos: 0,
    };
    let skip = Clocks {
        skipped: SkippedHour::Skip,
        ..Clocks::default()
    };
    let twice = Clocks {
        repeated: RepeatedHour::Twice,
        ..Clocks::default()
    };
    let next = |schedule: &Schedule, from: &str, count: usize| -> Vec<Timestamp> {
        let first = following(schedule, at(from));
        upcoming(schedule, first, None, count)
    };
    // The 29th of March has no 02:30.
    for step in [cron("30 2 * * *"), daily.clone()] {
        let schedule = schedule("2026-03-27T01:30:00Z", step, skip);
        let times = next(&schedule, "2026-03-28T00:00:00Z", 2);
        let expected = ["2026-03-28T01:30:00Z", "2026-03-30T00:30:00Z"].map(at);
        assert_eq!(times, expected, "{schedule:?}");
    }
    // The 25th of October has it twice.
    for step in [cron("30 2 * * *"), daily] {
        let schedule = schedule("2026-10-20T00:30:00Z", step, twice);
        let times = next(&schedule, "2026-10-24T12:00:00Z", 3);
        let expected = [
            "2026-10-25T00:30:00Z",
            "2026-10-25T01:30:00Z",
            "2026-10-26T01:30:00Z",
        ];
        assert_eq!(times, expected.map(at), "{schedule:?}");
    }
    let often = schedule("2026-10-20T00:00:00Z", cron("*/20 * * * *"), twice);
    let times = next(&often, "2026-10-24T23:50:00Z", 10);
    let begin = at("2026-10-25T00:00:00Z").as_nanos();
    let expected = (0..10).map(|count| Timestamp::from_nanos(begin + count * 1_200_000_000_000));
    assert_eq!(
        times,
        expected.collect::<Vec<_>>(),
        "the interval stays even"
    );
    let yearly = schedule("2026-10-20T00:00:00Z", cron("30 2 25 10 *"), twice);
    let times = next(&yearly, "2026-10-25T01:30:00Z", 1);
    assert_eq!(times, [at("2027-10-25T00:30:00Z")]);
}

#[test]
fn log_tails_are_evicted_with_their_runs() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    world.pass(0);
    world.run(TaskState::Finished);
    let unread: Vec<JobRunId> = world.jobs.unread().collect();
    let [id] = unread[..] else {
        panic!("{unread:?}");
    };
    let output = OutputRow {
        stdout: Tail {
            size: 5,
            text: Arc::from("done\n"),
        },
        stderr: Tail::default(),
    };
    let wrote = JobsCommand::Runs(RunOrder::Wrote(vec![(id, Some(output.clone()))]));
    world.apply(wrote.clone()).unwrap();
    assert!(!world.jobs.is_unread(id));
    assert_eq!(world.jobs.output(id), Some(&output));
    let took = world.jobs.took(id.job).unwrap();
    assert_eq!((took.count, &took.millis[..]), (1, &[0][..]));
    for _ in 0..crate::limits::JOB_HISTORY {
        world.pass(10);
        world.run(TaskState::Finished);
    }
    assert_eq!(world.jobs.output(id), None);
    world.apply(wrote).unwrap();
    assert_eq!(world.jobs.output(id), None, "unrequested output is ignored");
}

#[test]
fn the_history_of_an_idle_job_expires() {
    let mut world = World::new();
    world.set("once", spec(every(10, Some(2)))).unwrap();
    world.set("often", spec(every(86_400, None))).unwrap();
    for _ in 0..2 {
        world.pass(10);
        world.run(TaskState::Finished);
    }
    assert_eq!(world.outcomes("once").len(), 2);
    for _ in 0..101 {
        world.pass(86_400);
        world.run(TaskState::Finished);
    }
    let last = (Fate::Succeeded, 10, 0);
    assert_eq!(world.outcomes("once"), [last], "the last run is kept");
    let number = world.jobs.job(&name("once")).unwrap().number;
    let taken = world.jobs.last_taken(number);
    assert_eq!(taken, Some(at("2026-01-01T00:00:10Z")));
}

#[test]
fn an_async_run_ends_with_its_callback() {
    let mut world = World::new();
    let called = JobSpec {
        completion: Completion::Call,
        retries: 0,
        ..spec(every(10, None))
    };
    world.set("job", called).unwrap();
    world.set("other", spec(every(100_000, Some(0)))).unwrap();
    let begin = |world: &mut World| -> JobRunId {
        let id = world.place()[0];
        world.update(id, TaskState::Running);
        world.update(id, TaskState::Finished);
        id
    };
    let finish = |job: &str, run, status| {
        let job = name(job);
        JobsCommand::Runs(RunOrder::Finish { job, run, status })
    };
    world.pass(0);
    let first = begin(&mut world);
    assert!(
        world.outcomes("job").is_empty(),
        "the task's exit does not complete the run"
    );
    let refused = world.apply(finish("other", first, 0));
    assert_eq!(refused, Err(JobRefusal::NotCalled(name("other"))));
    world.apply(finish("job", first, 0)).unwrap();
    let refused = world.apply(finish("job", first, 0));
    assert_eq!(refused, Err(JobRefusal::NoRun(name("job"))));
    world.pass(10);
    let second = begin(&mut world);
    world.apply(finish("job", second, 3)).unwrap();
    world.pass(10);
    begin(&mut world);
    world.apply(JobsCommand::Stop(name("job"))).unwrap();
    world.pass(10);
    begin(&mut world);
    world.now.time = world.now.time + crate::limits::JOB_CALL;
    world.apply(JobsCommand::Tick).unwrap();
    let outcomes: Vec<Fate> = world
        .outcomes("job")
        .iter()
        .map(|(fate, ..)| *fate)
        .collect();
    let expected = [Fate::Succeeded, Fate::Failed, Fate::Killed, Fate::Lost];
    assert_eq!(outcomes, expected);
}

#[test]
fn queued_runs_can_be_dropped_and_a_disabled_job_skips_requests() {
    let mut world = World::new();
    world.set("job", spec(every(10, None))).unwrap();
    world.pass(0);
    let waiting: Vec<JobRunId> = world.jobs.runs.queue().copied().collect();
    let drop_all = JobsCommand::Runs(RunOrder::Drop(waiting));
    world.apply(drop_all).unwrap();
    assert!(!world.jobs.is_waiting());
    assert_eq!(world.outcomes("job"), [(Fate::Killed, 0, 0)]);
    let set_switch = |switch| JobsCommand::Turn {
        job: name("job"),
        switch,
    };
    let ask = JobsCommand::Runs(RunOrder::Ask {
        job: name("job"),
        arguments: None,
    });
    world.apply(set_switch(Switch::Off)).unwrap();
    world.apply(ask.clone()).unwrap();
    assert!(!world.jobs.is_waiting());
    assert_eq!(world.outcomes("job")[1].0, Fate::Skipped);
    world.apply(set_switch(Switch::On)).unwrap();
    world.apply(ask).unwrap();
    assert_eq!(world.run(TaskState::Finished), ["job"]);
    let (job, run) = (name("job"), world.jobs.ended_of(1).last().unwrap().0);
    let more = JobsCommand::Runs(RunOrder::Progress {
        job,
        run,
        elements: 7,
    });
    world.apply(more.clone()).unwrap();
    world.apply(more).unwrap();
    assert_eq!(world.jobs.ended(run).unwrap().elements, 14);
}

#[test]
fn a_run_asks_its_agent_for_the_secrets_of_its_job() {
    let secret = Secret {
        name: Arc::from("shop/db"),
        place: SecretPlace::Variable(Arc::from("WORD")),
    };
    let spec = JobSpec {
        secrets: vec![secret.clone()],
        ..spec(every(10, None))
    };
    let mut world = World::new();
    world.set("job", spec.clone()).unwrap();
    world.pass(0);
    let (id, run) = world.jobs.runs_of(1).next().unwrap();
    let task = super::runs::plan::task_spec(&name("job"), &spec, id, run, &Arc::from("a"));
    assert!(task.unwrap().secrets().eq([&secret]));
}

#[test]
fn a_plan_skips_to_the_latest_past_time() {
    const DAY: i64 = 86_400_000_000_000;
    let day = |number: i64| Timestamp::from_nanos(number * DAY);
    let schedule = shoal_api::job::Schedule {
        first: day(0),
        times: None,
        zone: Arc::from(""),
        step: shoal_api::job::Step::Cron(Arc::from("0 0 * * *")),
        clocks: shoal_api::job::Clocks::default(),
    };
    let spec = spec(Trigger::Schedule(schedule.clone()));
    let now = day(9_000) + Duration::from_secs(1);
    let runs = calendar::runs_from(&spec, &schedule, (Some(day(0)), None), now, 2);
    assert_eq!(runs, [day(9_000), day(9_001)]);
}
