//! Source: docs/how-to/services.md: a persistent volume belongs to an instance index, so an instance always returns to
//! its own data. Only one index ever uses a volume, and an index gets a new volume only after it has lost its old one.
//!
//! The index is read from the environment of the tasks, as an application reads it.

use std::collections::BTreeMap;

use shoal_api::InstanceId;
use shoal_api::service::parse_uuid;
use shoal_master::{State, services_framework};
use shoal_offers::Standing;

use super::{Fact, Invariant};

/// The name in reports.
pub const NAME: &str = "volumes are never swapped";

#[derive(Debug, Default)]
pub(super) struct VolumesKeepTheirIndex {
    /// The index that first used each set of volumes.
    owners: BTreeMap<InstanceId, u32>,
}

/// What the tasks of one instance have.
#[derive(Debug, Default)]
struct User {
    index: Option<u32>,
    home: Option<InstanceId>,
    is_orphan: bool,
}

fn users(state: &State) -> BTreeMap<InstanceId, User> {
    let mut users: BTreeMap<InstanceId, User> = BTreeMap::new();
    let tasks = state.offers.held_by(&services_framework());
    for task in tasks.filter(|task| task.row.holds()) {
        let (id, spec) = (task.key.task.executor(), &task.row.assignment.spec);
        let id = id.as_str();
        let Some(instance) = InstanceId::parse(id).or_else(|| InstanceId::of_executor(id)) else {
            continue;
        };
        let index = spec.environment.first("SHOAL_INSTANCE_INDEX");
        let mut resources = spec.resources.iter();
        let volume = resources.find_map(|one| one.terms.as_ref()?.volume());
        let home = volume.and_then(|volume| parse_uuid(volume.id.rsplit_once('-')?.0));
        let home = home.map(|(service, number)| InstanceId { service, number });
        let user = users.entry(instance).or_default();
        user.index = user.index.or(index.and_then(|text| text.parse().ok()));
        user.home = user.home.or(home);
        user.is_orphan = task.row.standing == Standing::Orphan;
    }
    users
}

impl VolumesKeepTheirIndex {
    /// A volume of that index which the ledger has not given up.
    fn volume_of(&self, state: &State, service: u64, index: u32) -> Option<InstanceId> {
        let homes = state.services.homes_of(service);
        let mut kept = homes.filter(|(_, row)| !row.doomed).map(|(home, _)| home);
        kept.find(|home| self.owners.get(home) == Some(&index))
    }
}

impl Invariant for VolumesKeepTheirIndex {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        for (instance, user) in users(state) {
            let (Some(index), Some(home)) = (user.index, user.home) else {
                continue;
            };
            let is_new = !user.is_orphan && !self.owners.contains_key(&home);
            if is_new && let Some(own) = self.volume_of(state, instance.service, index) {
                return Err(format!(
                    "{instance:?} starts on an empty volume, although index {index} has {own:?}; \
                     the ledger gives that volume the index {:?}",
                    state.services.volumes.index_of_home(own)
                ));
            }
            let owner = *self.owners.entry(home).or_insert(index);
            if owner != index {
                return Err(format!(
                    "{instance:?} has index {index} and uses the volume of index {owner}"
                ));
            }
        }
        Ok(())
    }
}
