//! Finds the devices of the host that a container gets.
//!
//! Each becomes a new node in the container's own `/dev`. That needs no cgroup controller, and leaves the permissions
//! of the host's node alone.

use std::fs::{self, Metadata};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use shoal_api::TaskSpec;
use shoal_api::container::Device;
use shoal_keeper::protocol::{Identity, Part};

use super::host_access::matches;
use super::isolation::Isolation;
use crate::limits::TASK_DEVICES;

/// The paths at which a container never gets the host's files from a directory of devices.
const PRIVATE: [&str; 5] = [
    "/dev/console",
    "/dev/mqueue",
    "/dev/ptmx",
    "/dev/pts",
    "/dev/shm",
];

/// One device node.
#[derive(Debug)]
pub(crate) struct Node {
    pub host: PathBuf,
    pub path: PathBuf,
    pub read_only: bool,
    metadata: Metadata,
}

impl Isolation {
    /// The nodes for a task's `devices`.
    pub(crate) fn devices(&self, spec: &TaskSpec) -> Result<Vec<Node>, String> {
        self.device_nodes(spec.settings().devices)
    }

    /// The nodes for these devices, if the agent allows them.
    pub(crate) fn device_nodes<'a>(
        &self,
        devices: impl IntoIterator<Item = &'a Device>,
    ) -> Result<Vec<Node>, String> {
        let mut nodes = Vec::new();
        for device in devices {
            let added = self.add_device(device, &mut nodes);
            added.map_err(|why| format!("cannot use the device {}: {why}", device.host))?;
        }
        Ok(nodes)
    }

    fn add_device(&self, device: &Device, nodes: &mut Vec<Node>) -> Result<(), String> {
        let (written, resolved) = (Path::new(&*device.host), fs::canonicalize(&*device.host));
        let allowing = self.host_access.devices.iter().filter(|allowed| {
            let pattern = allowed.path.to_string_lossy();
            let mut names = resolved.as_deref().into_iter().chain([written]);
            names
                .any(|it| it.starts_with(&allowed.path) || matches(&pattern, &it.to_string_lossy()))
        });
        let read_only = allowing.map(|it| it.read_only).min();
        if read_only.ok_or("it is not in this agent's `allowed_devices`")? && !device.read_only {
            return Err("this agent allows only reading it; set `read_only = true`".to_owned());
        }
        let (host, before) = (resolved.map_err(|error| error.to_string())?, nodes.len());
        collect(host, PathBuf::from(&*device.path), device.read_only, nodes)?;
        let mut gpus = self.gpus.iter().flat_map(|gpu| &gpu.devices);
        match &nodes[before..] {
            [] => Err("it is not a device; mount it with `volumes`".to_owned()),
            new if gpus.any(|gpu| new.iter().any(|it| it.host == Path::new(gpu))) => {
                Err("the agent allocates it as a GPU; request `gpus`".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// The device nodes of a container that the agent runs. `root` is the host's id for the container's root.
    pub(crate) fn device_parts(
        &self,
        spec: &TaskSpec,
        user: Option<&Identity>,
        root: u32,
    ) -> Result<Vec<Part>, String> {
        let mut all = Vec::new();
        if spec.is_privileged() {
            collect("/dev".into(), "/dev".into(), false, &mut all)?;
        }
        let (user, listed) = (user.filter(|it| it.uid != root), self.devices(spec)?);
        let all = all.iter().map(|it| it.part(None, root));
        all.chain(listed.iter().map(|it| it.part(user, root)))
            .collect()
    }
}

/// Adds the devices at and below `host`. It follows no link, and skips a device that has just been removed.
fn collect(
    host: PathBuf,
    path: PathBuf,
    read_only: bool,
    nodes: &mut Vec<Node>,
) -> Result<(), String> {
    let Ok(metadata) = fs::symlink_metadata(&host) else {
        return Ok(());
    };
    let kind = metadata.file_type();
    if kind.is_dir() {
        for entry in fs::read_dir(&host).into_iter().flatten().flatten() {
            if PRIVATE.iter().all(|it| entry.path() != Path::new(it)) {
                collect(entry.path(), path.join(entry.file_name()), read_only, nodes)?;
            }
        }
    } else if kind.is_char_device() || kind.is_block_device() {
        if nodes.len() == TASK_DEVICES {
            return Err(format!("a task has at most {TASK_DEVICES} devices"));
        }
        nodes.push(Node {
            host,
            path,
            read_only,
            metadata,
        });
    }
    Ok(())
}

impl Node {
    /// A `user` other than root gets access through its group, so it cannot change the mode.
    fn part(&self, user: Option<&Identity>, root: u32) -> Result<Part, String> {
        let (path, mode) = (self.path.display().to_string(), self.metadata.mode());
        let (group, mode) = match (user, self.read_only) {
            (Some(user), true) => (user.gid, (mode | 0o040) & !0o222),
            (Some(user), false) => (user.gid, mode | 0o060),
            (None, false) => (root.saturating_add(self.metadata.gid()), mode),
            (None, true) => {
                return Err(format!(
                    "cannot make the device {path} read-only for root; set another `user`"
                ));
            }
        };
        Ok(Part::Device {
            path,
            mode,
            number: self.metadata.rdev(),
            owner: (root, group),
        })
    }
}
