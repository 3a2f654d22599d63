//! Moves and restores of volumes. The tests report the passes, as the leader's controller does.

use shoal_api::service::{Constraint, Field, Rule};
use shoal_builtin::services::transfers::{
    self, Phase, Restore, RestoreKind, Start, Subject, Transfer,
};
use shoal_master::drains::{DrainCommand, DrainOptions};
use shoal_offers::AgentOrder;

use super::*;

fn only_on(agent: &str, config: u64) -> ServiceSpec {
    let (mut spec, field, rule) = (database(1), Field::Hostname, Rule::Is(Arc::from(agent)));
    (spec.config, spec.task.constraints) = (config, vec![Constraint { field, rule }]);
    spec
}

impl World {
    /// A database without constraints on the first agent.
    fn with_database() -> World {
        let mut world = World::new();
        world.apply(only_on("a0", 2));
        world.apply(database(1));
        assert_eq!(world.running(), [1, 0]);
        world
    }

    fn running(&self) -> [usize; 2] {
        [0, 1].map(|at| self.agents[at].tasks.len())
    }

    fn id_of(&self, at: usize) -> AgentId {
        self.agents[at].id.unwrap()
    }

    fn trashed(&self) -> [usize; 2] {
        [0, 1].map(|at| {
            self.services()
                .volumes
                .trash
                .pending(self.id_of(at))
                .count()
        })
    }

    fn is_unreserved(&self, at: usize) -> bool {
        self.state()
            .offers
            .agent(self.id_of(at))
            .unwrap()
            .info
            .resources
            .is_plain()
    }

    fn move_to(&self, at: usize) -> Start {
        let number = self.services().service(&path()).unwrap().number;
        let (home, _) = self.services().homes_of(number).next().unwrap();
        Start::of_move(Subject::Home(home), self.id_of(at))
    }

    fn restore_command(&self, is_machine_off: bool) -> ServicesCommand {
        let restore = Some(Restore {
            is_machine_off,
            ..Restore::of_lost("last".to_owned(), self.id_of(1))
        });
        transfers::start(Start {
            restore,
            ..self.move_to(1)
        })
    }

    fn transfer(&self) -> Transfer {
        self.services()
            .volumes
            .transfers
            .all()
            .last()
            .unwrap()
            .clone()
    }

    fn succeed(&mut self, passes: usize) {
        for _ in 0..passes {
            let transfer = self.transfer();
            self.command(transfers::pass_succeeded(transfer.id, transfer.attempt));
        }
    }

    fn submit(&mut self, request: Request) -> Answer {
        let answer = self.cluster.ask(self.cluster.leader(), request);
        self.pass(3);
        answer
    }

    fn assert_refused(&mut self, command: ServicesCommand, words: &str) {
        let answer = self.submit(Request::ChangeServices(command));
        let is_right = matches!(&answer, Answer::Refused(why) if why.to_string().contains(words));
        assert!(is_right, "{answer:?}");
    }

    fn disconnect_source(&mut self) {
        let (conn, leader) = (self.agents[0].conn.unwrap(), self.cluster.leader());
        self.cluster.step(leader, Input::SessionClosed(conn));
        self.pass(1);
    }

    fn lose_source(&mut self) {
        self.command(transfers::set_snapshotted(&self.move_to(1).subject, true));
        self.disconnect_source();
        let agent = self.id_of(0);
        self.agents[0].tasks.clear();
        self.submit(Request::OrderAgent(AgentOrder::Gone { agent }));
    }
}

#[test]
fn a_move_stops_the_instance_only_for_the_final_pass() {
    let mut world = World::with_database();
    world.assert_refused(transfers::start(world.move_to(0)), "already on agent a0");
    world.command(transfers::start(world.move_to(1)));
    world.command(transfers::start(world.move_to(1)));
    assert_eq!(world.running(), [1, 0]);
    world.succeed(1);
    world.change(Wanted::Restart);
    assert_eq!((world.running(), world.trashed()), ([0, 0], [0, 0]));
    world.succeed(1);
    assert_eq!((world.running(), world.trashed()), ([0, 1], [1, 0]));
    assert!(world.is_unreserved(0) && world.services().volumes.transfers.is_idle());
}

