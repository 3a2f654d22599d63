//! Tests of the worker's decisions, and of the tasks that it builds.

use std::time::Duration;

use shoal_api::lane::{LaneGuard, LanePin};
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::task::{Command, Demand};
use shoal_api::{AgentId, FrameworkId, LaunchIndex, Origin, Resources, Role, TaskId, TaskSpec};

use super::*;
use crate::message::{Fate, Work};

/// A pin with one slot.
fn pin(version: u64, fixed_command: Option<&str>) -> Arc<Assignment> {
    let lane = LanePin {
        lane: Arc::from("quick"),
        version,
        slots: 1,
        slot: Resources::new(),
        guard: LaneGuard::default(),
        is_command_fixed: fixed_command.is_some(),
        timeout: Duration::from_secs(60),
    };
    let spec = TaskSpec {
        id: TaskId::new("pin").unwrap(),
        name: Arc::from("quick"),
        resources: Resources::new(),
        command: Some(Command::Shell(Arc::from(fixed_command.unwrap_or("")))),
        environment: vec![(Arc::from("MODE"), Arc::from("safe"))].into(),
        user: Some(Arc::from("nobody")),
        kill_grace: None,
        unsupported: None,
        raw: Vec::new().into(),
        demands: vec![Demand::Lane(Arc::new(lane))].into(),
    };
    Arc::new(Assignment {
        key: TaskKey {
            framework: FrameworkId::new(PINS_FRAMEWORK).unwrap(),
            task: spec.id.clone(),
            launch: LaunchIndex(version),
        },
        agent: AgentId {
            origin: Origin(1),
            number: 0,
        },
        role: Role::any(),
        spec: Arc::new(spec),
        framework_user: Arc::from(""),
        framework_name: Arc::from(""),
    })
}

fn work(arguments: &[&str], variable: Option<&str>) -> Work {
    let environment = variable.map(|name| (name.to_owned(), "x".to_owned()));
    Work {
        arguments: arguments.iter().map(|&one| one.to_owned()).collect(),
        environment: environment.into_iter().collect(),
        ..Work::default()
    }
}

fn attempt(batch: u128) -> Attempt {
    Attempt {
        batch: batch.into(),
        index: 3,
        number: 0,
    }
}

/// A worker with one slot. Streams 0 and 1 are alice's, and stream 2 is bob's.
fn worker() -> Worker {
    let mut worker = Worker::new(Instant::ZERO, Prng::new(1), Bugs::NONE);
    worker.add_pin(pin(1, None));
    worker.wake(Instant::ZERO, Readiness::Ready);
    for (stream, caller) in (0..).map(StreamId).zip(["alice", "alice", "bob"]) {
        let (pin, caller) = (pin(1, None), Arc::from(caller));
        worker.step(
            Instant::ZERO,
            Input::Opened {
                stream,
                pin,
                caller,
            },
        );
    }
    worker.outputs.clear();
    worker
}

fn replies(worker: &mut Worker) -> Vec<Reply> {
    let reply = |output| match output {
        Output::Send { message, .. } => Some(message),
        Output::Close { .. } => None,
    };
    worker.outputs.drain(..).filter_map(reply).collect()
}

fn send(worker: &mut Worker, stream: u64, message: Request) -> Vec<Reply> {
    let stream = StreamId(stream);
    worker.step(worker.now, Input::Message { stream, message });
    replies(worker)
}

fn reserve(worker: &mut Worker, stream: u64, batch: u128) -> Vec<Reply> {
    let batch = batch.into();
    send(
        worker,
        stream,
        Request::Reserve(Reserve { batch, slots: 1 }),
    )
}

fn offer(replies: &[Reply]) -> Ask {
    let [Reply::Ask(ask)] = replies else {
        panic!("not one offer: {replies:?}");
    };
    *ask
}

fn bind(Ask { batch, ticket }: Ask) -> Request {
    Request::Bind(Bind {
        ticket,
        attempt: attempt(batch.into()),
        work: work(&["true"], None),
    })
}

fn launch(worker: &mut Worker) -> TaskKey {
    let ask = offer(&reserve(worker, 0, 1));
    assert_eq!(send(worker, 0, bind(ask)), []);
    let Some(Order::Launch(task)) = worker.poll_order() else {
        panic!("nothing was launched");
    };
    task.key.clone()
}

#[test]
fn a_ticket_is_valid_only_on_its_stream_and_until_a_query() {
    let (mut worker, attempt) = (worker(), attempt(1));
    let ask = offer(&reserve(&mut worker, 0, 1));
    let ticket = ask.ticket;
    for (stream, request) in [
        (1, bind(ask)),
        (1, Request::Query(Query { ticket, attempt })),
        (0, bind(ask)),
    ] {
        assert_eq!(
            send(&mut worker, stream, request),
            [Reply::Declined(attempt)]
        );
    }
    assert_eq!(worker.poll_order(), None);
}

