//! Protects the writable copies that an earlier release gave a Compose service. They end with their task, unless an update
//! mounts a volume in their place.

use shoal_api::Feature;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::{Service, Volume};

use super::images::is_single;
use crate::report::about;
use crate::world::{Comparison, Edit, World};

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    if both.after.state.level().supports(Feature::SeededVolumes) {
        let replaced = both.replacements();
        out.extend(replaced.iter().filter_map(|it| fresh_copy(&both.after, it)));
    }
}

/// The mounts of a service, each with the name of its sidecar.
fn mounts(own: &Service) -> impl Iterator<Item = (&str, &Volume)> {
    let sidecars = own
        .sidecars
        .iter()
        .map(|(name, it)| (name.as_str(), &it.volumes));
    let all = sidecars.chain([("", &own.volumes)]);
    all.flat_map(|(name, all)| all.iter().map(move |it| (name, it)))
}

fn is_earlier_copy(own: &Volume) -> bool {
    (own.file.is_some() || !own.files.is_empty())
        && own.source.is_none()
        && !own.read_only
        && !own.scratch
}

/// Refuses to give a single instance such a copy in place of the one that it runs with, or of the volume that took it over.
fn fresh_copy(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (id, before, after) = edit.update()?;
    // Replicas and sites cannot keep writes under any definition.
    if !is_single(before) || before.site().is_some() || !is_single(after) {
        return None;
    }
    let new = edit
        .new
        .as_ref()?
        .native()
        .filter(|it| it.project.is_some())?;
    let old = edit.old.as_ref()?.native()?;
    let has_started = world.placed(id).any(|it| it.started.is_some());
    let mut copies = mounts(&new).filter(|it| is_earlier_copy(it.1));
    let finding = copies.find_map(|(container, Volume { path, .. })| {
        let (_, was) = mounts(&old).find(|it| it.0 == container && it.1.path == *path)?;
        if is_earlier_copy(was) && has_started {
            let why = format!("the next instance gets a new copy of {path}, without what this one has written there");
            let remedy = "first run `shoal apply --docker-rules FILE`, which keeps those writes";
            return Some(about(id, Code::VolumeReplaced, why).with_remedy(remedy));
        }
        let volumes = &world.state.services.volumes.named;
        let name = &before
            .named_volumes()
            .find(|it| *it.at == **path && was.source.is_some() && volumes.get(&it.name).is_some())?
            .name;
        let why = format!("{path} gets a copy of its files, without the data of the volume {name}");
        let remedy = "apply the earlier file instead, which keeps the volume";
        Some(about(id, Code::VolumeReplaced, why).about(Kind::Volume, name).with_remedy(remedy))
    });
    Some(finding?.unless_accepted(id))
}
