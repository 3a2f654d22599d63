//! Translates Mesos' `ContainerInfo`.

use std::sync::Arc;

use shoal_api::isolation::{Capabilities, CapabilitySet, SystemCalls};
use shoal_api::linux::{Ipc, Terminal};
use shoal_api::task::{Demand, Limited, ProcessLimit, SharedFolder};

use super::{image, network, volume};
use crate::proto::v1;
use crate::proto::v1::container_info::Type;
use crate::proto::v1::linux_info::IpcMode;
use crate::proto::v1::r_limit_info::r_limit::Type as Limit;
use crate::proto::v1::volume::source::Type as SourceType;
use crate::proto::v1::volume::source::sandbox_path::Type as PathType;

/// Validates a container in isolation.
///
/// # Errors
/// The first inconsistency.
pub fn check(info: &v1::ContainerInfo) -> Result<(), String> {
    let checked = info.volumes.iter().try_for_each(check_volume);
    checked.map_err(|why| format!("Invalid volume: {why}"))?;
    if info.r#type() == Type::Docker {
        let Some(docker) = &info.docker else {
            return Err("DockerInfo 'docker' is not set for DOCKER typed ContainerInfo".to_owned());
        };
        if docker.parameters.iter().any(|p| p.key() == "name") {
            return Err("Parameter in DockerInfo must not be 'name'".to_owned());
        }
    }
    Ok(())
}

fn check_volume(volume: &v1::Volume) -> Result<(), String> {
    let given = [
        volume.host_path.is_some(),
        volume.image.is_some(),
        volume.source.is_some(),
    ];
    if given.iter().filter(|g| **g).count() != 1 {
        return Err("Only one of them should be set: 'host_path', 'image' and 'source'".to_owned());
    }
    let Some(source) = &volume.source else {
        return Ok(());
    };
    let (name, present) = match source.r#type() {
        SourceType::Unknown => return Err("'source.type' is unknown".to_owned()),
        SourceType::DockerVolume => ("docker_volume", source.docker_volume.is_some()),
        SourceType::HostPath => ("host_path", source.host_path.is_some()),
        SourceType::SandboxPath => ("sandbox_path", source.sandbox_path.is_some()),
        SourceType::Secret => ("secret", source.secret.is_some()),
        SourceType::CsiVolume => ("csi_volume", source.csi_volume.is_some()),
    };
    if !present {
        let kind = match source.r#type() {
            SourceType::CsiVolume => "CSI",
            other => other.as_str_name(),
        };
        return Err(format!("'source.{name}' is not set for {kind} volume"));
    }
    Ok(())
}

/// The isolation that a container requests.
///
/// # Errors
/// The settings are inconsistent.
pub fn demands(info: &v1::ContainerInfo) -> Result<Vec<Demand>, String> {
    let mut found = Vec::new();
    let limits = limits(info)?;
    if !limits.is_empty() {
        found.push(Demand::Limits(limits));
    }
    let mounts = volume::mounts(&info.volumes)?;
    if !mounts.is_empty() {
        found.push(Demand::Mounts(mounts));
    }
    found.extend(network::demands(info)?);
    found.extend(image::image(info)?.map(Demand::Image));
    if let Some(linux) = &info.linux_info {
        let capabilities = capabilities(linux)?;
        if capabilities != Capabilities::default() {
            found.push(Demand::Capabilities(capabilities));
        }
        found.extend(linux.seccomp.as_ref().map_or(Ok(None), seccomp)?);
        found.extend(ipc(linux)?.map(Demand::Ipc));
    }
    found.extend(info.tty_info.as_ref().map(terminal).map(Demand::Terminal));
    Ok(found)
}

fn capabilities(info: &v1::LinuxInfo) -> Result<Capabilities, String> {
    // `capability_info` is the deprecated name of `effective_capabilities`.
    let effective = info.effective_capabilities.as_ref();
    let effective = effective.or(info.capability_info.as_ref());
    let bounding = info.bounding_capabilities.as_ref();
    let found = Capabilities {
        effective: effective.map(set).transpose()?,
        bounding: bounding.map(set).transpose()?,
    };
    if let (Some(effective), Some(bounding)) = (found.effective, found.bounding)
        && !effective.is_within(bounding)
    {
        return Err(format!(
            "the effective capabilities '{effective}' are not among the bounding ones '{bounding}'"
        ));
    }
    Ok(found)
}

