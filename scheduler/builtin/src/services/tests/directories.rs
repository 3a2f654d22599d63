//! Services that stay with their host directories, and companions that prefer one agent.

use shoal_api::container::Setting;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::named::NamedMount;
use shoal_api::nfs::NfsMount;
use shoal_api::task::Demand;

use super::*;
use crate::limits::{BALANCE_WAIT, REMOVED_DIRECTORY_OWNERS};
use crate::placement::{Obstacle, Target};
use crate::services::counters::Counter;

const COMPOSE: &str = r#""project":"shop""#;

/// A service in the host's network, with these keys in its definition.
fn defined(config: u64, keys: &str) -> ServiceSpec {
    let mut spec = spec(1, config);
    spec.definition = format!(r#"{{"workload":{{"service":{{{keys}}}}}}}"#).into();
    spec
}

fn mounting(path: &str, config: u64, keys: &str) -> ServiceSpec {
    let mut spec = defined(config, keys);
    spec.demands.push(Demand::Mounts(vec![Mounted {
        at: "/data".into(),
        read_only: false,
        what: Mount::Host(path.into()),
    }]));
    spec
}

fn database(config: u64, keys: &str) -> ServiceSpec {
    mounting("/srv/db", config, keys)
}

fn with_volume(config: u64) -> ServiceSpec {
    let mut spec = defined(config, COMPOSE);
    spec.demands.push(Demand::NamedVolumes(vec![NamedMount {
        name: "/shop/data".into(),
        at: "/data".into(),
        read_only: false,
        no_copy: false,
        created: 0,
    }]));
    spec
}

fn container(mut spec: ServiceSpec) -> ServiceSpec {
    let rules = Demand::Container(vec![Setting::DockerRules]);
    spec.demands.push(rules);
    spec
}

fn on_agent(mut spec: ServiceSpec, number: u64) -> ServiceSpec {
    spec.task.constraints = vec![Constraint {
        field: Field::Hostname,
        rule: Rule::Is(format!("10.0.0.{number}").into()),
    }];
    spec
}

fn three_agents() -> World {
    let mut world = World::new(3);
    for (_, info) in &mut world.agents.list {
        info.version = env!("CARGO_PKG_VERSION").into();
    }
    world
}

impl World {
    /// Starts a service on the last agent, which no later search would choose first.
    fn start_on_last(&mut self, path: &str, spec: ServiceSpec) -> Arc<str> {
        self.agents.cordoned = [0, 1].into();
        self.set(&[(path, spec)]).unwrap();
        let task = self.place().remove(0);
        self.agents.cordoned.clear();
        task
    }

    fn agents_of(&self, path: &str) -> Vec<u64> {
        let row = self.services.service(&id(path)).unwrap();
        let all = self.services.instances_of(row.number);
        Vec::from_iter(all.filter_map(|(_, it)| Some(it.placed()?.agent.number)))
    }

    fn left(&self, path: &str) -> Vec<(u64, u64)> {
        let all = self.services.left_directories(&id(path));
        Vec::from_iter(all.iter().map(|it| (it.from.number, it.to.number)))
    }

    fn replace(&mut self, task: &Arc<str>) -> Vec<Arc<str>> {
        self.status(task, TaskState::Killed);
        self.place()
    }

    /// Reports that all prefetches have succeeded, and returns their number.
    fn confirm_prefetches(&mut self) -> usize {
        let all = self.services.prefetches(self.now.with(&self.agents));
        for prefetch in &all {
            let confirmed = shoal_ledger::Proto(crate::services::Prefetched {
                deployment: prefetch.deployment,
                service: prefetch.service,
                error: None,
            });
            self.apply(ServicesCommand::Prefetched(confirmed)).unwrap();
        }
        all.len()
    }

    fn delete(&mut self, path: &str) {
        let known = self.services.service(&id(path)).map(|row| row.version);
        let (service, wanted) = (id(path), Wanted::Nothing);
        let command = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service,
                known,
                wanted,
            }],
            groups: Vec::new(),
            others: Others::Cancel,
        };
        self.apply(command).unwrap();
    }
}

fn running(spec: ServiceSpec) -> (World, Arc<str>) {
    let mut world = three_agents();
    let task = world.start_on_last("/shop/db", spec);
    (world, task)
}

