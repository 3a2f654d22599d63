//! Local jobs.

use std::collections::BTreeMap;

use shoal_api::local::{Coming, LocalReport, LocalResult, Progress, Times};
use shoal_api::offer::Offer;
use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::{
    AgentInfo, FormatLevel, FrameworkId, HostPort, LaunchIndex, Name, NodeId, OfferId, Role,
    TaskId, TaskKey,
};

use super::super::local::{Candidate, coming};
use super::*;
use crate::limits::{CLOCK_AGAIN, JOB_HISTORY, PIN_AGAIN, PIN_GRACE};

pub(super) fn local(seconds: u64, times: Option<u32>) -> JobSpec {
    JobSpec {
        delivery: Delivery::Local,
        ..spec(every(seconds, times))
    }
}

fn other() -> AgentId {
    AgentId {
        number: 1,
        ..World::agent()
    }
}

pub(super) fn info(host: &str) -> AgentInfo {
    AgentInfo {
        node: NodeId(1),
        name: Name::new(host).unwrap(),
        http: HostPort::new(host, 5051),
        resources: Resources::parse("cpus:1;mem:64").unwrap(),
        attributes: Vec::new(),
        version: Arc::from("0.1.0"),
    }
}

impl World {
    /// The pins that a leader proposes for the agents `a` and `b`.
    pub(super) fn plan_pins(&self) -> Vec<JobsCommand> {
        let infos = [(World::agent(), info("a")), (other(), info("b"))];
        let schedulable = infos.iter().map(|(agent, info)| {
            let registered = at("2025-12-31T00:00:00Z");
            (*agent, Candidate { info, registered })
        });
        let schedulable: BTreeMap<AgentId, Candidate<'_>> = schedulable.collect();
        let repin = |job| {
            self.jobs
                .repin(job, &schedulable, &infos.to_vec(), self.now.time)
        };
        let orders = self.jobs.locals().filter_map(repin);
        orders.map(JobsCommand::Pin).collect()
    }

    /// Applies one round of the leader's pin planning, and returns the resulting kills.
    pub(super) fn reconcile_pins(&mut self) -> Vec<Consequence> {
        let mut ends = Vec::new();
        for command in self.plan_pins() {
            ends.extend(self.apply(command.clone()).unwrap());
            assert_eq!(self.apply(command), Ok(Vec::new()));
        }
        ends
    }

    /// The first agent reports a result.
    fn report(&mut self, pin: JobRunId, times: Times, result: LocalResult) {
        self.report_from(World::agent(), pin, times, result);
    }

    pub(super) fn report_from(
        &mut self,
        agent: AgentId,
        pin: JobRunId,
        times: Times,
        result: LocalResult,
    ) {
        assert!(self.report_with_kills(agent, pin, times, result).is_empty());
    }

    /// Delivers an agent's report, and returns the resulting kills.
    pub(super) fn report_with_kills(
        &mut self,
        agent: AgentId,
        pin: JobRunId,
        times: Times,
        result: LocalResult,
    ) -> Vec<Consequence> {
        let ran = !matches!(result, LocalResult::Missed | LocalResult::Skipped);
        let run = TaskKey {
            framework: FrameworkId::new("shoal-jobs").unwrap(),
            task: TaskId::new("run").unwrap(),
            launch: LaunchIndex(9),
        };
        let report = LocalReport {
            written: self.jobs.job(&name("tidy")).unwrap().written,
            run: ran.then_some(run),
            times,
            attempt: 0,
            started: ran.then_some(times.first),
            exit: None,
            result,
            message: Arc::from(""),
            progress: Progress {
                taken: Some(times.last),
                left: None,
                again: None,
            },
        };
        let (place, now) = ((agent, &Arc::from("a")), self.now);
        let mut out = Vec::new();
        self.jobs.told(pin, place, &report, now.wall, now, &mut out);
        self.jobs.check().unwrap();
        out
    }

    pub(super) fn progress(&self, pin: JobRunId) -> Progress {
        self.jobs
            .local_job(pin, FormatLevel::NEWEST)
            .unwrap()
            .progress
    }
}

/// Times of the job, by their numbers.
fn times(first: i64, last: i64) -> Times {
    let begin = at("2026-01-01T00:00:00Z").as_nanos();
    let time = |number| Timestamp::from_nanos(begin + number * 60_000_000_000);
    Times {
        first: time(first),
        last: time(last),
        count: (last - first + 1) as u32,
    }
}