/// Mesos numbers capabilities from 1000, in the kernel's order.
fn set(info: &v1::CapabilityInfo) -> Result<CapabilitySet, String> {
    let mut set = CapabilitySet::default();
    for number in &info.capabilities {
        let number = (number.checked_sub(1000)).and_then(|number| usize::try_from(number).ok());
        let one = number.and_then(CapabilitySet::numbered);
        set.0 |= one.ok_or("a capability is unknown")?.0;
    }
    Ok(set)
}

fn seccomp(info: &v1::SeccompInfo) -> Result<Option<Demand>, String> {
    match (info.unconfined(), &info.profile_name) {
        (true, Some(_)) => {
            Err("'seccomp' has a profile and is 'unconfined' at the same time".to_owned())
        }
        (true, None) => Ok(Some(Demand::SystemCalls(SystemCalls::All))),
        (false, Some(name)) => Demand::seccomp_profile(name)
            .map(Some)
            .map_err(|why| format!("'seccomp.profile_name' {why}")),
        (false, None) => Ok(None),
    }
}

fn ipc(info: &v1::LinuxInfo) -> Result<Option<Ipc>, String> {
    match (info.ipc_mode(), info.shm_size) {
        (IpcMode::Private, Some(0)) => Err("'shm_size' must be at least 1".to_owned()),
        (IpcMode::Private, size) => Ok(Some(Ipc::Private(size))),
        (_, Some(_)) => Err("'shm_size' requires the 'ipc_mode' PRIVATE".to_owned()),
        (IpcMode::ShareParent, None) => Ok(Some(Ipc::Host)),
        (IpcMode::Unknown, None) => Ok(None),
    }
}

fn terminal(info: &v1::TtyInfo) -> Terminal {
    let narrow = |size: u32| u16::try_from(size).unwrap_or(u16::MAX);
    info.window_size
        .map_or_else(Terminal::default, |size| Terminal {
            rows: narrow(size.rows()),
            columns: narrow(size.columns()),
        })
}

/// The `share_cgroups` setting of a container, if it is set.
fn says_to_share(container: Option<&v1::ContainerInfo>) -> Option<bool> {
    container?.linux_info.as_ref()?.share_cgroups
}

/// Whether a task of a group shares the cgroups of its executor.
pub fn shares_groups(task: &v1::TaskInfo) -> bool {
    says_to_share(task.container.as_ref()).unwrap_or(true)
}

/// Validates the container of an executor, which always has its own cgroups.
///
/// # Errors
/// It requests shared cgroups.
pub fn check_executor(container: Option<&v1::ContainerInfo>) -> Result<(), String> {
    match says_to_share(container) {
        Some(true) => Err(
            "The 'share_cgroups' field cannot be set to 'true' on executor containers".to_owned(),
        ),
        Some(false) | None => Ok(()),
    }
}

/// Validates a task that is launched outside a group.
///
/// # Errors
/// It sets `share_cgroups` to false.
pub fn check_alone(task: &v1::TaskInfo) -> Result<(), String> {
    match says_to_share(task.container.as_ref()) {
        Some(false) => {
            Err("Only tasks in a task group may have 'share_cgroups' set to 'false'".to_owned())
        }
        Some(true) | None => Ok(()),
    }
}

/// Checks that a task of a group has its own cgroups if it has limits.
///
/// # Errors
/// It has limits and shares cgroups.
pub fn check_limits(task: &v1::TaskInfo) -> Result<(), String> {
    match shares_groups(task) && !task.limits.is_empty() {
        true => Err(
            "Resource limits may only be set for tasks within a task group when the 'share_cgroups' \
             field is set to 'false'."
                .to_owned(),
        ),
        false => Ok(()),
    }
}

