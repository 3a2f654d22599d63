//! Named volumes that start with the files of their definition.
//!
//! A definition can have a [`Seed`] without its mount. Each task then gets a *provisional* copy, which pins nothing. The first
//! copy that a task writes to becomes the volume. `docs/internals/seeded-volumes.md` has the design.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ServiceSpec;
use crate::service::Unreachable;
use crate::workload::container::Setting;
use crate::workload::task::{Demand, TaskSpec};
use crate::workload::volume::named::{NamedMount, mounts};

/// The first contents of a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The mount of the volume. Its `created` is 0.
    pub mount: NamedMount,
    /// The path of the inline file, or of the directory of inline files, that the mount shows at first.
    pub files: Arc<str>,
    /// Whether the volume did not exist at the launch. The ledger sets it; it is false in a definition.
    pub is_provisional: bool,
}

/// The seeds among the demands of one container.
pub fn seeds(demands: &[Demand]) -> impl Iterator<Item = &Seed> {
    let settings = demands.iter().filter_map(|it| {
        let Demand::Container(all) = it else {
            return None;
        };
        Some(all)
    });
    settings.flatten().filter_map(|it| {
        let Setting::Seed(seed) = it else {
            return None;
        };
        Some(seed)
    })
}

/// As [`seeds`], for changing them.
pub fn seeds_mut(demands: &mut [Demand]) -> impl Iterator<Item = &mut Seed> {
    let settings = demands.iter_mut().filter_map(|it| {
        let Demand::Container(all) = it else {
            return None;
        };
        Some(all)
    });
    settings.flatten().filter_map(|it| {
        let Setting::Seed(seed) = it else {
            return None;
        };
        Some(seed)
    })
}

/// Adds the missing mount of each seed whose volume is `wanted`. Returns the names of those volumes.
pub fn mount_seeds(demands: &mut Vec<Demand>, wanted: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
    let is_missing = |it: &NamedMount| mounts(demands).iter().all(|own| own.at != it.at);
    let all = seeds(demands).map(|it| it.mount.clone());
    let added = Vec::from_iter(all.filter(|it| wanted(&it.name) && is_missing(it)));
    let names = Vec::from_iter(added.iter().map(|it| Arc::clone(&it.name)));
    match demands
        .iter_mut()
        .find(|it| matches!(it, Demand::NamedVolumes(_)))
    {
        Some(Demand::NamedVolumes(all)) => all.extend(added),
        Some(_) | None => {
            demands.extend((!added.is_empty()).then_some(Demand::NamedVolumes(added)))
        }
    }
    names
}

impl ServiceSpec {
    /// The seeds of all its containers.
    pub fn seeds(&self) -> impl Iterator<Item = &Seed> {
        let containers = self.containers().iter().flat_map(|it| seeds(&it.demands));
        seeds(&self.demands).chain(containers)
    }

    /// Whether it mounts a named volume, or would if that existed.
    pub fn may_mount(&self, name: &str) -> bool {
        let seeded = self.seeds().map(|it| &it.mount);
        self.named_volumes()
            .chain(seeded)
            .any(|it| &*it.name == name)
    }

    /// Mounts the seeded volumes that exist, and then gives the service the policies of one with volumes. Its `config` stays,
    /// so this replaces no instance.
    pub fn mount_seeds(&mut self, exists: impl Fn(&str) -> bool) {
        let containers = self.pod.iter_mut().flat_map(|it| &mut it.containers);
        for demands in containers
            .map(|it| &mut it.demands)
            .chain([&mut self.demands])
        {
            if !mount_seeds(demands, &exists).is_empty() {
                self.unreachable = Unreachable::Wait;
                self.upgrade.surplus = 0;
            }
        }
    }
}

impl TaskSpec {
    /// Whether one of its mounts was a provisional copy at its launch.
    pub fn is_provisional(&self, mount: &NamedMount) -> bool {
        seeds(&self.demands).any(|it| it.is_provisional && it.mount.at == mount.at)
    }
}
