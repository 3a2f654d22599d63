//! The container settings of a task that Mesos lacks.

pub mod image;
pub mod isolation;
pub mod layer;
pub mod linux;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::FormatLevel;
use crate::base::feature::Feature;
use crate::workload::container::image::BundleMount;
use crate::workload::container::isolation::CapabilitySet;
use crate::workload::container::layer::KeptLayer;
use crate::workload::task::{Command, Demand, Limited, ProcessLimit, TaskSpec};

/// In `extra_hosts`, the address of the agent. Source: Docker.
pub const HOST_GATEWAY: &str = "host-gateway";

/// The sysctls that cannot affect other tasks. Source: Kubernetes' safe set, and `somaxconn`.
const SAFE_SYSCTLS: [&str; 11] = [
    "kernel.shm_rmid_forced",
    "net.core.somaxconn",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_syncookies",
];
/// The sysctls below `kernel` that belong to an IPC namespace. Source: ipc_namespaces(7).
const IPC_SYSCTLS: [&str; 8] = [
    "msgmax",
    "msgmnb",
    "msgmni",
    "sem",
    "shmall",
    "shmmax",
    "shmmni",
    "shm_rmid_forced",
];

/// One setting, as it is stored. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// Replaces the image's `WORKDIR`.
    WorkingDir(Arc<str>),
    /// A name for `/etc/hosts`, and its IP address or [`HOST_GATEWAY`].
    ExtraHost(Arc<str>, Arc<str>),
    /// The root file system is read-only.
    ReadOnly,
    /// Replaces SIGTERM and the image's `STOPSIGNAL`.
    StopSignal(u8),
    /// A kernel parameter.
    Sysctl(Sysctl),
    /// Changes to the default capabilities, which depend on the agent and the user.
    Capabilities(CapabilityChange),
    /// A device of the host.
    Device(Device),
    /// The permissions of a secret file, a template or a tmpfs.
    Access(Access),
    /// A file that is part of the definition.
    File(InlineFile),
    /// The task gets no `HOST` and `PORT` variables, which would override the defaults of its image.
    ImageEnvironment,
    /// The task is authorized as root, and runs as this user of its image. An empty name is the image's `USER`.
    ImageUser(Arc<str>),
    /// The container starts, restarts and is named as under Docker.
    DockerRules,
    /// The container has Docker's capabilities, seccomp filter, masked paths and device rules.
    Confined,
    /// The agent refuses to start the container as root.
    NonRoot,
    /// The container runs with `no_new_privs`.
    NoNewPrivileges,
    /// PID 1 forwards signals and reaps orphans.
    Init,
    /// A supplementary group: a name in the image, or a number.
    Group(Arc<str>),
    /// The most processes and threads.
    PidsLimit(u32),
    /// The container is in the agent's PID namespace.
    HostPid,
    /// The container is in the PID namespace of its pod's main container.
    PodPid,
    /// The IP address of a name server.
    NameServer(Arc<str>),
    /// A search domain.
    DnsSearch(Arc<str>),
    /// An option of `resolv.conf`.
    DnsOption(Arc<str>),
    /// A command that runs in the container after it has started.
    PostStart(Hook),
    /// The variant of the image, as `OS/ARCHITECTURE[/VARIANT]`.
    Platform(Arc<str>),
    /// Some of its named volumes must not be shared with a second instance.
    AnonymousVolumes,
    /// The agent keeps the writable layer after the task has ended.
    KeptLayer(Box<KeptLayer>),
    /// The scheduler's variables, which templates and masters read but the container does not get.
    HiddenVariables(Vec<Arc<str>>),
    /// For the task itself, the names of its service resolve to its own address first.
    OwnNames,
    /// A read-only mount of files that agents store.
    Bundle(BundleMount),
    /// The user and group ids of the inline files at or below a path of the sandbox. The last match applies.
    FileOwner(Arc<str>, (u32, u32)),
    /// The tmpfs at this path runs no programs.
    NoExec(Arc<str>),
    /// An NFS volume. [`crate::nfs::mounts`] lists them.
    Nfs(crate::nfs::NfsMount),
    /// The named volume at the first path shows only the file or the directory at the second one, which is relative.
    Subpath(Arc<str>, Arc<str>),
    /// The first contents of a named volume. [`crate::seed::seeds`] lists them.
    Seed(crate::seed::Seed),
}

