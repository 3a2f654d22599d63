//! Refuses to start a workload on empty storage where it had data or expects some, and notes the volumes that it leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::container::Settings;
use shoal_api::named;
use shoal_api::seed::seeds;
use shoal_v1::warning::{Code, Kind, Warning};

use super::{Place, Use, places};
use crate::definition::{Definition, Id};
use crate::index::Link;
use crate::world::{Comparison, Edit, World};

type Places = BTreeMap<Place, Use>;

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let (world, mut unused) = (&both.after, BTreeMap::new());
    for edit in &both.edits {
        let [old, new] =
            [&edit.old, &edit.new].map(|it| it.as_ref().map(with_seeds).unwrap_or_default());
        let mut found = replaced(world, &edit.id, &old, &new);
        found.extend(other_subpath(world, edit));
        if let Some(own) = edit.redefined() {
            found.extend(missing(world, own, &old));
            if found.is_empty() {
                found.extend(renamed(both, edit, &new));
            }
            if found.is_empty() {
                found.extend(mistyped(both, &edit.id, &old, &new));
            }
        }
        for (place, own) in &old {
            if let Place::Named(name) = place
                && has_data(world, place)
                && !is_reported(&found, name)
                && is_unused(world, name)
            {
                match unmounted(world, edit, name).filter(|_| own.writes && !is_taken(&new, own)) {
                    Some(refusal) => found.push(refusal),
                    None => {
                        _ = unused
                            .entry(name.clone())
                            .or_insert_with(|| note(&edit.id, name))
                    }
                }
            }
        }
        out.extend(found);
    }
    out.extend(unused.into_values());
}

/// The places of a workload, and the volumes that its first write would create.
fn with_seeds(own: &Definition<'_>) -> Places {
    let mut all = places(own);
    for mount in own
        .demands()
        .into_iter()
        .flat_map(seeds)
        .map(|it| &it.mount)
    {
        let (at, writes) = (mount.at.clone(), !mount.read_only);
        all.entry(Place::Named(mount.name.clone()))
            .or_insert(Use { at, writes });
    }
    all
}

/// A path keeps its volume, and gets another part of it.
fn other_subpath(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let parts = |own: &Definition<'_>| {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for demands in own.demands() {
            for mount in named::mounts(demands).iter().filter(|it| !it.read_only) {
                let subpath = Settings::among(demands).subpath(&mount.at).unwrap_or(".");
                all.entry((mount.name.clone(), mount.at.clone()))
                    .or_default()
                    .insert(subpath.to_owned());
            }
        }
        all
    };
    let (id, new) = (&edit.id, parts(edit.new.as_ref()?));
    parts(edit.old.as_ref()?).into_iter().find_map(|(key, before)| {
        let after = new.get(&key).filter(|it| it.is_disjoint(&before))?;
        let ((name, at), from, to) = (key, before.first()?, after.first()?);
        let message = format!("{id}: {at} gets the subpath `{to}` of the volume {name}, without the data in `{from}`");
        let (place, remedy) = (Place::Named(name), "to keep using that data, restore the previous mount");
        has_data(world, &place).then(|| refusal(id, message, &place, remedy))
    })
}

fn is_reported(all: &[Warning], volume: &str) -> bool {
    all.iter()
        .any(|it| it.names(Kind::Volume).any(|it| it == volume))
}

/// Whether something is mounted where this place was.
fn is_taken(all: &Places, old: &Use) -> bool {
    all.values().any(|it| it.at == old.at)
}

fn exists(world: &World<'_>, volume: &str) -> bool {
    world.state.services.volumes.named.get(volume).is_some()
}

fn is_unused(world: &World<'_>, volume: &str) -> bool {
    world.all_linked(&Link::Volume(volume.into())).is_empty()
}

/// The content of a host directory or an export is unknown, so it counts as data.
fn has_data(world: &World<'_>, place: &Place) -> bool {
    match place {
        Place::Named(name) => {
            exists(world, name) && !world.change.removed_volumes.contains(&**name)
        }
        // An update carries the data of a sized volume to its successor, or is refused.
        Place::Sized(_) => false,
        Place::Host(_) | Place::Export(_) => true,
    }
}

fn refusal(id: &Id, message: String, left: &Place, remedy: &str) -> Warning {
    let volume = match left {
        Place::Named(name) => Some(name),
        Place::Sized(_) | Place::Host(_) | Place::Export(_) => None,
    };
    id.tag(Warning::new(Code::VolumeReplaced, message))
        .about_all(Kind::Volume, volume)
        .with_remedy(remedy)
        .unless_accepted(id.name())
}

/// The storage that takes the mount point of a written place, unless it was mounted before.
fn successor<'a>((old, own): (&Places, &Use), new: &'a Places) -> Option<&'a Place> {
    let mut all = new.iter();
    let found = all.find(|(other, it)| it.at == own.at && own.writes && !old.contains_key(other));
    found.map(|it| it.0)
}

/// A path gets other storage, as after a mistyped name or mount point.
fn replaced(world: &World<'_>, id: &Id, old: &Places, new: &Places) -> Vec<Warning> {
    let all = old.iter().filter(|it| has_data(world, it.0));
    let found = all.filter_map(|(place, own)| {
        let other = successor((old, own), new)?;
        let message = format!("{id}: {} gets {other}, without the data of {place}", own.at);
        Some(refusal(
            id,
            message,
            place,
            "to keep using that data, restore the previous mount",
        ))
    });
    found.collect()
}

