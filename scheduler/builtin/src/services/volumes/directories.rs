//! Records which agent has the local host directories of each index, and which directories a move has left behind.
//!
//! An index is recorded when its instance starts, because a launch fails on an agent that lacks the directory.
//! [`crate::services::scheduling`] derives the placement rules from these rows.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use shoal_api::service::ServiceKind;
use shoal_api::{AgentId, Bug, Feature, InstanceId, ServiceId, ServiceSpec};
use shoal_ledger::{Proto, Table};

use crate::limits::{HOST_DIRECTORIES, REMOVED_DIRECTORY_OWNERS};
use crate::services::counters::Counter;
use crate::services::row::AgentRef;
use crate::services::snapshot::tables;
use crate::services::{Context, Due, Fate, InstanceRow, Moment, Services, section};

/// Where an index last started.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Location {
    #[prost(message, required, tag = "1")]
    agent: AgentRef,
    /// The directories that were local there.
    #[prost(string, repeated, tag = "2")]
    pub(crate) paths: Vec<String>,
    /// The number of the instance that started.
    #[prost(uint64, tag = "3")]
    instance: u64,
    /// Whether its agent reported it after a restore. From level 6.
    #[prost(bool, tag = "4")]
    is_reported: bool,
}

impl Location {
    pub(crate) fn reported(agent: AgentId, paths: Vec<String>, instance: u64) -> Location {
        Location {
            agent: agent.into(),
            paths,
            instance,
            is_reported: true,
        }
    }

