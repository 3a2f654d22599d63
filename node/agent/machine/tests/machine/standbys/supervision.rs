//! An instance of a site service with continuous readiness, an image's check or a supervised sidecar.

use shoal_agent::Manual;
use shoal_agent::image::HealthTiming;
use shoal_api::check::Check;
use shoal_api::supervision::{ContinuousReadiness, Rule};

use super::pods::{pod, sidecar};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const RESTART: Rule = Rule::RestartSidecars(Backoff {
    first: SECOND,
    factor: 2_000,
    most: Duration::from_secs(60),
});

/// A healthy instance. Its main container has a readiness check, and its sidecar a health check unless `rule` is about readiness.
fn running(rule: &Rule) -> World {
    running_with(rule, &[])
}

fn running_with(rule: &Rule, more: &[Demand]) -> World {
    let mut world = World::new();
    for mut assignment in pod() {
        let is_main = assignment.key == key();
        let demands = &mut Arc::make_mut(&mut Arc::make_mut(&mut assignment).spec).demands;
        for demand in demands.iter_mut() {
            if let Demand::SiteTask(task) = demand {
                let task = Arc::make_mut(task);
                (task.is_standby, task.ready_statuses) = (false, vec![200]);
            } else if let Demand::HealthCheck(HealthCheck { probe, pace, .. }) = demand.clone()
                && (is_main || matches!(rule, Rule::Readiness(_)))
            {
                *demand = Demand::Check(Check { probe, pace });
            }
        }
        demands.push(rule.clone().into());
        demands.extend_from_slice(more);
        world.command(MasterMessage::Launch {
            fence: fence(5),
            assignment,
        });
    }
    world.expect(5, &["spawn"; 2], TaskState::Running);
    assert_eq!(world.announced(), State::Healthy);
    world
}

#[test]
fn a_start_syncs_its_launch_its_process_and_its_first_passed_check() {
    let (mut world, fence, mut assignment) = (World::new(), fence(5), standby());
    let demands = &mut Arc::make_mut(&mut Arc::make_mut(&mut assignment).spec).demands;
    demands.retain(|it| !matches!(it, Demand::SiteTask(_)));
    world.syncs = 0;
    world.command(MasterMessage::Launch { fence, assignment });
    assert_eq!(world.syncs, 2);
    world.expect(10, &["spawn"], TaskState::Running);
    assert_eq!(world.syncs, 3);
}

#[test]
fn an_instance_without_a_master_is_unready_after_consecutive_failures() {
    let (statuses, failures) = (vec![200], 5);
    let mut world = running(&Rule::Readiness(ContinuousReadiness { statuses, failures }));
    world.restart();
    for (passes, seconds, state) in [
        (false, 4, State::Healthy),
        (true, 1, State::Healthy),
        (false, 4, State::Healthy),
        (false, 3, State::Unhealthy),
        (true, 3, State::Healthy),
    ] {
        world.passes_check = passes;
        world.expect(seconds, &[], TaskState::Running);
        assert_eq!(world.announced(), state);
    }
}

#[test]
fn a_failed_check_of_a_compose_container_counts_once_it_is_confirmed() {
    let rules = Demand::Container(vec![shoal_api::container::Setting::DockerRules]);
    // The main container's readiness check fails at the same times, and must not decide.
    let (statuses, failures) = (vec![200], u32::MAX);
    let readiness = Rule::Readiness(ContinuousReadiness { statuses, failures });
    let mut world = running_with(&RESTART, &[rules, readiness.into()]);
    for (passes, seconds, state) in [
        (false, 2, State::Healthy),
        (true, 1, State::Healthy),
        (false, 2, State::Healthy),
        (false, 2, State::Unhealthy),
    ] {
        world.passes_check = passes;
        world.expect(seconds, &[], TaskState::Running);
        assert_eq!(world.announced(), state);
    }
}

#[test]
fn a_sidecar_restarts_with_backoff_until_the_main_process_finishes() {
    let mut world = running(&RESTART);
    for (code, wait) in [(1, 1), (0, 2), (1, 4)] {
        world.exit_with(sidecar(), code);
        world.expect(wait - 1, &[], TaskState::Running);
        world.expect(1, &["spawn"], TaskState::Running);
    }
    world.exit_with(sidecar(), 1);
    world.restart();
    world.connect();
    world.expect(1, &["spawn"], TaskState::Running);
    world.exit_with(key(), 0);
    world.expect(3, &["Term"], TaskState::Finished);
    world.exit_with(sidecar(), 0);
    assert_eq!(world.agent.allocated(), &Resources::new());
}

#[test]
fn an_unhealthy_sidecar_restarts_alone_at_the_limit_of_its_image() {
    let mut world = running(&RESTART);
    let timing = HealthTiming {
        interval: 10 * SECOND,
        timeout: SECOND,
        grace: SECOND,
        failures: 2,
    };
    let (task, kind) = (sidecar(), CheckKind::Health(0));
    world.step(Input::ImageHealth { task, kind, timing });
    world.passes_check = false;
    world.expect(10, &[], TaskState::Running);
    world.expect(4, &["Term"], TaskState::Running);
    world.exit_with(sidecar(), 0);
    world.expect(1, &["spawn"], TaskState::Running);
}

#[test]
fn a_sidecar_gets_its_whole_grace_period_after_the_main_process() {
    let mut world = running(&Rule::StopSidecarsLast);
    let (fence, task, grace) = (fence(6), sidecar(), None);
    world.command(MasterMessage::Kill { fence, task, grace });
    world.expect(5, &["Term"], TaskState::Running);
    world.restart();
    world.expect(50, &["Term"], TaskState::Running);
    world.exit();
    world.expect(59, &["Term"], TaskState::Killed);
    world.expect(1, &["Kill"], TaskState::Killed);
}

#[test]
fn a_shutdown_of_the_machine_stops_the_sidecar_last() {
    let mut world = running(&Rule::StopSidecarsLast);
    world.step(Input::MachineShutdown);
    world.expect(40, &["Term"], TaskState::Running);
    world.exit();
    world.expect(35, &["Term"], TaskState::Running);
    assert!(!world.agent.is_ready_for_power_off());
    world.exit_with(sidecar(), 0);
    assert!(world.agent.is_ready_for_power_off());
}

#[test]
fn a_paused_pod_has_no_process_until_the_pause_or_the_agent_ends() {
    for restarts in [false, true] {
        let (mut world, tasks) = (running(&RESTART), vec![key(), sidecar()]);
        world.step(Input::Manual(Manual::Pause(tasks.clone())));
        world.expect(5, &["Term"; 2], TaskState::Running);
        world.exit_with(key(), 0);
        assert_eq!(world.agent.view().at_rest, [key()]);
        world.exit_with(sidecar(), 0);
        world.expect(120, &[], TaskState::Running);
        assert_eq!(world.agent.view().at_rest.len(), 2);
        match restarts {
            true => world.restart(),
            false => world.step(Input::Manual(Manual::Unpause(tasks))),
        }
        world.expect(20, &["spawn"; 2], TaskState::Running);
        assert_eq!(world.announced(), State::Healthy);
    }
}