#[test]
fn each_agent_that_the_constraints_allow_has_the_job() {
    let mut world = World::new();
    let mut tidy = local(60, None);
    world.set("tidy", tidy.clone()).unwrap();
    assert!(world.reconcile_pins().is_empty());
    assert_eq!(world.jobs.queued(), 2);

    let begins = Constraint {
        field: Field::Hostname,
        rule: Rule::Is(Arc::from("a")),
    };
    tidy.task.constraints.push(begins);
    world.pass(1);
    world.set("tidy", tidy).unwrap();
    assert!(world.reconcile_pins().is_empty());
    assert_eq!(world.jobs.queued(), 0, "outdated pins are dropped");
    world.reconcile_pins();
    let [pin] = world.place()[..] else {
        panic!("one agent is left");
    };
    world.update(pin, TaskState::Running);
    assert!(world.reconcile_pins().is_empty());
    world.pass(600);
    assert!(!world.jobs.is_waiting(), "only agents start local runs");
    assert_eq!(world.jobs.runs_of(1).count(), 0);

    // The pin ends unexpectedly, so its replacement is delayed.
    world.update(pin, TaskState::Failed);
    assert!(world.reconcile_pins().is_empty());
    assert_eq!(world.jobs.queued(), 0);
    world.pass(PIN_AGAIN.as_secs());
    world.reconcile_pins();
    assert_eq!(world.jobs.queued(), 1);
}

#[test]
fn a_new_definition_keeps_the_progress_of_an_agent() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    world.update(pin, TaskState::Running);
    assert_eq!(world.progress(pin), Progress::default());
    world.report(pin, times(0, 0), LocalResult::Succeeded);
    world.report(pin, times(1, 1), LocalResult::Skipped);
    world.report(pin, times(2, 3), LocalResult::Skipped);
    world.report(pin, times(4, 4), LocalResult::Failed);
    let outcomes = [
        (Fate::Succeeded, 0, 0),
        (Fate::Skipped, 60, 2),
        (Fate::Failed, 240, 0),
    ];
    assert_eq!(world.outcomes("tidy"), outcomes);
    let row = world.jobs.job(&name("tidy")).unwrap();
    assert_eq!((row.successes, row.errors), (1, 1));
    let (id, ended) = world.jobs.ended_of(1).next().unwrap();
    let task = ended.task_id(id, &name("tidy")).unwrap();
    assert_eq!(JobRunId::parse(task.as_str()), Some(pin));
    let place = Some((World::agent(), LaunchIndex(9)));
    assert_eq!(world.jobs.whereabouts(&task), place);

    world.pass(300);
    let edited = JobSpec {
        retries: 5,
        ..local(60, None)
    };
    world.set("tidy", edited).unwrap();
    let ends = world.reconcile_pins();
    let task = world.jobs.task_of(pin).unwrap();
    assert!(ends.contains(&Consequence::Kill(task, Some(PIN_GRACE))));
    world.update(pin, TaskState::Killed);
    world.reconcile_pins();
    let waiting = world.place();
    let new = waiting.into_iter().find(|id| {
        let pin = world.jobs.run(*id).and_then(|run| run.pin);
        pin.is_some_and(|pin| pin.agent == World::agent())
    });
    let taken = world.progress(new.unwrap()).taken;
    assert_eq!(taken, Some(times(4, 4).last));

    let ends = world.apply(JobsCommand::Remove(name("tidy"))).unwrap();
    assert!(!ends.is_empty());
    assert_eq!(world.jobs.locals().count(), 0);
}

#[test]
fn a_new_schedule_repeats_no_claimed_time() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let old = world.place()[0];
    world.update(old, TaskState::Running);
    world.pass(250);
    world.set("tidy", local(30, Some(20))).unwrap();
    world.reconcile_pins();
    // The agent reports a run from before it received the edit.
    world.report(old, times(4, 4), LocalResult::Succeeded);
    world.update(old, TaskState::Killed);
    world.reconcile_pins();
    let placed = world.place()[0];
    let progress = world.progress(placed);
    let expected = (Some(times(4, 4).last), Some(11));
    assert_eq!((progress.taken, progress.left), expected);
}

#[test]
fn a_pin_uses_only_an_offer_of_its_agent() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let info = info("b");
    let offer = Offer {
        id: OfferId {
            origin: Origin(1),
            number: 0,
        },
        framework: FrameworkId::new("shoal-jobs").unwrap(),
        agent: other(),
        role: Role::any(),
        resources: info.resources.clone(),
    };
    let fleet = vec![(other(), info)];
    let plan = place(&world.jobs, &fleet, [&offer], |_| FormatLevel::NEWEST);
    assert_eq!((plan.placements.len(), plan.unplaced), (1, 1));
    let [pin] = plan.placements[0].claims[..] else {
        panic!("{plan:?}");
    };
    assert_eq!(world.jobs.run(pin).unwrap().pin.unwrap().agent, other());
}

