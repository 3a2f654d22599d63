//! A standby with a sidecar. The site sees it as one process.

use shoal_api::executor::{Group, Host};

use super::*;

const BOTH: &[&str] = &["spawn"; 2];

pub(super) fn sidecar() -> TaskKey {
    TaskKey {
        task: TaskId::new("till.standby-1-1-logs").unwrap(),
        launch: LaunchIndex(2),
        ..key()
    }
}

/// The executor, the main container and the sidecar.
pub(super) fn pod() -> [Arc<Assignment>; 3] {
    let host = Host {
        executor: key().task.executor(),
        launch: LaunchIndex(0),
        group: Some(Group {
            first: key().launch,
            tasks: 2,
        }),
    };
    let executor = TaskKey {
        task: TaskId::of_executor(&host.executor, AGENT),
        launch: host.launch,
        ..key()
    };
    [executor, key(), sidecar()].map(|key| {
        let mut task = Assignment::clone(&standby());
        let spec = Arc::make_mut(&mut task.spec);
        spec.demands.push(Demand::Host(host.clone()));
        if key.task.is_executor() {
            spec.command = None;
            spec.demands.retain(|it| matches!(it, Demand::Restart(_)));
        }
        spec.id = key.task.clone();
        Arc::new(Assignment { key, ..task })
    })
}

/// A pod that has taken over. It did so only when all its containers had arrived and were prepared.
fn serving() -> World {
    let (mut world, [executor, main, logs]) = (World::new(), pod());
    let launch = |assignment| MasterMessage::Launch {
        fence: fence(5),
        assignment,
    };
    world.is_neighbour_up = false;
    world.command(launch(executor));
    world.command(launch(main));
    world.prepared(Ok(()));
    world.expect(60, &["prepare"], TaskState::Starting);
    world.command(launch(logs));
    world.expect(60, &["prepare"], TaskState::Starting);
    world.step(Input::Prepared {
        task: sidecar(),
        result: Ok(()),
    });
    world.expect(DECIDED, BOTH, TaskState::Running);
    assert_eq!(world.announced(), State::Healthy);
    world
}

#[test]
fn the_containers_stand_down_and_take_over_together() {
    let mut world = serving();
    world.is_neighbour_up = true;
    world.expect(DECIDED, &["Term"; 2], TaskState::Running);
    world.exit();
    world.expect(5, &[], TaskState::Starting);
    assert_eq!(world.announced(), State::Stopping);
    world.exit_with(sidecar(), 0);
    world.expect(60, &[], TaskState::Starting);
    assert_eq!(world.announced(), State::Idle);
    world.is_neighbour_up = false;
    world.expect(DECIDED, BOTH, TaskState::Running);
    world.reboot();
    world.expect(5, &[], TaskState::Starting);
    world.expect(60, BOTH, TaskState::Running);
}

#[test]
fn a_pod_is_not_healthy_while_a_container_restarts() {
    let mut world = serving();
    for (task, code) in [(sidecar(), 1), (key(), 0)] {
        world.exit_with(task, code);
        world.expect(2, &[], TaskState::Running);
        assert_eq!(world.announced(), State::Restarting);
        world.expect(8, &["spawn"], TaskState::Running);
        assert_eq!(world.announced(), State::Healthy);
    }
}

#[test]
fn a_sidecar_that_finishes_runs_once_in_each_takeover() {
    let mut world = serving();
    world.exit_with(sidecar(), 0);
    world.expect(60, &[], TaskState::Running);
    world.restart();
    world.expect(60, &[], TaskState::Running);
    assert_eq!(world.announced(), State::Healthy);
    world.is_neighbour_up = true;
    world.expect(DECIDED, &["Term"], TaskState::Running);
    world.exit();
    world.is_neighbour_up = false;
    world.expect(DECIDED, BOTH, TaskState::Running);
}

#[test]
fn an_agent_that_restarts_with_half_a_pod_starts_the_rest() {
    let mut world = serving();
    world.is_neighbour_up = true;
    world.expect(DECIDED, &["Term"; 2], TaskState::Running);
    world.exit();
    world.restart();
    world.expect(1, &["spawn"], TaskState::Running);
}

#[test]
fn killing_the_main_container_frees_the_whole_pod() {
    let mut world = serving();
    world.exit_with(sidecar(), 0);
    world.kill();
    world.expect(3, &["Term"], TaskState::Running);
    world.exit();
    assert_eq!(world.agent.allocated(), &Resources::new());
}
