//! The Mesos resources of a home: the dynamic reservation and the persistent volumes that an instance leaves to its
//! replacement.
//!
//! Each reservation is labelled with its home, so the agent's resources show whether the home still exists. If an
//! operator destroys it, the instance can get a new home on another agent.

use std::sync::Arc;

use shoal_api::reservation::Holding;
use shoal_api::service::{parse_uuid, uuid};
use shoal_api::{
    Disk, InstanceId, Reservation, ReservationKind, Resource, Resources, ServiceSpec, Terms, Value,
    Volume,
};

use super::disks;
use super::disks::Allocation;
use super::resize::undo;

/// The key of the reservation label that names a home.
const LABEL: &str = "shoal_home";

/// The resources that are reserved for a home.
pub fn kept(resources: &Resources, home: InstanceId) -> Resources {
    let name = name_of(home);
    resources.filter(|resource| {
        let terms = resource.terms.as_ref();
        terms.and_then(|terms| label_of(terms)) == Some(name.as_str())
    })
}

/// The home that some of these resources are reserved for.
pub(crate) fn held_by<'a>(all: impl IntoIterator<Item = &'a Resource>) -> Option<InstanceId> {
    let mut labels = all.into_iter().filter_map(|one| one.terms.as_deref());
    let (service, number) = parse_uuid(labels.find_map(label_of)?)?;
    Some(InstanceId { service, number })
}

/// Whether the terms reserve a resource for any home.
pub(crate) fn is_home(terms: &Terms) -> bool {
    label_of(terms).is_some()
}

pub(crate) fn label_of(terms: &Terms) -> Option<&str> {
    // An authenticated client's reservations all carry its principal, so it cannot forge a home.
    let top = terms.reservations.last();
    let top = top.filter(|top| top.principal.is_none())?;
    let (_, value) = top.labels.iter().find(|(key, _)| &**key == LABEL)?;
    value.as_deref()
}

fn name_of(home: InstanceId) -> String {
    uuid(home.service, home.number)
}

/// The id of the volume at position `at` of a home.
pub fn volume_id(home: InstanceId, at: usize) -> String {
    format!("{}-{at}", name_of(home))
}

pub(crate) fn is_volume(resource: &Resource) -> bool {
    resource
        .terms
        .as_ref()
        .is_some_and(|terms| terms.volume().is_some())
}

/// Whether any volume of a home is among these resources.
pub(crate) fn has_data(resources: &Resources, home: InstanceId) -> bool {
    kept(resources, home).iter().any(is_volume)
}

/// The reservation terms of a home.
pub(super) fn terms_of(home: InstanceId, spec: &ServiceSpec) -> Terms {
    let label = (Arc::from(LABEL), Some(Arc::from(name_of(home))));
    Terms {
        reservations: vec![Reservation {
            kind: ReservationKind::Dynamic,
            role: spec.holding.role.clone(),
            principal: None,
            labels: vec![label],
        }],
        ..Terms::default()
    }
}

/// The volumes of `holding` on disks of `free`, reserved on these terms.
pub(super) fn new_volumes(
    holding: &Holding,
    terms: &Terms,
    ids: impl Iterator<Item = String>,
    free: &Resources,
) -> Option<Resources> {
    let volumes = holding.volumes.iter().zip(disks::allocate(holding, free)?);
    let volumes = volumes
        .zip(ids)
        .map(|((volume, Allocation { source, size }), id)| {
            let volume = Some(Volume {
                id: Arc::from(id),
                principal: None,
                container_path: Arc::clone(&volume.path),
                created: 0,
            });
            let terms = Terms {
                disk: Some(Disk { source, volume }),
                ..terms.clone()
            };
            Resource::on(Arc::from("disk"), Value::Scalar(size), terms)
        });
    Resources::from_list(volumes).ok()
}

/// The resources of a new home.
pub(crate) struct NewHome {
    /// The operand of RESERVE.
    pub(crate) reserved: Resources,
    /// The operand of CREATE.
    pub(crate) volumes: Resources,
    /// All resources after both operations.
    pub(crate) whole: Resources,
    /// All resources before them.
    pub(crate) plain: Resources,
}

