//! Services that a restored ledger does not know, although their tasks still run.
//!
//! Their orphans are instances without a service, so nothing replaces them. A service that is created at the same path
//! takes over their service number, and with it the instances and their volumes. If they are reported only after that,
//! the leader stops those without volumes once the new service is healthy, or earlier if they leave it no room.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::{FormatLevel, InstanceId, Resources, ServiceId, ServiceSpec};
use shoal_ledger::Proto;

use crate::has_elapsed;
use crate::limits::BLOCKING_ORPHAN_WAIT;
use crate::services::volumes::reservations::held_by;
use crate::services::volumes::reserved;
use crate::services::{
    Consequence, Context, Occupancy, Others, Pace, Recovery, ServiceChange, ServiceRow, Services,
    ServicesCommand, Wanted, level2,
};

/// A service number of an earlier incarnation that no current service has.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct UnknownService {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(bool, tag = "2")]
    is_pod: bool,
    /// An operator removed the service after the restore, so orphans that appear later must stop.
    #[prost(bool, tag = "3")]
    is_removed: bool,
}

/// The tasks that still run of a service that the ledger does not know.
#[derive(Clone, Debug)]
pub struct Unmanaged {
    /// The service's path.
    pub path: ServiceId,
    /// The ids of the tasks.
    pub tasks: Vec<Arc<str>>,
    /// Set if the tasks have no volumes and the service was created again before they were reported, as at a dark site.
    /// True once that newer service has placed instances, and all of them are healthy.
    pub is_replaced: Option<bool>,
}

impl Recovery {
    /// Whether an operator has removed this service of an earlier incarnation.
    pub(super) fn was_removed(&self, number: u64) -> bool {
        let row = self.unknown.get(&number);
        row.is_some_and(|row| row.0.is_removed)
    }

    /// The unknown services at a path, oldest first.
    pub(super) fn unknown_at(
        &self,
        path: &ServiceId,
    ) -> impl Iterator<Item = (u64, &UnknownService)> {
        let all = self.unknown.iter();
        let all = all.map(|(number, row)| (*number, &row.0));
        all.filter(move |(_, row)| !row.is_removed && row.path == path.as_str())
    }

    /// The newest unknown service whose instances can belong to this definition.
    fn adoptable(&self, path: &ServiceId, spec: &ServiceSpec, level: FormatLevel) -> Option<u64> {
        let all = self.unknown_at(path);
        let fitting =
            all.filter(|(_, row)| row.is_pod == spec.is_pod() || !level2::fixes_containers(level));
        fitting.map(|(number, _)| number).last()
    }

    /// The number for a new service that takes over the orphans at its path, if there are any.
    pub(crate) fn take_unknown_number(
        &mut self,
        path: &ServiceId,
        spec: &ServiceSpec,
        level: FormatLevel,
    ) -> Option<u64> {
        let number = self.adoptable(path, spec, level)?;
        self.unknown.remove(&number);
        Some(number)
    }

    /// Whether an unknown service at a path is newer than the one with this number.
    pub(crate) fn has_newer(&self, path: &ServiceId, number: u64) -> bool {
        self.unknown_at(path).any(|it| it.0 > number)
    }

    /// Drops what is recorded about a service number that is in use again.
    pub(crate) fn forget(&mut self, number: u64) {
        self.unknown.remove(&number);
    }

    fn mark_removed(&mut self, number: u64) {
        let row = UnknownService {
            is_removed: true,
            ..UnknownService::default()
        };
        self.unknown.insert(number, Proto(row));
    }
}

impl Services {
    /// The orphans that no service has taken over.
    pub fn unmanaged(&self) -> impl Iterator<Item = Unmanaged> {
        self.recovery.unknown.iter().filter_map(|(number, row)| {
            let path = ServiceId::new(&row.0.path).ok()?;
            let placed = self.instances_of(*number);
            let placed = placed.filter_map(|(id, row)| Some(row.placed()?.tasks(id, &path)));
            let tasks: Vec<_> = placed.flatten().collect();
            let is_replaced = self.successor(*number, &path).map(|newer| {
                let instances = self.instances_of(newer.number);
                let placed = instances.filter_map(|(_, it)| it.placed());
                let (healthy, starting): (Vec<_>, Vec<_>) = placed.partition(|it| it.serves());
                // The orphans may hold the ports or the resources that the other instances wait for.
                newer.spec.instances == 0 || (!healthy.is_empty() && starting.is_empty())
            });
            (!tasks.is_empty()).then_some(Unmanaged {
                path,
                tasks,
                is_replaced,
            })
        })
    }

    /// The part of `free`, apart from disks, that is reserved beside volumes to which no service returns.
    pub fn ownerless_reservations(&self, free: &Resources) -> Resources {
        let is_ownerless = |home: InstanceId| {
            self.volumes.home(home).is_none_or(|it| {
                !it.doomed && it.tenant.is_none() && !self.definitions.has_number(&home.service)
            })
        };
        free.filter(|it| &*it.name != "disk" && held_by([it]).is_some_and(is_ownerless))
    }

    /// The newer service that replaces the orphans of an unknown one. Orphans with volumes are left to the operator.
    fn successor(&self, number: u64, path: &ServiceId) -> Option<&ServiceRow> {
        let has_volumes = self.homes_of(number).next().is_some();
        let newer = self.service(path);
        newer.filter(|newer| newer.number > number && !has_volumes)
    }

