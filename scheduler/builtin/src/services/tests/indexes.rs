//! Instance indexes, balance, migration, partial updates and regions.

use shoal_api::call::Launch;
use shoal_api::{Attribute, AttributeValue, FaultDomain};

use super::*;

const PAUSE: Duration = Duration::from_secs(2);

/// A placed instance of the first service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Running {
    pub(super) index: u32,
    pub(super) agent: u64,
    pub(super) config: u64,
    pub(super) id: InstanceId,
}

impl World {
    /// The placed instances of the first service, by index.
    pub(super) fn layout(&self) -> Vec<Running> {
        let services = &self.services;
        let all = services.instances_of(1).filter_map(|(id, row)| {
            let (path, _) = services.service_of(id)?;
            let (_, version) = services.versions(path).find(|(at, _)| *at == row.version)?;
            Some(Running {
                index: services.index_of(id).unwrap_or(u32::MAX),
                agent: row.placed()?.agent.number,
                config: version.spec.config,
                id,
            })
        });
        let mut all: Vec<Running> = all.collect();
        all.sort_unstable();
        all
    }

    pub(super) fn column<T>(&self, of: impl Fn(Running) -> T) -> Vec<T> {
        self.layout().into_iter().map(of).collect()
    }

    /// Applies a definition of `/web` and places instances until none is left.
    pub(super) fn deploy(&mut self, spec: ServiceSpec) {
        self.set(&[("/web", spec)]).unwrap();
        self.converge();
    }

    pub(super) fn converge(&mut self) {
        self.pass(PAUSE);
        while !self.place().is_empty() {
            self.pass(PAUSE);
        }
    }

    pub(super) fn is_deployed(&self) -> bool {
        self.services.deployments().all(|(_, row)| !row.runs())
    }

    pub(super) fn report(&mut self, instance: InstanceId, state: TaskState) {
        let task = instance.task_id(&id("/web")).unwrap();
        self.status(&Arc::from(task.as_str()), state);
    }

    pub(super) fn set_attribute(&mut self, agent: usize, name: &str, value: &str) {
        self.agents.list[agent].1.attributes = vec![Attribute {
            name: Arc::from(name),
            value: AttributeValue::Text(Arc::from(value)),
        }];
    }

    fn reconcile(&mut self) {
        let mut out = Vec::new();
        let now = self.now.with(&self.agents);
        self.services.reconcile(1, now, &mut out);
        self.follow(out);
    }

    fn per_agent(&self) -> Vec<usize> {
        let agents = self.column(|one| one.agent);
        let count = |agent| agents.iter().filter(|own| **own == agent).count();
        (0..self.agents.list.len() as u64).map(count).collect()
    }

    fn update_indexes(&mut self, spec: ServiceSpec, indexes: &[(u32, u32)]) -> DeploymentId {
        let change = ServiceChange {
            service: id("/web"),
            known: self.services.numbered(1).map(|row| row.version),
            wanted: Wanted::Spec(Box::new(spec)),
        };
        let command = ServicesCommand::ChangeIndexes {
            change,
            others: Others::Respect,
            indexes: indexes.to_vec(),
        };
        self.apply(command).unwrap().unwrap().deployment
    }
}

pub(super) fn constrained(mut spec: ServiceSpec, field: Field, rule: Rule) -> ServiceSpec {
    spec.task.constraints = vec![Constraint { field, rule }];
    spec
}

fn upgraded(mut spec: ServiceSpec, minimum: u16, surplus: u16) -> ServiceSpec {
    spec.upgrade = Upgrade { minimum, surplus };
    spec
}

#[test]
fn a_replacement_inherits_the_index_and_a_scale_up_fills_gaps() {
    let mut world = World::new(3);
    world.deploy(spec(4, 1));
    let kill = ServicesCommand::Kill {
        instances: vec![world.layout()[1].id],
        scale: Scale::Down,
    };
    world.apply(kill).unwrap();
    world.report(world.layout()[2].id, TaskState::Failed);
    world.converge();
    assert_eq!(world.column(|one| one.index), [0, 2, 3]);
    world.deploy(spec(3, 2));
    let found = world.column(|one| (one.index, one.config));
    assert_eq!(found, [(0, 2), (2, 2), (3, 2)]);
    world.deploy(spec(5, 2));
    assert_eq!(world.column(|one| one.index), [0, 1, 2, 3, 4]);
}

