//! Named volumes, and updates of sized ones.

use shoal_api::container::Setting;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::named::NamedMount;
use shoal_api::seed::Seed;
use shoal_api::service::{Constraint, Field, Rule, Unreachable};
use shoal_api::session::SessionRefusal;
use shoal_api::task::Demand;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_builtin::extension::WORKLOAD_PREFIX;
use shoal_builtin::services::transfers::set_snapshotted;
use shoal_builtin::services::{Cancel, FoundVolume, FoundVolumes};
use shoal_offers::AgentOrder;

use super::*;

const GRACE: u32 = shoal_builtin::limits::RECOVERY_GRACE.as_secs() as u32;

pub(super) fn sharing(names: &[&str], config: u64) -> ServiceSpec {
    let mounts = names.iter().map(|name| NamedMount {
        name: (*name).into(),
        at: (*name).into(),
        read_only: false,
        no_copy: false,
        created: 0,
    });
    ServiceSpec {
        demands: vec![Demand::NamedVolumes(mounts.collect())],
        unreachable: Unreachable::Wait,
        ..web(1, config)
    }
}

fn sized(volumes: &[(&str, i64)], config: u64) -> ServiceSpec {
    let mut spec = ServiceSpec {
        config,
        definition: WORKLOAD_PREFIX.into(),
        ..database(1)
    };
    let volumes = volumes.iter().map(|(path, size)| KeptVolume {
        path: (*path).into(),
        size: Amount(size * 1000),
    });
    spec.holding.volumes = volumes.collect();
    spec
}

fn set(world: &World, specs: &[(&str, ServiceSpec)]) -> ServicesCommand {
    let changes = specs.iter().map(|(path, spec)| {
        let service = ServiceId::new(path).unwrap();
        let known = world.services().service(&service).map(|row| row.version);
        ServiceChange {
            service,
            known,
            wanted: Wanted::Spec(Box::new(spec.clone())),
        }
    });
    ServicesCommand::Change {
        changes: changes.collect(),
        groups: Vec::new(),
        others: Others::Cancel,
    }
}

fn assert_refused(world: &mut World, command: ServicesCommand, why: &str) {
    let (leader, before) = (world.cluster.leader(), world.tasks());
    let answer = world.cluster.ask(leader, Request::ChangeServices(command));
    assert!(
        matches!(&answer, Answer::Refused(it) if it.to_string().contains(why)),
        "{answer:?}"
    );
    world.pass(2);
    assert_eq!(world.tasks(), before);
}

/// The agent, the id and the number of each directory that a task uses.
fn copies(world: &World) -> BTreeSet<(usize, Arc<str>, u64)> {
    let mut all = BTreeSet::new();
    for (at, agent) in world.agents.iter().enumerate() {
        let terms = agent.tasks.values().flat_map(|it| it.0.spec.volume_terms());
        all.extend(terms.filter_map(|it| it.volume().map(|it| (at, it.id.clone(), it.created))));
    }
    all
}

/// The MiB of disk that tasks use, and that are reserved.
fn disk(world: &World) -> (i64, i64) {
    let size = |all: &Resources| all.filter(|it| it.terms.is_some()).scalar("disk").0 / 1000;
    let tasks = world.agents.iter().flat_map(|it| it.tasks.values());
    let agents = world.state().offers.agents();
    (
        tasks.map(|it| size(&it.0.spec.resources)).sum(),
        agents.map(|(_, it)| size(&it.info.resources)).sum(),
    )
}

fn remove() -> ServicesCommand {
    ServicesCommand::RemoveVolume("/x".to_owned())
}

#[test]
fn racing_launches_and_indirect_users_share_one_agent() {
    let mut world = World::new();
    let both = ServiceSpec {
        instances: 0,
        ..sharing(&["/x", "/y"], 1)
    };
    let (x, y) = (sharing(&["/x"], 1), sharing(&["/y"], 1));
    world.command(set(
        &world,
        &[
            ("/a", x.clone()),
            ("/b", x),
            ("/both", both),
            ("/c", y.clone()),
            ("/d", y),
        ],
    ));
    assert_eq!(copies(&world).len(), 2);
    assert!(world.agents.iter().any(|it| it.tasks.len() == 4));
}