/// A service no longer mounts the volume with its database, and would start another in its sandbox.
fn unmounted(world: &World<'_>, edit: &Edit<'_>, volume: &Arc<str>) -> Option<Warning> {
    let (id, state) = (edit.update()?.0, world.state);
    let agent = state
        .offers
        .agent(state.services.volumes.named.get(volume)?.agent)?;
    let engine = world.context.reports.database_in(agent.info.node, volume)?;
    let message =
        format!("{id} no longer mounts the volume {volume}, which holds its {engine} files");
    let remedy = "to keep using that data, restore the mount";
    Some(refusal(
        &edit.id,
        message,
        &Place::Named(volume.clone()),
        remedy,
    ))
}

/// A new service seems to be a sibling under another name, and does not get that one's volume.
fn renamed(both: &Comparison<'_>, edit: &Edit<'_>, new: &Places) -> Option<Warning> {
    let is_new = |it: &Place| matches!(it, Place::Named(name) if !exists(&both.after, name));
    let own = edit
        .new
        .as_ref()
        .filter(|_| edit.old.is_none() && new.keys().any(is_new))?;
    let (world, id, project) = (&both.after, own.service()?.0, own.project());
    let has_left = |other: &Definition<'_>| match other
        .service()
        .and_then(|it| world.change.services.get(it.0))
    {
        Some(written) => written.is_none(),
        // The request of a Compose project has all its services.
        None => project.is_some() && other.project() == project,
    };
    let is_passed_on = |name: &Arc<str>| {
        let users = world.all_linked(&Link::Volume(name.clone()));
        users.iter().any(|it| !has_left(it))
    };
    let mut siblings = both.before.siblings(id).into_iter().filter(has_left);
    siblings.find_map(|other| {
        let old = places(&other);
        old.iter().find_map(|(place, used)| {
            let Place::Named(name) = place else {
                return None;
            };
            successor((&old, used), new).filter(|it| is_new(it))?;
            (has_data(world, place) && !is_passed_on(name)).then(|| {
                let (at, other) = (&used.at, other.id());
                let message =
                    format!("{id}: {at} gets a new, empty volume, without the data of {other}");
                let remedy = format!("if it is the same service, mount the volume {name} there");
                refusal(&edit.id, message, place, &remedy)
            })
        })
    })
}

/// A new volume has nearly the name of an unused one beside it, as after `shoal stop` and a typing error.
fn mistyped(both: &Comparison<'_>, id: &Id, old: &Places, new: &Places) -> Option<Warning> {
    let world = &both.after;
    new.keys()
        .filter(|it| !old.contains_key(it))
        .find_map(|place| {
            let Place::Named(name) = place else {
                return None;
            };
            let (group, own) = name.rsplit_once('/').filter(|_| !exists(world, name))?;
            let mut all = world.state.services.volumes.named.iter().map(|it| it.0);
            let other = all.find(|other| {
                let beside = other.rsplit_once('/').filter(|it| it.0 == group);
                beside.is_some_and(|it| shoal_document::nearest(own, &[it.1]).is_some())
                    && world.context.sight.covers(other)
                    && is_unused(world, other)
            })?;
            let message = format!(
                "{id} gets the new, empty volume {name}, and nothing mounts the volume {other}"
            );
            let remedy = format!("if the name is mistyped, mount {other}");
            Some(refusal(id, message, &Place::Named(other.into()), &remedy))
        })
}

/// Compose requires an external volume to exist. One that another workload is about to create counts too.
fn missing(world: &World<'_>, own: &Definition<'_>, old: &Places) -> Option<Warning> {
    let is_created = |name: &Arc<str>| {
        let users = world.all_linked(&Link::Volume(name.clone()));
        users.iter().any(|it| !external(it).contains(name))
    };
    own.named_volumes().find(|it| !exists(world, &it.name))?;
    let name = external(own).into_iter().find(|it| {
        !exists(world, it) && !old.contains_key(&Place::Named(it.clone())) && !is_created(it)
    })?;
    let id = own.id();
    let message =
        format!("{id}: the external volume {name} does not exist, so it would start empty");
    let remedy = "name one that `shoal volumes` lists, or remove `external` to create it";
    let finding = id
        .tag(Warning::new(Code::VolumeMissing, message))
        .about(Kind::Volume, name);
    Some(finding.with_remedy(remedy).unless_accepted(id.name()))
}

/// The external volumes of a Compose service. In a native file, `external` only spares a volume in `shoal stop -v`.
fn external(own: &Definition<'_>) -> BTreeSet<Arc<str>> {
    let service = own
        .native()
        .filter(|it| it.project.is_some())
        .unwrap_or_default();
    let sidecars = service.sidecars.values().flat_map(|it| &it.volumes);
    let volumes = service
        .volumes
        .iter()
        .chain(sidecars)
        .filter(|it| it.external);
    let paths = BTreeSet::from_iter(volumes.map(|it| it.path.as_str()));
    let mounts = own.named_volumes().filter(|it| paths.contains(&*it.at));
    mounts.map(|it| it.name.clone()).collect()
}

fn note(id: &Id, volume: &str) -> Warning {
    let message = format!("the volume {volume} of {id} becomes unused, and keeps its data");
    id.tag(Warning::note(Code::VolumeUnused, message))
        .about(Kind::Volume, volume)
        .with_remedy(format!(
            "`shoal volumes remove {volume}` moves it to the trash"
        ))
}
