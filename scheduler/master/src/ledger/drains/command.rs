//! The commands of the drains module, and their protobuf encoding.

use std::time::Duration;

use bytes::Bytes;
use prost::{Message, Oneof};
use shoal_api::{AgentId, InstanceId, Instant};
use shoal_builtin::services::Move;

/// A command to the drains module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrainCommand {
    /// Starts a migrating drain, or replaces the options of one.
    Start(AgentId, DrainOptions),
    /// Marks the instances that reached a draining agent after the drain began.
    Refresh(AgentId),
    /// Stops the remaining tasks. It has no effect if the drain waits for volumes, if `safe` is set and a service would
    /// fall below its minimum, or if a replacement is placed and the deadline has not passed.
    Finish {
        /// The draining agent.
        agent: AgentId,
        /// The deadline that the leader saw. A drain that was restarted since then has another one.
        deadline: Instant,
        /// Why each remaining instance did not migrate.
        reasons: Vec<(InstanceId, String)>,
    },
    /// Migrates instances to the given agents.
    Rebalance(Vec<Move>),
    /// Gives up moves of a rebalance, each with the reason. The instances keep running.
    Abandon(Vec<(InstanceId, String)>),
}

/// The options of a migrating drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainOptions {
    /// How long instances may take to migrate, in ledger time.
    pub deadline: Duration,
    /// Never take a service below its minimum, even after the deadline.
    pub safe: bool,
    /// Mark the agent gone once it is empty.
    pub mark_gone: bool,
    /// Move volumes to other agents.
    pub move_volumes: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Start(StartBody),
    #[prost(string, tag = "2")]
    Refresh(String),
    #[prost(message, tag = "3")]
    Finish(FinishBody),
    #[prost(message, tag = "4")]
    Rebalance(Entries),
    #[prost(message, tag = "5")]
    Abandon(Entries),
}

#[derive(Clone, PartialEq, Message)]
struct StartBody {
    #[prost(string, tag = "1")]
    agent: String,
    #[prost(uint64, tag = "2")]
    deadline_nanos: u64,
    #[prost(bool, tag = "3")]
    safe: bool,
    #[prost(bool, tag = "4")]
    mark_gone: bool,
    #[prost(bool, tag = "5")]
    move_volumes: bool,
}

#[derive(Clone, PartialEq, Message)]
struct FinishBody {
    #[prost(string, tag = "1")]
    agent: String,
    #[prost(uint64, tag = "2")]
    deadline_nanos: u64,
    #[prost(message, required, tag = "3")]
    reasons: Entries,
}

#[derive(Clone, PartialEq, Message)]
struct Entries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<InstanceEntry>,
}

/// An instance with a reason or with the id of its target agent.
#[derive(Clone, PartialEq, Message)]
struct InstanceEntry {
    #[prost(uint64, tag = "1")]
    service: u64,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(string, tag = "3")]
    value: String,
}

impl Entries {
    fn new(pairs: impl IntoIterator<Item = (InstanceId, String)>) -> Entries {
        let entries = pairs.into_iter().map(|(id, value)| InstanceEntry {
            service: id.service,
            number: id.number,
            value,
        });
        Entries {
            entries: entries.collect(),
        }
    }

    fn pairs(self) -> impl Iterator<Item = (InstanceId, String)> {
        self.entries.into_iter().map(|entry| {
            let (service, number) = (entry.service, entry.number);
            (InstanceId { service, number }, entry.value)
        })
    }
}

impl DrainCommand {
    pub(crate) fn encode(self) -> Bytes {
        let kind = match self {
            DrainCommand::Start(agent, options) => Kind::Start(StartBody {
                agent: agent.to_string(),
                deadline_nanos: u64::try_from(options.deadline.as_nanos()).unwrap_or(u64::MAX),
                safe: options.safe,
                mark_gone: options.mark_gone,
                move_volumes: options.move_volumes,
            }),
            DrainCommand::Refresh(agent) => Kind::Refresh(agent.to_string()),
            DrainCommand::Finish {
                agent,
                deadline,
                reasons,
            } => Kind::Finish(FinishBody {
                agent: agent.to_string(),
                deadline_nanos: deadline.as_nanos(),
                reasons: Entries::new(reasons),
            }),
            DrainCommand::Rebalance(moves) => Kind::Rebalance(Entries::new(
                moves.iter().map(|one| (one.instance, one.to.to_string())),
            )),
            DrainCommand::Abandon(reasons) => Kind::Abandon(Entries::new(reasons)),
        };
        Envelope { kind: Some(kind) }.encode_to_vec().into()
    }

    pub(crate) fn decode(body: &[u8]) -> Option<DrainCommand> {
        Some(match Envelope::decode(body).ok()?.kind? {
            Kind::Start(start) => {
                let options = DrainOptions {
                    deadline: Duration::from_nanos(start.deadline_nanos),
                    safe: start.safe,
                    mark_gone: start.mark_gone,
                    move_volumes: start.move_volumes,
                };
                DrainCommand::Start(start.agent.parse().ok()?, options)
            }
            Kind::Refresh(agent) => DrainCommand::Refresh(agent.parse().ok()?),
            Kind::Finish(finish) => DrainCommand::Finish {
                agent: finish.agent.parse().ok()?,
                deadline: Instant::from_nanos(finish.deadline_nanos),
                reasons: finish.reasons.pairs().collect(),
            },
            Kind::Rebalance(moves) => {
                let moves = moves.pairs().map(|(instance, to)| {
                    let to = to.parse().ok()?;
                    Some(Move { instance, to })
                });
                DrainCommand::Rebalance(moves.collect::<Option<_>>()?)
            }
            Kind::Abandon(reasons) => DrainCommand::Abandon(reasons.pairs().collect()),
        })
    }
}