#[test]
fn a_named_volume_outlives_updates_its_service_and_a_restore() {
    let mut world = World::new();
    let backup = world.backup();
    world.apply(sharing(&["/x"], 1));
    let first = copies(&world);
    world.fewest = 1;
    world.apply(sharing(&["/x"], 2));
    assert_eq!(world.fewest, 0, "the old instance stops first");
    let mut elsewhere = sharing(&["/x"], 3);
    let (field, rule) = (Field::Attribute("rack".into()), Rule::Like("r9".into()));
    elsewhere.task.constraints.push(Constraint { field, rule });
    let update = set(&world, &[("/web", elsewhere)]);
    assert_refused(&mut world, update, "shoal volumes move");
    assert_refused(&mut world, remove(), "used by service /web");
    world.restore_and_converge(backup);
    world.pass(GRACE);
    assert_refused(&mut world, remove(), "used by task");
    for config in [4, 5] {
        world.apply(sharing(&["/x"], config));
        assert_eq!(copies(&world), first);
        world.change(Wanted::Nothing);
    }
    assert!(world.services().volumes.trash.is_idle());
    world.command(remove());
    assert!(!world.services().volumes.trash.is_idle());
    world.apply(sharing(&["/x"], 6));
    assert_eq!(copies(&world).difference(&first).count(), 1);
}

#[test]
fn the_users_of_a_lost_volume_wait_until_it_is_removed() {
    let mut world = World::new();
    world.apply(sharing(&["/x"], 1));
    let own = &mut world.agents[copies(&world).first().unwrap().0];
    own.tasks.clear();
    let gone = Request::OrderAgent(AgentOrder::Gone {
        agent: own.id.unwrap(),
    });
    world.cluster.ask(world.cluster.leader(), gone);
    world.pass(10);
    assert_eq!(
        (
            world.tasks().len(),
            world.services().instances.pending_count()
        ),
        (0, 1)
    );
    world.command(remove());
    assert_eq!(world.serving().len(), 1);
    assert!(world.services().volumes.trash.is_idle());
}

#[test]
fn sized_volumes_keep_their_data_through_growth_additions_and_rollbacks() {
    let mut world = World::new();
    let (old, new) = (
        sized(&[("data", 64)], 1),
        sized(&[("wal", 8), ("data", 900)], 2),
    );
    world.apply(old.clone());
    let (first, backup) = (copies(&world), world.backup());
    world.apply(new.clone());
    let second = copies(&world);
    assert!(second.len() == 2 && second.is_superset(&first));
    assert_eq!(disk(&world), (908, 908));
    for (volumes, why) in [
        ([("wal", 8), ("data", 999)], "lacks disk:8"),
        ([("wal", 8), ("renamed", 64)], "drops the volume `data`"),
    ] {
        let update = set(&world, &[("/web", sized(&volumes, 3))]);
        assert_refused(&mut world, update, why);
    }
    world.apply(old);
    assert_eq!((copies(&world), disk(&world)), (first.clone(), (64, 72)));
    world.apply(new);
    assert_eq!(copies(&world), second);
    world.restore_and_converge(backup);
    assert_eq!((copies(&world), disk(&world)), (first, (64, 72)));
}

