//! Encodes the ledger's notices as events on a framework's stream.
//!
//! A notice is encoded once, and its bytes are then shared. The ledger and the master that holds
//! the stream decide which notices a framework gets, and when.

mod network;
mod status;

pub use network::networks;
pub use status::{container_id, container_status, ended, has_container, state, status_at, usage};

use std::net::IpAddr;

use bytes::Bytes;
use shoal_api::call::AgentName;
use shoal_api::maintenance::InverseOffer;
use shoal_api::notice::Notice;
use shoal_api::offer::{Offer, Offered};
use shoal_api::operation::{OperationState, OperationStatus};
use shoal_api::{
    AgentId, AgentInfo, AttributeValue, Capability, ExecutorId, Exit, FrameworkId, FrameworkInfo,
    HostPort, Unavailability,
};

use crate::codec::Codec;
use crate::maintenance;
use crate::master::{self, Master};
use crate::proto::v1;
use crate::proto::v1::scheduler as wire;
use crate::proto::v1::scheduler::event::{self, Type};
use crate::proto::v1::value::Type as ValueType;
use crate::record_io;
use crate::resources::{self, Dialect};

/// The seconds between two heartbeats, as reported in SUBSCRIBED. Source: Mesos.
pub const HEARTBEAT_SECONDS: f64 = 15.0;

/// The encoding and the dialect of a framework's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Audience {
    /// The encoding.
    pub codec: Codec,
    /// Which fields of resources the framework understands.
    pub dialect: Dialect,
}

impl Audience {
    /// The settings for a framework, from its capabilities.
    pub fn new(framework: &FrameworkInfo, codec: Codec) -> Audience {
        Audience {
            codec,
            dialect: Dialect {
                allocation_info: framework.can(Capability::MultiRole),
                reservations: framework.can(Capability::ReservationRefinement),
            },
        }
    }
}

/// The context that events need besides the notice.
pub trait Surroundings {
    /// The master that writes the stream.
    fn master(&self) -> &Master;

    /// The address at which a task on that agent can be reached, if it is known.
    fn address_of(&self, agent: &AgentId) -> Option<IpAddr>;

    /// The URL scheme of the agents' APIs.
    fn scheme(&self) -> &'static str {
        "http"
    }
}

/// Encodes a notice as a length-prefixed record. `None` if the framework gets no event for it.
pub fn record(notice: &Notice, audience: Audience, around: &dyn Surroundings) -> Option<Bytes> {
    let event = event(notice, audience.dialect, around)?;
    Some(frame(&event, audience.codec))
}

/// The only record of a stream whose subscription is refused.
pub fn refusal(message: &str, codec: Codec) -> Bytes {
    frame(&error(message), codec)
}

fn frame(event: &wire::Event, codec: Codec) -> Bytes {
    record_io::frame(&codec.encode(event))
}

/// Converts a notice to an event. `None` if the framework gets no event for it.
pub fn event(notice: &Notice, dialect: Dialect, around: &dyn Surroundings) -> Option<wire::Event> {
    let scheme = around.scheme();
    Some(match notice {
        Notice::Changed(_) => return None,
        Notice::Subscribed { framework } => subscribed(framework, around.master()),
        Notice::Heartbeat => of(Type::Heartbeat),
        Notice::Offers(offers) => wire::Event {
            offers: Some(event::Offers {
                offers: offers
                    .iter()
                    .map(|it| offered(it, dialect, scheme))
                    .collect(),
            }),
            ..of(Type::Offers)
        },
        Notice::Rescind(offer) => wire::Event {
            rescind: Some(event::Rescind {
                offer_id: Some(v1::OfferId {
                    value: Some(offer.to_string()),
                }),
            }),
            ..of(Type::Rescind)
        },
        Notice::InverseOffers(offers) => wire::Event {
            inverse_offers: Some(event::InverseOffers {
                inverse_offers: offers.iter().map(|it| inverse_offer(it, scheme)).collect(),
            }),
            ..of(Type::InverseOffers)
        },
        Notice::RescindInverse(offer) => wire::Event {
            rescind_inverse_offer: Some(event::RescindInverseOffer {
                inverse_offer_id: Some(v1::OfferId {
                    value: Some(offer.to_string()),
                }),
            }),
            ..of(Type::RescindInverseOffer)
        },
        Notice::Update(status) => wire::Event {
            update: Some(event::Update {
                status: Some(status::status(status, around)),
            }),
            ..of(Type::Update)
        },
        Notice::Operation(status) => wire::Event {
            update_operation_status: Some(event::UpdateOperationStatus {
                status: Some(operation_status(status)),
            }),
            ..of(Type::UpdateOperationStatus)
        },
        Notice::Failure { agent } => failure(agent, None, None),
        Notice::ExecutorEnded {
            agent,
            executor,
            exit,
        } => failure(agent, Some(executor), Some(exit.map_or(-1, wait_status))),
        Notice::Words { agent, words } => wire::Event {
            message: Some(event::Message {
                agent_id: Some(agent_id(agent)),
                executor_id: Some(executor_id(&words.executor)),
                data: Some(words.data.to_vec()),
            }),
            ..of(Type::Message)
        },
        Notice::Error(message) => error(message),
    })
}

fn offered(made: &Offered, dialect: Dialect, scheme: &str) -> v1::Offer {
    v1::Offer {
        executor_ids: made.executors.iter().map(executor_id).collect(),
        ..offer(
            &made.offer,
            &made.agent,
            made.unavailability,
            dialect,
            scheme,
        )
    }
}

