//! Warns about updates that put the data of a service at risk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use shoal_api::isolation::Mount;
use shoal_api::job::JobName;
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_controllers::offsite::TargetRecord;
use shoal_controllers::snapshots::record::SnapshotRecord;
use shoal_lanes::LaneRecord;
use shoal_master::State;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;
use shoal_workload::defaults::{SNAPSHOTS_KEPT, volume_name};
use shoal_workload::model::Service;

use super::warnings::about;
use crate::v1::volume_data::select;

/// Host paths that need no backup.
const SYSTEM_PATHS: [&str; 7] = [
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/proc",
    "/run",
    "/sys",
    "/var/run",
];

/// The warnings for replacing the definition of a service with `new`.
pub(super) fn warnings(state: &State, id: &ServiceId, new: &ServiceSpec) -> Vec<Warning> {
    let old = state.services.service(id).map(|row| &*row.spec);
    let Some(old) = old.filter(|it| it.has_volumes() && it.definition != new.definition) else {
        return Vec::new();
    };
    let [Some(before), Some(after)] = [old, new].map(|it| Service::stored(&it.definition)) else {
        return Vec::new();
    };
    let mut all = Vec::from_iter(
        shrunk(&before, &after)
            .into_iter()
            .map(|it| (Code::VolumeShrinks, it)),
    );
    // The plan of a Compose project has its own note about unused volumes.
    if after.project.is_none() {
        let found = replaced(old, new, |name| {
            state.services.volumes.named.get(name).is_some()
        });
        all.extend(found.into_iter().map(|it| (Code::VolumeReplaced, it)));
    }
    let fewer = fewer_snapshots(&before, &after, || most_snapshots(state, id));
    all.extend(fewer.map(|it| (Code::SnapshotsPruned, it)));
    all.iter()
        .map(|(code, why)| about(id, *code, why))
        .collect()
}

/// The size of each sized volume in MiB, by its name.
fn sizes(service: &Service) -> BTreeMap<String, f64> {
    let sidecars = service.sidecars.values().flat_map(|it| &it.volumes);
    let sized = service.volumes.iter().chain(sidecars).filter_map(|it| {
        let name = it.name.clone().unwrap_or_else(|| volume_name(&it.path));
        Some((name, it.size?.0))
    });
    sized.collect()
}

fn shrunk(old: &Service, new: &Service) -> Vec<String> {
    let old = sizes(old);
    let smaller = sizes(new).into_iter().filter_map(|(name, after)| {
        let before = old.get(&name).filter(|it| **it > after)?;
        Some(format!(
            "volume {name} shrinks from {before:.0} MiB to {after:.0} MiB; if it holds more, an agent that \
             enforces disk quotas stops the instance"
        ))
    });
    smaller.collect()
}

/// The paths at which a new named volume takes the place of one that exists.
fn replaced(old: &ServiceSpec, new: &ServiceSpec, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let is_dropped = |name: &str| new.named_volumes().all(|it| *it.name != *name);
    let dropped = old
        .named_volumes()
        .filter(|it| exists(&it.name) && is_dropped(&it.name));
    let all = dropped.filter_map(|before| {
        let after = new.named_volumes().find(|it| it.at == before.at && !exists(&it.name))?;
        Some(format!(
            "{} gets the new volume {}, without the data of {}; to use that data, restore the previous `source`",
            after.at, after.name, before.name
        ))
    });
    all.collect()
}

/// The highest number of snapshots that a volume of the service has.
fn most_snapshots(state: &State, id: &ServiceId) -> usize {
    let (all, subjects) = (
        SnapshotRecord::all(state),
        select::subjects(state, id.as_str()),
    );
    let count = |subject| {
        all.iter()
            .filter(|it| it.is_of_present(state, subject))
            .count()
    };
    subjects.iter().map(count).max().unwrap_or(0)
}

/// Omitting `snapshots` also lowers `keep`, to its default.
fn fewer_snapshots(old: &Service, new: &Service, count: impl Fn() -> usize) -> Option<String> {
    let [before, after] = [old, new].map(|it| {
        it.snapshots
            .as_ref()
            .and_then(|it| it.keep)
            .unwrap_or(SNAPSHOTS_KEPT)
    });
    (after < before && count() > after as usize).then(|| {
        format!(
            "`snapshots.keep` falls from {before} to {after}, so the next snapshot can delete the older ones \
             permanently; save those that you need with `shoal volumes export --snapshot ID`"
        )
    })
}