#[test]
fn a_job_uses_a_remote_agent_only_if_a_constraint_asks_for_it() {
    use shoal_api::service::{Constraint, Field, Rule};
    use shoal_api::{Attribute, AttributeValue, FaultDomain};

    let mut far = info("b");
    let (region, zone) = (Arc::<str>::from("far"), Arc::from("z"));
    let asks = Constraint {
        field: Field::Region,
        rule: Rule::Is(Arc::clone(&region)),
    };
    far.attributes = vec![Attribute {
        name: Arc::from(""),
        value: AttributeValue::Domain(FaultDomain { region, zone }),
    }];
    let offer = Offer {
        id: OfferId {
            origin: Origin(1),
            number: 0,
        },
        framework: FrameworkId::new("shoal-jobs").unwrap(),
        agent: other(),
        role: Role::any(),
        resources: far.resources.clone(),
    };
    for (constraints, placed) in [(vec![], 0), (vec![asks], 1)] {
        let (mut world, mut job) = (World::new(), local(60, None));
        job.task.constraints = constraints;
        world.set("tidy", job).unwrap();
        let candidate = Candidate {
            info: &far,
            registered: world.now.wall,
        };
        let schedulable = BTreeMap::from([(other(), candidate)]);
        let (number, time) = (world.jobs.locals().next().unwrap(), world.now.time);
        let at_home = crate::services::tests::Agents {
            list: vec![(other(), far.clone())],
            cordoned: [].into(),
        };
        let repin = |fleet: &dyn crate::Fleet| world.jobs.repin(number, &schedulable, fleet, time);
        assert_eq!(repin(&at_home).iter().count(), placed);
        let order = repin(&at_home.list).unwrap();
        world.apply(JobsCommand::Pin(order)).unwrap();
        let level = |_: &AgentInfo| FormatLevel::NEWEST;
        let plan = place(&world.jobs, &at_home, [&offer], level);
        assert_eq!(plan.placements.len(), placed);
    }
}

#[test]
fn an_agent_evaluates_the_schedule_locally() {
    let mut world = World::new();
    world.set("tidy", local(60, Some(5))).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    let job = world.jobs.local_job(pin, FormatLevel::NEWEST).unwrap();
    let begin = times(0, 0).first;
    let found = coming(&job, &job.progress, begin);
    assert_eq!(
        (found.at, found.next),
        (Some(begin), Some(times(1, 1).first))
    );
    // An agent that joins later stays aligned with the schedule.
    let mut progress = Progress {
        taken: Some(Timestamp::from_nanos(begin.as_nanos() + 90_000_000_000)),
        left: Some(2),
        again: None,
    };
    let found = coming(&job, &progress, times(1, 1).first);
    assert_eq!(found.next, Some(times(2, 2).first));
    assert!(found.at.is_none() && found.over.is_empty());
    // All past times but the latest are missed.
    progress.taken = Some(begin);
    progress.left = None;
    let found = coming(&job, &progress, times(4, 4).first);
    assert_eq!(found.over, [(times(1, 3), LocalResult::Missed)]);
    assert_eq!(found.at, Some(times(4, 4).first));
    progress.left = Some(0);
    assert_eq!(coming(&job, &progress, begin), Coming::default());
}

#[test]
fn a_local_job_cannot_be_a_parent() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    let child = |parent| spec(Trigger::Parents(vec![name(parent)]));
    let refused = |parent, child| {
        let (parent, child) = (name(parent), name(child));
        Err(JobRefusal::LocalParent { parent, child })
    };
    assert_eq!(world.set("last", child("tidy")), refused("tidy", "last"));
    world.set("first", spec(every(60, None))).unwrap();
    world.set("last", child("first")).unwrap();
    assert_eq!(
        world.set("first", local(60, None)),
        refused("first", "last")
    );
}

#[test]
fn agents_skip_the_times_while_a_job_was_disabled() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    for pin in world.place() {
        world.update(pin, TaskState::Running);
    }
    let set_switch = |switch| JobsCommand::Turn {
        job: name("tidy"),
        switch,
    };
    world.apply(set_switch(Switch::Off)).unwrap();
    assert_eq!(world.reconcile_pins().len(), 2);
    let pins: Vec<JobRunId> = world
        .jobs
        .pins_of(1)
        .filter_map(|(_, pin)| pin.run)
        .collect();
    for pin in pins {
        world.update(pin, TaskState::Killed);
    }
    assert!(world.reconcile_pins().is_empty());
    world.pass(600);
    world.apply(set_switch(Switch::On)).unwrap();
    let on = world.now.wall;
    // No agent holds the job, but the times from here on are still due.
    world.pass(600);
    world.reconcile_pins();
    let pin = world.place()[0];
    assert_eq!(world.progress(pin).taken, Some(on));
}

