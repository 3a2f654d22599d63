//! After a restore, no work from after the backup runs twice or stays behind.

use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobSpec, Overlap, Schedule, Step,
    Switch, Trigger, UntrustedClock, Urgency,
};
use shoal_api::service::Backoff;
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{JobWrite, Past, WriteMode};

use super::*;

pub(crate) fn local_job() -> Request {
    let now = Timestamp::default();
    let spec = JobSpec {
        task: web(1, 1).task,
        trigger: Trigger::Schedule(Schedule {
            first: now,
            times: None,
            zone: Arc::from(""),
            step: Step::Cron("0 0 * * *".into()),
            clocks: Clocks::default(),
        }),
        retries: 0,
        retry_wait: Backoff {
            first: SECOND,
            factor: 1000,
            most: SECOND,
        },
        lateness: None,
        catch_up: CatchUp::Last,
        overlap: Overlap::Skip,
        delivery: Delivery::Local,
        limit: None,
        failure: Failure::Hard,
        urgency: Urgency::Normal,
        switch: Switch::On,
        news: Vec::new(),
        definition: Bytes::new(),
        decoded: Default::default(),
        completion: Completion::Task,
        untrusted_clock: UntrustedClock::Run,
        kept_uris: Vec::new(),
        secrets: Vec::new(),
    };
    let name = JobName::new("tidy").unwrap();
    let write = JobWrite::new(name, spec, Past::default(), WriteMode::Apply, now);
    Request::ChangeJobs(JobsCommand::Write(Box::new(write)))
}

impl World {
    fn request(&mut self, request: Request) {
        let answer = self.cluster.ask(self.cluster.leader(), request);
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        self.pass(4);
    }
}

#[test]
fn pins_of_the_first_job_stop_and_leave_the_ledger() {
    let mut world = World::new();
    let backup = world.backup();
    world.request(local_job());
    assert_eq!(world.tasks().len(), 2);
    world.restore_and_converge(backup);
    assert_eq!(world.tasks().len(), 0);
    assert_eq!(world.state().offers.tasks().count(), 0);
}

#[test]
fn an_agent_has_one_pin_of_a_job_that_is_applied_again() {
    let mut world = World::new();
    let backup = world.backup();
    world.request(local_job());
    let orphans = world.tasks();
    world.restore(backup);
    world.request(local_job());
    world.connect(0);
    world.connect(1);
    world.pass(10);
    assert_eq!(world.tasks().len(), 2);
    assert!(world.tasks().is_disjoint(&orphans));
}

#[test]
fn a_run_that_waits_in_the_backup_is_not_launched() {
    let mut world = World::new();
    let Request::CreateRun(mut run) = run_of_three() else {
        unreachable!();
    };
    // The agents have memory for four.
    run.count = 5;
    world.request(Request::CreateRun(run));
    assert_eq!(world.state().runs.waiting().count(), 1);
    let tasks = world.tasks();
    world.restore_and_converge(world.backup());
    assert_eq!(world.state().runs.waiting().count(), 0);
    assert_eq!(world.tasks(), tasks);
}

#[test]
fn late_orphans_give_their_port_to_the_service_that_was_applied_again() {
    let mut spec = web(2, 1);
    (spec.ports[0].port, spec.ports[0].fixed) = (80, true);
    let mut world = World::new();
    let backup = world.backup();
    world.apply(spec.clone());
    let orphans = world.tasks();
    world.restore(backup);
    // One agent has rebooted, and the other is cut off until the service runs again.
    world.agents[0].tasks.clear();
    world.connect(0);
    world.pass(60);
    world.apply(spec);
    assert_eq!(world.serving().len(), 1);
    world.connect(1);
    world.pass(15);
    assert_eq!((world.serving().len(), world.tasks().len()), (2, 2));
    assert!(world.tasks().is_disjoint(&orphans));
}

/// Both agents report an orphan on port 80 after its service was applied again with these resources.
fn blocked_by_late_orphans(resources: &str) -> World {
    let mut spec = web(2, 1);
    (spec.ports[0].port, spec.ports[0].fixed) = (80, true);
    let mut world = World::new();
    let backup = world.backup();
    world.apply(spec.clone());
    world.restore(backup);
    world.pass(60);
    spec.task.resources = Resources::parse(resources).unwrap();
    world.apply(spec);
    world.pass(60);
    world.connect(0);
    world.connect(1);
    world
}

#[test]
fn one_late_orphan_stops_first_if_no_new_instance_fits() {
    let mut world = blocked_by_late_orphans("cpus:0.1");
    let orphans = world.tasks();
    world.first_state = TaskState::Starting;
    world.pass(20);
    assert_eq!(world.tasks(), orphans);

    world.pass(90);
    assert_eq!(world.tasks().intersection(&orphans).count(), 1);

    world.first_state = TaskState::Running;
    for task in world.tasks().difference(&orphans) {
        (0..2).for_each(|agent| world.report(agent, task, TaskState::Running));
    }
    world.pass(15);
    assert_eq!((world.serving().len(), world.tasks().len()), (2, 2));
    assert!(world.tasks().is_disjoint(&orphans));
}

#[test]
fn late_orphans_keep_running_if_the_new_definition_fits_nowhere() {
    let mut world = blocked_by_late_orphans("cpus:1000");
    let orphans = world.tasks();
    world.pass(120);
    assert_eq!((orphans.len(), world.tasks()), (2, orphans));
}

#[test]
fn a_repeated_apply_still_replaces_the_orphans() {
    let mut world = World::new();
    let backup = world.backup();
    world.apply(web(2, 1));
    let orphans = world.tasks();
    world.restore_and_converge(backup);
    world.first_state = TaskState::Starting;
    world.apply(web(2, 2));
    world.apply(web(2, 2));
    world.first_state = TaskState::Running;
    for task in world.tasks().difference(&orphans) {
        (0..2).for_each(|agent| world.report(agent, task, TaskState::Running));
    }
    world.pass(10);
    assert_eq!(world.tasks().len(), 2);
    assert!(world.tasks().is_disjoint(&orphans));
}

#[test]
fn a_definition_that_outgrows_its_old_volumes_gets_no_empty_ones() {
    let mut world = World::new();
    let backup = world.backup();
    world.apply(database(1));
    let volumes = world.volumes();
    world.restore_and_converge(backup);
    let mut larger = database(1);
    larger.task.resources = Resources::parse("cpus:0.2").unwrap();
    world.apply(larger);
    let number = world.services().service(&path()).unwrap().number;
    assert_eq!(world.services().homes_of(number).count(), 1);
    assert!(
        world
            .volumes()
            .iter()
            .all(|(index, id)| volumes[index] == *id)
    );
}