/// The writable host paths and NFS exports of a service, apart from those that hold no data.
pub fn external_data(spec: &ServiceSpec) -> BTreeSet<&str> {
    let of_containers = spec
        .containers()
        .iter()
        .flat_map(|it| external_mounts(&it.demands));
    of_containers
        .chain(external_mounts(&spec.demands))
        .collect()
}

/// As [`external_data`], for a job, a lane or one container.
pub fn external_mounts(demands: &[Demand]) -> BTreeSet<&str> {
    let mut all = BTreeSet::new();
    for demand in demands {
        let Demand::Mounts(mounts) = demand else {
            continue;
        };
        for mount in mounts.iter().filter(|it| !it.read_only) {
            if let Mount::Host(path) = &mount.what
                && !SYSTEM_PATHS
                    .iter()
                    .any(|it| Path::new(&**path).starts_with(it))
            {
                all.insert(&**path);
            }
        }
    }
    all.extend(
        shoal_api::nfs::mounts(demands)
            .filter(|it| !it.read_only)
            .map(|it| &*it.export),
    );
    all
}

/// Warns once of each mount that the service's snapshots or the cluster's backups will omit.
pub(super) fn not_backed_up(state: &State, id: &ServiceId, new: &ServiceSpec) -> Option<Warning> {
    let old = state.services.service(id).map(|row| &*row.spec);
    let paths = newly_omitted(old, new, TargetRecord::of(&state.records).is_some());
    (!paths.is_empty()).then(|| {
        let why = format!("snapshots and off-site backups omit host and NFS mounts; back up {paths:.300} separately");
about(id, Code::NotBackedUp, &why)
    })
}

/// As [`not_backed_up`], for a job.
pub(super) fn job_not_backed_up(state: &State, name: &JobName, new: &[Demand]) -> Option<Warning> {
    let old = state
        .jobs
        .job(name)
        .map(|row| state.jobs.demands_of(row.number));
    omitted_mounts(state, &format!("job {name}"), old.unwrap_or_default(), new)
        .map(|it| it.about(Kind::Job, name))
}

/// As [`not_backed_up`], for a lane.
pub(super) fn lane_not_backed_up(state: &State, name: &str, new: &[Demand]) -> Option<Warning> {
    let old = state
        .records
        .get::<LaneRecord>(name)
        .and_then(|it| it.spec());
    let old = old.map(|it| it.demands).unwrap_or_default();
    omitted_mounts(state, &format!("lane {name}"), &old, new).map(|it| it.about(Kind::Lane, name))
}

fn omitted_mounts(state: &State, subject: &str, old: &[Demand], new: &[Demand]) -> Option<Warning> {
    TargetRecord::of(&state.records)?;
    let paths = added_mounts(old, new);
    (!paths.is_empty()).then(|| {
        let message = format!(
            "{subject}: off-site backups omit host and NFS mounts; back up {paths:.300} separately"
        );
        Warning::new(Code::NotBackedUp, message)
    })
}

fn added_mounts(old: &[Demand], new: &[Demand]) -> String {
    Vec::from_iter(&external_mounts(new) - &external_mounts(old)).join(", ")
}

