//! Named volumes: their full names, and the kinds of workload that can use them.

use std::sync::Arc;

use shoal_api::named::{NamedMount, mounts, mounts_mut};
use shoal_api::seed::{seeds, seeds_mut};
use shoal_api::service::ServiceKind;
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};

use super::key::Key;
use crate::limits::VOLUME_NAME_BYTES;
use crate::model::{Delivery, Job, Volume};

/// A mount with the name as it was written.
pub(super) fn mount(key: &Key, volume: &Volume, source: &str, at: Arc<str>) -> NamedMount {
    let why = "is not the name of a volume, such as \"data\" or \"shop/data\"; to mount a path of the agent, use `host`";
    key.refuse_if(!is_path(source), "source", why);
    NamedMount {
        name: source.into(),
        at,
        read_only: volume.read_only,
        no_copy: volume.no_copy,
        created: 0,
    }
}

/// Completes the names in a service.
pub(super) fn of_service(root: &Key, id: &ServiceId, site: Option<&str>, spec: &mut ServiceSpec) {
    let is_system = spec.kind == ServiceKind::Everywhere;
    let why = "a named volume is on one agent, so `instances = \"all\"` cannot use it; use `size` for one volume on each agent";
    root.refuse_if(
        is_system && spec.named_volumes().next().is_some(),
        "volumes",
        why,
    );
    let is_waiting = |name: &str| spec.named_volumes().all(|it| &*it.name != name);
    root.refuse_if(
        (is_system || site.is_some()) && spec.seeds().any(|it| is_waiting(&it.mount.name)),
        "volumes",
        "`on_write` cannot be combined with `site` or `instances = \"all\"`",
    );
    // `sites` deploys `/shop/db` as `/shop/db/SITE`, and its volume `data` as `/shop/data/SITE`.
    let (path, suffix) = split_site(id, site);
    let scope = (path.rsplit_once('/').unwrap_or_default().0, suffix);
    qualify(root, scope, &mut spec.demands);
    for one in spec.pod.iter_mut().flat_map(|pod| &mut pod.containers) {
        qualify(root, scope, &mut one.demands);
    }
}

/// Completes the names in a job.
pub(super) fn of_job(root: &Key, name: &str, job: &Job, demands: &mut [Demand]) {
    let is_local = job.site.is_some() || job.delivery == Some(Delivery::Local);
    let why = "a named volume is on one agent, so a local or site job cannot use it; remove `delivery` and `site`";
    root.refuse_if(is_local && !mounts(demands).is_empty(), "volumes", why);
    refuse_on_write(root, demands);
    // An underscore can stand for a slash. A wrong guess would give a backup job an empty volume.
    if let Some((group, _)) = name.split_once('_')
        && let Some(short) = mounts(demands).iter().find(|it| !it.name.contains('/'))
    {
        let short = &short.name;
        let why = format!(
            "the group of the volume `{short}` is ambiguous in this job; write \"{group}/{short}\" or \"/{short}\""
        );
        root.refuse("volumes", why);
    }
    qualify(root, ("", ""), demands);
}

/// Refuses named and NFS volumes in a lane.
pub(super) fn of_lane(root: &Key, demands: &[Demand]) {
    let why = "a named volume is on one agent, so a lane cannot use it; use a job";
    root.refuse_if(!mounts(demands).is_empty(), "volumes", why);
    refuse_on_write(root, demands);
    let why = "a lane cannot use an NFS volume; use a job";
    root.refuse_if(
        shoal_api::nfs::mounts(demands).next().is_some(),
        "volumes",
        why,
    );
}

fn refuse_on_write(root: &Key, demands: &[Demand]) {
    let is_waiting = |at: &str| mounts(demands).iter().all(|it| &*it.at != at);
    let why = "only a service can have `on_write`";
    root.refuse_if(
        seeds(demands).any(|it| is_waiting(&it.mount.at)),
        "volumes",
        why,
    );
}

/// `scope` is what precedes and follows a name without a slash.
fn qualify(root: &Key, scope: (&str, &str), demands: &mut [Demand]) {
    let complete = |NamedMount { name, .. }: &mut NamedMount| {
        let (group, site) = if name.contains('/') { ("", "") } else { scope };
        *name = format!("{group}/{}{site}", name.trim_start_matches('/')).into();
        let why = format!("the full name of a volume is longer than {VOLUME_NAME_BYTES} bytes");
        root.refuse_if(name.len() > VOLUME_NAME_BYTES, "volumes", &why);
    };
    mounts_mut(demands).iter_mut().for_each(complete);
    seeds_mut(demands).for_each(|it| complete(&mut it.mount));
}

/// Whether a definition could mount a volume with this full name.
pub fn is_volume_name(name: &str) -> bool {
    is_path(name) && name.len() <= VOLUME_NAME_BYTES
}

/// Whether a name has the form `data`, `shop/data` or `/shop/data`.
pub(super) fn is_path(name: &str) -> bool {
    let is_segment = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    name.strip_prefix('/')
        .unwrap_or(name)
        .split('/')
        .all(is_segment)
}

/// Splits a service's id before the `/SITE` that `sites` appends.
pub(super) fn split_site<'a>(id: &'a ServiceId, site: Option<&str>) -> (&'a str, &'a str) {
    let id = id.as_str();
    let suffix = site.map(|site| format!("/{}", site.to_ascii_lowercase().replace('_', "-")));
    let path = suffix
        .and_then(|it| id.strip_suffix(&it))
        .filter(|it| !it.is_empty());
    id.split_at(path.unwrap_or(id).len())
}