#[test]
fn a_task_gets_its_index_in_the_environment() {
    let mut world = World::new(1);
    world.set(&[("/web", spec(2, 1))]).unwrap();
    let plan = world.plan();
    let values = plan.placements[0].launches.iter().map(|launch| {
        let Launch::Task { spec, .. } = launch else {
            panic!("{launch:?}");
        };
        spec.environment
            .first("SHOAL_INSTANCE_INDEX")
            .unwrap()
            .to_owned()
    });
    assert_eq!(values.collect::<Vec<_>>(), ["0", "1"]);
}

#[test]
fn the_upgrade_assigns_indexes_in_a_running_update_and_stops_nothing() {
    let mut world = World::new(3);
    world.now.level = FormatLevel::FIRST;
    world.deploy(spec(3, 1));
    world.set(&[("/web", spec(3, 2))]).unwrap();
    let starting = world.claim();
    assert_eq!(world.services.indexes.active(1).count(), 0);
    world.now.level = FormatLevel::NEWEST;
    world.services.assign_all_indexes(FormatLevel::NEWEST);
    world.reconcile();
    assert_eq!(world.column(|one| one.index), [0, 0, 1, 1, 2, 2]);
    for task in starting {
        world.status(&task, TaskState::Running);
    }
    let found = world.column(|one| (one.index, one.config));
    assert_eq!(found, [(0, 2), (1, 2), (2, 2)]);
    assert!(world.is_deployed());
}

#[test]
fn a_scale_down_and_every_kind_of_update_keep_groups_balanced() {
    for (minimum, surplus) in [(1000, 1000), (1000, 0), (500, 0), (500, 500), (0, 0)] {
        let with = |instances, config| {
            let spec = upgraded(spec(instances, config), minimum, surplus);
            constrained(spec, Field::Hostname, Rule::GroupBy(1))
        };
        let mut world = World::new(3);
        world.agents.cordoned = BTreeSet::from([2]);
        world.deploy(with(4, 1));
        world.agents.cordoned = BTreeSet::from([0, 1]);
        world.deploy(with(6, 1));
        world.agents.cordoned.clear();
        assert_eq!(world.per_agent(), [2, 2, 2]);
        for (instances, config, each) in [(3, 1, 1), (3, 2, 1), (6, 2, 2), (6, 3, 2), (3, 4, 1)] {
            world.deploy(with(instances, config));
            let case = format!("{minimum}/{surplus}: {instances} of {config}");
            assert_eq!(world.per_agent(), [each; 3], "{case}");
            assert!(world.is_deployed(), "{case}");
        }
    }
}

#[test]
fn an_inactive_instance_blocks_neither_constraints_nor_deployments() {
    let with = |config| {
        let mut spec = constrained(
            spec(1, config),
            Field::Attribute(Arc::from("rack")),
            Rule::Unique,
        );
        spec.unreachable = Unreachable::Replace {
            inactive: Duration::from_secs(1),
            expunge: Duration::from_secs(86_400),
        };
        spec
    };
    let mut world = World::new(2);
    world.set_attribute(0, "rack", "a");
    world.set_attribute(1, "rack", "a");
    world.deploy(upgraded(with(1), 0, 0));
    let lost = world.layout()[0];
    world.agents.cordoned.insert(lost.agent);
    world.report(lost.id, TaskState::Unreachable);
    world.converge();
    assert_eq!(world.column(|one| one.index), [0, 0]);
    world.deploy(upgraded(with(2), 0, 0));
    assert!(world.is_deployed());
    // It returns, and stops because its index has an instance.
    world.report(lost.id, TaskState::Running);
    assert_eq!(world.column(|one| (one.index, one.config)), [(0, 2)]);
}

#[test]
fn removing_a_service_does_not_wait_for_an_unreachable_instance() {
    let mut world = World::new(1);
    let mut waits = spec(1, 1);
    waits.unreachable = Unreachable::Wait;
    world.deploy(waits);
    world.report(world.layout()[0].id, TaskState::Unreachable);
    let remove = ServicesCommand::Change {
        changes: vec![ServiceChange {
            service: id("/web"),
            known: world.services.numbered(1).map(|row| row.version),
            wanted: Wanted::Nothing,
        }],
        groups: Vec::new(),
        others: Others::Respect,
    };
    let now = world.now.with(&world.agents);
    world.services.apply(now, remove, &mut Vec::new()).unwrap();
    assert!(world.is_deployed());
}

