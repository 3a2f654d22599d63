//! The messages between a master, a node and a guard.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Identifies one fault on one node. It is random, and it is all that a guard needs to report to a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key(pub u64, pub u64);

impl Key {
    /// A new key.
    pub fn random() -> Key {
        let bits = shoal_host::entropy::bits();
        Key((bits >> 64) as u64, bits as u64)
    }
}

/// Only the first half, so that the names of files and tables do not reveal the key.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// One node's part of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The fault's name.
    pub fault: String,
    /// Its key on this node.
    pub key: Key,
    /// The revision of the ledger's records that contains the fault.
    pub revision: u64,
    /// Its time limit.
    pub duration: Duration,
    /// What it does.
    pub effect: Effect,
    /// The tasks of an effect on tasks.
    pub tasks: Vec<TaskName>,
    /// The host and the API port of each master.
    pub masters: Vec<(String, u16)>,
}

/// A task, as the ledger names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskName {
    /// The framework id.
    pub framework: String,
    /// The task id.
    pub task: String,
}

/// What a fault does on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// SIGKILL to the tasks.
    KillTasks,
    /// SIGSTOP to the tasks.
    PauseTasks,
    /// This many busy threads in each task.
    Cpu(u32),
    /// This many bytes of memory in each task.
    Memory(u64),
    /// A file of this many bytes in each sandbox.
    Disk(u64),
    /// SIGKILL to the node.
    KillNode,
    /// SIGSTOP to the node.
    PauseNode,
    /// SIGSTOP to the node, and SIGKILL to all its tasks.
    Outage,
    /// Drops this percentage of packets.
    Drop(Network, u32),
    /// Delays outgoing packets.
    Delay(Network, Duration),
}

impl Effect {
    /// Whether it can keep the node from answering. Such an effect starts after [`crate::limits::START_DELAY`].
    pub fn disrupts_node(&self) -> bool {
        match self {
            Effect::KillTasks
            | Effect::PauseTasks
            | Effect::Cpu(_)
            | Effect::Memory(_)
            | Effect::Disk(_) => false,
            Effect::KillNode
            | Effect::PauseNode
            | Effect::Outage
            | Effect::Drop(..)
            | Effect::Delay(..) => true,
        }
    }
}

/// The traffic of a network fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// The host names or addresses of the other side.
    pub peers: Vec<String>,
    /// Whether all masters are among the peers. A node in a site may dial them at other addresses.
    pub has_all_masters: bool,
    /// The gossip and peer ports of the cluster.
    pub ports: Vec<u16>,
    /// Which packets are affected.
    pub direction: Direction,
}

/// The direction of packets, seen from the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// Received and sent.
    Both,
    /// Received.
    In,
    /// Sent.
    Out,
}

/// What a guard sends to each master. The response is 410 if the fault must end, and 204 otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardReport {
    /// The fault.
    pub key: Key,
    /// See [`Order::revision`].
    pub revision: u64,
    /// Whether the fault has ended.
    pub has_ended: bool,
    /// Why it could not be applied.
    pub error: Option<String>,
}