    pub(crate) fn agent(&self) -> AgentId {
        self.agent.into()
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct LeftRow {
    #[prost(message, required, tag = "1")]
    to: AgentRef,
    #[prost(string, repeated, tag = "2")]
    paths: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct RemovedRow {
    /// In nanoseconds since 1970.
    #[prost(int64, tag = "1")]
    at: i64,
}

/// Local host directories from which an instance has moved away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftDirectories<'a> {
    pub paths: &'a [String],
    /// The agent that has them.
    pub from: AgentId,
    /// The agent on which the instance started next.
    pub to: AgentId,
}

/// The locations of host directories, by the path of their service. Empty below [`Feature::HostDirectories`].
///
/// # Invariants
/// - a service with a location either exists or is listed as removed;
/// - only an existing service has left directories behind.
#[derive(Clone, Debug)]
pub struct Directories {
    /// They outlive their service, so that it returns to its data when it is created again.
    locations: Table<(ServiceId, u32), Proto<Location>>,
    left: Table<(ServiceId, AgentId), Proto<LeftRow>>,
    removed: Table<ServiceId, Proto<RemovedRow>>,
}

impl Default for Directories {
    fn default() -> Directories {
        Directories {
            locations: Table::new(section(80)),
            left: Table::new(section(81)),
            removed: Table::new(section(82)),
        }
    }
}

tables!(Directories: locations = 80, left = 81, removed = 82);

fn indexes(id: &ServiceId) -> RangeInclusive<(ServiceId, u32)> {
    (id.clone(), 0)..=(id.clone(), u32::MAX)
}

fn first_agent(id: &ServiceId) -> (ServiceId, AgentId) {
    (id.clone(), AgentRef::default().into())
}

impl Directories {
    /// The locations of a service, by index.
    pub(crate) fn of(&self, id: &ServiceId) -> impl Iterator<Item = (u32, &Location)> + use<'_> {
        let rows = self.locations.range(indexes(id));
        rows.map(|((_, index), row)| (*index, &row.0))
    }

    /// The locations of the services in the group of `id`, including removed ones.
    pub(crate) fn beside(&self, id: &ServiceId) -> impl Iterator<Item = (&ServiceId, &Location)> {
        let group = id.parent();
        let below = ServiceId::below(group.as_ref().map_or("", ServiceId::as_str));
        let rows = self.locations.range((below.start, 0)..(below.end, 0));
        rows.map(|((id, _), row)| (id, &row.0))
            .filter(move |(id, _)| id.parent() == group)
    }

    fn left_by(&self, id: &ServiceId) -> impl Iterator<Item = LeftDirectories<'_>> + use<'_> {
        let (rows, id) = (self.left.range(first_agent(id)..), id.clone());
        let own = rows.take_while(move |((own, _), _)| *own == id);
        own.map(|((_, from), row)| LeftDirectories {
            paths: &row.0.paths,
            from: *from,
            to: row.0.to.into(),
        })
    }

    fn clear_left(&mut self, id: &ServiceId) {
        for agent in Vec::from_iter(self.left_by(id).map(|it| it.from)) {
            self.left.remove(&(id.clone(), agent));
        }
    }

    fn retain_indexes(&mut self, id: &ServiceId, keeps: impl Fn(u32) -> bool) {
        let all = self.of(id).map(|(index, _)| index);
        for index in Vec::from_iter(all.filter(|it| !keeps(*it))) {
            self.locations.remove(&(id.clone(), index));
        }
    }

    /// Keeps the locations of a removed service, in place of those of the service that was removed first if necessary.
    fn retire(&mut self, id: &ServiceId, now: Moment) {
        self.clear_left(id);
        if self.of(id).next().is_none() {
            return;
        }
        let rivals = (self.removed.len() >= REMOVED_DIRECTORY_OWNERS).then(|| self.removed.iter());
        let oldest = rivals.and_then(|all| all.min_by_key(|(_, row)| row.0.at));
        if let Some(oldest) = oldest.map(|(id, _)| id.clone()) {
            self.retain_indexes(&oldest, |_| false);
            self.removed.remove(&oldest);
        }
        let at = now.wall.as_nanos();
        self.removed.insert(id.clone(), Proto(RemovedRow { at }));
    }

    /// Forgets the directories on an agent that is gone. Returns whether an index had its location there.
    pub fn forget_agent(&mut self, agent: AgentId) -> bool {
        let left = self.left.iter().filter(|((_, from), _)| *from == agent);
        for key in Vec::from_iter(left.map(|(key, _)| key.clone())) {
            self.left.remove(&key);
        }
        let lost = self.locations.iter().filter(|it| it.1.0.agent() == agent);
        let lost = Vec::from_iter(lost.map(|(key, _)| key.clone()));
        for key in &lost {
            self.locations.remove(key);
            if self.of(&key.0).next().is_none() {
                self.removed.remove(&key.0);
            }
        }
        !lost.is_empty()
    }

    /// Adds removed services with the location of `id`, up to the one with this number.
    #[cfg(test)]
    pub(crate) fn copy_removed(&mut self, id: &ServiceId, last: usize, now: Moment) {
        let location = self.of(id).next().unwrap().1.clone();
        for number in self.removed.len()..=last {
            let copy = ServiceId::new(&format!("/copy{number}")).unwrap();
            self.locations
                .insert((copy.clone(), 0), Proto(location.clone()));
            self.retire(&copy, now);
        }
    }
}

/// Whether an instance has started, and is neither stopping nor unreachable.
fn is_running(row: &InstanceRow) -> bool {
    (row.placed())
        .is_some_and(|it| it.started.is_some() && it.fate == Fate::Stays && it.lost.is_none())
}

impl Services {
    /// The agents on which the indexes of a service last started with local host directories, also after its removal.
    pub fn directory_agents(&self, id: &ServiceId) -> BTreeSet<AgentId> {
        let row = self.service(id);
        let mounts = row.is_none_or(|it| !it.spec.host_directories().is_empty());
        let all = self.volumes.directories.of(id).filter(|_| mounts);
        all.map(|(_, it)| it.agent()).collect()
    }

    /// The directories that a service has left behind, on the agents where it has no instance.
    pub fn left_directories(&self, id: &ServiceId) -> Vec<LeftDirectories<'_>> {
        let mut all = Vec::from_iter(self.volumes.directories.left_by(id));
        let row = self.service(id).filter(|_| !all.is_empty());
        let Some(row) = row.filter(|it| !it.spec.host_directories().is_empty()) else {
            return Vec::new();
        };
        let running = self.instances_of(row.number).filter(|it| is_running(it.1));
        let used = BTreeSet::from_iter(running.filter_map(|(_, it)| Some(it.placed()?.agent)));
        all.retain(|it| !used.contains(&it.from));
        all
    }