#[test]
fn a_late_pin_keeps_the_remaining_repetitions() {
    let mut world = World::new();
    world.set("tidy", local(60, Some(5))).unwrap();
    let set_switch = |switch| JobsCommand::Turn {
        job: name("tidy"),
        switch,
    };
    world.apply(set_switch(Switch::Off)).unwrap();
    world.pass(90);
    world.apply(set_switch(Switch::On)).unwrap();
    let on = world.now.wall;
    // Two more times pass before an agent gets the job and catches up.
    world.pass(100);
    assert_eq!(world.jobs.job(&name("tidy")).unwrap().left, Some(1));
    world.reconcile_pins();
    let pin = world.place()[0];
    let expected = Progress {
        taken: Some(on),
        left: Some(3),
        again: None,
    };
    assert_eq!(world.progress(pin), expected);
}

#[test]
fn an_agent_whose_clock_was_far_ahead_resumes_at_the_present() {
    let mut world = World::new();
    world.set("tidy", local(60, Some(3000))).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    world.update(pin, TaskState::Running);
    let (present, ahead) = (world.now.wall, times(0, 2000));
    let ends = world.report_with_kills(World::agent(), pin, ahead, LocalResult::Missed);
    let task = world.jobs.task_of(pin).unwrap();
    assert_eq!(ends, [Consequence::Kill(task, Some(PIN_GRACE))]);
    assert!(
        world.outcomes("tidy").is_empty(),
        "future times are not missed"
    );
    world.update(pin, TaskState::Killed);
    world.reconcile_pins();
    assert_eq!(world.jobs.queued(), 0);
    world.pass(CLOCK_AGAIN.as_secs());
    world.reconcile_pins();
    let pin = world.place()[0];
    let expected = Progress {
        taken: Some(present),
        left: Some(2999),
        again: None,
    };
    assert_eq!(world.progress(pin), expected);
}

#[test]
fn an_empty_start_runs_immediately_after_the_job_was_disabled() {
    let mut world = World::new();
    let off = JobSpec {
        switch: Switch::Off,
        ..local(60, None)
    };
    world.set("tidy", off).unwrap();
    world.pass(90);
    let mut once = local(60, Some(1));
    let Trigger::Schedule(schedule) = &mut once.trigger else {
        panic!("expected a schedule");
    };
    let first = Schedule::empty_start(world.now.wall);
    schedule.first = first;
    world.set("tidy", once).unwrap();
    world.pass(1);
    world.reconcile_pins();
    let pin = world.place()[0];
    let job = world.jobs.local_job(pin, FormatLevel::NEWEST).unwrap();
    let found = coming(&job, &job.progress, world.now.wall);
    assert_eq!(found.at, Some(first));
}

#[test]
fn each_agent_has_a_history_of_its_own() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    world.report_from(other(), pin, times(0, 0), LocalResult::Succeeded);
    for number in 0..30 {
        world.report(pin, times(number, number), LocalResult::Succeeded);
    }
    let takers = world.jobs.ended_of(1).filter_map(|(_, row)| row.taker());
    let takers: Vec<AgentId> = takers.collect();
    let count = |agent| takers.iter().filter(|taker| **taker == agent).count();
    assert_eq!((count(other()), count(World::agent())), (1, JOB_HISTORY));
}

#[test]
fn only_times_after_the_schedule_was_written_count_as_missed() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    world.pass(300);
    // The definition changes, but its schedule does not.
    let edited = JobSpec {
        retries: 5,
        ..local(60, None)
    };
    world.set("tidy", edited).unwrap();
    world.report(pin, times(2, 3), LocalResult::Missed);
    assert_eq!(world.outcomes("tidy"), [(Fate::Missed, 120, 1)]);
    // The past times of a new schedule do not count as missed.
    world.set("tidy", local(30, None)).unwrap();
    world.report(pin, times(4, 4), LocalResult::Missed);
    assert_eq!(world.outcomes("tidy").len(), 1);
}

#[test]
fn an_unchanged_definition_keeps_its_pins() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pins = world.place();
    world.report(pins[0], times(0, 0), LocalResult::Succeeded);
    for (mode, successes) in [(WriteMode::Apply, 1), (WriteMode::Replace, 0)] {
        world.pass(1);
        world.write("tidy", local(60, None), mode).unwrap();
        assert_eq!(world.reconcile_pins(), []);
        assert_eq!(world.row("tidy").successes, successes);
    }
}

