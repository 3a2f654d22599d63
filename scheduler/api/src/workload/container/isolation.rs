//! The isolation settings of a task: resource limits, capabilities, seccomp and mounts.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::resource::Amount;
use crate::workload::task::TaskSpec;

/// Limits that let a task burst above its requests. Never below the requests. Source: Mesos, `TaskInfo.limits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    pub cpus: Option<Ceiling>,
    pub mem: Option<Ceiling>,
}

/// The limit of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ceiling {
    Amount(Amount),
    /// Bounded only by the host.
    Infinite,
}

impl Ceiling {
    fn and(self, other: Ceiling) -> Ceiling {
        match (self, other) {
            (Ceiling::Amount(one), Ceiling::Amount(other)) => {
                Ceiling::Amount(Amount(one.0.saturating_add(other.0)))
            }
            (Ceiling::Infinite, _) | (_, Ceiling::Infinite) => Ceiling::Infinite,
        }
    }
}

impl ResourceLimits {
    /// The limits of an executor: the sum of its tasks' limits, where a task without one counts with its request. Unset
    /// if no task has a limit. Source: Mesos.
    pub fn together<'a>(tasks: impl Iterator<Item = &'a TaskSpec> + Clone) -> ResourceLimits {
        ResourceLimits {
            cpus: sum(tasks.clone(), "cpus", |limits| limits.cpus),
            mem: sum(tasks, "mem", |limits| limits.mem),
        }
    }
}

fn sum<'a>(
    tasks: impl Iterator<Item = &'a TaskSpec>,
    name: &str,
    of: fn(ResourceLimits) -> Option<Ceiling>,
) -> Option<Ceiling> {
    let (mut all, mut is_set) = (Ceiling::Amount(Amount::ZERO), false);
    for task in tasks {
        let own = of(task.resource_limits());
        is_set |= own.is_some();
        all = all.and(own.unwrap_or_else(|| Ceiling::Amount(task.resources.scalar(name))));
    }
    is_set.then_some(all)
}

/// A task's Linux capabilities, independent of its user. Source: Mesos, `LinuxInfo`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// The set that it starts with.
    pub effective: Option<CapabilitySet>,
    /// The most that it can gain by executing a program.
    pub bounding: Option<CapabilitySet>,
}

/// A bit mask, indexed by the kernel's capability numbers. Source: capabilities(7).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapabilitySet(pub u64);

impl CapabilitySet {
    /// Every capability that has a name.
    pub const ALL: CapabilitySet = CapabilitySet((1 << CapabilitySet::NAMES.len()) - 1);

    /// By number, as Mesos writes them.
    const NAMES: [&'static str; 41] = [
        "CHOWN",
        "DAC_OVERRIDE",
        "DAC_READ_SEARCH",
        "FOWNER",
        "FSETID",
        "KILL",
        "SETGID",
        "SETUID",
        "SETPCAP",
        "LINUX_IMMUTABLE",
        "NET_BIND_SERVICE",
        "NET_BROADCAST",
        "NET_ADMIN",
        "NET_RAW",
        "IPC_LOCK",
        "IPC_OWNER",
        "SYS_MODULE",
        "SYS_RAWIO",
        "SYS_CHROOT",
        "SYS_PTRACE",
        "SYS_PACCT",
        "SYS_ADMIN",
        "SYS_BOOT",
        "SYS_NICE",
        "SYS_RESOURCE",
        "SYS_TIME",
        "SYS_TTY_CONFIG",
        "MKNOD",
        "LEASE",
        "AUDIT_WRITE",
        "AUDIT_CONTROL",
        "SETFCAP",
        "MAC_OVERRIDE",
        "MAC_ADMIN",
        "SYSLOG",
        "WAKE_ALARM",
        "BLOCK_SUSPEND",
        "AUDIT_READ",
        "PERFMON",
        "BPF",
        "CHECKPOINT_RESTORE",
    ];

    /// The set of one capability, named without `CAP_`.
    pub fn named(name: &str) -> Option<CapabilitySet> {
        let number = CapabilitySet::NAMES.iter().position(|one| *one == name);
        number.and_then(CapabilitySet::numbered)
    }

    /// The set of one capability, by its number in the kernel.
    pub fn numbered(number: usize) -> Option<CapabilitySet> {
        (number < CapabilitySet::NAMES.len()).then(|| CapabilitySet(1 << number))
    }

    /// The names of its members.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let all = CapabilitySet::NAMES.iter().enumerate();
        all.filter(move |(number, _)| self.0 >> number & 1 == 1)
            .map(|(_, name)| *name)
    }

    /// Whether it is a subset of `other`.
    pub fn is_within(self, other: CapabilitySet) -> bool {
        self.0 & !other.0 == 0
    }
}

impl fmt::Display for CapabilitySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.names().collect();
        match names.is_empty() {
            true => f.write_str("none"),
            false => f.write_str(&names.join(",")),
        }
    }
}

/// A task's seccomp mode. Source: Mesos, `SeccompInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SystemCalls {
    /// The agent's default filter.
    Ordinary,
    /// Unconfined.
    All,
}

/// A mount in a task's mount namespace. Source: Mesos, `Volume`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mounted {
    /// The mount point. A relative path is in the sandbox.
    pub at: Arc<str>,
    pub read_only: bool,
    pub what: Mount,
}

/// The source of a mount.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// A host path, which the agent's configuration must allow.
    Host(Arc<str>),
    /// A directory of the sandbox, created if it is missing.
    Sandbox(Arc<str>),
    /// A tmpfs of this size in bytes. The default is the task's `mem`.
    Memory(Option<u64>),
    /// An in-memory file with this content, readable only by the task's user.
    Secret(Bytes),
}

/// Redacts the content of a secret.
impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mount::Host(path) => write!(f, "Host({path:?})"),
            Mount::Sandbox(path) => write!(f, "Sandbox({path:?})"),
            Mount::Memory(bytes) => write!(f, "Memory({bytes:?})"),
            Mount::Secret(bytes) => write!(f, "Secret({} bytes)", bytes.len()),
        }
    }
}
