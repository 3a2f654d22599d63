//! The desired state: service definitions, their versions, their groups and their dependencies.

pub(super) mod dependencies;
pub(super) mod groups;
pub(super) mod history;
pub(super) mod ports;
pub(super) mod secret_fallback;

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::scaling::Scaling;
use shoal_api::service::ServiceKind;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec, Timestamp};
use shoal_ledger::{Proto, StateHash, Table};

use super::row::{Named, RootRow};
use super::snapshot::tables;
use super::{GroupRow, ServiceChange, ServiceRow, VersionRow, Wanted, section};
use crate::extension::WORKLOAD_PREFIX;
use crate::limits::{SERVICE_VERSIONS, SITE_SERVICES};
use history::VersionRecord;

/// The services and their groups, with their retained versions.
///
/// # Invariants
/// - `names` has exactly the numbers of `services`;
/// - a service never changes its number;
/// - the parent of each service is a group.
#[derive(Clone, Debug)]
pub struct Definitions {
    services: Table<ServiceId, ServiceRow>,
    names: Table<u64, Named>,
    /// They outlive a removed service while `roots` refers to them.
    versions: Table<(ServiceId, Timestamp), VersionRow>,
    groups: Table<ServiceId, GroupRow>,
    roots: Table<Timestamp, RootRow>,
    version_records: Table<(ServiceId, Timestamp), Proto<VersionRecord>>,
}

impl Default for Definitions {
    fn default() -> Definitions {
        Definitions {
            services: Table::new(section(1)),
            names: Table::new(section(2)),
            versions: Table::new(section(5)),
            groups: Table::new(section(9)),
            roots: Table::new(section(10)),
            version_records: Table::new(section(20)),
        }
    }
}

tables!(
    Definitions: services = 1, names = 2, versions = 5, groups = 9, roots = 10, version_records = 20
);

impl Definitions {
    pub(super) fn service(&self, id: &ServiceId) -> Option<&ServiceRow> {
        self.services.get(id)
    }