    /// Brings the location of an instance's index up to date after a status update. It is idempotent.
    pub fn record_directories(&mut self, instance: InstanceId, now: Context<'_>) {
        let Some((id, row)) = self.service_of(instance) else {
            return;
        };
        let goal = &row.goal;
        let has_none = |spec: &ServiceSpec| spec.host_directories().is_empty();
        if !now.level.supports(Feature::HostDirectories)
            || (has_none(&goal.spec) && goal.former.as_ref().is_none_or(|it| has_none(&it.spec)))
        {
            return;
        }
        let index = self.index_of(instance).or_else(|| {
            let mut known = self.volumes.directories.of(id);
            Some(known.find(|(_, it)| it.instance == instance.number)?.0)
        });
        let started = match self.instance(instance) {
            Some(row) => is_running(row).then_some(instance),
            // The instance that it was to replace may still run, after a rollback or a cancelled migration.
            None if index.is_some() => {
                let all = self.instances.identified(instance.service);
                let own =
                    all.filter(|(_, row, it)| it.map(|it| it.index) == index && is_running(row));
                own.last().map(|(id, ..)| id)
            }
            None => None,
        };
        if let Some((instance, index)) = started.zip(index) {
            self.locate(instance, index, now);
        }
    }

    /// Records the agent of a running instance, unless a newer instance of its index has started.
    fn locate(&mut self, instance: InstanceId, index: u32, now: Context<'_>) -> Option<()> {
        let ((id, row), own) = (self.service_of(instance)?, self.instance(instance)?);
        let (id, agent, tables) = (id.clone(), own.placed()?.agent, &self.volumes.directories);
        let known = tables.locations.get(&(id.clone(), index)).map(|it| &it.0);
        let is_newer = |number| {
            number >= instance.number && self.instances.contains(&InstanceId { number, ..instance })
        };
        let all = row.goal.definition(own.configured).host_directories();
        if all.is_empty() || known.is_some_and(|it| is_newer(it.instance)) {
            return None;
        }
        let info = now.fleet.agent(agent)?;
        let local = all.into_iter().filter(|it| info.is_local_path(it));
        let new = Location {
            agent: agent.into(),
            paths: local.map(str::to_owned).collect(),
            instance: instance.number,
            is_reported: false,
        };
        // A single instance continues the data of any index.
        let is_single = is_single(&row.goal.spec);
        let first = tables.of(&id).next().map(|(_, it)| it);
        let has_room =
            known.is_some() || first.is_none() || tables.locations.len() < HOST_DIRECTORIES;
        let left = known.or(first.filter(|_| is_single)).filter(|it| {
            it.agent() != agent
                && row.spec.kind != ServiceKind::Everywhere
                && tables.left.len() < HOST_DIRECTORIES
                && Services::tracks_directories(&row.spec)
        });
        let (left, tables) = (left.cloned(), &mut self.volumes.directories);
        tables.left.remove(&(id.clone(), agent));
        if let Some(old) = left {
            let (key, to, paths) = ((id.clone(), old.agent()), new.agent, old.paths);
            tables.left.insert(key, Proto(LeftRow { to, paths }));
        }
        if is_single {
            tables.retain_indexes(&id, |it| it == index);
        }
        if new.paths.is_empty() {
            tables.locations.remove(&(id, index));
        } else if has_room || is_single {
            tables.locations.insert((id, index), Proto(new));
        }
        Some(())
    }

    /// Whether a restored ledger should believe an agent that launched the instance with this number. An agent does not
    /// know whether that instance started, so its report yields to every location but the report of an earlier launch.
    pub(crate) fn lacks_location(&self, id: &ServiceId, instance: u64) -> bool {
        let mut known = self.volumes.directories.of(id);
        self.service(id).is_none_or(|it| is_single(&it.spec))
            && known.all(|(_, it)| it.is_reported && it.instance < instance)
    }