#[test]
fn an_agent_with_a_resized_volume_waits_until_a_restored_level_2_is_finalized() {
    let finalize = |world: &mut World| {
        let leader = world.cluster.leader();
        world.cluster.ask(leader, Request::FinalizeUpgrade);
        world.pass(1);
        assert_eq!(world.state().level(), FormatLevel::NEWEST);
    };
    let mut world = World::of(Cluster::upgraded_from("0.2.0"));
    world.apply(sized(&[("data", 64)], 1));
    let backup = world.backup();
    finalize(&mut world);
    world.apply(sized(&[("data", 8)], 2));
    let before = copies(&world);
    let owner = before.first().unwrap().0;
    assert_eq!(disk(&world), (8, 8));

    world.restore(backup);
    assert_eq!(world.state().level(), FormatLevel(2));
    for (version, refusal) in [
        ("0.2.0", SessionRefusal::Unavailable),
        (env!("CARGO_PKG_VERSION"), SessionRefusal::NotFinalized),
    ] {
        world.connect_as(owner, version);
        let sent = std::mem::take(&mut world.cluster.to_agents);
        let sent = Vec::from_iter(sent.into_iter().map(|(_, _, message)| message));
        assert_eq!(sent, [MasterMessage::Refused(refusal)]);
    }

    finalize(&mut world);
    world.connect(0);
    world.connect(1);
    world.pass(10);
    assert_eq!((copies(&world), disk(&world)), (before, (64, 64)));
}

#[test]
fn reverting_the_first_volume_moves_it_to_the_trash() {
    let mut world = World::new();
    world.apply(web(1, 1));
    let update = set(&world, &[("/web", sized(&[("data", 5000)], 2))]);
    assert_refused(&mut world, update, "has room");
    world.first_state = TaskState::Starting;
    world.apply(sized(&[("data", 64)], 2));
    assert_eq!(disk(&world), (64, 64));
    world.first_state = TaskState::Running;
    let (deployment, _) = world.services().deployments().last().unwrap();
    world.command(ServicesCommand::Cancel {
        deployment,
        how: Cancel::Revert,
    });
    assert_eq!((world.serving().len(), disk(&world)), (1, (0, 0)));
    assert!(!world.services().volumes.trash.is_idle());
}

fn seeded(config: u64) -> ServiceSpec {
    let seed = Setting::Seed(Seed {
        mount: sharing(&["/x"], 0).named_volumes().next().unwrap().clone(),
        files: "files-0".into(),
        is_provisional: false,
    });
    ServiceSpec {
        demands: vec![Demand::Container(vec![seed])],
        ..web(1, config)
    }
}

/// Reports a write to one of [`copies`].
fn write(world: &mut World, created: u64) {
    let mut tasks = world.agents.iter().flat_map(|it| it.tasks.values());
    let task = tasks.find(|it| it.0.spec.named_volumes()[0].created == created);
    let agent = task
        .or(world.agents.iter().flat_map(|it| it.tasks.values()).next())
        .unwrap()
        .0
        .agent;
    let volume = OwnedVolume {
        terms: shoal_api::named::terms("/x", created).into(),
        owner: VolumeOwner {
            service: "/x".to_owned(),
            ..VolumeOwner::default()
        },
    };
    world.command(ServicesCommand::VolumeWritten { agent, volume });
}

#[test]
fn the_first_written_copy_becomes_the_volume_and_a_later_one_diverges() {
    let mut world = World::new();
    world.apply(seeded(1));
    let first = copies(&world).pop_first().unwrap();
    world.apply(seeded(2));
    let (second, tasks) = (copies(&world), world.tasks());
    assert!(!second.contains(&first) && world.services().volumes.named.get("/x").is_none());

    let created = second.first().unwrap().2;
    write(&mut world, created);
    let binding = world.services().volumes.named.get("/x").unwrap();
    assert_eq!((binding.created, world.tasks()), (created, tasks));
    assert_refused(&mut world, remove(), "used by service /web");
    for config in [3, 1] {
        world.apply(seeded(config));
        assert_eq!(copies(&world), second);
    }

    write(&mut world, first.2);
    let late = shoal_api::named::terms("/x", first.2);
    assert!(
        world
            .services()
            .volumes
            .trash
            .is_diverged(binding.agent, &late)
    );
    assert_eq!(copies(&world), second);
}

