//! The types that all parts of Shoal share: ids, resources, workloads and protocol messages.
//!
//! This crate makes no decisions, parses no Mesos, Marathon or Chronos JSON, and uses no clock, entropy or IO.
//!
//! # Layout
//!
//! Each directory imports only from those above it, and from [`limits`] and [`text`]. Other crates use the flat paths
//! that this file exports, such as `shoal_api::check`.
//!
//! | directory | contents |
//! | --- | --- |
//! | `base` | ids, fences, clocks, format levels, the seeded RNG and injected bugs |
//! | `resource` | resources, reservations and quotas |
//! | `cluster` | members, agents, frameworks and maintenance |
//! | `workload` | tasks, containers, networks, volumes, services, jobs and sites |
//! | `protocol` | the scheduler API, offers and the agent session |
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
//! | "Ours", "Source: X" | in a comment: the value or rule is Shoal's own choice; it follows system X |

mod base;
mod cluster;
pub mod limits;
mod protocol;
pub mod resource;
pub mod text;
mod workload;

pub use base::{bug, id, level, memo, ring, rng, signal, size, time, units};
pub use cluster::{agent, framework, maintenance, member, zone};
pub use protocol::{call, constraint, matcher, notice, offer, operation, session};
pub use resource::{host_ports, quota, terms};
pub use workload::container::{image, isolation, layer, linux};
pub use workload::job::local;
pub use workload::network::private_network;
pub use workload::service::{dependencies, pod, policy, reservation, scaling, supervision};
pub use workload::site::{overrides, site_volumes};
pub use workload::task::{check, executor, lifecycle, secret, usage};
pub use workload::volume::{host_paths, named, nfs, seed, trash};
pub use workload::{container, extension, job, lane, network, run, service, site, task};

pub use agent::{AgentInfo, Attribute, AttributeValue, FaultDomain, HostPort, Room};
pub use base::feature::Feature;
pub use bug::{Bug, Bugs};
pub use framework::{Capability, FrameworkInfo};
pub use id::{
    AgentId, ClusterId, ContainerId, Epoch, ExecutorId, Fence, FrameworkId, Generation,
    Incarnation, Index, LaunchIndex, Name, NodeId, OfferId, Origin, Principal, RaftId, RequestId,
    Role, StreamId, TaskId, TaskKey, Term, UpdateId,
};
pub use image::Image;
pub use level::{FormatLevel, Protocol};
pub use maintenance::{Machine, Unavailability, Window};
pub use quota::{Amounts, Quota, Weight};
pub use resource::{Amount, Range, Resource, Resources, Value};
pub use rng::Prng;
pub use run::{RunId, RunRefusal, RunSpec, Slot, SlotState};
pub use service::{InstanceId, ServiceId, ServiceRefusal, ServiceSpec};
pub use task::demands::Demands;
pub use task::environment::Environment;
pub use task::source::Source;
pub use task::{Command, Exit, Reason, StatusUpdate, TaskSpec, TaskState};
pub use terms::{Disk, DiskKind, DiskSource, Reservation, ReservationKind, Terms, Volume};
pub use time::{Instant, Timestamp};
