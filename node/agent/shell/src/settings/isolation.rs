//! The isolators that confine tasks, named as in Mesos' `--isolation` where possible.

use std::fmt;
use std::path::PathBuf;

use shoal_api::isolation::Capabilities;
use shoal_images::Sources;
use shoal_keeper::limits::USERS;

use super::docker::Daemon;
use super::gpus::Gpu;
use super::network::Networking;
use crate::limits;

/// The parent of the cgroups of all tasks. It gives them one weight against the rest of the machine.
pub const CGROUP_PARENT: &str = "shoal";

/// The isolation settings of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IsolationSettings {
    /// `None` selects the defaults that the host supports.
    pub isolators: Option<Vec<Listed>>,
    /// The default and the maximum capabilities of tasks.
    pub capabilities: Capabilities,
    /// Whether all tasks run as the agent's user.
    pub ignores_users: bool,
    /// The user of tasks that name none.
    pub default_user: Option<UserName>,
    /// Which users of the host can read their sandboxes and volumes.
    pub sandbox_access: SandboxAccess,
    /// The maximum size of a core dump. `None` inherits the agent's limit.
    pub core_bytes: Option<u64>,
    /// The host paths that tasks may mount.
    pub host_paths: Vec<HostPath>,
    /// Their other access to the host.
    pub host_access: HostAccess,
    /// The GPUs that can be assigned.
    pub gpus: Vec<Gpu>,
    /// `secrets_dir`.
    pub secrets: Option<PathBuf>,
    /// The directory of their seccomp profiles.
    pub seccomp_profiles: Option<PathBuf>,
    /// The container networks that tasks may join.
    pub networks: Networking,
    /// `None` disables images.
    pub images: Option<Sources>,
    /// Runs containers of type DOCKER. With `None`, the agent does.
    pub daemon: Option<Daemon>,
}

/// The access to the host that an agent allows its tasks to request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAccess {
    /// `allow_privileged`.
    pub privileged: bool,
    /// `allowed_devices`.
    pub devices: Vec<HostPath>,
    /// `allowed_sysctls`.
    pub sysctls: Vec<SysctlPattern>,
}

/// The name of a sysctl, or a prefix followed by `*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysctlPattern(pub String);

/// `USER[:GROUP]`, each a name or a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserName(pub String);

/// Which users of the host can read a task's sandbox, logs and persistent volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SandboxAccess {
    /// The task's user and root.
    #[default]
    Owner,
    /// Every user.
    Everyone,
}

/// One isolation mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolator {
    /// No isolation. Usage is only measured.
    Posix,
    /// CPU shares in proportion to `cpus`.
    Cpu,
    /// A CFS quota, which applies even if CPUs are idle.
    Quota,
    /// A memory limit, enforced by the OOM killer.
    Memory,
    /// The maximum number of processes and threads.
    Pids(u32),
    /// Pins each task to a fixed set of CPUs.
    Processors,
    /// Block I/O accounting.
    Disks,
    /// Block I/O weights in proportion to `cpus`.
    DiskWeights,
    /// Sets `no_new_privs`.
    Privileges,
    /// Private processes, shared memory and `/tmp`.
    Namespaces,
    /// Sets the task's capabilities, independently of its user.
    Capabilities,
    /// Allows only the system calls that ordinary programs need.
    Seccomp,
    /// Restricts writes to the task's own paths, regardless of its user.
    Landlock,
    /// A user namespace that maps to host ids from this one on, so root is unprivileged on the host.
    Users(u32),
    /// A network namespace with only loopback.
    NoNetwork,
    /// Fails a task that listens on an offered port that is not allocated to it.
    Ports,
    /// Runs a task with an image in that image's root file system.
    Images,
}

impl Isolator {
    /// The defaults. Those that the host does not support are skipped.
    pub const STANDARD: [Isolator; 5] = [
        Isolator::Cpu,
        Isolator::Memory,
        Isolator::Pids(limits::TASK_PIDS),
        Isolator::Privileges,
        Isolator::Images,
    ];

