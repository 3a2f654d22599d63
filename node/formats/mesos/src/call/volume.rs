//! Translates Mesos' `Volume` to a task's mounts.

use std::sync::Arc;

use bytes::Bytes;
use shoal_api::isolation::{Mount, Mounted};

use crate::proto::v1;
use crate::proto::v1::mount_propagation::Mode as Propagation;
use crate::proto::v1::volume::Mode;
use crate::proto::v1::volume::source::sandbox_path::Type as PathType;

/// The mounts of all supported volumes.
///
/// # Errors
/// A volume lacks its path, or escapes its sandbox.
pub fn mounts(volumes: &[v1::Volume]) -> Result<Vec<Mounted>, String> {
    let mut found = Vec::new();
    for volume in volumes {
        let Some(what) = mount(volume)? else {
            continue;
        };
        let at = volume.container_path();
        let inside = at.strip_prefix('/').unwrap_or(at);
        if !inside.trim_end_matches('/').split('/').all(is_plain) {
            return Err(format!("a volume cannot be mounted at '{at}'"));
        }
        found.push(Mounted {
            at: Arc::from(at),
            read_only: volume.mode() == Mode::Ro || matches!(what, Mount::Secret(_)),
            what,
        });
    }
    Ok(found)
}

/// Whether all volumes are supported.
pub fn are_supported(volumes: &[v1::Volume]) -> bool {
    // Another check reports an invalid volume.
    let unknown = |volume: &v1::Volume| matches!(mount(volume), Ok(None));
    !volumes.iter().any(unknown)
}

fn is_plain(part: &str) -> bool {
    !matches!(part, "" | "." | "..") && !part.contains('\0')
}

/// The source of a volume. `None` if it is unsupported.
fn mount(volume: &v1::Volume) -> Result<Option<Mount>, String> {
    if let Some(path) = &volume.host_path {
        return path_of(path).map(Some);
    }
    let Some(source) = &volume.source else {
        return Ok(None);
    };
    if let Some(host) = &source.host_path {
        let propagation = host.mount_propagation.as_ref();
        return match propagation.map(v1::MountPropagation::mode) {
            Some(Propagation::Bidirectional) => Ok(None),
            Some(Propagation::Unknown | Propagation::HostToContainer) | None => {
                path_of(host.path()).map(Some)
            }
        };
    }
    if let Some(sandbox) = &source.sandbox_path {
        return match sandbox.r#type() {
            PathType::Parent => Err("only a task in a task group has a parent sandbox".to_owned()),
            PathType::Self_ | PathType::Unknown => inside(sandbox.path()).map(Some),
        };
    }
    let secret = source.secret.as_ref();
    if let Some(value) = secret.and_then(|secret| secret.value.as_ref()) {
        return Ok(Some(Mount::Secret(Bytes::copy_from_slice(value.data()))));
    }
    source.docker_volume.as_ref().map_or(Ok(None), memory)
}

/// Mesos has one field for both host paths and sandbox paths.
fn path_of(path: &str) -> Result<Mount, String> {
    match path.starts_with('/') {
        true => Ok(Mount::Host(Arc::from(path))),
        false => inside(path),
    }
}

fn inside(path: &str) -> Result<Mount, String> {
    match path.split('/').all(is_plain) {
        true => Ok(Mount::Sandbox(Arc::from(path))),
        false => Err(format!("'{path}' is not a path within the sandbox")),
    }
}

/// Parses a tmpfs volume. Mesos has none, but Docker's `local` volume driver accepts the options of
/// mount(8) for one.
fn memory(volume: &v1::volume::source::DockerVolume) -> Result<Option<Mount>, String> {
    let options = volume.driver_options.as_ref();
    let option = |name: &str| {
        let mut all = options.into_iter().flat_map(|options| &options.parameter);
        all.find(|option| option.key() == name)
            .map(v1::Parameter::value)
    };
    let is_local = matches!(volume.driver(), "" | "local");
    if !is_local || option("type") != Some("tmpfs") {
        return Ok(None);
    }
    let mut words = option("o").unwrap_or_default().split(',');
    let size = words.find_map(|word| word.strip_prefix("size="));
    let size = size.map(|size| bytes(size).ok_or_else(|| format!("'{size}' is not a valid size")));
    Ok(Some(Mount::Memory(size.transpose()?)))
}

/// Parses a size in the syntax of tmpfs(5).
fn bytes(text: &str) -> Option<u64> {
    let lower = text.to_lowercase();
    let units = [("k", 10), ("m", 20), ("g", 30), ("", 0)];
    let (number, shift) = units
        .iter()
        .find_map(|(unit, shift)| Some((lower.strip_suffix(unit)?, *shift)))?;
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// A container without its secrets, for listings.
pub fn without_secrets(mut info: v1::ContainerInfo) -> v1::ContainerInfo {
    super::image::hide_login(&mut info);
    let sources = info
        .volumes
        .iter_mut()
        .filter_map(|one| one.source.as_mut());
    for secret in sources.filter_map(|source| source.secret.as_mut()) {
        if let Some(value) = &mut secret.value {
            value.data = Some(Vec::new());
        }
    }
    info
}