#[test]
fn agents_run_one_past_time_of_a_new_job_and_none_of_an_edit() {
    let with_catch_up = |seconds| JobSpec {
        lateness: Some(Duration::from_secs(3_600)),
        catch_up: CatchUp::All,
        ..local(seconds, Some(20))
    };
    let start = |world: &mut World| {
        world.reconcile_pins();
        let pin = world.place()[0];
        let job = world.jobs.local_job(pin, FormatLevel::NEWEST).unwrap();
        let found = coming(&job, &job.progress, world.now.wall);
        (found.at, found.next, job.progress.left)
    };
    let minute = |number| Some(times(number, number).first);
    let mut world = World::new();
    world.pass(630);
    world.set("tidy", with_catch_up(60)).unwrap();
    assert_eq!(start(&mut world), (minute(10), minute(11), Some(10)));

    let mut world = World::new();
    world.pass(630);
    world.set("tidy", with_catch_up(60)).unwrap();
    world.set("tidy", with_catch_up(120)).unwrap();
    assert_eq!(start(&mut world), (None, minute(12), Some(14)));
}

#[test]
fn an_agent_that_gets_a_job_after_a_restore_starts_from_the_restore() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    world.restore_after(600);
    world.reconcile_pins();
    let pin = world.place()[0];
    assert_eq!(world.progress(pin).taken, Some(world.now.wall));
}

#[test]
fn a_local_run_that_a_drain_kills_is_a_failure() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    let report = LocalReport {
        written: world.now.wall,
        run: None,
        times: times(0, 0),
        attempt: 0,
        started: Some(world.now.wall),
        exit: None,
        result: LocalResult::Killed,
        message: Arc::from(""),
        progress: Progress::default(),
    };
    let drained = world.jobs.drained(pin, &report, world.now);
    assert_eq!(drained.unwrap().result, LocalResult::Failed);
    world.apply(JobsCommand::Stop(name("tidy"))).unwrap();
    assert_eq!(world.jobs.drained(pin, &report, world.now), None);
}

#[test]
fn an_agent_that_an_edit_adds_runs_no_past_time() {
    let mut world = World::new();
    let mut old: Option<JobRunId> = None;
    for host in ["a", "b", "a"] {
        let mut tidy = local(60, Some(100));
        tidy.task.constraints.push(Constraint {
            field: Field::Hostname,
            rule: Rule::Is(Arc::from(host)),
        });
        world.set("tidy", tidy).unwrap();
        world.reconcile_pins();
        let pin = world.place()[0];
        if let Some(old) = old.replace(pin) {
            world.update(old, TaskState::Killed);
            let expected = (Some(world.now.wall), world.row("tidy").left);
            assert_eq!(
                (world.progress(pin).taken, world.progress(pin).left),
                expected
            );
        }
        world.pass(150);
    }
}

#[test]
fn an_agent_of_level_1_gets_a_schedule_that_it_can_decode() {
    let mut tidy = local(60, None);
    let (months, days, nanos) = (0, 1, 0);
    let from_gap = Step::PeriodFromGap {
        months,
        days,
        nanos,
        gap_seconds: 3_600,
    };
    let Trigger::Schedule(schedule) = &mut tidy.trigger else {
        panic!("expected a schedule");
    };
    schedule.step = from_gap.clone();
    let mut world = World::new();
    world.set("tidy", tidy).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    let step = |level| match &world.jobs.local_job(pin, level).unwrap().spec.trigger {
        Trigger::Schedule(schedule) => schedule.step.clone(),
        Trigger::Parents(_) => panic!("expected a schedule"),
    };
    assert_eq!(
        step(FormatLevel::FIRST),
        Step::Period {
            months,
            days,
            nanos
        }
    );
    assert_eq!(step(FormatLevel::NEWEST), from_gap);
}

#[test]
fn an_agent_that_lost_its_checkpoint_repeats_no_unreported_run() {
    let mut world = World::new();
    world.set("tidy", local(60, None)).unwrap();
    world.reconcile_pins();
    let pin = world.place()[0];
    world.update(pin, TaskState::Running);
    world.pass(200);
    let returned = world.now.wall;
    world.update(pin, TaskState::Gone);
    world.pass(PIN_AGAIN.as_secs());
    world.reconcile_pins();
    let pin = world.place()[0];
    assert_eq!(world.progress(pin).taken, Some(returned));
}
