//! The types that all parts of Shoal share: ids, resources, workloads and protocol messages.
//!
//! This crate makes no decisions, parses no Mesos, Marathon or Chronos JSON, and uses no clock, entropy or IO.
//!
//! # Glossary
//!
//! | word | meaning |
//! | --- | --- |
//! | node | one running `shoal` process |
//! | member | a node as the gossip sees it |
//! | master | a node that votes in the quorum, by the committed Raft configuration |
//! | agent | a node that offers resources and runs tasks |
//! | framework | a scheduler that receives offers and launches tasks |
//! | role | the unit of resource allocation, to which offers, quotas and reservations belong |
//! | weight | a role's relative fair share |
//! | quota | the guarantees and limits of a top-level role and its descendants |
//! | terms | a resource's metadata: reservations, disk, volume, and whether it is shared or revocable |
//! | offer | free resources of one agent, promised to one framework in one role |
//! | accept, decline, rescind | the framework takes an offer, gives it back; the master takes it back |
//! | machine, maintenance | the host of agents; its scheduled downtime |
//! | inverse offer | a request that a framework vacate an agent before maintenance |
//! | task | one process (or group) that an agent runs for a framework |
//! | executor | what runs a task: its agent, or a program of the framework that runs several |
//! | status update, acknowledgement | a durable report of a task's state, and the framework's receipt |
//! | reconcile | a framework asks what state its tasks are in |
//! | entry, ledger, effect | one Raft entry; the replicated state; what applying an entry changed |
//! | service, instance | a replicated long-running workload; one replica |
//! | job, run | a workload that runs to completion, on a schedule or after other jobs; one execution |
//! | pin | a task without a process, which reserves resources that its agent uses without a master |
//! | demand | an optional setting of a task |
//! | pod, container | a service whose instances are task groups; one task of such a group |
//! | deployment | the rollout of changed service definitions |
//! | lease, epoch | an agent's right to run its tasks; the number of its session |
//! | fence | (incarnation, epoch, index): an agent refuses a command with a lower one |
//! | format level | the commands, tables and apply rules that a cluster uses; one per release |

pub mod agent;
#[cfg(test)]
mod algebra;
pub mod call;
pub mod check;
pub mod constraint;
pub mod container;
mod demands;
pub mod dependencies;
pub mod dice;
mod environment;
pub mod executor;
pub mod extension;
pub mod framework;
pub mod holding;
pub mod host_ports;
pub mod id;
pub mod image;
pub mod isolation;
pub mod job;
pub mod lane;
pub mod layer;
pub mod level;
pub mod lifecycle;
pub mod limits;
pub mod linux;
mod list;
pub mod local;
pub mod maintenance;
pub mod matcher;
pub mod member;
pub mod memo;
mod mobility;
pub mod named;
pub mod network;
pub mod nfs;
pub mod notice;
pub mod offer;
pub mod operation;
pub mod overrides;
pub mod plant;
pub mod pod;
pub mod private_network;
pub mod quota;
pub mod resource;
mod resource_bytes;
mod resource_text;
pub mod ring;
pub mod run;
pub mod scaling;
pub mod secret;
pub mod service;
pub mod session;
pub mod signal;
pub mod site;
pub mod site_volumes;
pub mod size;
mod source;
pub mod standing;
pub mod supervision;
pub mod task;
pub mod terms;
pub mod text;
pub mod time;
pub mod trash;
pub mod units;
pub mod usage;
pub mod zone;

pub use agent::{AgentInfo, Attribute, AttributeValue, FaultDomain, HostPort, Room};
pub use demands::Demands;
pub use dice::Dice;
pub use environment::Environment;
pub use framework::{Capability, FrameworkInfo};
pub use id::{
    AgentId, ClusterId, ContainerId, Epoch, ExecutorId, Fence, FrameworkId, Generation,
    Incarnation, Index, LaunchIndex, Name, NodeId, OfferId, Origin, Principal, RaftId, RequestId,
    Role, StreamId, TaskId, TaskKey, Term, UpdateId,
};
pub use image::Image;
pub use level::{FormatLevel, Protocol};
pub use maintenance::{Machine, Unavailability, Window};
pub use plant::{Plant, Plants};
pub use quota::{Amounts, Quota, Weight};
pub use resource::{Amount, Range, Resource, Resources, Value};
pub use run::{RunId, RunRefusal, RunSpec, Slot, SlotState};
pub use service::{InstanceId, ServiceId, ServiceRefusal, ServiceSpec};
pub use source::Source;
pub use task::{Command, Exit, Reason, StatusUpdate, TaskSpec, TaskState};
pub use terms::{Disk, DiskKind, DiskSource, Reservation, ReservationKind, Terms, Volume};
pub use time::{Instant, Timestamp};
