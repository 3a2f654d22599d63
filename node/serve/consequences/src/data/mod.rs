//! The data model: where each workload keeps data, and what a change does to it.

pub(crate) mod copies;
mod directories;
pub(crate) mod losses;
pub(crate) mod policies;
pub(crate) mod stale;
pub(crate) mod writers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use shoal_api::isolation::Mount;
use shoal_api::task::Demand;
use shoal_api::{host_paths, named, nfs};
use shoal_v1::warning::{Code, Kind, Warning};

use crate::definition::Definition;
use crate::index::Link;
use crate::world::{Comparison, Edit};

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
    policies::compare(both, out);
    stale::compare(&both.after, out);
    let mut unused = BTreeMap::new();
    for edit in &both.edits {
        detached(both, edit, (out, &mut unused));
    }
    out.extend(unused.into_values());
}

/// Reports the places with data that a workload no longer mounts. `unused` gets one note for each volume.
fn detached(
    both: &Comparison<'_>,
    edit: &Edit<'_>,
    (out, unused): (&mut Vec<Warning>, &mut BTreeMap<Arc<str>, Warning>),
) {
    let (world, id) = (&both.after, &edit.id);
    let [old, new] = [&edit.old, &edit.new].map(|it| it.as_ref().map(places).unwrap_or_default());
    let exists = |name: &str| world.state.services.volumes.named.get(name).is_some();
    for (place, own) in old.iter().filter(|it| !new.contains_key(it.0)) {
        let has_data = match place {
            Place::Named(name) => exists(name) && !world.change.removed_volumes.contains(&**name),
            // An update carries the data of a sized volume to its successor, or is refused.
            Place::Sized(_) => false,
            Place::Host(_) | Place::Export(_) => true,
        };
        let successor = new.iter().find(|(other, it)| {
            it.at == own.at && own.writes && !matches!(other, Place::Named(name) if exists(name))
        });
        match (successor, place) {
            _ if !has_data => {}
            (Some((successor, _)), _) => {
                let message = format!(
                    "{id}: {} gets {successor}, without the data of {place}",
                    own.at
                );
                let mut finding = id.tag(Warning::new(Code::VolumeReplaced, message));
                if let Place::Named(name) = place {
                    finding = finding.about(Kind::Volume, name);
                }
                out.push(
                    finding.with_remedy("to keep using that data, restore the previous mount"),
                );
            }
            (None, Place::Named(name))
                if world.all_linked(&Link::Volume(name.clone())).is_empty() =>
            {
                let message =
                    format!("the volume {name} of {id} becomes unused, and keeps its data");
                let note = id
                    .tag(Warning::note(Code::VolumeUnused, message))
                    .about(Kind::Volume, name);
                let remedy = format!("`shoal volumes remove {name}` moves it to the trash");
                unused
                    .entry(name.clone())
                    .or_insert(note.with_remedy(remedy));
            }
            (None, Place::Named(_) | Place::Sized(_) | Place::Host(_) | Place::Export(_)) => {}
        }
    }
}