impl NewHome {
    pub(crate) fn of(home: InstanceId, spec: &ServiceSpec, free: &Resources) -> Option<NewHome> {
        let terms = terms_of(home, spec);
        let ids = (0..).map(|at| volume_id(home, at));
        let volumes = new_volumes(&spec.holding, &terms, ids, free)?;
        let own = &spec.task.resources;
        let mut whole = own.on_terms(|_| terms.clone()).ok()?;
        whole.add(&volumes).ok()?;
        let reserved = undo(&whole, Terms::without_volume)?;
        Some(NewHome {
            plain: undo(&reserved, Terms::without_top)?,
            reserved,
            volumes,
            whole,
        })
    }
}

/// What a new instance needs of `free`, apart from volumes on PATH and MOUNT disks. `None` if those disks are missing.
pub(crate) fn needs(
    instance: InstanceId,
    spec: &ServiceSpec,
    free: &Resources,
) -> Option<Resources> {
    let new_home = NewHome::of(instance, spec, free)?;
    Some(new_home.plain.filter(|one| one.terms.is_none()))
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use shoal_api::call::Launch;
    use shoal_api::isolation::{Mount, Mounted};
    use shoal_api::offer::Offer;
    use shoal_api::reservation::{Accepts, KeptVolume};
    use shoal_api::service::Unreachable;
    use shoal_api::task::Demand;
    use shoal_api::{
        AgentId, AgentInfo, Amount, DiskKind, FormatLevel, FrameworkId, HostPort, Name, NodeId,
        OfferId, Origin, Role, TaskState,
    };
    use shoal_ledger::Module as _;

    use super::*;
    use crate::placement::Cause;
    use crate::services::scheduling::planner;
    use crate::services::tests::{World, id, operate, spec};
    use crate::services::transfers::{Subject, set_snapshotted};
    use crate::services::{Claim, Consequence, Scale, ServicesCommand, obstacles};

    fn database(config: u64) -> ServiceSpec {
        let mut spec = spec(1, config);
        spec.unreachable = Unreachable::Wait;
        spec.holding = Holding {
            role: Role::new("marathon").unwrap(),
            volumes: vec![KeptVolume {
                path: Arc::from("data"),
                size: Amount(64_000),
            }],
            ..Holding::default()
        };
        spec
    }

    fn machine() -> (AgentId, AgentInfo) {
        let agent = AgentId {
            origin: Origin(1),
            number: 1,
        };
        let info = AgentInfo {
            node: NodeId(1),
            name: Name::new("one").unwrap(),
            http: HostPort::new("10.0.0.1", 5051),
            resources: Resources::parse("cpus:8;mem:4096;disk:200;ports:[31000-31099]").unwrap(),
            attributes: Vec::new(),
            version: Arc::from("0"),
        };
        (agent, info)
    }

    /// An offer of all resources of an agent.
    fn all_of((agent, info): &(AgentId, AgentInfo)) -> Offer {
        Offer {
            id: OfferId {
                origin: Origin(1),
                number: 1,
            },
            framework: FrameworkId::new("services").unwrap(),
            agent: *agent,
            role: Role::new("marathon").unwrap(),
            resources: info.resources.clone(),
        }
    }

    /// Offers the whole agent, runs one pending instance there, and returns its claim.
    fn run(world: &mut World, machine: &mut (AgentId, AgentInfo)) -> Claim {
        let offer = all_of(machine);
        let (agent, info) = machine;
        let fleet = vec![(*agent, info.clone())];
        let plan = planner::place(&world.services, world.now.with(&fleet), [&offer]);
        let [placement] = &plan.placements[..] else {
            panic!("{plan:?}");
        };
        operate(&mut info.resources, &placement.changes);
        let ([claim], [Launch::Task { spec, .. }]) =
            (&placement.claims[..], &placement.launches[..])
        else {
            panic!("{placement:?}");
        };
        assert!(info.resources.contains(&spec.resources));
        assert_eq!(spec.resources.scalar("disk"), Amount(64_000));
        assert!(world.services.can_claim(&placement.claims));
        let (host, mut out) = (Arc::from("10.0.0.1"), Vec::new());
        let now = world.now;
        world.services.placed(claim, *agent, &host, now, &mut out);
        world.status(&Arc::from(spec.id.as_str()), TaskState::Running);
        claim.clone()
    }

    /// Places the pending instances of `/db` one at a time, and returns the home of each running index.
    fn homes(world: &mut World, machine: &mut (AgentId, AgentInfo)) -> Vec<(u32, InstanceId)> {
        world.agents.list = vec![machine.clone()];
        while world.services.instances.pending_count() > 0 {
            run(world, machine);
        }
        world.pass(Duration::from_secs(2));
        let services = &world.services;
        let all = services.instances_of(1).map(|(id, _)| {
            let home = services.volumes.home_of(id).unwrap();
            assert_eq!(services.volumes.index_of_home(home), services.index_of(id));
            (services.index_of(id).unwrap_or_default(), home)
        });
        all.collect()
    }

    fn databases(instances: u32, config: u64) -> [(&'static str, ServiceSpec); 1] {
        let spec = database(config);
        [("/db", ServiceSpec { instances, ..spec })]
    }

    #[test]
    fn an_index_keeps_its_volume_through_scaling_updates_and_the_upgrade() {
        for level in [FormatLevel::FIRST, FormatLevel::NEWEST] {
            let (mut world, mut machine) = (World::new(0), machine());
            world.now.level = level;
            world.set(&databases(2, 1)).unwrap();
            let both = homes(&mut world, &mut machine);
            let kill = ServicesCommand::Kill {
                instances: vec![both[0].1],
                scale: Scale::Down,
            };
            world.apply(kill).unwrap();
            world.now.level = FormatLevel::NEWEST;
            world.services.assign_all_indexes(FormatLevel::NEWEST);
            let kept = homes(&mut world, &mut machine);
            assert_eq!(kept.len(), 1);
            assert_eq!(kept[0].1, both[1].1);
            for (instances, config) in [(1, 2), (1, 3), (0, 3), (1, 3)] {
                world.set(&databases(instances, config)).unwrap();
                let found = homes(&mut world, &mut machine);
                assert_eq!(found, kept[..instances as usize], "{instances} of {config}");
            }
            world.set(&databases(2, 3)).unwrap();
            assert_eq!(homes(&mut world, &mut machine)[1].1, both[0].1);
        }
    }

    #[test]
    fn a_replacement_reuses_the_volume_until_it_is_wiped() {
        let (mut world, mut machine) = (World::new(0), machine());
        world.set(&[("/db", database(1))]).unwrap();
        let first = run(&mut world, &mut machine);
        assert_eq!(first.home, Some(first.instance));
        let task = first.instance.task_id(&id("/db")).unwrap();
        world.status(&Arc::from(task.as_str()), TaskState::Failed);
        world.pass(Duration::from_secs(2));
        let second = run(&mut world, &mut machine);
        assert_ne!(second.instance, first.instance);
        assert_eq!(second.home, first.home);
        // The old instance releases the volume before the new one starts.
        world.pass(Duration::from_secs(2));
        world.set(&[("/db", database(2))]).unwrap();
        let third = run(&mut world, &mut machine);
        assert_eq!(third.home, first.home);
        let kill = ServicesCommand::Kill {
            instances: vec![third.instance],
            scale: Scale::Wipe,
        };
        world.apply(kill).unwrap();
        let last = run(&mut world, &mut machine);
        assert_eq!(
            last.home,
            Some(last.instance),
            "the replacement has a new home"
        );
        let mut larger = database(3);
        larger.holding.volumes[0].size = Amount(65_000);
        world.pass(Duration::from_secs(2));
        let refused = world.set(&[("/db", larger)]).unwrap_err();
        assert_eq!(refused, shoal_api::ServiceRefusal::Resident(id("/db")));
    }

    #[test]
    fn an_instance_waits_for_its_volume_until_it_is_given_up() {
        let (mut world, mut down, mut other) = (World::new(0), machine(), machine());
        other.0.number = 2;
        world.set(&[("/db", database(1))]).unwrap();
        let first = run(&mut world, &mut down);
        let task = first.instance.task_id(&id("/db")).unwrap();
        world.status(&Arc::from(task.as_str()), TaskState::Lost);
        world.pass(Duration::from_secs(2));
        let offer = all_of(&other);
        let fleet = vec![other.clone()];
        let now = world.now.with(&fleet);
        let plan = planner::place(&world.services, now, [&offer]);
        assert_eq!((plan.placements.len(), plan.unplaced), (0, 1));
        let free = [(other.0, &other.1.resources)];
        let found = obstacles(&world.services, &id("/db"), free, now);
        assert_eq!(found, [Some(Cause::Scarce("volumes"))]);
        let mut out = Vec::new();
        let mut earlier = world.services.clone();
        world.services.lose_homes_on(down.0, now, &mut out);
        assert_eq!(out, []);
        let mut moment = world.now;
        moment.level = FormatLevel(5);
        earlier.lose_homes_on(down.0, moment.with(&fleet), &mut out);
        assert_eq!(
            std::mem::take(&mut out),
            [Consequence::Wipe(first.instance, down.0)]
        );
        world.services.volumes.mark_lost(down.0);
        let give_up = set_snapshotted(&Subject::Home(first.instance), false);
        world.services.apply(now, give_up, &mut out).unwrap();
        assert_eq!(out, [Consequence::Wipe(first.instance, down.0)]);
        world.services.volumes.remove_home(first.instance);
        let second = run(&mut world, &mut other);
        assert_eq!(second.home, Some(second.instance));
    }

    #[test]
    fn an_unreachable_instance_is_replaced_only_if_its_volume_is_wiped() {
        let (mut world, mut machine) = (World::new(0), machine());
        world.set(&[("/db", database(1))]).unwrap();
        let one = run(&mut world, &mut machine).instance;
        let task = one.task_id(&id("/db")).unwrap();
        world.status(&Arc::from(task.as_str()), TaskState::Unreachable);
        for (scale, wants) in [(Scale::Keep, false), (Scale::Wipe, true)] {
            let instances = vec![one];
            let kill = ServicesCommand::Kill { instances, scale };
            // An unreachable agent does not confirm the kill.
            let mut out = Vec::new();
            world
                .services
                .apply(world.now.with(&world.agents), kill, &mut out)
                .unwrap();
            world.services.check().unwrap();
            assert_eq!(world.services.wants_offers(world.now.time), wants);
            let wipes = |one: &Consequence| matches!(one, Consequence::Wipe(..));
            assert_eq!(out.iter().any(wipes), wants);
        }
    }

    /// How many placements the plan has for one offer of the machine, and the obstacle that `shoal why` reports.
    fn attempt(world: &World, machine: &(AgentId, AgentInfo)) -> (usize, Option<Cause>) {
        let (offer, fleet) = (all_of(machine), vec![machine.clone()]);
        let now = world.now.with(&fleet);
        let plan = planner::place(&world.services, now, [&offer]);
        let free = [(machine.0, &machine.1.resources)];
        let found = obstacles(&world.services, &id("/db"), free, now);
        (plan.placements.len(), found[0])
    }

    #[test]
    fn a_mount_volume_waits_for_a_mount_disk_and_returns_to_it() {
        let (mut world, mut machine, mut spec) = (World::new(0), machine(), database(1));
        spec.holding.volumes[0].size = Amount(10_000);
        spec.holding.accepts = Accepts::Disks(vec![Some(disks::tests::any(DiskKind::Mount))]);
        world.set(&[("/db", spec)]).unwrap();
        assert_eq!(attempt(&world, &machine), (0, Some(Cause::Scarce("disk"))));
        let disk = Resources::from_list([disks::tests::disk(DiskKind::Mount, "/mnt/a", 64)]);
        machine.1.resources.add(&disk.unwrap()).unwrap();
        let first = run(&mut world, &mut machine);
        let reserved = kept(&machine.1.resources, first.instance).to_string();
        assert!(reserved.contains("[MOUNT:/mnt/a,"), "{reserved}");
        let task = first.instance.task_id(&id("/db")).unwrap();
        world.status(&Arc::from(task.as_str()), TaskState::Failed);
        world.pass(Duration::from_secs(2));
        assert_eq!(run(&mut world, &mut machine).home, first.home);
    }

    #[test]
    fn a_volume_at_a_second_path_avoids_agents_of_the_first_release() {
        let (mut world, mut machine, mut spec) = (World::new(0), machine(), database(1));
        spec.demands = vec![Demand::Mounts(vec![Mounted {
            at: Arc::from("/var/lib/db"),
            read_only: false,
            what: Mount::Sandbox(Arc::from("data")),
        }])];
        world.set(&[("/db", spec)]).unwrap();
        assert_eq!(attempt(&world, &machine), (0, Some(Cause::Constraint)));
        machine.1.version = Arc::from("0.2.0");
        assert_eq!(attempt(&world, &machine), (1, None));
    }
}
