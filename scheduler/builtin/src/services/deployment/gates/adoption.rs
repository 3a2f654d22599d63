//! Finds the writable copies that an update replaces with volumes. Their agent makes them provisional copies at the gate, so
//! the writes of the old container are not lost with its sandbox.

use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::container::Settings;
use shoal_api::isolation::Mount;
use shoal_api::named::{NamedMount, mounts};
use shoal_api::seed::seeds;
use shoal_api::task::Demand;
use shoal_api::{Feature, FormatLevel};

use crate::services::volumes::layers::containers;
use crate::services::{ServiceRow, Services};

/// A copy in the sandbox of a single instance, and the volume that takes its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The number of the service.
    pub service: u64,
    /// The name of the sidecar. Empty for the main container.
    pub sidecar: String,
    /// The path of the copy in the sandbox.
    pub files: Arc<str>,
    /// The new mount, with the number that the copy gets.
    pub mount: NamedMount,
    /// The part of the volume that the mount shows.
    pub subpath: Option<String>,
    /// Whether the update seeds the volume with other files, which a written copy would hide.
    pub is_edited: bool,
}

/// The inline files at or below a path of the sandbox, by their paths relative to it.
fn contents<'a>(demands: &'a [Demand], path: &str) -> Vec<(&'a Path, &'a [u8])> {
    let all = Settings::among(demands).files.into_iter();
    let below =
        all.filter_map(|it| Some((Path::new(&*it.path).strip_prefix(path).ok()?, &it.bytes[..])));
    below.collect()
}

/// The path of the inline files that a container has mounted writable at `at`.
fn writable_copy<'a>(demands: &'a [Demand], at: &str) -> Option<&'a Arc<str>> {
    demands.iter().find_map(|demand| {
        let Demand::Mounts(all) = demand else {
            return None;
        };
        let found = all.iter().find(|it| &*it.at == at && !it.read_only)?;
        let Mount::Sandbox(path) = &found.what else {
            return None;
        };
        (!contents(demands, path).is_empty()).then_some(path)
    })
}

impl Services {
    /// The adoptions that the newest definition of a service needs.
    pub(super) fn adoptions(&self, row: &ServiceRow, level: FormatLevel) -> Vec<Adoption> {
        let mut all = Vec::new();
        if !level.supports(Feature::SeededVolumes) || row.goal.instances != 1 {
            return all;
        }
        // A carry-over has the version itself as its number.
        let created = row.version.as_nanos().unsigned_abs() + row.number;
        for (sidecar, new) in containers(&row.spec) {
            let Some((_, old)) = containers(&row.goal.spec).find(|it| it.0 == sidecar) else {
                continue;
            };
            let waiting = seeds(new).map(|it| &it.mount);
            let waiting = waiting.filter(|it| !mounts(new).contains(it));
            for mount in mounts(new).iter().chain(waiting) {
                let Some(files) = writable_copy(old, &mount.at) else {
                    continue;
                };
                let seed = seeds(new).find(|it| it.mount.at == mount.at);
                let is_edited = self.volumes.named.get(&mount.name).is_none()
                    && seed.is_some_and(|it| contents(new, &it.files) != contents(old, files));
                all.push(Adoption {
                    service: row.number,
                    sidecar: sidecar.to_owned(),
                    files: Arc::clone(files),
                    mount: NamedMount {
                        created,
                        ..mount.clone()
                    },
                    subpath: Settings::among(new).subpath(&mount.at).map(str::to_owned),
                    is_edited,
                });
            }
        }
        all
    }
}
