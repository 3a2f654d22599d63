//! Groups of services, as in Marathon, and their earlier versions.
//!
//! A group is a path with services or other groups below it, and can have dependencies. Each change stores an undo
//! record, from which an earlier version of a group can be shown or restored.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use shoal_api::{ServiceId, Timestamp};

use crate::limits::ROOT_VERSIONS;
use crate::services::row::RootRow;
use crate::services::{
    Context, Definitions, GroupChange, GroupRow, GroupWanted, ServiceRow, VersionRow,
};

/// The API shows versions in milliseconds, so they must differ by at least one.
const MILLISECOND: i64 = 1_000_000;

/// The contents of a group at an earlier version.
#[derive(Clone, Debug, Default)]
pub struct GroupPast<'a> {
    pub services: BTreeMap<ServiceId, (Timestamp, &'a VersionRow)>,
    /// The dependencies of the group and of each group below it.
    pub groups: BTreeMap<ServiceId, Vec<Arc<str>>>,
}

impl Definitions {
    /// A version that is later than all others, even at millisecond precision.
    pub(crate) fn new_version(&self, now: Context<'_>) -> Timestamp {
        let last = self.root_version().map(Timestamp::as_nanos);
        let last = last.unwrap_or(i64::MIN);
        let wall = now.wall.as_nanos() / MILLISECOND * MILLISECOND;
        Timestamp::from_nanos(wall.max(last.saturating_add(MILLISECOND)))
    }

    /// One group; the root has no row.
    pub fn group(&self, id: &ServiceId) -> Option<&GroupRow> {
        self.groups.get(id)
    }

    /// The groups below a group, ordered by path.
    pub fn groups_below(&self, group: &str) -> impl Iterator<Item = (&ServiceId, &GroupRow)> {
        self.groups.range(ServiceId::below(group))
    }

