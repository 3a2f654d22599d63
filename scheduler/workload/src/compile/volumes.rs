//! The mounts of a container, and the persistent volumes of a service.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::Amount;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::reservation::{Accepts, DiskSelector, Holding, KeptVolume, PathRule};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::task::Demand;
use shoal_api::task::SharedFolder;
use shoal_api::terms::DiskKind;

use super::files::{self, has_files};
use super::key::Key;
use super::task::secret;
use crate::defaults::VOLUME_ROLE;
use crate::limits::{DISK_CONSTRAINTS, MOUNTS, VOLUMES};
use crate::model::{Container, DiskType, Service, Volume};

/// Where the scratch and persistent volumes of a container are.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scratch {
    /// In its own sandbox.
    Own,
    /// In a directory that the containers of an instance share.
    Shared,
}

pub(super) fn mounts(
    key: &Key,
    own: &Container,
    scratch: Scratch,
    secrets: &mut Vec<Secret>,
) -> Vec<Demand> {
    let (mut shared, mut mounted, mut paths) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut named = Vec::new();
    let has_named = own
        .volumes
        .iter()
        .any(|it| it.source.is_some() || it.nfs.is_some());
    key.at_most("volumes", own.volumes.len(), MOUNTS);
    for (index, volume) in own.volumes.iter().enumerate() {
        let key = key.at("volumes").item(index);
        check(&key, volume);
        let at: Arc<str> = key
            .accept("path", mount_point(&volume.path))
            .unwrap_or_default()
            .into();
        key.refuse_if(
            !paths.insert(at.clone()) && (scratch == Scratch::Own || has_named),
            "path",
            "is used by another volume",
        );
        let what = if let Some(name) = &volume.secret {
            secrets.push(secret(&key.at("secret"), name, SecretPlace::File(at)));
            continue;
        } else if let Some(source) = &volume.source {
            named.extend((!volume.on_write).then(|| super::named::mount(&key, volume, source, at)));
            continue;
        } else if let Some(host) = &volume.host {
            host_path(&key, host)
        } else if volume.bundle.is_some() || volume.nfs.is_some() {
            continue;
        } else if has_files(volume) {
            Mount::Sandbox(files::source(index).into())
        } else if scratch == Scratch::Shared {
            let why = "must be relative without an image: a shared volume is a directory in each container's sandbox";
            key.refuse_if(at.starts_with('/') && own.image.is_none(), "path", why);
            let path: Arc<str> = volume.name().into();
            key.label("name", &path);
            shared.push(SharedFolder { path, at });
            continue;
        } else if volume.size.is_none() {
            Mount::Sandbox(format!("volume-{index}").into())
        } else if volume.is_direct() {
            continue;
        } else {
            let name = directory(&key, volume);
            key.refuse_if(
                !paths.insert(name.clone()),
                "name",
                "two volumes have the same `path` or `name`",
            );
            Mount::Sandbox(name)
        };
        mounted.push(Mounted {
            at,
            read_only: volume.read_only,
            what,
        });
    }
    let shared = (!shared.is_empty()).then_some(Demand::Shared(shared));
    let mounted = (!mounted.is_empty()).then_some(Demand::Mounts(mounted));
    let named = (!named.is_empty()).then_some(Demand::NamedVolumes(named));
    shared.into_iter().chain(mounted).chain(named).collect()
}

fn check(key: &Key, volume: &Volume) {
    key.refuse_if(volume.path.is_empty(), "path", "is required");
    let sources = volume.host.iter().chain(&volume.secret).count();
    key.refuse_if(
        sources + volume.size.iter().count() > 1,
        "",
        "set only one of `size`, `host` and `secret`",
    );
    key.refuse_if(
        volume.read_only
            && sources == 0
            && volume.source.is_none()
            && volume.nfs.is_none()
            && !has_files(volume),
        "read_only",
        "needs `host` or `source`",
    );
    key.refuse_if(
        volume.name.is_some() && sources > 0,
        "name",
        "has no effect with `host` or `secret`",
    );
    let has_other = sources > 0 || volume.size.is_some() || volume.name.is_some();
    key.refuse_if(
        volume.source.is_some() && has_other,
        "source",
        "cannot be combined with `size`, `host`, `secret` or `name`",
    );
    key.refuse_if(
        volume.no_copy && volume.source.is_none(),
        "no_copy",
        "needs `source`",
    );
    key.refuse_if(
        volume.anonymous && volume.source.is_none(),
        "anonymous",
        "needs `source`",
    );
    for (name, is_set) in [
        ("disk_type", volume.disk_type.is_some()),
        ("disk_profile", volume.disk_profile.is_some()),
        ("max_size", volume.max_size.is_some()),
        ("disk_constraints", !volume.disk_constraints.is_empty()),
    ] {
        key.refuse_if(
            is_set && volume.size.is_none(),
            name,
            "needs `size`, which makes a persistent volume",
        );
    }
}

fn host_path(key: &Key, path: &str) -> Mount {
    key.refuse_if(path.is_empty(), "host", "is empty");
    if path.starts_with('/') {
        return Mount::Host(mount_point(path).as_deref().unwrap_or(path).into());
    }
    let inside =
        components(path).ok_or("must be an absolute path, or a path in the sandbox without '..'");
    let inside = key.accept("host", inside).filter(|it| !it.is_empty());
    Mount::Sandbox(inside.as_deref().unwrap_or(".").into())
}