    /// The orphans that must stop before the service at `path` can place its first instance. They are all on one agent,
    /// so that the others keep serving. Returns `None` if the instance already fits, or would not fit without them either.
    pub fn blocking_orphans<'a>(
        &self,
        path: &ServiceId,
        now: Context<'_>,
        occupancies: impl FnOnce() -> &'a [Occupancy<'a>],
    ) -> Option<Vec<InstanceId>> {
        let row = self
            .service(path)
            .filter(|row| !self.sites.is_dark(row.number))?;
        let is_overdue = |since| has_elapsed(since, BLOCKING_ORPHAN_WAIT, now.wall);
        let (first, _) = self.instances_of(row.number).next()?;
        if !(self.instances_of(row.number)).all(|(_, it)| it.waits_since().is_some_and(is_overdue))
        {
            return None;
        }
        let orphans: BTreeSet<InstanceId> = (self.recovery.unknown_at(path))
            .filter(|(number, _)| self.successor(*number, path).is_some())
            .flat_map(|(number, _)| self.instances_of(number))
            .filter(|(_, it)| it.placed().is_some_and(|it| is_overdue(it.staged)))
            .map(|(id, _)| id)
            .collect();
        let filter = self.filter(row, &row.goal.spec, now);
        let pinned = filter.pinned();
        let mut allowed = occupancies().iter().filter(|occupancy| {
            let instance = pinned.get(&occupancy.agent).copied().unwrap_or(first);
            filter.allows(instance, occupancy.agent, occupancy.info)
        });
        let fits = |free: &Resources| reserved::fit(free, &row.goal.spec, first).is_some();
        if allowed.clone().any(|occupancy| fits(&occupancy.free)) {
            return None;
        }
        allowed.find_map(|occupancy| {
            let (mut free, mut chosen) = (occupancy.free.clone(), Vec::new());
            for (id, held) in occupancy.held.iter().filter(|(id, _)| orphans.contains(id)) {
                free.add(held).ok()?;
                chosen.push(*id);
                if fits(&free) {
                    return Some(chosen);
                }
            }
            None
        })
    }

    /// Records the service of an orphan, unless the ledger knows it.
    pub(super) fn note_service(&mut self, number: u64, path: &ServiceId, is_pod: bool) {
        if !self.definitions.has_number(&number) && !self.recovery.unknown.contains(&number) {
            let row = UnknownService {
                path: path.as_str().to_owned(),
                is_pod,
                is_removed: false,
            };
            self.recovery.unknown.insert(number, Proto(row));
        }
    }

    /// Keeps the orphans that a new service has taken over until its deployment reaches it.
    pub(crate) fn keep_orphans(&mut self, path: &ServiceId, number: u64) {
        let placed = self.instances_of(number);
        let indexes: BTreeSet<u32> = placed.filter_map(|(id, _)| self.index_of(id)).collect();
        if indexes.is_empty() {
            return;
        }
        for index in &indexes {
            self.indexes.activate(number, *index);
        }
        self.definitions.update(path, |row| {
            row.goal.instances = indexes.len() as u32;
            row.goal.pace = Pace::Held;
        });
    }

    /// Extends the removal of a service to the orphans at its path, including those that are reported later.
    pub(crate) fn remove_orphans(
        &mut self,
        path: &ServiceId,
        number: u64,
        out: &mut Vec<Consequence>,
    ) {
        for number in Vec::from_iter(self.recovery.unknown_at(path).map(|it| it.0)) {
            self.remove_unknown(path, number, out);
        }
        if self.recovery.is_older(number) {
            self.recovery.mark_removed(number);
        }
    }

    /// Stops the instances of an unknown service. Its volumes stay on their agents, for the operator to destroy.
    pub(super) fn remove_unknown(
        &mut self,
        path: &ServiceId,
        number: u64,
        out: &mut Vec<Consequence>,
    ) {
        self.instances.stop_removed(path, number, out);
        let is_kept = self.volumes.stopped.lookup(number).is_some();
        let homes = self.volumes.live_homes(number).filter(|_| !is_kept);
        for home in homes.map(|(home, _)| home).collect::<Vec<_>>() {
            self.volumes.remove_home(home);
        }
        self.recovery.mark_removed(number);
    }

    /// Repeats the removal and creation of each service that was removed and created again after the backup.
    ///
    /// Such a service has no instance left, and orphans with a newer service number run at its path.
    pub(super) fn follow_recreated_services(
        &mut self,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let paths = self.recovery.unknown.iter();
        let paths = paths.filter_map(|(_, row)| ServiceId::new(&row.0.path).ok());
        for path in paths.collect::<Vec<ServiceId>>() {
            let Some(row) = self.service(&path) else {
                continue;
            };
            let is_empty = self.instances_of(row.number).next().is_none();
            let newer = self.recovery.adoptable(&path, &row.spec, now.level);
            let Some(newer) = newer.filter(|newer| is_empty && *newer > row.number) else {
                continue;
            };
            let (version, spec) = (row.version, Arc::clone(&row.spec));
            let change = |known, wanted| ServicesCommand::Change {
                changes: vec![ServiceChange {
                    service: path.clone(),
                    known,
                    wanted,
                }],
                groups: Vec::new(),
                others: Others::Cancel,
            };
            // The copy makes both changes one: if a limit refuses either, the service stays as it is.
            let (mut next, mut effects) = (self.clone(), Vec::new());
            let kept = next.recovery.unknown.remove(&newer);
            let removed = next.apply(now, change(Some(version), Wanted::Nothing), &mut effects);
            next.recovery
                .unknown
                .insert(newer, kept.expect("it was adoptable"));
            let wanted = Wanted::Spec(Box::new(ServiceSpec::clone(&spec)));
            if removed.is_ok() && next.apply(now, change(None, wanted), &mut effects).is_ok() {
                *self = next;
                out.append(&mut effects);
            }
        }
    }
}