#[test]
fn a_silent_placer_loses_its_slot_and_streams_take_turns() {
    let mut worker = worker();
    let late = offer(&reserve(&mut worker, 0, 1));
    for (stream, batch) in [(0, 2), (1, 3), (1, 4), (2, 5)] {
        reserve(&mut worker, stream, batch);
    }
    worker.wake(Instant::ZERO + limits::SLOT_HOLD, Readiness::Ready);
    let mut ask = offer(&replies(&mut worker));
    assert_eq!(
        send(&mut worker, 0, bind(late)),
        [Reply::Declined(attempt(1))]
    );
    for (stream, batch) in [(1, 3), (0, 2), (2, 5)] {
        assert_eq!(u128::from(ask.batch), batch);
        ask = offer(&send(&mut worker, stream, Request::Nothing(ask.ticket)));
    }
    assert_eq!(u128::from(ask.batch), 4);
}

#[test]
fn a_full_queue_refuses_at_once() {
    let mut worker = worker();
    launch(&mut worker);
    for batch in 0..limits::QUEUE as u128 {
        assert!(matches!(
            reserve(&mut worker, 0, batch)[..],
            [Reply::Busy(_)]
        ));
    }
    assert_eq!(reserve(&mut worker, 2, 0), [Reply::Full(0.into())]);
}

#[test]
fn only_its_caller_can_query_or_cancel_a_task() {
    let (mut worker, attempt) = (worker(), attempt(1));
    let (task, query) = (
        launch(&mut worker),
        Request::Query(Query { ticket: 0, attempt }),
    );
    assert_eq!(
        send(&mut worker, 2, query.clone()),
        [Reply::Declined(attempt)]
    );
    send(&mut worker, 2, Request::Cancel(attempt));
    assert_eq!(worker.poll_order(), None);
    assert_eq!(send(&mut worker, 1, query), [Reply::Accepted(attempt)]);
    send(&mut worker, 1, Request::Cancel(attempt));
    assert_eq!(worker.poll_order(), Some(Order::Kill(task)));
}

#[test]
fn a_replaced_pin_closes_its_streams_and_is_released_after_its_last_task() {
    let (mut worker, old) = (worker(), pin(1, None).key.clone());
    let task = launch(&mut worker);
    worker.retire_pin(&old);
    assert_eq!(reserve(&mut worker, 0, 2), [Reply::Retired(2.into())]);
    worker.add_pin(pin(2, None));
    assert!(worker.streams.is_empty());
    assert_eq!(worker.poll_order(), None);
    worker.ended(Instant::ZERO, &task, Outcome::new(Fate::Ended, ""));
    assert_eq!(worker.poll_order(), Some(Order::Release(old)));
    worker.wake(Instant::ZERO + limits::RESULT_AGE, Readiness::Ready);
    assert_eq!(worker.poll_order(), Some(Order::Forget(task)));
}

#[test]
fn a_task_inherits_from_its_pin_and_the_caller_cannot_override_that() {
    let assign = |pin: &Assignment, work| task::assign(pin, "alice", attempt(1), &work, 5);
    let (open, fixed) = (pin(1, None), pin(1, Some("echo")));
    let mut longer = work(&["env"], Some("OWN"));
    longer.timeout_ms = Some(u64::MAX);
    let task = assign(&open, longer).unwrap();
    assert!(is_lane_task(&task.key) && !is_lane_task(&open.key));
    assert_eq!(task.spec.user, open.spec.user);
    assert_eq!(task.spec.completion_time(), Some(Duration::from_secs(60)));
    for (name, value) in [("MODE", "safe"), ("OWN", "x"), ("SHOAL_TASK_INDEX", "3")] {
        assert!(task.spec.environment.get(name) == Some(value), "{name}");
    }
    for (pin, name) in [
        (&open, "MODE"),
        (&open, "SHOAL_CALLER"),
        (&open, "A=B"),
        (&fixed, "PATH"),
    ] {
        assert!(assign(pin, work(&["env"], Some(name))).is_err(), "{name}");
    }
    assert!(assign(&open, work(&[], None)).is_err());
}

#[test]
fn a_fixed_command_gets_arguments_as_parameters() {
    for (command, script) in [
        ("convert;\n", "convert \"$@\""),
        ("awk '{print $1}'", "awk '{print $1}' \"$@\""),
        ("cp \"${1}\" out", "cp \"${1}\" out"),
        ("daemon &", "daemon &"),
    ] {
        let work = work(&["; reboot"], None);
        let task = task::assign(&pin(1, Some(command)), "", attempt(1), &work, 5).unwrap();
        let expected = Command::Exec {
            program: Arc::from("/bin/sh"),
            arguments: ["sh", "-c", script, "sh", "; reboot"]
                .map(Arc::from)
                .to_vec(),
        };
        assert_eq!(task.spec.command, Some(expected));
    }
}