#[test]
fn the_key_and_the_project_decide_whether_a_service_stays() {
    for (keys, agent, left) in [
        (COMPOSE, 2, None),
        (r#""stay_on_agent":true"#, 2, None),
        (r#""project":"shop","stay_on_agent":false"#, 0, None),
        ("", 0, Some((2, 0))),
    ] {
        let (mut world, task) = running(database(1, keys));
        world.replace(&task);
        assert_eq!(world.agents_of("/shop/db"), [agent], "{keys}");
        assert_eq!(world.left("/shop/db"), Vec::from_iter(left), "{keys}");
    }
}

#[test]
fn an_unreachable_instance_is_awaited_until_the_key_releases_it() {
    let (mut world, task) = running(database(1, COMPOSE));
    world.agents.cordoned = [2].into();
    world.status(&task, TaskState::Unreachable);
    world.pass(Duration::from_secs(3600));
    assert!(world.place().is_empty());
    let row = world.services.service(&id("/shop/db")).unwrap();
    let diagnose = (world.services).diagnose(row, world.now.with(&world.agents));
    let found = [0, 2].map(|at| {
        let target = Target::of(&world.agents, world.agents.list[at].0).unwrap();
        diagnose(&target).remove(0).0
    });
    assert_eq!(found, [Obstacle::HostDirectory, Obstacle::Occupied]);
    drop(diagnose);
    let released = database(1, r#""project":"shop","stay_on_agent":false"#);
    world.set(&[("/shop/db", released)]).unwrap();
    world.pass(Duration::ZERO);
    world.place();
    assert_eq!(world.agents_of("/shop/db"), [0]);
}

#[test]
fn a_launch_that_never_starts_binds_nothing() {
    let mut world = three_agents();
    world.set(&[("/shop/db", database(1, COMPOSE))]).unwrap();
    let task = world.claim().remove(0);
    world.status(&task, TaskState::Failed);
    world.agents.cordoned = [0].into();
    world.pass(Duration::from_secs(1));
    world.place();
    assert_eq!(world.agents_of("/shop/db"), [1]);
    assert!(world.left("/shop/db").is_empty());
}

#[test]
fn a_directory_on_a_network_mount_binds_nothing() {
    let mut world = three_agents();
    let last = &mut world.agents.list[2].1;
    *last = last.clone().with_mounts(&["/srv"], &[]);
    let task = world.start_on_last("/shop/db", database(1, COMPOSE));
    world.replace(&task);
    assert_eq!(world.agents_of("/shop/db"), [0]);
    assert!(world.left("/shop/db").is_empty());
}

#[test]
fn an_update_stops_the_old_instance_first_and_a_removal_keeps_the_agent() {
    let (mut world, _) = running(database(1, COMPOSE));
    world.set(&[("/shop/db", database(2, COMPOSE))]).unwrap();
    assert_eq!(world.confirm_prefetches(), 1);
    assert!(world.agents_of("/shop/db").is_empty());
    world.place();
    assert_eq!((world.agents_of("/shop/db"), world.most), (vec![2], 1));
    world.delete("/shop/db");
    assert_eq!(world.services.directory_agents(&id("/shop/db")).len(), 1);
    for (path, spec, agent) in [
        ("/shop/renamed", mounting("/srv/db/pg", 1, COMPOSE), 2),
        ("/shop/db", database(3, COMPOSE), 2),
        ("/shop/apart", on_agent(database(1, COMPOSE), 1), 1),
        ("/shop/other", mounting("/srv/db2", 1, COMPOSE), 0),
        ("/blog/db", database(1, COMPOSE), 0),
    ] {
        world.set(&[(path, spec)]).unwrap();
        world.place();
        assert_eq!(world.agents_of(path), [agent], "{path}");
    }
}

#[test]
fn an_agent_that_is_gone_and_a_volume_elsewhere_release_the_service() {
    let (mut world, task) = running(database(1, COMPOSE));
    let (gone, _) = world.agents.list.remove(2);
    assert!(world.services.volumes.directories.forget_agent(gone));
    world.replace(&task);
    assert_eq!(world.agents_of("/shop/db"), [0]);
    assert!(world.left("/shop/db").is_empty());

    let mut spec = database(2, COMPOSE);
    spec.demands.push(Demand::NamedVolumes(vec![NamedMount {
        name: "/shop/wal".into(),
        at: "/wal".into(),
        read_only: false,
        no_copy: false,
        created: 0,
    }]));
    let [first, second] = [0, 1].map(|at| world.agents.list[at].0);
    for (agent, expected) in [(first, Some(first)), (second, None)] {
        let mut services = world.services.clone();
        services.volumes.named.bind("/shop/wal", agent, 1, &[]);
        let found = services.directory_agent(&id("/shop/db"), &spec, &world.agents);
        assert_eq!(found, expected);
    }
}

#[test]
fn a_service_of_an_earlier_level_moves_and_reports_its_directory() {
    let mut world = three_agents();
    world.now.level = FormatLevel(4);
    let task = world.start_on_last("/shop/db", database(1, COMPOSE));
    assert!(world.services.directory_agents(&id("/shop/db")).is_empty());
    world.now.level = FormatLevel::NEWEST;
    (world.services).begin_directories(world.now.with(&world.agents));
    let task = world.replace(&task).remove(0);
    assert_eq!(world.left("/shop/db"), [(2, 0)]);
    world.agents.cordoned = [0, 1].into();
    world.replace(&task);
    assert_eq!(world.left("/shop/db"), [(0, 2)]);
    let staying = database(1, r#""project":"shop","stay_on_agent":true"#);
    world.set(&[("/shop/db", staying)]).unwrap();
    assert!(world.left("/shop/db").is_empty() && !world.services.wants_offers(world.now.time));
}

#[test]
fn an_instance_that_outlives_its_replacement_has_the_directory() {
    let (mut world, _) = running(database(1, ""));
    let mut next = database(2, "");
    next.trial.watch = Duration::from_secs(60);
    world.set(&[("/shop/db", next)]).unwrap();
    let task = world.place().remove(0);
    assert!(world.left("/shop/db").is_empty(), "the old one still runs");
    world.status(&task, TaskState::Failed);
    let agents = world.services.directory_agents(&id("/shop/db"));
    assert!(agents.iter().map(|it| it.number).eq([2]));
}

#[test]
fn the_last_replica_stays_with_its_own_directory() {
    let (mut world, mut spec) = (three_agents(), database(1, COMPOSE));
    spec.victim = Victim::Oldest;
    for instances in [1, 2, 3, 1, 0, 1] {
        spec.instances = instances;
        world.elapse(Duration::from_secs(1));
        world.set(&[("/shop/db", spec.clone())]).unwrap();
        world.place();
    }
    assert_eq!(world.agents_of("/shop/db"), [2]);
    assert!(world.left("/shop/db").is_empty());
}

#[test]
fn the_service_that_was_removed_first_is_forgotten_first() {
    let (mut world, _) = running(database(1, COMPOSE));
    world.delete("/shop/db");
    world.elapse(Duration::from_secs(1));
    let tables = &mut world.services.volumes.directories;
    tables.copy_removed(&id("/shop/db"), REMOVED_DIRECTORY_OWNERS - 1, world.now);
    assert_eq!(tables.of(&id("/shop/db")).count(), 1);
    tables.copy_removed(&id("/shop/db"), REMOVED_DIRECTORY_OWNERS, world.now);
    assert_eq!(tables.of(&id("/shop/db")).count(), 0);
    world.services.check().unwrap();
}

#[test]
fn companions_of_one_round_share_an_agent() {
    let (host, apart) = (defined(1, COMPOSE), r#""project":"shop","colocate":false"#);
    let [host, apart] = [host, defined(1, apart)].map(container);
    for (first, second, expected) in [
        (host.clone(), host.clone(), [0, 0]),
        (host.clone(), on_agent(host.clone(), 2), [2, 2]),
        (host, apart, [0, 1]),
        (database(1, COMPOSE), mounting("/srv", 1, COMPOSE), [0, 0]),
        (database(1, COMPOSE), mounting("/opt", 1, COMPOSE), [0, 1]),
    ] {
        let mut world = three_agents();
        world
            .set(&[("/shop/a", first), ("/shop/b", second)])
            .unwrap();
        world.place();
        let found = ["/shop/a", "/shop/b"].map(|it| world.agents_of(it)[0]);
        assert_eq!(found, expected);
    }
}

#[test]
fn a_companion_follows_a_tie_but_does_not_wait_for_it() {
    let (mut world, db) = running(container(database(1, COMPOSE)));
    world.status(&db, TaskState::Failed);
    world
        .set(&[("/shop/hub", container(defined(1, COMPOSE)))])
        .unwrap();
    let hub = world.place().remove(0);
    assert_eq!(world.agents_of("/shop/hub"), [2]);
    world.agents.cordoned = [2].into();
    let hub = world.replace(&hub).remove(0);
    assert_eq!(world.agents_of("/shop/hub"), [0]);
    // The offer decides once the wait is over.
    world.agents.cordoned.clear();
    world.status(&hub, TaskState::Killed);
    world.pass(2 * BALANCE_WAIT);
    world.place();
    assert_eq!(world.agents_of("/shop/hub"), [2]);
}

/// The last agent reports this task after a restore.
fn adopt(world: &mut World, task: &str) {
    let (instance, agents) = (InstanceId::parse(task).unwrap(), world.agents.list.clone());
    let spec = shoal_api::TaskSpec {
        id: shoal_api::TaskId::new(task).unwrap(),
        name: "db".into(),
        resources: Resources::new(),
        command: None,
        environment: vec![(INDEX_VARIABLE.into(), "0".into())].into(),
        user: None,
        kill_grace: None,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: Default::default(),
    };
    let orphan = Orphan {
        instance,
        agent: agents[2].0,
        host: &"10.0.0.2".into(),
        tasks: &[Arc::new(spec)],
        fate: Fate::Stays,
    };
    world
        .services
        .counters
        .set(Counter::LastInstance, instance.number);
    (world.services).adopt(&orphan, world.now.with(&world.agents), &mut Vec::new());
}

#[test]
fn a_service_from_after_the_backup_stays_with_its_orphan() {
    let (_, task) = running(database(1, COMPOSE));
    let mut world = three_agents();
    adopt(&mut world, &task);
    world.status(&task, TaskState::Running);
    world.set(&[("/shop/db", database(1, COMPOSE))]).unwrap();
    assert_eq!(world.place().len(), 1);
    assert_eq!(world.agents_of("/shop/db"), [2]);
}

#[test]
fn a_pending_instance_waits_for_a_late_orphan_with_its_volume() {
    assert_pending_waits_for_orphan(with_volume(1));
}

#[test]
fn a_pending_instance_waits_for_a_late_orphan_with_its_host_directory() {
    assert_pending_waits_for_orphan(database(1, COMPOSE));
}

#[test]
fn a_pending_instance_waits_for_a_late_orphan_with_its_export() {
    let mut spec = defined(1, COMPOSE);
    spec.upgrade.surplus = 0;
    let mount = Setting::Nfs(NfsMount {
        export: "nas:/srv/db".into(),
        at: "/data".into(),
        read_only: false,
        options: Vec::new(),
    });
    spec.demands.push(Demand::Container(vec![mount]));
    assert_pending_waits_for_orphan(spec);
}

fn assert_pending_waits_for_orphan(spec: ServiceSpec) {
    let (_, task) = running(spec.clone());
    let task: Arc<str> = task.replace("01._app", "63._app").into();
    let mut world = three_agents();
    world.set(&[("/shop/db", spec)]).unwrap();
    adopt(&mut world, &task);
    let instance = InstanceId::parse(&task).unwrap();
    let seen = Seen {
        reason: None,
        task: &task,
        state: TaskState::Running,
        findings: Findings::default(),
        message: &Arc::from(""),
        networks: &[],
    };
    let (trigger, now) = (
        crate::services::Trigger::Progress,
        world.now.with(&world.agents),
    );
    (world.services).presume_healthy(instance, &seen, now, &mut Vec::new());
    (world.services).reconcile_after(trigger, instance.service, now, &mut Vec::new());
    assert!(world.place().is_empty());
    assert_eq!(world.replace(&task).len(), 1);
}

#[test]
fn an_update_keeps_an_instance_while_the_agent_with_its_data_is_cordoned() {
    for version in [with_volume, |config| database(config, COMPOSE)] {
        let (mut world, task) = running(version(1));
        let agent = world.agents.list[2].0;
        (world.services.volumes.named).bind("/shop/data", agent, 1, &[]);
        let service = InstanceId::parse(&task).unwrap().service;
        let resumable = |world: &World| {
            let now = world.now.with(&world.agents);
            world.services.resumable_updates(now)
        };
        let wait = |world: &World| {
            (world.services).deployment_wait(service, world.now.level, &world.agents)
        };
        world.agents.cordoned = [2].into();
        world.set(&[("/shop/db", version(2))]).unwrap();
        world.confirm_prefetches();
        world.converge();
        assert_eq!(world.configs("/shop/db"), [(1, 1)]);
        assert!(resumable(&world).is_empty());
        assert!(wait(&world).is_some());

        world.agents.cordoned.clear();
        assert_eq!(resumable(&world), [service]);
        (world.apply(ServicesCommand::SyncAgents(vec![service]))).unwrap();
        assert!(resumable(&world).is_empty());
        world.converge();
        assert_eq!(world.configs("/shop/db"), [(2, 1)]);
        assert_eq!(wait(&world), None);
    }
}

#[test]
fn an_update_that_times_out_on_a_cordoned_agent_says_so() {
    let (mut world, _) = running(database(1, COMPOSE));
    let (mut update, limit) = (database(2, COMPOSE), Duration::from_secs(60));
    update.trial.limit = Some(limit);
    world.agents.cordoned = [2].into();
    world.set(&[("/shop/db", update)]).unwrap();
    world.confirm_prefetches();
    world.pass(limit);
    let (_, last) = world.services.deployments.all().last().unwrap();
    let why = last.undoes.as_deref().unwrap();
    assert!(why.contains("cordoned"), "{why}");
    assert_eq!(world.configs("/shop/db"), [(1, 1)]);
}
