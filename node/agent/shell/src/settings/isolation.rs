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

/// How the tasks of an agent are held.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// By what; by all that the machine allows without it.
    pub isolators: Option<Vec<Isolator>>,
    /// Which rights of root they have, and may have.
    pub capabilities: Capabilities,
    /// Whether all of them run as the agent's user.
    pub ignores_users: bool,
    /// The user of those that name none.
    pub default_user: Option<UserName>,
    /// Which users of the host can read their sandboxes and volumes.
    pub sandbox_access: SandboxAccess,
    /// How large their core dumps are at most; what the agent itself may without it.
    pub core_bytes: Option<u64>,
    /// What of the machine they may have as volumes.
    pub host_paths: Vec<HostPath>,
    /// Their other access to the host.
    pub host_access: HostAccess,
    /// The GPUs that they may have for themselves.
    pub gpus: Vec<Gpu>,
    /// Where the secrets are that they have by name.
    pub secrets: Option<PathBuf>,
    /// The directory of their seccomp profiles.
    pub seccomp_profiles: Option<PathBuf>,
    /// Which networks of their own they may have.
    pub networks: Networking,
    /// Where they have images from, if they may have any.
    pub images: Option<Sources>,
    /// Who runs containers of the type DOCKER; the agent itself without it.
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

/// One means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolator {
    /// None: tasks are plain processes, whose use is measured only.
    Posix,
    /// Each gets processors by its share of them.
    Cpu,
    /// Each gets no more than its share, also while others are idle.
    Quota,
    /// Each ends that uses more memory than it has.
    Memory,
    /// None has more processes and threads than this.
    Pids(u32),
    /// Each runs on as many processors as it may use, always the same.
    Processors,
    /// What each reads from disks and writes to them is counted.
    Disks,
    /// Each gets disks by its share of processors.
    DiskWeights,
    /// None gets more rights than it began with.
    Privileges,
    /// Each sees only its own processes, shared memory and `/tmp`.
    Namespaces,
    /// Each has the rights of root that it is given, whoever its user is.
    Capabilities,
    /// Each makes only the system calls that ordinary programs need.
    Seccomp,
    /// Each writes only to its own places, whatever its user may.
    Landlock,
    /// The users of each are those of the machine from this number on: root is nobody there.
    Users(u32),
    /// None has a network but its own loopback.
    NoNetwork,
    /// Each fails that listens on a port of the agent's which it does not have.
    Ports,
    /// Each that has an image sees its files, and none of the machine.
    Images,
}

impl Isolator {
    /// What an agent uses that is told nothing, as far as its machine allows it.
    pub const STANDARD: [Isolator; 5] = [
        Isolator::Cpu,
        Isolator::Memory,
        Isolator::Pids(limits::TASK_PIDS),
        Isolator::Privileges,
        Isolator::Images,
    ];

    /// Its word.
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

    /// Whether a task can ask for it where its agent does not do it for all.
    pub fn is_for_one(self) -> bool {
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

    /// Reads one.
    ///
    /// # Errors
    /// What is wrong with it.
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
            // Mesos has two, and needs both.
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
        match self {
            Isolator::Pids(number) | Isolator::Users(number) => {
                write!(f, "{}={number}", self.as_str())
            }
            Isolator::Posix
            | Isolator::Cpu
            | Isolator::Quota
            | Isolator::Memory
            | Isolator::Processors
            | Isolator::Disks
            | Isolator::DiskWeights
            | Isolator::Privileges
            | Isolator::Namespaces
            | Isolator::Capabilities
            | Isolator::Seccomp
            | Isolator::Landlock
            | Isolator::NoNetwork
            | Isolator::Ports
            | Isolator::Images => f.write_str(self.as_str()),
        }
    }
}

/// A path of the machine that tasks may have as a volume, with all that is below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPath {
    /// Absolute.
    pub path: PathBuf,
    /// Whether they may only read it.
    pub read_only: bool,
}
