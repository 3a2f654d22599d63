//! The Mesos resources of a home: the dynamic reservation and the persistent volumes that an instance leaves to its
//! replacement.
//!
//! Each reservation is labelled with its home, so the agent's resources show whether the home still exists. If an
//! operator destroys it, the instance can get a new home on another agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::holding::Holding;
use shoal_api::operation::Change;
use shoal_api::service::{ServiceKind, parse_uuid, uuid};
use shoal_api::{
    AgentId, AgentInfo, Disk, InstanceId, Reservation, ReservationKind, Resource, Resources,
    ServiceId, ServiceSpec, Terms, Value, Volume, host_ports,
};

use super::HomeRow;
use super::disks::{self, Allocation};
use super::resize::{Resize, in_use, undo};
use crate::fleet::Fleet;
use crate::placement::{Candidate, FixedPorts, Search};
use crate::plan::Plan;
use crate::services::eligible::supports_level;
use crate::services::plan::{Claim, Definition, Open, choose_ports, launch, with_ports};
use crate::services::row::Due;
use crate::services::{Consequence, Context, Moment, ServiceRow, Services};

/// The key of the reservation label that names a home.
const LABEL: &str = "shoal_home";
/// The delay before retrying to destroy volumes whose agent is unavailable. Source: ours.
const WIPE_AGAIN: Duration = Duration::from_secs(30);

/// The resources that are reserved for a home.
pub fn kept(resources: &Resources, home: InstanceId) -> Resources {
    let name = name_of(home);
    resources.filter(|resource| {
        let terms = resource.terms.as_ref();
        terms.and_then(|terms| label_of(terms)) == Some(name.as_str())
    })
}

/// The home that some of these resources are reserved for.
pub(in crate::services) fn held_by<'a>(
    all: impl IntoIterator<Item = &'a Resource>,
) -> Option<InstanceId> {
    let mut labels = all.into_iter().filter_map(|one| one.terms.as_deref());
    let (service, number) = parse_uuid(labels.find_map(label_of)?)?;
    Some(InstanceId { service, number })
}

/// Whether the terms reserve a resource for any home.
pub(in crate::services) fn is_home(terms: &Terms) -> bool {
    label_of(terms).is_some()
}