fn subscribed(framework: &FrameworkId, master: &Master) -> wire::Event {
    wire::Event {
        subscribed: Some(event::Subscribed {
            framework_id: Some(v1::FrameworkId {
                value: Some(framework.to_string()),
            }),
            heartbeat_interval_seconds: Some(HEARTBEAT_SECONDS),
            master_info: Some(master.info()),
        }),
        ..of(Type::Subscribed)
    }
}

/// The FAILURE event for a lost agent, or for a terminated executor on it.
fn failure(agent: &AgentId, executor: Option<&ExecutorId>, status: Option<i32>) -> wire::Event {
    wire::Event {
        failure: Some(event::Failure {
            agent_id: Some(agent_id(agent)),
            executor_id: executor.map(executor_id),
            status,
        }),
        ..of(Type::Failure)
    }
}

pub(crate) fn operation_status(status: &OperationStatus) -> v1::OperationStatus {
    let state = match status.state {
        OperationState::Finished => v1::OperationState::OperationFinished,
        OperationState::Error => v1::OperationState::OperationError,
        OperationState::Unreachable => v1::OperationState::OperationUnreachable,
        OperationState::Unknown => v1::OperationState::OperationUnknown,
        OperationState::GoneByOperator => v1::OperationState::OperationGoneByOperator,
    };
    v1::OperationStatus {
        operation_id: Some(v1::OperationId {
            value: Some(status.operation.to_string()),
        }),
        state: Some(state.into()),
        message: (!status.message.is_empty()).then(|| status.message.to_string()),
        uuid: status.update.map(|update| v1::Uuid {
            value: Some(update.0.to_be_bytes().to_vec()),
        }),
        agent_id: status.agent.as_ref().map(|agent| v1::AgentId {
            value: Some(match agent {
                AgentName::Id(id) => id.to_string(),
                AgentName::Foreign(text) => text.to_string(),
            }),
        }),
        ..v1::OperationStatus::default()
    }
}

fn of(kind: Type) -> wire::Event {
    wire::Event {
        r#type: Some(kind.into()),
        ..wire::Event::default()
    }
}

fn error(message: &str) -> wire::Event {
    wire::Event {
        error: Some(event::Error {
            message: Some(message.to_owned()),
        }),
        ..of(Type::Error)
    }
}

fn executor_id(executor: &ExecutorId) -> v1::ExecutorId {
    v1::ExecutorId {
        value: Some(executor.to_string()),
    }
}

/// The exit of a process as a wait(2) status.
pub(crate) fn wait_status(exit: Exit) -> i32 {
    match exit {
        Exit::Code(code) => i32::from(code) << 8,
        Exit::Signal(signal) => i32::from(signal),
    }
}

fn agent_id(agent: &AgentId) -> v1::AgentId {
    v1::AgentId {
        value: Some(agent.to_string()),
    }
}

/// An offer as a message.
pub fn offer(
    offer: &Offer,
    agent: &AgentInfo,
    unavailability: Option<Unavailability>,
    dialect: Dialect,
    scheme: &str,
) -> v1::Offer {
    let role = offer.role.as_str();
    v1::Offer {
        id: Some(v1::OfferId {
            value: Some(offer.id.to_string()),
        }),
        framework_id: Some(v1::FrameworkId {
            value: Some(offer.framework.to_string()),
        }),
        agent_id: Some(agent_id(&offer.agent)),
        hostname: Some(agent.http.host.to_string()),
        url: Some(url(scheme, &agent.http)),
        resources: resources::to_wire(&offer.resources, role, dialect),
        attributes: attributes(agent),
        domain: agent.domain().map(master::domain),
        allocation_info: dialect
            .allocation_info
            .then(|| v1::resource::AllocationInfo {
                role: Some(role.to_owned()),
            }),
        unavailability: unavailability.map(maintenance::unavailability),
        ..v1::Offer::default()
    }
}

/// An inverse offer as a message.
pub fn inverse_offer(offer: &InverseOffer, scheme: &str) -> v1::InverseOffer {
    v1::InverseOffer {
        id: Some(v1::OfferId {
            value: Some(offer.id.to_string()),
        }),
        url: Some(url(scheme, &offer.http)),
        framework_id: Some(v1::FrameworkId {
            value: Some(offer.framework.to_string()),
        }),
        agent_id: Some(agent_id(&offer.agent)),
        unavailability: Some(maintenance::unavailability(offer.unavailability)),
        resources: Vec::new(),
    }
}

/// The URL of an agent's API.
fn url(scheme: &str, http: &HostPort) -> v1::Url {
    v1::Url {
        scheme: Some(scheme.to_owned()),
        address: Some(master::address(http)),
        path: Some("/slave(1)".to_owned()),
        ..v1::Url::default()
    }
}

/// The attributes of an agent, in its own order, without its domain.
pub fn attributes(agent: &AgentInfo) -> Vec<v1::Attribute> {
    agent
        .attributes
        .iter()
        .filter_map(|attribute| {
            let mut wire = v1::Attribute {
                name: Some(attribute.name.to_string()),
                ..v1::Attribute::default()
            };
            let kind = match &attribute.value {
                AttributeValue::Scalar(amount) => {
                    wire.scalar = Some(resources::scalar(*amount));
                    ValueType::Scalar
                }
                AttributeValue::Ranges(list) => {
                    wire.ranges = Some(resources::ranges(list));
                    ValueType::Ranges
                }
                AttributeValue::Text(text) => {
                    wire.text = Some(v1::value::Text {
                        value: Some(text.to_string()),
                    });
                    ValueType::Text
                }
                AttributeValue::Domain(_) => return None,
            };
            wire.r#type = Some(kind.into());
            Some(wire)
        })
        .collect()
}