fn newly_omitted(old: Option<&ServiceSpec>, new: &ServiceSpec, has_target: bool) -> String {
    let has_snapshots = |spec| {
        Decoded::of(spec)
            .native()
            .is_some_and(|it| it.snapshots.is_some())
    };
    let [before, after] = [old, Some(new)].map(|spec| {
        let spec = spec.filter(|it| has_target || has_snapshots(*it));
        spec.map(external_data).unwrap_or_default()
    });
    Vec::from_iter(after.difference(&before).copied()).join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn service(key: &str, value: &Value) -> Service {
        serde_json::from_value(json!({ "command": "true", key: value })).unwrap()
    }

    #[test]
    fn only_a_smaller_size_has_a_warning() {
        let [small, large] = ["16MiB", "1GiB"]
            .map(|size| service("volumes", &json!([{ "path": "data", "size": size }])));
        assert!(
            shrunk(&large, &small)[0].starts_with("volume data shrinks from 1024 MiB to 16 MiB;")
        );
        assert!(shrunk(&small, &large).is_empty() && shrunk(&small, &small).is_empty());
    }

    #[test]
    fn only_a_new_volume_in_place_of_an_existing_one_has_a_warning() {
        let [old, new] = ["a", "b"].map(|source| {
            let service = service("volumes", &json!([{ "path": "data", "source": source }]));
            shoal_workload::compile::service("shop/db", &service)
                .unwrap()
                .1
        });
        let found = replaced(&old, &new, |it| it == "/shop/a");
        assert!(
            found[0].starts_with("data gets the new volume /shop/b, without the data of /shop/a;")
        );
        assert!(replaced(&old, &old, |it| it == "/shop/a").is_empty());
        for exists in [true, false] {
            assert!(replaced(&old, &new, |_| exists).is_empty());
        }
    }

    #[test]
    fn a_lower_keep_has_a_warning_if_more_snapshots_exist() {
        let (many, default) = (
            service("snapshots", &json!({ "keep": 48 })),
            Service::default(),
        );
        assert!(
            fewer_snapshots(&many, &default, || 4)
                .unwrap()
                .contains("from 48 to 3,")
        );
        assert_eq!(fewer_snapshots(&many, &default, || 3), None);
        assert_eq!(fewer_snapshots(&many, &many, || 49), None);
    }

    #[test]
    fn writable_host_and_nfs_mounts_are_reported_once_if_backups_are_expected() {
        let mut keys = json!({ "image": "db", "volumes": [
            { "path": "/a", "host": "/srv/a" },
            { "path": "/b", "host": "/srv/b", "read_only": true },
            { "path": "/c", "host": "/run/c.sock" },
            { "path": "/d", "nfs": "nas:/d" },
            { "path": "/e", "source": "e" },
        ] });
        let spec = |keys: &Value| {
            let service = serde_json::from_value(keys.clone()).unwrap();
            shoal_workload::compile::service("db", &service).unwrap().1
        };
        let old = spec(&keys);
        keys["snapshots"] = json!({ "every": "1h" });
        assert_eq!(newly_omitted(None, &old, true), "/srv/a, nas:/d");
        assert_eq!(
            newly_omitted(Some(&old), &spec(&keys), false),
            "/srv/a, nas:/d"
        );
        assert_eq!(newly_omitted(None, &old, false), "");
        assert_eq!(newly_omitted(Some(&old), &old, true), "");
    }

    #[test]
    fn the_mounts_of_a_job_are_reported_once_if_there_is_a_target() {
        let keys = json!({ "image": "db", "command": ["true"], "volumes": [
            { "path": "/a", "host": "/srv/a" },
            { "path": "/d", "nfs": "nas:/d" },
        ] });
        let (job, now) = (
            serde_json::from_value(keys).unwrap(),
            shoal_host::clock::calendar(),
        );
        let job = shoal_workload::compile::job("dump", &job, now).unwrap();
        assert_eq!(added_mounts(&[], &job.demands), "/srv/a, nas:/d");
        assert_eq!(added_mounts(&job.demands, &job.demands), "");
        assert_eq!(
            job_not_backed_up(&State::default(), &job.name, &job.demands),
            None
        );
    }

    #[test]
    fn the_mounts_of_a_lane_are_reported_if_there_is_a_target() {
        let volumes = json!([{ "path": "/a", "host": "/srv/a" }]);
        let keys = json!({ "image": "db", "command": ["true"], "slots": 1, "volumes": volumes });
        let lane = shoal_workload::compile::lane("fast", &serde_json::from_value(keys).unwrap());
        let (demands, mut state) = (lane.unwrap().demands, State::default());
        assert_eq!(lane_not_backed_up(&state, "fast", &demands), None);
        let mut writes = shoal_ledger::records::Transaction::new(&state.records);
        writes.put("", &TargetRecord::default());
        assert!(state.records.apply(writes));
        let warning = lane_not_backed_up(&state, "fast", &demands).unwrap();
        assert!(warning.message.starts_with("lane fast: ") && warning.message.contains(" /srv/a "));
    }
}
