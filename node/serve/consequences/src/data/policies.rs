//! The changed sizes, indexes and snapshot settings that put data at risk.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_controllers::offsite::TargetRecord;
use shoal_lanes::LaneRecord;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;
use shoal_workload::defaults::volume_name;
use shoal_workload::model::{Service, Snapshots};

use super::{Place, mounted};
use crate::definition::Definition;
use crate::report::{about, listed};
use crate::world::{Comparison, Edit, World};

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    for edit in both.edits.iter().filter(|it| it.redefined().is_some()) {
        out.extend(not_backed_up(world, edit));
        let Some((id, old, new)) = edit.update() else {
            continue;
        };
        out.extend(renumbered(world, id, old, new));
        if old.has_volumes() {
            out.extend(shrunk(id, old, new));
            out.extend(schedule_ended(id, old, new));
        }
    }
    for (name, new) in &world.change.lanes {
        let old = world
            .state
            .records
            .get::<LaneRecord>(name)
            .and_then(|it| it.spec());
        let old = old.map(|it| it.demands).unwrap_or_default();
        let paths = &external(&[new]) - &external(&[&old]);
        if !paths.is_empty() && TargetRecord::of(&world.state.records).is_some() {
            out.push(omitted(&format!("lane {name}"), &paths).about(Kind::Lane, name));
        }
    }
}

/// The size of each sized volume in MiB, by its name.
fn sizes(spec: &ServiceSpec) -> BTreeMap<String, f64> {
    let service = Service::stored(&spec.definition).unwrap_or_default();
    let sidecars = service.sidecars.values().flat_map(|it| &it.volumes);
    let sized = service.volumes.iter().chain(sidecars).filter_map(|it| {
        let name = it.name.clone().unwrap_or_else(|| volume_name(&it.path));
        Some((name, it.size?.0))
    });
    sized.collect()
}

fn shrunk(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Vec<Warning> {
    let old = sizes(old);
    let smaller = sizes(new).into_iter().filter_map(|(name, after)| {
        let before = old.get(&name).filter(|it| **it > after)?;
        let why = format!(
            "volume {name} shrinks from {before:.0} MiB to {after:.0} MiB; if it holds more, an agent that \
             enforces disk quotas stops the instance"
        );
        Some(about(id, Code::VolumeShrinks, why).with_remedy("check its use with `shoal volumes`"))
    });
    smaller.collect()
}

fn snapshots(spec: &ServiceSpec) -> Option<Snapshots> {
    Decoded::of(spec).native()?.snapshots.clone()
}

fn schedule_ended(id: &ServiceId, old: &ServiceSpec, new: &ServiceSpec) -> Option<Warning> {
    let [before, after] = [old, new].map(|it| snapshots(it).and_then(|it| it.every));
    (before.is_some() && after.is_none() && new.has_volumes()).then(|| {
        let why = "its volumes get no more scheduled snapshots";
        about(id, Code::NotBackedUp, why).with_remedy("to keep them, restore `snapshots.every`")
    })
}

/// Closing a gap stops an instance before its replacement starts, and the replacement has other volumes.
fn renumbered(
    world: &World<'_>,
    id: &ServiceId,
    old: &ServiceSpec,
    new: &ServiceSpec,
) -> Option<Warning> {
    // In a service that tracks finished instances, a missing index has finished and is no gap.
    if old.has_dense_indexes() || !new.has_dense_indexes() || new.tracks_finished() {
        return None;
    }
    let services = &world.state.services;
    let instances = services.instances_of(services.service(id)?.number);
    let first = first_renumbered(
        &instances.filter_map(|it| services.index_of(it.0)).collect(),
        new.instances,
    )?;
    let why = format!(
        "`kill_first = \"highest_index\"` stops the instances from index {first} upwards at once; the \
         missing lower indexes start instead, without the data of those instances"
    );
    let remedy = "to avoid that, first scale up until no index is missing";
    let finding = about(id, Code::InstancesRenumbered, why).with_remedy(remedy);
    let has_data = old.is_resident() || !super::directories::tracked(old).is_empty();
    Some(match has_data {
        true => finding.unless_accepted(id),
        false => finding,
    })
}

fn first_renumbered(indexes: &BTreeSet<u32>, instances: u32) -> Option<u32> {
    let has_gap = indexes.range(..instances).count() < instances as usize;
    indexes
        .range(instances..)
        .next()
        .copied()
        .filter(|_| has_gap)
}

/// The writable host paths and NFS exports of some containers. Snapshots and backups omit them.
pub fn external(containers: &[&[Demand]]) -> BTreeSet<String> {
    let written = mounted(containers).into_iter().filter(|it| it.1.writes);
    let paths = written.filter_map(|(place, _)| match place {
        Place::Host(path) | Place::Export(path) => Some(path.to_string()),
        Place::Named(_) | Place::Sized(_) => None,
    });
    paths.collect()
}

/// Warns once of each mount that the workload's snapshots or the cluster's backups will omit.
fn not_backed_up(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let is_expected = |own: &&Definition<'_>| {
        own.spec().and_then(snapshots).is_some() || TargetRecord::of(&world.state.records).is_some()
    };
    let [before, after] = [&edit.old, &edit.new].map(|it| {
        it.as_ref()
            .filter(is_expected)
            .map(|it| external(&it.demands()))
            .unwrap_or_default()
    });
    let paths = &after - &before;
    (!paths.is_empty()).then(|| edit.id.tag(omitted(&edit.id.to_string(), &paths)))
}

fn omitted(subject: &str, paths: &BTreeSet<String>) -> Warning {
    let message = format!("{subject}: snapshots and off-site backups omit host and NFS mounts");
    Warning::new(Code::NotBackedUp, message)
        .with_remedy(format!("back up {} separately", listed(paths)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_renumbered_only_to_close_a_gap() {
        assert_eq!(first_renumbered(&[0, 3].into(), 2), Some(3));
        assert_eq!(first_renumbered(&[0, 1, 2].into(), 2), None);
    }
}