/// The directory in the sandbox that holds a persistent volume of a service without sidecars.
fn directory(key: &Key, volume: &Volume) -> Arc<str> {
    let name = if volume.is_direct() {
        volume.path.clone()
    } else {
        volume.name()
    };
    let name = mount_point(&name).ok().filter(|name| !name.contains('/'));
    key.accept(
        "name",
        name.ok_or("must be the name of a directory, without `/`"),
    )
    .unwrap_or_default()
    .into()
}

/// The role, the persistent volumes and the accepted resources of a service.
pub(super) fn holding(root: &Key, service: &Service, containers: &[(Key, &Container)]) -> Holding {
    let (mut volumes, mut disks) = (Vec::<KeptVolume>::new(), Vec::new());
    for (key, own) in containers {
        for (index, volume) in own.volumes.iter().enumerate().take(MOUNTS) {
            let Some(size) = volume.size else { continue };
            let key = key.at("volumes").item(index);
            let path = if service.is_pod() {
                volume.name().into()
            } else {
                directory(&key, volume)
            };
            let size = Amount(key.whole_mebibytes("size", size) as i64 * 1000);
            if let Some(first) = volumes.iter().find(|it| it.path == path) {
                key.refuse_if(
                    first.size != size,
                    "size",
                    &format!("the volume `{path}` already has another size"),
                );
            } else {
                volumes.push(KeptVolume { path, size });
                disks.push(disk(&key, volume, size));
            }
        }
    }
    root.at_most("volumes", volumes.len(), VOLUMES);
    let accepted = &service.resource_roles;
    let mut names = service.role.iter().chain(accepted).map(String::as_str);
    let default = if volumes.is_empty() { "*" } else { VOLUME_ROLE };
    let name = names
        .find(|name| !matches!(*name, "" | "*"))
        .unwrap_or(default);
    let why = format!("can only contain \"*\" and the service's own role, \"{name}\"");
    root.refuse_if(
        accepted.iter().any(|it| it != "*" && it != name),
        "resource_roles",
        &why,
    );
    let accepts = match ["*", name].map(|name| accepted.iter().any(|it| it == name)) {
        [true, false] => Accepts::Unreserved,
        [false, true] => Accepts::Reserved,
        [true, true] | [false, false] => Accepts::Both,
    };
    let why = "must have \"*\" for persistent volumes: they are created from unreserved resources";
    root.refuse_if(
        !volumes.is_empty() && accepts == Accepts::Reserved,
        "resource_roles",
        why,
    );
    let accepts = if disks.iter().any(Option::is_some) {
        Accepts::Disks(disks.into_iter().collect())
    } else {
        accepts
    };
    Holding {
        role: root.role(name),
        accepts,
        volumes,
    }
}

/// `None` is the agent's root disk.
fn disk(key: &Key, volume: &Volume, size: Amount) -> Option<DiskSelector> {
    let profile = volume.disk_profile.as_deref().filter(|it| !it.is_empty());
    let kind = match volume.disk_type {
        None => profile.map(|_| DiskKind::Mount),
        Some(DiskType::Root) => None,
        Some(DiskType::Path) => Some(DiskKind::Path),
        Some(DiskType::Mount) => Some(DiskKind::Mount),
    };
    let max_size =
        (volume.max_size).map(|it| Amount(key.whole_mebibytes("max_size", it) as i64 * 1000));
    if let Some(max_size) = max_size {
        key.refuse_if(
            kind != Some(DiskKind::Mount),
            "max_size",
            "needs `disk_type = \"mount\"`",
        );
        key.refuse_if(max_size < size, "max_size", "must not be less than `size`");
    }
    let (rules, why) = (
        &volume.disk_constraints,
        "needs the `disk_type` \"mount\" or \"path\"",
    );
    key.refuse_if(kind.is_none() && profile.is_some(), "disk_profile", why);
    key.refuse_if(kind.is_none() && !rules.is_empty(), "disk_constraints", why);
    key.at_most("disk_constraints", rules.len(), DISK_CONSTRAINTS);
    let paths = rules.iter().map(|rule| {
        let is_valid = rule.field == "path" && matches!(rule.operator, "LIKE" | "UNLIKE");
        key.refuse_if(
            !is_valid,
            "disk_constraints",
            "must be `path =~ REGEX` or `path !~ REGEX`",
        );
        PathRule {
            pattern: rule.value.as_deref().unwrap_or_default().into(),
            must_match: rule.operator == "LIKE",
        }
    });
    Some(DiskSelector {
        kind: kind?,
        max_size,
        profile: profile.map(Arc::from),
        paths: paths.collect(),
    })
}

/// The components of a path, without empty ones and `.`, joined by slashes. `None` if it contains `..`.
pub fn components(path: &str) -> Option<String> {
    let parts = path.split('/').filter(|part| !matches!(*part, "" | "."));
    let parts: Vec<&str> = parts.collect();
    (!parts.contains(&"..")).then(|| parts.join("/"))
}

/// Normalizes the path at which a task sees a volume.
///
/// # Errors
/// The path is empty or leaves its root.
pub fn mount_point(path: &str) -> Result<String, &'static str> {
    let inside = components(path).filter(|inside| !inside.is_empty());
    let inside = inside.ok_or("must be a path below / or the sandbox, without '..'")?;
    let root = if path.starts_with('/') { "/" } else { "" };
    Ok(format!("{root}{inside}"))
}