    /// The name in `isolation`.
    pub fn as_str(self) -> &'static str {
        match self {
            Isolator::Posix => "posix",
            Isolator::Cpu => "cgroups/cpu",
            Isolator::Quota => "cgroups/cfs",
            Isolator::Memory => "cgroups/mem",
            Isolator::Pids(_) => "cgroups/pids",
            Isolator::Processors => "cgroups/cpuset",
            Isolator::Disks => "cgroups/blkio",
            Isolator::DiskWeights => "cgroups/blkio/weight",
            Isolator::Privileges => "linux/nnp",
            Isolator::Namespaces => "namespaces",
            Isolator::Capabilities => "linux/capabilities",
            Isolator::Seccomp => "linux/seccomp",
            Isolator::Landlock => "linux/landlock",
            Isolator::Users(_) => "namespaces/user",
            Isolator::NoNetwork => "network/none",
            Isolator::Ports => "network/ports",
            Isolator::Images => "filesystem/linux",
        }
    }

    /// Whether a task can request it individually.
    pub fn is_per_task(self) -> bool {
        match self {
            Isolator::Privileges
            | Isolator::Namespaces
            | Isolator::Seccomp
            | Isolator::Landlock
            | Isolator::Users(_)
            | Isolator::NoNetwork => true,
            Isolator::Posix
            | Isolator::Cpu
            | Isolator::Quota
            | Isolator::Memory
            | Isolator::Pids(_)
            | Isolator::Processors
            | Isolator::Disks
            | Isolator::DiskWeights
            | Isolator::Capabilities
            | Isolator::Ports
            | Isolator::Images => false,
        }
    }

    /// Parses `NAME` or `NAME=NUMBER`.
    ///
    /// # Errors
    /// The name is unknown, or the number is invalid.
    pub fn parse(text: &str) -> Result<Isolator, String> {
        let (word, number) = match text.split_once('=') {
            Some((word, number)) => (word, Some(number)),
            None => (text, None),
        };
        let found = match word {
            "posix" | "posix/cpu" | "posix/mem" => Isolator::Posix,
            "cgroups/cpu" => Isolator::Cpu,
            "cgroups/cfs" => Isolator::Quota,
            "cgroups/mem" => Isolator::Memory,
            "cgroups/pids" => Isolator::Pids(limits::TASK_PIDS),
            "cgroups/cpuset" => Isolator::Processors,
            "cgroups/blkio" => Isolator::Disks,
            "cgroups/blkio/weight" => Isolator::DiskWeights,
            "linux/nnp" => Isolator::Privileges,
            "namespaces" => Isolator::Namespaces,
            "linux/capabilities" => Isolator::Capabilities,
            "linux/seccomp" => Isolator::Seccomp,
            "linux/landlock" => Isolator::Landlock,
            "namespaces/user" => Isolator::Users(limits::TASK_USERS),
            "network/none" => Isolator::NoNetwork,
            "network/ports" => Isolator::Ports,
            // Mesos needs both isolators to run images.
            "filesystem/linux" | "docker/runtime" => Isolator::Images,
            _ => {
                return Err(format!("'{text}' is not a known isolator"));
            }
        };
        match (found, number) {
            (found, None) => Ok(found),
            (Isolator::Pids(_), Some(number)) => match number.parse() {
                Ok(most) if most > 0 => Ok(Isolator::Pids(most)),
                Ok(_) | Err(_) => Err(format!("'{number}' is not a process count of 1 or more")),
            },
            (Isolator::Users(_), Some(number)) => match number.parse() {
                Ok(first) if (USERS..=u32::MAX - USERS).contains(&first) => {
                    Ok(Isolator::Users(first))
                }
                Ok(_) | Err(_) => Err(format!(
                    "'{number}' is not a valid first user id: it must be at least {USERS}, with \
                     that many ids above it"
                )),
            },
            (_, Some(_)) => Err(format!("'{word}' does not take a number")),
        }
    }
}

impl fmt::Display for Isolator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())?;
        if let Isolator::Pids(number) | Isolator::Users(number) = self {
            write!(f, "={number}")?;
        }
        Ok(())
    }
}

/// One entry of `isolation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The isolator that it names.
    pub isolator: Isolator,
    /// Whether it has a `+`, which keeps the defaults.
    pub is_added: bool,
}

impl Listed {
    /// Parses an isolator, with or without a leading `+`.
    ///
    /// # Errors
    /// As for [`Isolator::parse`].
    pub fn parse(text: &str) -> Result<Listed, String> {
        let added = text.strip_prefix('+');
        match Isolator::parse(added.unwrap_or(text))? {
            Isolator::Posix if added.is_some() => {
                Err("`posix` cannot be added to the default isolators".to_owned())
            }
            isolator => Ok(Listed {
                isolator,
                is_added: added.is_some(),
            }),
        }
    }
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_added { "+" } else { "" };
        write!(f, "{sign}{}", self.isolator)
    }
}

/// A host path that tasks may mount, including everything below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPath {
    /// Absolute.
    pub path: PathBuf,
    /// Whether only read-only mounts are allowed.
    pub read_only: bool,
}
