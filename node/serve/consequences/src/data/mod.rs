//! The data model: where each workload keeps data, and what a change does to it.

pub(crate) mod copies;
mod directories;
mod images;
pub(crate) mod losses;
mod mounts;
mod origins;
pub(crate) mod policies;
mod restores;
mod sandboxes;
pub(crate) mod stale;
pub(crate) mod writers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use shoal_api::isolation::Mount;
use shoal_api::task::Demand;
use shoal_api::{host_paths, named, nfs};
use shoal_v1::warning::Warning;

use crate::definition::Definition;
use crate::world::Comparison;

/// Where data outlives a task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A named volume, which may be the anonymous volume of an image's `VOLUME`.
    Named(Arc<str>),
    /// The sized volume of each instance, by its path.
    Sized(Arc<str>),
    /// A writable directory of the agent.
    Host(Arc<str>),
    /// An NFS export.
    Export(Arc<str>),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Named(name) => write!(f, "the volume {name}"),
            Place::Sized(path) => write!(f, "the sized volume {path}"),
            Place::Host(path) => write!(f, "the host directory {path}"),
            Place::Export(export) => write!(f, "the NFS export {export}"),
        }
    }
}

/// How a workload uses a place.
#[derive(Clone, Debug)]
pub(crate) struct Use {
    /// Its first mount point.
    pub at: Arc<str>,
    pub writes: bool,
}

/// The places of the containers with these demands.
pub(crate) fn mounted(containers: &[&[Demand]]) -> BTreeMap<Place, Use> {
    let mut all = BTreeMap::<Place, Use>::new();
    let mut add = |place, at: &Arc<str>, writes: bool| {
        let at = Arc::clone(at);
        all.entry(place).or_insert(Use { at, writes }).writes |= writes;
    };
    for demands in containers {
        for it in named::mounts(demands) {
            add(Place::Named(it.name.clone()), &it.at, !it.read_only);
        }
        for it in nfs::mounts(demands) {
            add(Place::Export(it.export.clone()), &it.at, !it.read_only);
        }
        for demand in *demands {
            let Demand::Mounts(mounts) = demand else {
                continue;
            };
            for it in mounts.iter() {
                if let Mount::Host(path) = &it.what
                    && host_paths::written(demands).any(|own| *own == **path)
                {
                    add(Place::Host(path.clone()), &it.at, true);
                }
            }
        }
    }
    all
}

pub(crate) fn places(own: &Definition<'_>) -> BTreeMap<Place, Use> {
    let mut all = mounted(&own.demands());
    for volume in own.spec().iter().flat_map(|it| &it.holding.volumes) {
        let (at, writes) = (volume.path.clone(), true);
        all.insert(Place::Sized(at.clone()), Use { at, writes });
    }
    all
}

pub(crate) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    writers::compare(both, out);
    losses::compare(both, out);
    directories::compare(both, out);
    images::compare(both, out);
    policies::compare(both, out);
    stale::compare(&both.after, out);
    origins::compare(&both.after, out);
    mounts::compare(both, out);
    sandboxes::compare(both, out);
    restores::compare(both, out);
}