#[test]
fn an_unknown_task_of_no_instance_is_not_killed_again() {
    let mut world = World::new(1);
    let instance = InstanceId {
        service: 1,
        number: 1,
    };
    let seen = Seen {
        reason: None,
        task: &Arc::from(instance.task_id(&id("/web")).unwrap().as_str()),
        state: TaskState::Unknown,
        findings: Findings::default(),
        message: &Arc::from(""),
        networks: &[],
    };
    let mut out = Vec::new();
    world.services.observe(instance, &seen, world.now, &mut out);
    assert_eq!(out, []);
}

#[test]
fn a_migration_stops_an_instance_only_after_its_replacement_serves() {
    for (minimum, surplus) in [(1000, 1000), (1000, 0), (500, 0)] {
        let mut world = World::new(2);
        world.agents.cordoned.insert(1);
        world.deploy(upgraded(spec(3, 1), minimum, surplus));
        world.agents.cordoned.clear();
        for one in world.layout() {
            assert!(world.services.migrate(one.id, None));
        }
        world.reconcile();
        while world.per_agent() != [0, 3] {
            let before = world.per_agent()[0];
            let started = world.claim();
            assert!(!started.is_empty(), "{minimum}/{surplus} stalls");
            assert_eq!(world.per_agent()[0], before);
            for task in started {
                world.status(&task, TaskState::Running);
            }
        }
        assert_eq!(world.column(|one| one.index), [0, 1, 2]);
    }
}

#[test]
fn a_cancelled_migration_drops_the_replacement() {
    let mut world = World::new(3);
    world.deploy(spec(1, 1));
    let before = world.layout();
    let to = world.agents.list[2].0;
    assert!(world.services.migrate(before[0].id, Some(to)));
    world.reconcile();
    assert!(
        world
            .services
            .instances
            .replacement_of(before[0].id)
            .is_some()
    );
    world.claim();
    assert_eq!(world.per_agent(), [1, 0, 1]);
    world.services.instances.cancel_migration(before[0].id);
    world.reconcile();
    assert_eq!(world.layout(), before);
}

#[test]
fn a_partial_update_holds_through_failures_scaling_and_a_rollback() {
    let mut world = World::new(3);
    world.deploy(spec(4, 1));
    world.update_indexes(spec(4, 2), &[(1, 2)]);
    world.converge();
    assert!(world.is_deployed());
    assert_eq!(world.services.update_range(1), Some(vec![(1, 2)]));
    for one in world.layout() {
        world.report(one.id, TaskState::Failed);
    }
    world.converge();
    world.deploy(spec(5, 2));
    assert_eq!(world.column(|one| one.config), [1, 2, 2, 1, 1]);
    let deployment = world.update_indexes(spec(5, 2), &[(3, 4)]);
    world.claim();
    let how = Cancel::Revert;
    let revert = ServicesCommand::Cancel { deployment, how };
    world.apply(revert).unwrap();
    world.converge();
    assert_eq!(world.column(|one| one.config), [1, 2, 2, 1, 1]);
    world.deploy(spec(5, 2));
    assert_eq!(world.column(|one| one.config), [2; 5]);
    assert_eq!(world.services.update_range(1), None);
    assert!(world.is_deployed());
}

#[test]
fn a_remote_agent_is_used_only_if_a_constraint_asks_for_it() {
    let far = || Arc::from("far");
    for (constraint, wanted) in [
        (None, [2, 0]),
        (Some((Field::Hostname, Rule::Unique)), [1, 0]),
        (Some((Field::Region, Rule::Is(far()))), [0, 2]),
        (Some((Field::Region, Rule::GroupBy(2))), [1, 1]),
        (Some((Field::Zone, Rule::Is(far()))), [0, 2]),
    ] {
        let mut world = World::new(2);
        for ((_, info), region) in world.agents.list.iter_mut().zip(["home", "far"]) {
            let (region, zone) = (Arc::from(region), Arc::from(region));
            info.attributes = vec![Attribute {
                name: Arc::from(""),
                value: AttributeValue::Domain(FaultDomain { region, zone }),
            }];
        }
        let mut spec = spec(2, 1);
        let all = constraint.clone().into_iter();
        spec.task.constraints = all
            .map(|(field, rule)| Constraint { field, rule })
            .collect();
        world.deploy(spec);
        assert_eq!(world.per_agent(), wanted, "{constraint:?}");
    }
}