#[test]
fn a_replacement_with_an_unwritten_copy_yields_to_a_late_write() {
    let mut world = World::new();
    world.apply(seeded(1));
    let first = copies(&world).pop_first().unwrap();
    world.apply(seeded(2));
    write(&mut world, first.2);
    world.pass(5);
    assert_eq!(
        Vec::from_iter(copies(&world).into_iter().map(|it| it.2)),
        [first.2]
    );
}

fn reserved_cpus(world: &World) -> i64 {
    let agents = world.state().offers.agents();
    let all = agents.map(|(_, it)| it.info.resources.filter(|it| it.terms.is_some()));
    all.map(|it| it.scalar("cpus").0).sum()
}

#[test]
fn a_stopped_service_keeps_its_sized_volumes_until_they_are_discarded() {
    let mut world = World::new();
    let with = |instances| ServiceSpec {
        instances,
        ..sized(&[("data", 64)], 1)
    };
    world.apply(with(2));
    world.apply(with(1));
    let first = copies(&world);
    world.change(Wanted::Stopped);
    assert_eq!((disk(&world), reserved_cpus(&world)), ((0, 128), 0));
    for other in [sized(&[("dtaa", 64)], 2), web(1, 3)] {
        let create = set(&world, &[("/web", other)]);
        assert_refused(&mut world, create, "`shoal volumes remove /web`");
    }
    world.restore_and_converge(world.backup());
    world.pass(GRACE);
    world.apply(with(1));
    assert_eq!(
        (copies(&world), reserved_cpus(&world)),
        (first.clone(), 100)
    );
    world.change(Wanted::Stopped);
    assert!(world.services().volumes.trash.is_idle());
    world.command(ServicesCommand::DiscardStopped(path()));
    assert!(disk(&world) == (0, 0) && !world.services().volumes.trash.is_idle());
    world.apply(with(1));
    assert_eq!(copies(&world).difference(&first).count(), 1);
}

#[test]
fn cancelling_the_deployment_that_adopts_volumes_keeps_them() {
    let mut world = World::new();
    world.apply(sized(&[("data", 64)], 1));
    let first = copies(&world);
    world.change(Wanted::Stopped);
    world.first_state = TaskState::Starting;
    world.apply(sized(&[("data", 64)], 1));
    let (deployment, _) = world.services().deployments().last().unwrap();
    let how = Cancel::Revert;
    world.command(ServicesCommand::Cancel { deployment, how });
    world.apply(sized(&[("data", 64)], 1));
    assert_eq!(copies(&world), first);
}

#[test]
fn cancelling_the_creation_of_an_app_trashes_only_new_volumes() {
    for is_adopted in [true, false] {
        let mut world = World::new();
        world.apply(database(1));
        let first = copies(&world);
        world.change(Wanted::Stopped);
        if !is_adopted {
            world.command(ServicesCommand::DiscardStopped(path()));
        }
        world.first_state = TaskState::Starting;
        world.apply(database(1));
        let (deployment, _) = world.services().deployments().last().unwrap();
        let how = Cancel::Revert;
        world.command(ServicesCommand::Cancel { deployment, how });
        let volumes = &world.services().volumes;
        assert_eq!(volumes.stopped.get(&path()).is_some(), is_adopted);
        assert_eq!(volumes.trash.is_idle(), is_adopted);
        world.apply(database(1));
        assert_eq!(copies(&world) == first, is_adopted);
    }
}

#[test]
fn the_instance_of_a_lost_sized_volume_waits_until_it_is_given_up() {
    for is_stopped in [false, true] {
        let mut world = World::new();
        world.apply(sized(&[("data", 64)], 1));
        let at = copies(&world).first().unwrap().0;
        if is_stopped {
            world.change(Wanted::Stopped);
        }
        world.agents[at].tasks.clear();
        let agent = world.agents[at].id.unwrap();
        let gone = Request::OrderAgent(AgentOrder::Gone { agent });
        world.cluster.ask(world.cluster.leader(), gone);
        world.apply(sized(&[("data", 64)], 1));
        world.pass(10);
        assert_eq!(world.tasks().len(), 0);
        let lost = world.services().volumes.transfers.lost().next().unwrap();
        world.command(set_snapshotted(&lost, false));
        world.pass(5);
        assert_eq!(world.serving().len(), 1);
    }
}