/// Checks that all tasks of a group have the same `share_cgroups`.
///
/// # Errors
/// They differ.
pub fn check_together(tasks: &[v1::TaskInfo]) -> Result<(), String> {
    let first = tasks.first().is_none_or(shares_groups);
    match tasks.iter().any(|task| shares_groups(task) != first) {
        true => Err(
            "If set, the value of 'share_cgroups' must be the same for all tasks in each task group \
             and under a single executor"
                .to_owned(),
        ),
        false => Ok(()),
    }
}

/// The rlimits of the container's processes.
///
/// # Errors
/// A limit is inconsistent.
fn limits(info: &v1::ContainerInfo) -> Result<Vec<ProcessLimit>, String> {
    let all = info.rlimit_info.iter().flat_map(|info| &info.rlimits);
    all.map(limit).collect()
}

fn limit(limit: &v1::r_limit_info::RLimit) -> Result<ProcessLimit, String> {
    let name = limit.r#type().as_str_name();
    match (limit.soft, limit.hard) {
        (Some(soft), Some(hard)) if soft > hard => {
            return Err(format!("The soft limit of {name} is above its hard limit"));
        }
        (Some(_), None) | (None, Some(_)) => {
            return Err(format!(
                "{name} needs both a soft and a hard limit, or none of them"
            ));
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    let of = match limit.r#type() {
        Limit::Unknown => return Err("'rlimits.type' is unknown".to_owned()),
        Limit::RlmtAs => Limited::AddressSpace,
        Limit::RlmtCore => Limited::Core,
        Limit::RlmtCpu => Limited::Cpu,
        Limit::RlmtData => Limited::Data,
        Limit::RlmtFsize => Limited::FileSize,
        Limit::RlmtLocks => Limited::Locks,
        Limit::RlmtMemlock => Limited::LockedMemory,
        Limit::RlmtMsgqueue => Limited::MessageQueues,
        Limit::RlmtNice => Limited::Nice,
        Limit::RlmtNofile => Limited::OpenFiles,
        Limit::RlmtNproc => Limited::Processes,
        Limit::RlmtRss => Limited::ResidentSet,
        Limit::RlmtRtprio => Limited::RealtimePriority,
        Limit::RlmtRttime => Limited::RealtimeTime,
        Limit::RlmtSigpending => Limited::PendingSignals,
        Limit::RlmtStack => Limited::Stack,
    };
    Ok(ProcessLimit {
        of,
        soft: limit.soft,
        hard: limit.hard,
    })
}

/// Removes and returns the volumes that a task shares with the rest of its group.
///
/// # Errors
/// A path escapes its sandbox.
pub fn take_shared(info: &mut v1::ContainerInfo) -> Result<Vec<SharedFolder>, String> {
    let path_of = |volume: &v1::Volume| {
        let source = volume.source.as_ref()?.sandbox_path.as_ref()?;
        (source.r#type() == PathType::Parent).then(|| source.path().to_owned())
    };
    let mut shared = Vec::new();
    let mut others = Vec::new();
    for volume in std::mem::take(&mut info.volumes) {
        let Some(path) = path_of(&volume) else {
            others.push(volume);
            continue;
        };
        let plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
        if !path.split('/').all(plain) {
            return Err(format!(
                "'{path}' is not a valid path for a shared directory"
            ));
        }
        if !volume.container_path().split('/').all(plain) {
            let path = volume.container_path();
            return Err(format!("volume '{path}' is not a path within the sandbox"));
        }
        shared.push(SharedFolder {
            path: Arc::from(path),
            at: Arc::from(volume.container_path()),
        });
    }
    info.volumes = others;
    Ok(shared)
}

/// The unsupported features that the container requests. An empty container is a plain process.
pub fn unsupported(info: &v1::ContainerInfo) -> Vec<&'static str> {
    let asked = [
        (
            !volume::are_supported(&info.volumes),
            "volumes of plugins or images, or secrets by reference",
        ),
        (
            info.linux_info
                .as_ref()
                .is_some_and(v1::LinuxInfo::share_pid_namespace),
            "access to the agent's PID namespace",
        ),
    ];
    asked
        .into_iter()
        .filter(|(asked, _)| *asked)
        .map(|(_, what)| what)
        .chain(image::unsupported(info))
        .chain(network::unsupported(info))
        .collect()
}