impl Setting {
    /// The lowest level at which masters and agents can decode it.
    pub fn required_level(&self) -> FormatLevel {
        match self {
            Setting::WorkingDir(_)
            | Setting::ExtraHost(..)
            | Setting::ReadOnly
            | Setting::StopSignal(_)
            | Setting::Sysctl(_)
            | Setting::Capabilities(_)
            | Setting::Device(_)
            | Setting::Access(_)
            | Setting::File(_)
            | Setting::ImageEnvironment
            | Setting::ImageUser(_) => Feature::Containers.level(),
            Setting::DockerRules
            | Setting::AnonymousVolumes
            | Setting::Confined
            | Setting::NonRoot
            | Setting::NoNewPrivileges
            | Setting::Init
            | Setting::Group(_)
            | Setting::PidsLimit(_)
            | Setting::HostPid
            | Setting::PodPid
            | Setting::FileOwner(..)
            | Setting::NameServer(_)
            | Setting::DnsSearch(_)
            | Setting::DnsOption(_)
            | Setting::OwnNames
            | Setting::NoExec(_)
            | Setting::HiddenVariables(_)
            | Setting::PostStart(_)
            | Setting::KeptLayer(_)
            | Setting::Platform(_) => Feature::DockerRules.level(),
            Setting::Bundle(_) => Feature::Bundles.level(),
            Setting::Nfs(_) => Feature::Nfs.level(),
            Setting::Subpath(..) | Setting::Seed(_) => Feature::SeededVolumes.level(),
        }
    }
}

/// A command that runs in a container, with the settings in which it differs from that container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub command: Command,
    /// A user of the image. Only a task that is authorized as root has one.
    pub user: Option<Arc<str>>,
    pub working_dir: Option<Arc<str>>,
    /// More variables.
    pub environment: Vec<(Arc<str>, Arc<str>)>,
}

/// A file that the agent writes before the task starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineFile {
    /// Its path in the sandbox.
    pub path: Arc<str>,
    pub bytes: bytes::Bytes,
    /// Its permission bits.
    pub mode: u32,
}

/// A kernel parameter of one of the task's namespaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sysctl {
    /// Its name, with dots.
    pub name: Arc<str>,
    /// What is written to its file.
    pub value: Arc<str>,
}

/// A kind of namespace that has sysctls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Namespace {
    Network,
    Ipc,
}

impl Sysctl {
    /// Its namespace. `None` if the name is malformed, or if it applies to the whole host.
    pub fn namespace(&self) -> Option<Namespace> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
        let parts: Vec<&str> = self.name.split('.').collect();
        match parts[..] {
            _ if parts
                .iter()
                .any(|it| it.is_empty() || !it.chars().all(is_plain)) =>
            {
                None
            }
            ["net", _, ..] => Some(Namespace::Network),
            ["fs", "mqueue", _] => Some(Namespace::Ipc),
            ["kernel", name] if IPC_SYSCTLS.contains(&name) => Some(Namespace::Ipc),
            _ => None,
        }
    }

    /// Whether any task may set it.
    pub fn is_safe(&self) -> bool {
        SAFE_SYSCTLS.contains(&&*self.name)
    }
}

/// Changes to a set of capabilities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapabilityChange {
    /// Removed first.
    pub drop: CapabilitySet,
    /// Added afterwards.
    pub add: CapabilitySet,
}

/// A device of the host, or a directory of devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Its path on the host.
    pub host: Arc<str>,
    /// Its path in the container, below `/dev`.
    pub path: Arc<str>,
    /// Whether the task can only read it.
    pub read_only: bool,
}

/// The permissions of a file or directory that the agent creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// Where the task sees it.
    pub path: Arc<str>,
    /// Its permission bits.
    pub mode: Option<u32>,
    /// `USER[:GROUP]`. The default is the task's user.
    pub owner: Option<Arc<str>>,
}

/// The settings of one task, by kind.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settings<'a> {
    /// See [`Setting::WorkingDir`].
    pub working_dir: Option<&'a str>,
    /// See [`Setting::ExtraHost`].
    pub extra_hosts: Vec<(&'a str, &'a str)>,
    /// See [`Setting::ReadOnly`].
    pub read_only: bool,
    /// See [`Setting::StopSignal`].
    pub stop_signal: Option<u8>,
    /// See [`Setting::Sysctl`].
    pub sysctls: Vec<&'a Sysctl>,
    /// See [`Setting::Capabilities`].
    pub capabilities: Option<CapabilityChange>,
    /// See [`Setting::Device`].
    pub devices: Vec<&'a Device>,
    /// See [`Setting::Access`].
    pub access: Vec<&'a Access>,
    /// See [`Setting::File`].
    pub files: Vec<&'a InlineFile>,
    /// See [`Setting::FileOwner`].
    pub file_owners: Vec<(&'a str, (u32, u32))>,
    /// See [`Setting::Subpath`].
    pub subpaths: Vec<(&'a str, &'a str)>,
    /// See [`Setting::Bundle`].
    pub bundles: Vec<&'a BundleMount>,
    /// See [`Setting::ImageEnvironment`].
    pub image_environment: bool,
    /// See [`Setting::ImageUser`].
    pub image_user: Option<&'a str>,
    /// See [`Setting::DockerRules`].
    pub docker_rules: bool,
    /// See [`Setting::AnonymousVolumes`].
    pub anonymous_volumes: bool,
    /// See [`Setting::Confined`].
    pub confined: bool,
    /// See [`Setting::NonRoot`].
    pub non_root: bool,
    /// See [`Setting::NoNewPrivileges`].
    pub no_new_privileges: bool,
    /// See [`Setting::Init`].
    pub init: bool,
    /// See [`Setting::Group`].
    pub groups: Vec<&'a str>,
    /// See [`Setting::PidsLimit`].
    pub pids_limit: Option<u32>,
    /// See [`Setting::HostPid`].
    pub host_pid: bool,
    /// See [`Setting::PodPid`].
    pub pod_pid: bool,
    /// See [`Setting::NameServer`].
    pub name_servers: Vec<&'a str>,
    /// See [`Setting::DnsSearch`].
    pub dns_search: Vec<&'a str>,
    /// See [`Setting::DnsOption`].
    pub dns_options: Vec<&'a str>,
    /// See [`Setting::HiddenVariables`].
    pub hidden_variables: &'a [Arc<str>],
    /// See [`Setting::NoExec`].
    pub no_exec: Vec<&'a str>,
    /// See [`Setting::OwnNames`].
    pub own_names: bool,
    /// See [`Setting::PostStart`].
    pub post_start: Vec<&'a Hook>,
    /// See [`Setting::KeptLayer`].
    pub kept_layer: Option<&'a KeptLayer>,
    /// See [`Setting::Platform`].
    pub platform: Option<&'a str>,
    /// Whether its `ulimits` let it take CPU time from the host's processes. The rlimits of a Mesos task do not count.
    pub raises_priority: bool,
}