    /// The services below a group, ordered by path.
    pub fn services_below(&self, group: &str) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        self.services.range(ServiceId::below(group))
    }

    /// The version of the last change to any service or group.
    pub fn root_version(&self) -> Option<Timestamp> {
        self.roots.last().map(|(version, _)| *version)
    }

    /// The retained versions that changed a group or its contents, oldest first.
    pub fn group_versions(&self, group: &str) -> Vec<Timestamp> {
        let is_of = |id: &ServiceId| id.is_below(group) || id.as_str() == group;
        let touches = |row: &RootRow| {
            row.services.iter().any(|(id, _)| is_of(id))
                || row.groups.iter().any(|change| is_of(&change.group))
        };
        let touching = self.roots.iter().filter(|(_, row)| touches(row));
        touching.map(|(version, _)| *version).collect()
    }

    /// The contents of a group at a root version. `None` if that version is not retained.
    pub fn group_at(&self, group: &str, version: Timestamp) -> Option<GroupPast<'_>> {
        self.roots.get(&version)?;
        let services = self.services_below(group);
        let mut services: BTreeMap<&ServiceId, Timestamp> =
            services.map(|(id, row)| (id, row.version)).collect();
        let own = ServiceId::new(group).ok();
        let own = own
            .as_ref()
            .and_then(|id| self.groups.range(id..=id).next());
        let groups = self.groups_below(group).chain(own);
        let mut groups: BTreeMap<&ServiceId, &Vec<Arc<str>>> =
            groups.map(|(id, row)| (id, &row.dependencies)).collect();
        let later = (Bound::Excluded(version), Bound::Unbounded);
        let later: Vec<&RootRow> = self.roots.range(later).map(|(_, row)| row).collect();
        for row in later.into_iter().rev() {
            for (id, was) in row.services.iter().filter(|(id, _)| id.is_below(group)) {
                match was {
                    Some(version) => drop(services.insert(id, *version)),
                    None => drop(services.remove(id)),
                }
            }
            for change in &row.groups {
                let id = &change.group;
                match &change.wanted {
                    GroupWanted::There(needs) if id.is_below(group) || id.as_str() == group => {
                        groups.insert(id, needs);
                    }
                    GroupWanted::There(_) => {}
                    GroupWanted::Nothing => drop(groups.remove(id)),
                }
            }
        }
        let services = services.into_iter().filter_map(|(id, version)| {
            let row = self.versions.get(&(id.clone(), version))?;
            Some((id.clone(), (version, row)))
        });
        let groups = groups.into_iter();
        Some(GroupPast {
            services: services.collect(),
            groups: groups
                .map(|(id, needs)| (id.clone(), needs.clone()))
                .collect(),
        })
    }

    /// Whether any service or group lies below a path.
    fn has_children(&self, id: &ServiceId) -> bool {
        let path = id.as_str();
        self.services_below(path).next().is_some() || self.groups_below(path).next().is_some()
    }

    /// Applies group changes after the services have been written. Returns the changes that undo them.
    pub(crate) fn write_groups(
        &mut self,
        version: Timestamp,
        services: &[ServiceId],
        mut changes: Vec<GroupChange>,
    ) -> Vec<GroupChange> {
        let mut undo = Vec::new();
        // A service replaces an empty group at the same path.
        for id in services.iter().filter(|id| self.services.contains(id)) {
            if let Some(row) = self.groups.remove(id) {
                let (group, wanted) = (id.clone(), GroupWanted::There(row.dependencies));
                undo.push(GroupChange { group, wanted });
            }
        }
        let present = changes.iter().map(|change| &change.group).chain(services);
        let touched = present.flat_map(|id| std::iter::successors(id.parent(), ServiceId::parent));
        let mut touched: Vec<ServiceId> = touched.collect();
        touched.sort_unstable();
        touched.dedup();
        // Children go first, so that their parent is empty when it is removed.
        changes.sort_by(|a, b| b.group.cmp(&a.group));
        for GroupChange { group, wanted } in changes {
            let was = self.groups.get(&group).map(|row| row.dependencies.clone());
            match &wanted {
                GroupWanted::There(needs) => {
                    let dependencies = needs.clone();
                    let row = GroupRow {
                        dependencies,
                        version,
                    };
                    self.groups.insert(group.clone(), row);
                }
                GroupWanted::Nothing if self.has_children(&group) => continue,
                GroupWanted::Nothing => drop(self.groups.remove(&group)),
            }
            let wanted = was.map_or(GroupWanted::Nothing, GroupWanted::There);
            undo.push(GroupChange { group, wanted });
        }
        for group in touched {
            let known = self.groups.update(&group, |row| row.version = version);
            if known.is_none() && self.has_children(&group) {
                let row = GroupRow {
                    dependencies: Vec::new(),
                    version,
                };
                self.groups.insert(group.clone(), row);
                let wanted = GroupWanted::Nothing;
                undo.push(GroupChange { group, wanted });
            }
        }
        undo
    }

    /// Stores the undo record of a change, and prunes those beyond [`ROOT_VERSIONS`].
    pub(crate) fn store_root(&mut self, version: Timestamp, row: RootRow) {
        self.roots.insert(version, row);
        while self.roots.len() > ROOT_VERSIONS {
            let Some((oldest, row)) = self.roots.first() else {
                return;
            };
            let oldest = *oldest;
            let ids: Vec<ServiceId> = row.services.iter().map(|(id, _)| id.clone()).collect();
            self.roots.remove(&oldest);
            for id in ids {
                self.forget_versions(&id, oldest);
            }
        }
    }

    /// Drops the earlier versions of a service that the change at `by` removed.
    fn forget_versions(&mut self, id: &ServiceId, by: Timestamp) {
        if self.versions.contains(&(id.clone(), by)) {
            return;
        }
        let older = self.versions(id).map(|(version, _)| version);
        let older: Vec<Timestamp> = older.take_while(|version| *version < by).collect();
        for version in older {
            self.versions.remove(&(id.clone(), version));
            self.version_records.remove(&(id.clone(), version));
        }
    }
}