    /// Records a location that the ledger [lacks](Services::lacks_location). Its service need not exist.
    pub(crate) fn adopt_location(
        &mut self,
        id: &ServiceId,
        index: u32,
        new: Location,
        now: Moment,
    ) {
        let exists = self.service(id).is_some();
        let tables = &mut self.volumes.directories;
        tables.retain_indexes(id, |_| false);
        tables.removed.remove(id);
        tables.locations.insert((id.clone(), index), Proto(new));
        if !exists {
            tables.retire(id, now);
        }
    }

    /// Marks the existing services as older, and records their running instances. `now` has the raised level.
    pub fn begin_directories(&mut self, now: Context<'_>) {
        let last = self.counters.get(Counter::LastService);
        self.counters.set(Counter::LastOlderService, last);
        for instance in Vec::from_iter(self.instances.iter().map(|(id, _)| *id)) {
            self.record_directories(instance, now);
        }
    }

    /// Makes `stay_on_agent` the default of every native service. Their running instances are already recorded.
    pub fn stay_by_default(&mut self) {
        self.counters.set(Counter::StaysByDefault, 1);
    }

    /// Follows the creation, the change or the removal of a service.
    pub(crate) fn redefine_directories(
        &mut self,
        id: &ServiceId,
        old: Option<&ServiceSpec>,
        now: Context<'_>,
    ) {
        let Some(row) = self.service(id) else {
            return self.volumes.directories.retire(id, *now);
        };
        let (service, new) = (row.number, &row.spec);
        let has_changed = old.is_some_and(|old| {
            now.level.supports(Feature::HostDirectories)
                && !old.host_directories().is_empty()
                && Keys::of(old).stay_on_agent != Keys::of(new).stay_on_agent
        });
        self.volumes.directories.removed.remove(id);
        if old.is_none() && now.bugs.has(Bug::ForgetDirectories) {
            self.volumes.directories.retain_indexes(id, |_| false);
        }
        if old.is_none() {
            // After a restore, a new service takes over the running orphans of its id, and so their directories.
            for instance in Vec::from_iter(self.instances_of(service).map(|(id, _)| id)) {
                self.record_directories(instance, now);
            }
        }
        if has_changed {
            self.volumes.directories.clear_left(id);
            // No deployment step follows. The tick reconciles the service, and asks again for declined offers.
            self.timers.set(now.time, Due::Service(service));
        }
    }

    /// Forgets the locations of the indexes that a scale-down has released. A scale to 0 forgets nothing.
    pub(crate) fn release_directories(&mut self, service: u64, released: &BTreeSet<u32>) {
        let found = self.lookup(service).filter(|it| it.1.goal.instances > 0);
        if let Some(id) = found.map(|(id, _)| id.clone()) {
            let tables = &mut self.volumes.directories;
            tables.retain_indexes(&id, |it| !released.contains(&it));
        }
    }

    /// The first service that breaks an invariant of [`Directories`].
    pub(crate) fn stray_directories(&self) -> Option<&ServiceId> {
        let tables = &self.volumes.directories;
        let mut owners = tables.locations.iter().map(|((id, _), _)| id);
        let mut leavers = tables.left.iter().map(|((id, _), _)| id);
        (owners.find(|id| self.service(id).is_some() == tables.removed.contains(id)))
            .or_else(|| leavers.find(|id| self.service(id).is_none()))
    }
}

/// The keys of a native definition that its compiled form lacks, and that apply reads.
#[derive(Debug, Default, serde::Deserialize)]
pub(crate) struct Keys {
    pub(crate) project: Option<String>,
    pub(crate) stay_on_agent: Option<bool>,
    pub(crate) colocate: Option<bool>,
    #[serde(default)]
    pub(crate) expose: Vec<u16>,
}

impl Keys {
    /// It scans the whole definition, so test the cheaper conditions first.
    pub(crate) fn of(spec: &ServiceSpec) -> Keys {
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "snake_case")]
        enum Stored {
            Workload { service: Keys },
        }
        let stored = serde_json::from_slice(&spec.definition);
        stored.map_or_else(|_| Keys::default(), |Stored::Workload { service }| service)
    }
}

/// Whether a definition has at most one instance.
pub(crate) fn is_single(spec: &ServiceSpec) -> bool {
    spec.kind == ServiceKind::Counted && spec.instances <= 1
}