impl<'a> Settings<'a> {
    /// Collects them from the demands of a task.
    pub fn among(demands: &'a [Demand]) -> Settings<'a> {
        let is_priority = |it: &ProcessLimit| {
            matches!(it.of, Limited::Nice | Limited::RealtimePriority) && it.hard != Some(0)
        };
        let raises = |it: &Demand| matches!(it, Demand::Limits(all) if all.iter().any(is_priority));
        let mut found = Settings::default();
        for demand in demands {
            if let Demand::Container(all) = demand {
                found.raises_priority = demands.iter().any(raises);
                all.iter().for_each(|setting| found.add(setting));
            }
        }
        found
    }

    /// The part of the named volume at this path that the task sees, unless it sees all.
    pub fn subpath(&self, at: &str) -> Option<&'a str> {
        self.subpaths.iter().find(|it| it.0 == at).map(|it| it.1)
    }

    fn add(&mut self, setting: &'a Setting) {
        match setting {
            Setting::WorkingDir(path) => self.working_dir = Some(path),
            Setting::ExtraHost(name, address) => self.extra_hosts.push((name, address)),
            Setting::ReadOnly => self.read_only = true,
            Setting::StopSignal(number) => self.stop_signal = Some(*number),
            Setting::Sysctl(sysctl) => self.sysctls.push(sysctl),
            Setting::Capabilities(change) => self.capabilities = Some(*change),
            Setting::Device(device) => self.devices.push(device),
            Setting::Access(access) => self.access.push(access),
            Setting::File(file) => self.files.push(file),
            Setting::FileOwner(path, ids) => self.file_owners.push((path, *ids)),
            Setting::Bundle(it) => self.bundles.push(it),
            Setting::ImageEnvironment => self.image_environment = true,
            Setting::ImageUser(name) => self.image_user = Some(name),
            Setting::DockerRules => self.docker_rules = true,
            Setting::AnonymousVolumes => self.anonymous_volumes = true,
            Setting::Confined => self.confined = true,
            Setting::NonRoot => self.non_root = true,
            Setting::NoNewPrivileges => self.no_new_privileges = true,
            Setting::Init => self.init = true,
            Setting::Group(it) => self.groups.push(it),
            Setting::PidsLimit(it) => self.pids_limit = Some(*it),
            Setting::HostPid => self.host_pid = true,
            Setting::PodPid => self.pod_pid = true,
            Setting::NameServer(it) => self.name_servers.push(it),
            Setting::DnsSearch(it) => self.dns_search.push(it),
            Setting::DnsOption(it) => self.dns_options.push(it),
            Setting::HiddenVariables(it) => self.hidden_variables = it,
            Setting::NoExec(path) => self.no_exec.push(path),
            Setting::Nfs(_) | Setting::Seed(_) => {}
            Setting::Subpath(at, path) => self.subpaths.push((at, path)),
            Setting::OwnNames => self.own_names = true,
            Setting::PostStart(it) => self.post_start.push(it),
            Setting::KeptLayer(it) => self.kept_layer = Some(it),
            Setting::Platform(it) => self.platform = Some(it),
        }
    }
}

impl TaskSpec {
    pub fn settings(&self) -> Settings<'_> {
        Settings::among(&self.demands)
    }

    /// Whether it is a privileged container.
    pub fn is_privileged(&self) -> bool {
        self.image().is_some_and(|it| it.daemon.is_privileged)
    }
}
