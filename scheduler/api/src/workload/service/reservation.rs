//! The role, reservations and persistent volumes of a service.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::feature::Feature;
use crate::base::id::Role;
use crate::base::level::FormatLevel;
use crate::resource::Amount;
use crate::resource::terms::DiskKind;
use crate::workload::container::isolation::{Mount, Mounted};
use crate::workload::service::ServiceSpec;
use crate::workload::task::Demand;

/// How a service's instances hold resources. The default is the role `*`, without volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// The role whose offers they use.
    pub role: Role,
    /// Ignored for the role `*`.
    pub accepts: Accepts,
    /// Persistent volumes. A replacement instance returns to those of its predecessor.
    pub volumes: Vec<KeptVolume>,
}

impl Default for Holding {
    fn default() -> Holding {
        Holding {
            role: Role::any(),
            accepts: Accepts::Both,
            volumes: Vec::new(),
        }
    }
}

impl Holding {
    /// The disk of each volume, in the order of the volumes. Empty if all are on the root disk.
    pub fn disk_selectors(&self) -> &[Option<DiskSelector>] {
        match &self.accepts {
            Accepts::Disks(selectors) => selectors,
            Accepts::Both | Accepts::Unreserved | Accepts::Reserved => &[],
        }
    }
}

impl ServiceSpec {
    /// The format level that an agent needs for the volumes of an instance. For a sandbox path that names a persistent
    /// volume, an agent of release 0.1 can mount an empty directory, and the data would be lost with the sandbox.
    pub fn volume_level(&self) -> FormatLevel {
        let is_relative = |mounted: &Mounted| matches!(mounted.what, Mount::Sandbox(_));
        let has_relative =
            |demand: &Demand| matches!(demand, Demand::Mounts(all) if all.iter().any(is_relative));
        match self.is_resident() && self.demands.iter().any(has_relative) {
            true => Feature::TaskOptions.level(),
            false => FormatLevel::FIRST,
        }
    }
}

/// Which resources instances with a role take. Source: Marathon, `acceptedResourceRoles`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Accepts {
    /// The role's reservations first, then unreserved resources.
    Both,
    /// Only unreserved resources.
    Unreserved,
    /// Only the role's reservations.
    Reserved,
    /// Unreserved resources, with one selector for each volume; `None` is the root disk. Requires format level 2.
    Disks(Vec<Option<DiskSelector>>),
}

/// Selects the PATH or MOUNT disk of a persistent volume. Source: Marathon, `PersistentVolumeInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSelector {
    /// The type of the disk.
    pub kind: DiskKind,
    /// The largest MOUNT disk that the volume may take, in MB.
    pub max_size: Option<Amount>,
    /// The storage profile of the disk. `None` matches only disks without a profile.
    pub profile: Option<Arc<str>>,
    /// The root directory of the disk must satisfy all of these.
    pub paths: Vec<PathRule>,
}

/// A LIKE or UNLIKE constraint on the root directory of a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathRule {
    /// A regular expression for the whole path.
    pub pattern: Arc<str>,
    /// True for LIKE, false for UNLIKE.
    pub must_match: bool,
}

/// A persistent volume that each instance has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptVolume {
    /// Relative to the sandbox. In a pod, that is the executor's sandbox, whose directories the containers share.
    pub path: Arc<str>,
    /// In MB.
    pub size: Amount,
}