#[test]
fn a_restore_in_place_stops_the_instance_only_for_the_final_pass_and_keeps_its_home() {
    let mut world = World::with_database();
    let in_place = |world: &World, at| {
        let restore = Some(Restore {
            kind: RestoreKind::InPlace,
            ..Restore::of_lost("last".to_owned(), world.id_of(1))
        });
        transfers::start(Start {
            restore,
            ..world.move_to(at)
        })
    };
    world.assert_refused(in_place(&world, 1), "have moved");
    world.command(in_place(&world, 0));
    assert_eq!(world.running(), [1, 0]);
    world.succeed(1);
    assert_eq!(world.running(), [0, 0]);
    let Transfer { id, attempt, .. } = world.transfer();
    world.command(transfers::pass_failed(id, attempt, "the holder is away"));
    assert_eq!(world.running(), [1, 0]);
    world.succeed(2);
    assert_eq!(world.transfer().phase(), Phase::Done);
    assert_eq!((world.running(), world.trashed()), ([1, 0], [0, 0]));
    assert!(world.services().volumes.transfers.is_idle());
    let generation = world.state().volume_generation(&world.move_to(0).subject);
    assert_eq!(generation.unwrap().transfer, id);
}

#[test]
fn a_site_deletes_no_snapshot_while_a_restore_reads_one() {
    let mut world = World::with_database();
    let keep = |world: &World, member| {
        let (state, agent) = (world.state(), world.id_of(member));
        let site = shoal_master::Site {
            members: vec![(agent, state.offers.agent(agent).unwrap())],
            services: state.services.services().collect(),
            ..Default::default()
        };
        state.site_plan("shop", &site).volumes[0].keep
    };
    let usual = keep(&world, 1);
    let restore = Some(Restore {
        kind: RestoreKind::InPlace,
        ..Restore::of_lost("last".to_owned(), world.id_of(1))
    });
    world.command(transfers::start(Start {
        restore,
        ..world.move_to(0)
    }));
    assert_eq!([keep(&world, 0), keep(&world, 1)], [usual, u32::MAX]);
    world.succeed(2);
    assert_eq!(keep(&world, 1), usual);
}

#[test]
fn a_failed_cutover_restarts_the_source_and_refuses_its_late_result() {
    let mut world = World::with_database();
    world.command(transfers::start(world.move_to(1)));
    for phase in [Phase::Copying, Phase::Copying, Phase::Failed] {
        world.succeed(1);
        let Transfer { id, attempt, .. } = world.transfer();
        world.command(transfers::pass_failed(id, attempt, "the disk is full"));
        world.assert_refused(transfers::pass_succeeded(id, attempt), "another attempt");
        assert_eq!((world.running(), world.transfer().phase()), ([1, 0], phase));
    }
    assert_eq!((world.trashed(), world.is_unreserved(1)), ([0, 1], true));
}

#[test]
fn removing_a_service_during_its_move_puts_both_copies_in_the_trash() {
    let mut world = World::with_database();
    world.command(transfers::start(world.move_to(1)));
    world.change(Wanted::Nothing);
    assert_eq!((world.running(), world.trashed()), ([0, 0], [1, 1]));
    assert!(world.is_unreserved(0) && world.is_unreserved(1));
}

#[test]
fn a_constraint_can_change_only_after_the_move() {
    let mut world = World::with_database();
    world.apply(only_on("a0", 3));
    let known = world.services().service(&path()).map(|row| row.version);
    let changes = vec![ServiceChange {
        service: path(),
        known,
        wanted: Wanted::Spec(Box::new(only_on("a1", 4))),
    }];
    let update = ServicesCommand::Change {
        changes,
        groups: Vec::new(),
        others: Others::Cancel,
    };
    world.assert_refused(update.clone(), "`shoal volumes move /web");
    let mut start = world.move_to(1);
    world.assert_refused(transfers::start(start.clone()), "--ignore-constraints");
    start.ignore_constraints = true;
    world.command(transfers::start(start));
    world.succeed(2);
    assert_eq!(world.running(), [0, 1]);
    world.command(update);
    assert_eq!(world.running(), [0, 1]);
}

#[test]
fn constraints_still_choose_the_target_of_a_named_volume_that_has_moved() {
    let mut world = World::new();
    let mut spec = volumes::sharing(&["/data"], 1);
    spec.task.constraints = only_on("a0", 1).task.constraints;
    world.apply(spec);
    let subject = Subject::Named("/data".to_owned());
    for to in [1, 0] {
        let mut start = Start::of_move(subject.clone(), world.id_of(to));
        start.ignore_constraints = to == 1;
        world.command(transfers::start(start));
        world.succeed(2);
        world.pass(3);
        assert_eq!(world.running()[to], 1);
    }
    let start = Start::of_move(subject.clone(), world.id_of(1));
    world.assert_refused(transfers::start(start), "--ignore-constraints");
    assert!(world.state().choose_target(&subject).is_err());
}