fn label_of(terms: &Terms) -> Option<&str> {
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

pub(in crate::services) fn is_volume(resource: &Resource) -> bool {
    resource
        .terms
        .as_ref()
        .is_some_and(|terms| terms.volume().is_some())
}

/// Whether any volume of a home is among these resources.
fn has_data(resources: &Resources, home: InstanceId) -> bool {
    kept(resources, home).iter().any(is_volume)
}

/// The reservation terms of a home.
pub(in crate::services) fn terms_of(home: InstanceId, spec: &ServiceSpec) -> Terms {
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

/// Whether `free` has room for an instance of a service in one of its homes on an agent. `None` if it has none there.
pub(in crate::services) fn can_return(
    agent: &AgentInfo,
    free: &Resources,
    service: u64,
    spec: &ServiceSpec,
) -> Option<bool> {
    let volumes = agent.resources.iter().filter(|it| is_volume(it));
    let homes = volumes.filter_map(|it| parse_uuid(label_of(it.terms.as_deref()?)?));
    let fits = homes.filter(|(own, _)| *own == service).map(|(_, number)| {
        let home = InstanceId { service, number };
        Resize::of(home, spec, &agent.resources, free).is_some_and(|it| free.contains(&it.growth))
            && choose_ports(free, spec, home, None).is_some()
    });
    fits.max()
}

/// The volumes of `holding` on disks of `free`, reserved on these terms.
pub(in crate::services) fn new_volumes(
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
pub(in crate::services) struct Plot {
    /// The operand of RESERVE.
    pub(in crate::services) reserved: Resources,
    /// The operand of CREATE.
    pub(in crate::services) volumes: Resources,
    /// All resources after both operations.
    whole: Resources,
    /// All resources before them.
    pub(in crate::services) plain: Resources,
}

impl Plot {
    pub(in crate::services) fn of(
        home: InstanceId,
        spec: &ServiceSpec,
        free: &Resources,
    ) -> Option<Plot> {
        let terms = terms_of(home, spec);
        let ids = (0..).map(|at| volume_id(home, at));
        let volumes = new_volumes(&spec.holding, &terms, ids, free)?;
        let own = &spec.task.resources;
        let mut whole = own.on_terms(|_| terms.clone()).ok()?;
        whole.add(&volumes).ok()?;
        let reserved = undo(&whole, Terms::without_volume)?;
        Some(Plot {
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
    let plot = Plot::of(instance, spec, free)?;
    Some(plot.plain.filter(|one| one.terms.is_none()))
}

/// Places at most `most` pending instances of a service with volumes, and returns how many it placed. An instance
/// returns to the home of its index, or waits for it. Only an index without a home gets a new one.
pub(in crate::services) fn place(
    services: &Services,
    (id, row, definition): (&ServiceId, &ServiceRow, Definition<'_>),
    (open, search, fixed): (&mut [Open<'_>], &mut Search, &FixedPorts<'_>),
    now: Context<'_>,
    (most, plan): (usize, &mut Plan<Claim>),
) -> usize {
    let mut rules = services.filter(row, definition.spec, now);
    let mut homes = waiting_homes(services, row, now.fleet);
    let offered = BTreeMap::from_iter(offered(&homes, open, definition.spec));
    // At format level 1 nothing has an index, and an instance takes any home: an offered one first.
    homes.sort_by_key(|(home, _)| offered.contains_key(home));
    let mut by_index: BTreeMap<Option<u32>, Vec<(InstanceId, AgentId)>> = BTreeMap::new();
    for (home, agent) in homes {
        let own = by_index.entry(services.index_of_home(home)).or_default();
        own.push((home, agent));
    }
    let occupied = services.indexes_with_volumes(row.number, now.fleet);
    let (mut returning, mut homeless) = (Vec::new(), Vec::new());
    for (instance, definition) in services.pending(row, definition) {
        let service = (id, definition, instance);
        match by_index.get_mut(&definition.index).and_then(Vec::pop) {
            Some((home, agent)) => {
                if let Some(info) = now.fleet.agent(agent) {
                    // An agent may have several homes of a system service, but runs one instance at a time.
                    if row.goal.spec.kind == ServiceKind::Everywhere
                        && !rules.allows(instance, agent, info)
                    {
                        plan.unplaced += 1;
                        continue;
                    }
                    rules.add(agent, info);
                }
                returning.push((service, Some(home)));
            }
            None if definition.index.is_some_and(|own| occupied.contains(&own)) => {
                plan.unplaced += 1;
            }
            None => homeless.push((service, None)),
        }
    }
    let mut placed = 0;
    // A new home takes a whole offer, so returning instances go first.
    for (service, home) in returning.into_iter().chain(homeless) {
        if placed == most {
            plan.deferred += 1;
            break;
        }
        let is_placed = match home {
            Some(home) if services.volumes.transfers.locks(home) => false,
            Some(home) => {
                let own = offered.get(&home).map(|at| &mut open[*at]);
                let own = own.filter(|it| rules.volumes.obstacle(it.target.agent).is_none());
                own.is_some_and(|own| come_back(service, home, own, fixed).is_some())
            }
            None => {
                let found =
                    search.find(open, &mut rules, service.2, |_, it| it.placement.is_empty());
                found.is_some_and(|(at, _)| {
                    let info = settle_in(service, &mut open[at], fixed);
                    info.map(|it| rules.add(open[at].target.agent, it))
                        .is_some()
                })
            }
        };
        placed += usize::from(is_placed);
        plan.unplaced += usize::from(!is_placed);
    }
    placed
}

/// The vacant homes whose volumes still exist. An unregistered agent is assumed to return, because the homes on a
/// permanently removed one are dropped.
pub(in crate::services) fn waiting_homes(
    services: &Services,
    row: &ServiceRow,
    fleet: &dyn Fleet,
) -> Vec<(InstanceId, AgentId)> {
    let is_there = |(home, at): &(InstanceId, AgentId)| {
        let info = fleet.agent(*at);
        info.is_none_or(|info| has_data(&info.resources, *home))
    };
    services.vacant(row.number).filter(is_there).collect()
}

/// The vacant homes that a pending instance may return to, by agent.
pub(in crate::services) fn pending_homes(
    services: &Services,
    row: &ServiceRow,
    instance: InstanceId,
    fleet: &dyn Fleet,
) -> BTreeMap<AgentId, InstanceId> {
    let (homes, index) = (
        waiting_homes(services, row, fleet),
        services.index_of(instance),
    );
    let own = homes
        .into_iter()
        .filter(|(home, _)| services.index_of_home(*home) == index);
    own.map(|(home, agent)| (agent, home)).collect()
}

/// The offered homes, each with the position of its offer. A volume is in at most one offer.
fn offered(
    homes: &[(InstanceId, AgentId)],
    open: &[Open<'_>],
    spec: &ServiceSpec,
) -> Vec<(InstanceId, usize)> {
    let mut by_agent: BTreeMap<AgentId, Vec<InstanceId>> = BTreeMap::new();
    for (home, agent) in homes {
        by_agent.entry(*agent).or_default().push(*home);
    }
    let mut offered = Vec::new();
    let all = open.iter().enumerate();
    for (at, one) in all.filter(|(_, one)| one.is_open_to(&spec.holding.role)) {
        let there = by_agent.get(&one.target.agent).into_iter().flatten();
        let used = |home| in_use(&kept(&one.target.info.resources, home), spec);
        let there = there.filter(|home| one.target.free.contains(&used(**home)));
        offered.extend(there.map(|home| (*home, at)));
    }
    offered
}

/// Returns an instance to its home, after the [`Resize`] that its definition needs.
fn come_back<'a>(
    (id, definition, instance): (&ServiceId, Definition<'_>, InstanceId),
    home: InstanceId,
    open: &mut Open<'a>,
    fixed: &FixedPorts<'_>,
) -> Option<&'a AgentInfo> {
    if !supports_level(open.target.info, definition.spec.task_level()) {
        return None;
    }
    let (spec, total) = (definition.spec, &open.target.info.resources);
    let (ports, taken) = choose_ports(&open.target.free, spec, instance, Some(fixed))?;
    let resize = Resize::of(home, spec, total, &open.target.free)?;
    let needed = with_ports(&in_use(&kept(total, home), spec), &taken)?;
    let mut needed = host_ports::draw(needed, total)?;
    needed.add(&resize.growth).ok()?;
    // An accept with changes cannot be split, so it has one launch.
    if !open.is_open_to(&spec.holding.role)
        || (!resize.changes.is_empty() && !open.placement.is_empty())
    {
        return None;
    }
    open.target.free.subtract(&needed).ok()?;
    open.placement.changes = resize.changes;
    let wanted = host_ports::draw(with_ports(&resize.launch?, &taken)?, total)?;
    let place = (open.target.agent, open.target.info);
    let launch = launch(id, definition, instance, &ports, wanted, place)?;
    open.placement.launches.push(launch);
    open.placement.claims.push(Claim {
        instance,
        ports,
        home: Some(home),
    });
    Some(open.target.info)
}

/// Creates a home for an instance, if the offer has enough resources.
fn settle_in<'a>(
    (id, definition, instance): (&ServiceId, Definition<'_>, InstanceId),
    open: &mut Open<'a>,
    fixed: &FixedPorts<'_>,
) -> Option<&'a AgentInfo> {
    let plot = Plot::of(instance, definition.spec, &open.target.free)?;
    if !open.target.free.contains(&plot.plain) {
        return None;
    }
    let (ports, taken) = choose_ports(&open.target.free, definition.spec, instance, Some(fixed))?;
    let wanted = host_ports::draw(with_ports(&plot.whole, &taken)?, &open.target.free)?;
    let place = (open.target.agent, open.target.info);
    let launch = launch(id, definition, instance, &ports, wanted, place)?;
    // No other instance uses this offer. Its remainder is offered again immediately.
    open.placement.changes = vec![Change::Reserve(plot.reserved), Change::Create(plot.volumes)];
    open.placement.launches.push(launch);
    open.placement.claims.push(Claim {
        instance,
        ports,
        home: Some(instance),
    });
    Some(open.target.info)
}

impl Services {
    pub fn homes_of(&self, service: u64) -> impl Iterator<Item = (InstanceId, &HomeRow)> {
        self.volumes.homes.of_service(service)
    }

    /// The homes without a tenant that are not marked for removal.
    fn vacant(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        let all = self.homes_of(service);
        let vacant = all.filter(|(_, row)| row.tenant.is_none() && !row.doomed);
        vacant.map(|(id, row)| (id, row.agent))
    }

    /// The indexes that must not get new volumes. Theirs are in use, or exist in a restored cluster, where a service
    /// may have taken over volumes that are too small for its definition.
    pub fn indexes_with_volumes(&self, service: u64, fleet: &dyn Fleet) -> BTreeSet<u32> {
        let exists = |home: InstanceId, agent: AgentId| {
            fleet
                .agent(agent)
                .is_none_or(|info| has_data(&info.resources, home))
        };
        let homes = self.homes_of(service).filter(|(home, row)| {
            !row.doomed
                && (row.tenant.is_some() || (self.was_restored() && exists(*home, row.agent)))
        });
        (homes.filter_map(|(home, _)| self.index_of_home(home))).collect()
    }

    /// Whether the home of a claim is new, or is vacant, unlocked and of the instance's index.
    pub(in crate::services) fn can_move_in(&self, claim: &Claim) -> bool {
        let home = claim.home.and_then(|home| self.volumes.homes.get(&home));
        let index = claim.home.and_then(|home| self.index_of_home(home));
        let is_own = index.is_none() || index == self.index_of(claim.instance);
        let is_locked = claim
            .home
            .is_some_and(|home| self.volumes.transfers.locks(home));
        is_own && !is_locked && home.is_none_or(|row| row.tenant.is_none() && !row.doomed)
    }

    pub(in crate::services) fn move_in(&mut self, claim: &Claim, agent: AgentId) {
        if let Some(home) = claim.home {
            let row = HomeRow {
                agent,
                tenant: Some(claim.instance),
                doomed: false,
            };
            self.volumes.homes.insert(home, row);
            if let Some(index) = self.index_of(claim.instance) {
                self.set_home_index(home, index);
            }
        }
    }

    /// Vacates the home of a removed instance, and destroys it if it is marked for removal.
    pub(in crate::services) fn move_out(
        &mut self,
        instance: InstanceId,
        out: &mut Vec<Consequence>,
    ) {
        let Some(home) = self.home_of(instance) else {
            return;
        };
        let left = self.volumes.homes.vacate(home);
        let left = left.filter(|row| row.doomed);
        out.extend(left.map(|row| Consequence::Wipe(home, row.agent)));
    }

    /// The home that an instance occupies.
    pub fn home_of(&self, instance: InstanceId) -> Option<InstanceId> {
        let mut all = self.homes_of(instance.service);
        let own = all.find(|(_, row)| row.tenant == Some(instance));
        own.map(|(home, _)| home)
    }

    /// Marks the home of an instance for removal once the instance has stopped.
    pub(in crate::services) fn doom_home_of(&mut self, instance: InstanceId) {
        if let Some(home) = self.home_of(instance) {
            self.volumes.homes.retire(home);
        }
    }

    /// Destroys all homes of a service, each as soon as it is vacant.
    pub(in crate::services) fn doom_homes(&mut self, service: u64, out: &mut Vec<Consequence>) {
        let all: Vec<InstanceId> = self.homes_of(service).map(|(home, _)| home).collect();
        for home in all {
            self.volumes.homes.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Gives up the homes on a removed agent. Those with snapshots wait for a restore.
    pub fn lose_homes_on(&mut self, agent: AgentId, out: &mut Vec<Consequence>) {
        let there = self
            .volumes
            .homes
            .iter()
            .filter(|(_, row)| row.agent == agent);
        let there =
            there.filter(|(home, row)| row.doomed || !self.volumes.transfers.can_restore(**home));
        let there: Vec<InstanceId> = there.map(|(home, _)| *home).collect();
        for home in there {
            self.volumes.homes.retire(home);
            self.wipe_home(home, out);
        }
    }

    /// Requests the destruction of a home, if it is vacant and marked for removal.
    pub(in crate::services) fn wipe_home(&mut self, home: InstanceId, out: &mut Vec<Consequence>) {
        let row = self.volumes.homes.get(&home);
        let empty = row.filter(|row| row.doomed && row.tenant.is_none());
        out.extend(empty.map(|row| Consequence::Wipe(home, row.agent)));
    }

    /// Marks for removal a home that was created, perhaps in part, for a launch that failed.
    pub fn abandoned(&mut self, home: InstanceId, agent: AgentId) {
        let row = HomeRow {
            agent,
            tenant: None,
            doomed: true,
        };
        self.volumes.homes.insert(home, row);
    }

    pub fn has_homes(&self) -> bool {
        self.volumes.homes.count() > 0
    }

    pub fn home(&self, home: InstanceId) -> Option<&HomeRow> {
        self.volumes.homes.get(&home)
    }

    /// Drops the rows of a home whose volumes and reservation are gone.
    pub fn wiped(&mut self, home: InstanceId) {
        self.volumes.forget_home(home);
        self.indexes.homes.remove(&home);
    }

    /// Schedules another attempt to destroy a home.
    pub fn wipe_later(&mut self, home: InstanceId, now: Moment) {
        self.remind(now.time + WIPE_AGAIN, Due::Home(home));
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::call::Launch;
    use shoal_api::holding::{Accepts, KeptVolume};
    use shoal_api::isolation::{Mount, Mounted};
    use shoal_api::offer::Offer;
    use shoal_api::service::Unreachable;
    use shoal_api::task::Demand;
    use shoal_api::{
        Amount, DiskKind, FormatLevel, FrameworkId, HostPort, Name, NodeId, OfferId, Origin, Role,
        TaskState,
    };
    use shoal_ledger::Module as _;

    use super::*;
    use crate::placement::Cause;
    use crate::services::obstacles;
    use crate::services::tests::{World, id, operate, spec};
    use crate::services::{Scale, ServicesCommand, planner};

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
        world.hear(&Arc::from(spec.id.as_str()), TaskState::Running);
        claim.clone()
    }

    /// Places the pending instances of `/db` one at a time, and returns the home of each running index.
    fn homes(world: &mut World, machine: &mut (AgentId, AgentInfo)) -> Vec<(u32, InstanceId)> {
        world.agents.list = vec![machine.clone()];
        while world.services.queued() > 0 {
            run(world, machine);
        }
        world.pass(Duration::from_secs(2));
        let services = &world.services;
        let all = services.instances_of(1).map(|(id, _)| {
            let home = services.home_of(id).unwrap();
            assert_eq!(services.index_of_home(home), services.index_of(id));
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
    fn an_instance_comes_back_to_its_volume_until_that_is_wiped() {
        let (mut world, mut machine) = (World::new(0), machine());
        world.set(&[("/db", database(1))]).unwrap();
        let first = run(&mut world, &mut machine);
        assert_eq!(first.home, Some(first.instance));
        let task = first.instance.task_id(&id("/db")).unwrap();
        world.hear(&Arc::from(task.as_str()), TaskState::Failed);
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
        assert_eq!(last.home, Some(last.instance), "it has a new one");
        let mut larger = database(3);
        larger.holding.volumes[0].size = Amount(65_000);
        world.pass(Duration::from_secs(2));
        let refused = world.set(&[("/db", larger)]).unwrap_err();
        assert_eq!(refused, shoal_api::ServiceRefusal::Resident(id("/db")));
    }

    #[test]
    fn a_volume_on_a_machine_that_is_down_is_waited_for_until_that_never_comes_back() {
        let (mut world, mut down, mut other) = (World::new(0), machine(), machine());
        other.0.number = 2;
        world.set(&[("/db", database(1))]).unwrap();
        let first = run(&mut world, &mut down);
        let task = first.instance.task_id(&id("/db")).unwrap();
        world.hear(&Arc::from(task.as_str()), TaskState::Lost);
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
        world.services.lose_homes_on(down.0, &mut out);
        assert_eq!(out, [Consequence::Wipe(first.instance, down.0)]);
        world.services.wiped(first.instance);
        let second = run(&mut world, &mut other);
        assert_eq!(second.home, Some(second.instance));
    }

    #[test]
    fn who_cannot_be_reached_is_waited_for_unless_its_volume_is_given_up() {
        let (mut world, mut machine) = (World::new(0), machine());
        world.set(&[("/db", database(1))]).unwrap();
        let one = run(&mut world, &mut machine).instance;
        let task = one.task_id(&id("/db")).unwrap();
        world.hear(&Arc::from(task.as_str()), TaskState::Unreachable);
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
        world.hear(&Arc::from(task.as_str()), TaskState::Failed);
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
