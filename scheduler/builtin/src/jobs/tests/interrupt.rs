//! Runs that the cluster kills or loses, and reports that arrive late.

use shoal_api::Reason;
use shoal_api::task::Exit;

use super::*;
use crate::limits::{JOB_HISTORY, RUN_AWAY};

const ENDS: [(TaskState, Reason); 5] = [
    (TaskState::Killed, Reason::AgentDraining),
    (TaskState::GoneByOperator, Reason::AgentDraining),
    (TaskState::GoneByOperator, Reason::AgentRemovedByOperator),
    (TaskState::Lost, Reason::AgentRemoved),
    (TaskState::Gone, Reason::ContainerPreempted),
];

/// A world with one run that was sent to an agent.
fn sent(delivery: Delivery) -> (World, JobRunId) {
    let mut world = World::new();
    let spec = JobSpec {
        delivery,
        lateness: Some(Duration::from_secs(5)),
        ..spec(every(100, None))
    };
    world.set("job", spec).unwrap();
    world.pass(0);
    let run = world.place()[0];
    (world, run)
}

impl World {
    fn end(&mut self, id: JobRunId, state: TaskState, reason: Option<Reason>, exit: Option<Exit>) {
        let (at, message) = (self.now.wall, &Arc::from(""));
        let seen = Seen {
            state,
            reason,
            at,
            exit,
            message,
        };
        self.jobs.observe(id, &seen, self.now, &mut Vec::new());
        self.jobs.check().unwrap();
    }
}

#[test]
fn an_interrupted_run_restarts_or_fails_by_its_delivery() {
    for (state, reason) in ENDS {
        let interrupted = |delivery| {
            let (mut world, run) = sent(delivery);
            world.update(run, TaskState::Running);
            world.pass(50);
            world.end(run, state, Some(reason), None);
            world.pass(1);
            let again = world
                .jobs
                .runs_of(run.job)
                .map(|(_, run)| run.attempt)
                .next();
            (
                world.outcomes("job")[0].0,
                again,
                world.row("job").errors,
                world.news(),
            )
        };
        assert_eq!(
            interrupted(Delivery::AtLeastOnce),
            (Fate::Moved, Some(0), 0, vec![]),
            "{reason:?}"
        );
        for delivery in [Delivery::Once, Delivery::AtMostOnce] {
            assert_eq!(
                interrupted(delivery),
                (Fate::Failed, None, 1, vec![News::Failure]),
                "{reason:?}"
            );
        }
    }
}

#[test]
fn a_run_that_was_drained_before_it_started_restarts_under_any_delivery() {
    let (mut world, run) = sent(Delivery::AtMostOnce);
    world.end(run, TaskState::Killed, Some(Reason::AgentDraining), None);
    assert_eq!(world.run(TaskState::Finished), ["job"]);
}

#[test]
fn a_run_that_its_owner_kills_stays_killed() {
    for (state, reason) in ENDS {
        let (mut world, run) = sent(Delivery::AtLeastOnce);
        world.update(run, TaskState::Running);
        world.apply(JobsCommand::Stop(name("job"))).unwrap();
        world.update(run, TaskState::Unreachable);
        world.end(run, state, Some(reason), None);
        assert_eq!(world.outcomes("job"), [(Fate::Killed, 0, 0)]);
        assert_eq!((world.jobs.is_waiting(), world.news()), (false, vec![]));
    }
}

#[test]
fn a_run_that_started_behind_a_partition_is_recorded() {
    let (mut world, run) = sent(Delivery::Once);
    world.apply(JobsCommand::Doubt(vec![run])).unwrap();
    for _ in 0..2 * JOB_HISTORY {
        world.run(TaskState::Finished);
        world.pass(100);
    }
    world.update(run, TaskState::Running);
    world.end(run, TaskState::Finished, None, Some(Exit::Code(0)));
    let row = world.jobs.ended(run).unwrap();
    let started = row.place.as_ref().unwrap().started;
    assert_eq!(
        (row.fate, started, row.exit),
        (Fate::Moved, Some(world.now.wall), Some(Exit::Code(0)))
    );
    assert!(world.jobs.is_unread(run));
}

#[test]
fn a_run_that_was_given_up_shows_its_real_end() {
    let (mut world, run) = sent(Delivery::Once);
    world.pass(10);
    world.apply(JobsCommand::Doubt(vec![run])).unwrap();
    assert_eq!(world.outcomes("job"), [(Fate::Missed, 0, 0)]);
    world.update(run, TaskState::Running);
    world.end(run, TaskState::Finished, None, Some(Exit::Code(0)));
    assert_eq!(world.outcomes("job"), [(Fate::Succeeded, 0, 0)]);
}

#[test]
fn the_last_timer_of_each_unreachable_run_counts_after_a_snapshot() {
    let (mut world, first) = sent(Delivery::Once);
    world.update(first, TaskState::Running);
    world.update(first, TaskState::Unreachable);
    world.pass(100);
    let second = world.place()[0];
    for run in [second, first] {
        world.update(run, TaskState::Running);
        world.update(run, TaskState::Unreachable);
        world.pass(10);
    }
    let mut writer = Writer::new();
    world.jobs.write(&mut writer);
    let mut snapshot = Snapshot::open(&writer.finish(world.jobs.hash())).unwrap();
    world.jobs = Jobs::read(&mut snapshot).unwrap();

    world.pass(RUN_AWAY.as_secs() - 20);
    assert_eq!(world.jobs.ended(second).unwrap().fate, Fate::Lost);
    assert!(world.jobs.run(first).is_some());
    world.pass(10);
    assert_eq!(world.jobs.ended(first).unwrap().fate, Fate::Lost);
}