#[test]
fn a_restored_ledger_learns_idle_volumes_from_their_agent() {
    for spec in [sized(&[("data", 64)], 1), sharing(&["/x"], 1)] {
        for (knows_service, is_reported) in [(false, false), (false, true), (true, true)] {
            let mut world = World::new();
            let suspended = ServiceSpec {
                instances: 0,
                ..spec.clone()
            };
            if knows_service {
                world.apply(suspended.clone());
            }
            let backup = world.backup();
            world.apply(spec.clone());
            let first = copies(&world);
            let own = &world.agents[first.first().unwrap().0];
            let (agent, task) = (own.id.unwrap(), &own.tasks.values().next().unwrap().0.spec);
            let found = FoundVolume::of_task(task, &task.resources);
            let report = FoundVolumes::command(agent, found.into_iter().map(|it| it.1).collect());
            world.apply(suspended);
            world.restore_and_converge(backup);
            world.pass(GRACE);
            for _ in 0..2 * usize::from(is_reported) {
                world.command(report.clone());
            }
            world.apply(spec.clone());
            assert_eq!(copies(&world).len(), 1);
            assert_eq!(copies(&world) == first, is_reported);
        }
    }
}

fn back_up_suspended(world: &mut World, spec: &ServiceSpec) -> (Index, State) {
    world.apply(ServiceSpec {
        instances: 0,
        ..spec.clone()
    });
    world.backup()
}

/// Suspends a running service. Returns the position of its agent, and what that agent reports.
fn leave_idle_volume(world: &mut World, spec: &ServiceSpec) -> (usize, Vec<FoundVolume>) {
    let at = copies(world).first().unwrap().0;
    let task = &world.agents[at].tasks.values().next().unwrap().0.spec;
    let found = FoundVolume::of_task(task, &task.resources);
    world.apply(ServiceSpec {
        instances: 0,
        ..spec.clone()
    });
    (at, found.into_iter().map(|it| it.1).collect())
}

fn report_volumes(world: &mut World, at: usize, volumes: Vec<FoundVolume>) {
    world.command(FoundVolumes::command(world.agents[at].id.unwrap(), volumes));
}

#[test]
fn a_new_volume_waits_until_every_agent_has_reported_or_is_gone() {
    for spec in [sized(&[("data", 64)], 1), sharing(&["/x"], 1)] {
        for returns in [true, false] {
            let mut world = World::new();
            let backup = back_up_suspended(&mut world, &spec);
            world.apply(spec.clone());
            let first = copies(&world);
            let (at, found) = leave_idle_volume(&mut world, &spec);
            world.restore(backup);
            world.connect(1 - at);
            report_volumes(&mut world, 1 - at, Vec::new());
            world.pass(60);
            world.apply(spec.clone());
            assert!(copies(&world).is_empty());
            if returns {
                world.connect(at);
                world.pass(5);
                assert!(copies(&world).is_empty(), "a hello is no report");
                report_volumes(&mut world, at, found);
            } else {
                let agent = world.agents[at].id.unwrap();
                let gone = Request::OrderAgent(AgentOrder::Gone { agent });
                world.cluster.ask(world.cluster.leader(), gone);
            }
            world.pass(5);
            assert_eq!(copies(&world).len(), 1);
            assert_eq!(copies(&world) == first, returns);
        }
    }
}

