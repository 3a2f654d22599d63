//! What a task asks for of how its agent holds it.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::resource::Amount;
use crate::task::TaskSpec;

/// How much a task may use at most, where that is other than what it is given: never less than that. Source: Mesos,
/// `TaskInfo.limits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// Of `cpus`.
    pub cpus: Option<Ceiling>,
    /// Of `mem`.
    pub mem: Option<Ceiling>,
}

/// The most of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ceiling {
    /// So much.
    Amount(Amount),
    /// Whatever the machine has.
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
    /// Of what runs tasks together: each counts with its limit, or with what it is given if it has none. No limit
    /// if no task has one. Source: Mesos.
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

/// Which rights of root a task has, whoever its user is. Source: Mesos, `LinuxInfo`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// What it has from the first.
    pub effective: Option<CapabilitySet>,
    /// What a program may give it at most.
    pub bounding: Option<CapabilitySet>,
}

/// Rights of root, each the bit of its number in the kernel. Source: capabilities(7).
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

    /// The one with this name.
    pub fn named(name: &str) -> Option<CapabilitySet> {
        let number = CapabilitySet::NAMES.iter().position(|one| *one == name);
        number.and_then(CapabilitySet::numbered)
    }

    /// The one with this number.
    pub fn numbered(number: usize) -> Option<CapabilitySet> {
        (number < CapabilitySet::NAMES.len()).then(|| CapabilitySet(1 << number))
    }

    /// The names of all of them.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let all = CapabilitySet::NAMES.iter().enumerate();
        all.filter(move |(number, _)| self.0 >> number & 1 == 1)
            .map(|(_, name)| *name)
    }

    /// Whether the other one has all that this one has.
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

/// What a task says of the system calls that it makes. Source: Mesos, `SeccompInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SystemCalls {
    /// Those that ordinary programs need are enough.
    Ordinary,
    /// It needs all of them.
    All,
}

/// Something that a task finds at a path of its own, and others do not. Source: Mesos, `Volume`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mounted {
    /// In its sandbox, if this is relative; else something of the machine that is covered by it.
    pub at: Arc<str>,
    /// Whether the task cannot change it.
    pub read_only: bool,
    /// What it is.
    pub what: Mount,
}

/// What a task finds there.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// What is at this path of the machine, if its operator lets tasks have that.
    Host(Arc<str>),
    /// A folder of its sandbox, which is made if it is missing.
    Sandbox(Arc<str>),
    /// An empty folder in memory, for at most so many bytes; for the task's `mem` without a number.
    Memory(Option<u64>),
    /// A file in memory that has this, and that only the task's user reads.
    Secret(Bytes),
}

/// Whoever logs a task does not log its secrets.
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