#[test]
fn a_restore_needs_a_confirmation_and_trashes_the_copy_that_returns() {
    let mut world = World::with_database();
    world.assert_refused(world.restore_command(true), "is connected");
    world.disconnect_source();
    world.assert_refused(world.restore_command(false), "--machine-is-off");
    world.command(world.restore_command(true));
    world.connect(0);
    assert_eq!(world.transfer().phase(), Phase::Failed);
    world.disconnect_source();
    world.command(world.restore_command(true));
    world.succeed(1);
    world.connect(0);
    world.pass(3);
    assert_eq!((world.running(), world.trashed()), ([0, 1], [1, 1]));
}

#[test]
fn after_gone_an_instance_with_snapshots_waits_for_the_restore() {
    let mut world = World::with_database();
    let volumes = world.volumes();
    world.lose_source();
    assert_eq!(world.running(), [0, 0]);
    assert_eq!(world.services().volumes.transfers.lost().count(), 1);
    world.command(world.restore_command(false));
    world.succeed(1);
    assert_eq!((world.running(), world.volumes()), ([0, 1], volumes));
    assert_eq!(world.services().volumes.transfers.lost().count(), 0);
    world.agents[0].id = None;
    world.connect(0);
    world.pass(1);
    assert_eq!(world.trashed(), [1, 0]);
}

#[test]
fn giving_up_a_lost_volume_starts_with_a_new_one() {
    let mut world = World::with_database();
    let volumes = world.volumes();
    world.lose_source();
    world.command(transfers::set_snapshotted(&world.move_to(1).subject, false));
    world.pass(5);
    assert_eq!(world.running(), [0, 1]);
    assert_ne!(world.volumes(), volumes);
}

#[test]
fn a_ledger_from_before_the_switch_follows_the_running_task() {
    for stage in 0..3 {
        let mut world = World::with_database();
        let mut backups = vec![world.backup()];
        world.command(transfers::start(world.move_to(1)));
        for _ in 0..2 {
            backups.push(world.backup());
            world.succeed(1);
        }
        world.restore_and_converge(backups.remove(stage));
        assert_eq!((world.running(), world.trashed()), ([0, 1], [1, 0]));
        assert!(
            world.services().volumes.transfers.is_idle(),
            "stage {stage}"
        );
    }
}

#[test]
fn a_restored_cutover_without_a_task_waits_for_the_operator() {
    let mut world = World::with_database();
    world.command(transfers::start(world.move_to(1)));
    world.succeed(1);
    world.restore_and_converge(world.backup());
    let Transfer { id, attempt, .. } = world.transfer();
    world.assert_refused(transfers::begin_pass(id, attempt), "another attempt");
    assert_eq!(world.running(), [0, 0]);
    world.command(transfers::cancel(id));
    assert_eq!((world.running(), world.trashed()), ([1, 0], [0, 1]));
}

#[test]
fn a_target_that_returns_with_a_task_keeps_its_copy_after_a_cancellation() {
    for is_named in [false, true] {
        let mut world = World::new();
        world.apply(match is_named {
            true => volumes::sharing(&["/data"], 1),
            false => database(1),
        });
        let to = world.running()[0];
        let start = match is_named {
            true => Start::of_move(Subject::Named("/data".to_owned()), world.id_of(to)),
            false => world.move_to(to),
        };
        let subject = start.subject.clone();
        world.command(transfers::start(start));
        world.succeed(1);
        let backup = world.backup();
        world.succeed(1);
        let volumes = |world: &World| {
            let fleet = world.state().fleet();
            world.services().volumes_of(&subject, &fleet)
        };
        let moved = volumes(&world);

        world.restore(backup);
        world.connect(1 - to);
        world.command(transfers::cancel(world.transfer().id));
        world.connect(to);
        world.pass(30);
        assert_eq!(world.trashed()[to], 0, "named: {is_named}");
        assert_eq!((world.running()[to], volumes(&world)), (1, moved));
        assert!(world.services().volumes.transfers.is_idle());
    }
}

#[test]
fn a_drain_marks_its_agent_gone_only_after_the_volumes_have_moved() {
    for is_drained in [false, true] {
        let mut world = World::with_database();
        let (agent, volumes) = (world.id_of(0), world.volumes());
        let drain = |moves| {
            let options = DrainOptions {
                deadline: Duration::ZERO,
                safe: false,
                mark_gone: moves,
                move_volumes: moves,
            };
            Request::Drain(DrainCommand::Start(agent, options))
        };
        if is_drained {
            world.submit(drain(false));
        }
        world.submit(drain(true));
        assert_eq!(world.running(), [usize::from(!is_drained), 0]);
        world.succeed(2);
        assert_eq!((world.running(), world.volumes()), ([0, 1], volumes));
        assert!(world.state().offers.agent(agent).is_none());
    }
}