    pub(super) fn services(&self) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        self.services.iter()
    }

    /// The services below a group, at any depth.
    pub fn below(&self, group: &str) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> + use<'_> {
        self.services.range(ServiceId::below(group))
    }

    pub(super) fn lookup(&self, service: u64) -> Option<(&ServiceId, &ServiceRow)> {
        let Named(id) = self.names.get(&service)?;
        self.services.get(id).map(|row| (id, row))
    }

    pub(super) fn versions(
        &self,
        id: &ServiceId,
    ) -> impl Iterator<Item = (Timestamp, &VersionRow)> {
        let key = |nanos| (id.clone(), Timestamp::from_nanos(nanos));
        let rows = self.versions.range(key(i64::MIN)..=key(i64::MAX));
        rows.map(|((_, version), row)| (*version, row))
    }

    pub(super) fn hash(&self) -> StateHash {
        self.services.hash()
    }

    /// The table of services, from which a cache learns what has changed.
    pub fn table(&self) -> &Table<ServiceId, ServiceRow> {
        &self.services
    }

    /// The system services, each with its number.
    pub fn system_services(&self) -> impl Iterator<Item = (u64, &ServiceRow)> {
        let all = self.services.iter().map(|(_, row)| row);
        let all = all.filter(|row| row.spec.kind == ServiceKind::Everywhere);
        all.map(|row| (row.number, row))
    }

    /// The autoscaled services, ordered by path.
    pub fn autoscaled(&self) -> impl Iterator<Item = (&ServiceId, &ServiceRow, &Arc<Scaling>)> {
        let all = self.services.iter();
        all.filter_map(|(id, row)| Some((id, row, row.spec.kind.scaling()?)))
    }

    /// The definitions of those services in `ids` that exist.
    pub(super) fn specs(&self, ids: &[ServiceId]) -> Vec<(ServiceId, Arc<ServiceSpec>)> {
        let present = ids.iter().filter_map(|id| {
            let row = self.services.get(id)?;
            Some((id.clone(), Arc::clone(&row.spec)))
        });
        present.collect()
    }

    /// Stores the newest version of a service, and prunes those beyond [`SERVICE_VERSIONS`].
    pub(super) fn store_version(&mut self, id: &ServiceId, row: &ServiceRow) {
        let kept = VersionRow {
            spec: Arc::clone(&row.spec),
            scaled: row.scaled,
            configured: row.configured,
        };
        self.versions.insert((id.clone(), row.version), kept);
        let known: Vec<Timestamp> = self.versions(id).map(|(version, _)| version).collect();
        let over = known.len().saturating_sub(SERVICE_VERSIONS);
        for version in &known[..over] {
            self.versions.remove(&(id.clone(), *version));
            self.version_records.remove(&(id.clone(), *version));
        }
    }

    /// Refuses changes that would bring a site above [`SITE_SERVICES`].
    pub(super) fn check_site_sizes(&self, changes: &[ServiceChange]) -> Result<(), ServiceRefusal> {
        let site_of = |spec: &ServiceSpec| spec.site().map(|policy| Arc::clone(&policy.site));
        let mut sizes: BTreeMap<Arc<str>, isize> = BTreeMap::new();
        for change in changes.iter().filter(|one| one.wanted != Wanted::Restart) {
            let old = self.service(&change.service).map(|row| &*row.spec);
            for (spec, amount) in [(old, -1), (change.wanted.spec(), 1)] {
                if let Some(site) = spec.and_then(site_of) {
                    *sizes.entry(site).or_default() += amount;
                }
            }
        }
        sizes.retain(|_, growth| *growth > 0);
        let all = (!sizes.is_empty()).then(|| self.services());
        for site in all
            .into_iter()
            .flatten()
            .filter_map(|(_, row)| site_of(&row.spec))
        {
            sizes.entry(site).and_modify(|size| *size += 1);
        }
        let full = sizes
            .iter()
            .find(|(_, size)| size.unsigned_abs() > SITE_SERVICES);
        full.map_or(Ok(()), |(site, _)| {
            Err(ServiceRefusal::TooMany {
                what: Arc::from(format!("services in site {site}")),
                limit: SITE_SERVICES as u64,
            })
        })
    }

    pub(super) fn version(&self, id: &ServiceId, version: Timestamp) -> Option<&VersionRow> {
        self.versions.get(&(id.clone(), version))
    }

    /// The numbers of all services, in ascending order.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.names.iter().map(|(number, _)| *number)
    }

    pub(super) fn has_number(&self, service: &u64) -> bool {
        self.names.contains(service)
    }

    /// How many services and how many groups exist.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.services.len(), self.groups.len())
    }

    /// Adds a service with an unused path and number, and stores its first version.
    pub(super) fn insert(&mut self, id: &ServiceId, row: ServiceRow) {
        self.store_version(id, &row);
        self.names.insert(row.number, Named(id.clone()));
        self.services.insert(id.clone(), row);
        debug_assert_eq!(self.names.len(), self.services.len(), "{id} is not new");
    }

    pub(super) fn update<R>(
        &mut self,
        id: &ServiceId,
        change: impl FnOnce(&mut ServiceRow) -> R,
    ) -> Option<R> {
        self.services.update(id, |row| {
            let (number, result) = (row.number, change(row));
            debug_assert_eq!(row.number, number, "{id} changed its number");
            result
        })
    }

    pub(super) fn remove(&mut self, id: &ServiceId) {
        if let Some(row) = self.services.remove(id) {
            self.names.remove(&row.number);
        }
    }

    /// The first invariant that does not hold, and what breaks it.
    pub(super) fn violation(&self) -> Option<(&'static str, String)> {
        if self.names.len() != self.services.len() {
            return Some(("services have names", format!("{}", self.names.len())));
        }
        for (id, row) in self.services.iter() {
            if self.names.get(&row.number).map(|named| &named.0) != Some(id) {
                return Some(("services have names", format!("{id}")));
            }
        }
        for (id, _) in self.services.iter() {
            let group = id.parent();
            if group.is_some_and(|group| !self.groups.contains(&group)) {
                return Some(("services are in groups", format!("{id}")));
            }
        }
        None
    }

    #[cfg(test)]
    pub(super) fn record_count(&self) -> usize {
        self.version_records.len()
    }
}

/// Whether a service was defined in Shoal's own format, and not in Marathon's.
pub(crate) fn has_native_format(spec: &ServiceSpec) -> bool {
    spec.definition.starts_with(WORKLOAD_PREFIX.as_bytes())
}