#[test]
fn a_service_from_after_the_backup_seeds_no_volume_that_an_agent_may_have() {
    let (mut world, written) = (World::new(), sharing(&["/x"], 1));
    let backup = world.backup();
    world.apply(written.clone());
    let first = copies(&world);
    let (at, found) = leave_idle_volume(&mut world, &written);
    world.restore(backup);
    world.connect(1 - at);
    report_volumes(&mut world, 1 - at, Vec::new());
    world.pass(60);
    world.apply(seeded(1));
    assert!(copies(&world).is_empty());
    world.connect(at);
    report_volumes(&mut world, at, found);
    world.pass(5);
    assert_eq!(copies(&world), first);
}

#[test]
fn a_service_from_after_the_backup_returns_to_its_host_directory() {
    let mount = Mounted {
        at: "/data".into(),
        what: Mount::Host("/srv/db".into()),
        read_only: false,
    };
    let spec = ServiceSpec {
        demands: vec![Demand::Mounts([mount].into())],
        definition: WORKLOAD_PREFIX.into(),
        ..web(1, 1)
    };
    let users =
        |world: &World| Vec::from_iter((0..2).filter(|at| !world.agents[*at].tasks.is_empty()));
    // Whichever agent the scheduler prefers, the service follows the report.
    for at in 0..2 {
        let mut world = World::new();
        let backup = world.backup();
        world.apply(spec.clone());
        let task = &world.agents[users(&world)[0]]
            .tasks
            .values()
            .next()
            .unwrap()
            .0
            .spec;
        let (_, found) = FoundVolume::of_directories(task, |_| true).unwrap();
        back_up_suspended(&mut world, &spec);
        world.restore(backup);
        world.connect(0);
        world.connect(1);
        report_volumes(&mut world, 1 - at, Vec::new());
        world.pass(GRACE);
        world.apply(spec.clone());
        assert!(users(&world).is_empty(), "an agent has not reported");
        report_volumes(&mut world, at, vec![found]);
        world.pass(5);
        assert_eq!(users(&world), [at]);
    }
}

#[test]
fn a_new_volume_waits_for_an_agent_that_joined_after_the_backup() {
    let spec = sharing(&["/x"], 1);
    let mut world = World {
        cluster: Cluster::new(1),
        agents: Default::default(),
        first_state: TaskState::Running,
        fewest: usize::MAX,
    };
    world.pass(3);
    let backup = world.backup();
    world.connect(0);
    world.apply(spec.clone());
    let first = copies(&world);
    let (_, found) = leave_idle_volume(&mut world, &spec);
    world.restore(backup);
    world.connect(1);
    world.apply(spec.clone());
    assert!(copies(&world).is_empty());
    world.connect(0);
    world.pass(GRACE);
    assert!(copies(&world).is_empty());
    report_volumes(&mut world, 0, found);
    assert_eq!(copies(&world), first);
}

#[test]
fn a_new_volume_waits_while_an_agent_has_undescribed_data_that_may_be_its_own() {
    for spec in [sized(&[("data", 64)], 1), sharing(&["/x"], 1)] {
        let mut world = World::new();
        let backup = back_up_suspended(&mut world, &spec);
        world.apply(spec.clone());
        let id = copies(&world).first().unwrap().1.to_string();
        let (at, _) = leave_idle_volume(&mut world, &spec);
        world.restore_and_converge(backup);
        report_volumes(&mut world, at, vec![FoundVolume::undescribed(id)]);
        world.pass(GRACE);
        world.apply(spec.clone());
        assert!(copies(&world).is_empty());
        let other = FoundVolume::undescribed("other".to_owned());
        report_volumes(&mut world, at, vec![other]);
        assert_eq!(copies(&world).len(), 1);
    }
}

#[test]
fn a_seeded_service_joins_the_volume_that_another_service_creates() {
    let mut world = World::new();
    world.apply(seeded(1));
    world.command(set(&world, &[("/other", sharing(&["/x"], 1))]));
    world.pass(5);
    assert_eq!((copies(&world).len(), world.tasks().len()), (1, 2));
}
