//! Decodes and validates the calls of the scheduler API.
//!
//! A call passes three stages, in Mesos' order. [`receive`] decodes and validates the request.
//! [`Received::admit`] compares it with the framework's state, which the caller looks up. The
//! ledger then applies it. This module is stateless.

mod accept;
pub(crate) mod change;
mod check;
pub(crate) mod command;
mod constraints;
pub(crate) mod container;
mod framework;
mod hosted;
mod image;
mod network;
mod secret;
pub(crate) mod task;
mod validate;
pub(crate) mod volume;

pub use constraints::to_wire as constraints_to_wire;
pub use framework::{Details, check_update, details, driver_of, preserve, set_driver};

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{
    AgentName, Call, Filters, FrameworkCall, FrameworkUpdate, InverseAnswer, ReconcileTask,
};
use shoal_api::executor::Said;
use shoal_api::limits::{ID_BYTES, WORDS_BYTES};
use shoal_api::operation::ReconcileOperation;
use shoal_api::{AgentId, ExecutorId, FrameworkId, Principal, Role, StreamId, UpdateId};

use crate::codec::Codec;
use crate::limits;
use crate::negotiate;
use crate::proto::v1;
use crate::proto::v1::scheduler as wire;
use crate::proto::v1::scheduler::call::Type;
use crate::refusal::Refusal;

/// The relevant parts of an HTTP request, except its body.
#[derive(Clone, Copy, Debug, Default)]
pub struct Head<'a> {
    /// The HTTP method. Only `POST` is accepted.
    pub method: &'a str,
    /// The `Content-Type` header.
    pub content_type: Option<&'a str>,
    /// The `Accept` header.
    pub accept: Option<&'a str>,
    /// The header `Mesos-Stream-Id`.
    pub stream: Option<&'a str>,
    /// The authenticated principal.
    pub principal: Option<&'a Principal>,
}

/// A request that has passed stateless validation.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Opens a stream. The status is 200 even if the subscription then fails.
    Subscribe {
        /// The encoding of the events.
        codec: Codec,
        /// The subscribing framework, or an error for the ERROR event that closes the stream.
        framework: Result<Box<FrameworkUpdate>, Arc<str>>,
    },
    /// Any other call.
    Call(Received),
}

/// A call whose sender has not been checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Received {
    framework: Arc<str>,
    stream: Option<Arc<str>>,
    kind: Type,
    ask: Result<Ask, Refusal>,
}

/// What a call asks for.
#[derive(Clone, Debug, PartialEq)]
enum Ask {
    /// A call for the ledger.
    Call(Call),
    /// A call without effect, which still gets the normal response.
    Nothing,
}

/// The current state of the framework that a call names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The principal that owns it.
    pub principal: Option<Principal>,
    /// Its stream; absent while it is disconnected.
    pub stream: Option<StreamId>,
}

/// A call that has passed the checks of its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admitted {
    /// The response follows the commit.
    Call(FrameworkCall),
    /// The response is an immediate 202.
    Nothing,
}

/// Reads and validates a request.
///
/// # Errors
/// The first failed check, in Mesos' order: method, content type, body, call, accepted type,
/// stream.
pub fn receive(head: &Head<'_>, body: &[u8]) -> Result<Request, Refusal> {
    if head.method != "POST" {
        return Err(Refusal::Method {
            method: head.method.chars().take(limits::QUOTED_BYTES).collect(),
        });
    }
    let codec = negotiate::of_body(head.content_type)?;
    let call: wire::Call = codec.decode(body)?;
    validate::call(&call, head.principal)?;
    match call.r#type() {
        Type::Subscribe => {
            let codec = negotiate::of_answer(head.accept)?;
            if head.stream.is_some() {
                return Err(Refusal::SubscribeWithStream);
            }
            let subscribe = call.subscribe.unwrap_or_default();
            let framework = framework::subscriber(subscribe, head.principal);
            Ok(Request::Subscribe {
                codec,
                framework: framework.map(Box::new).map_err(Arc::from),
            })
        }
        other => {
            if other == Type::ReconcileOperations {
                negotiate::of_answer(head.accept)?;
            }
            let id = call.framework_id.as_ref().map_or("", |id| id.value());
            Ok(Request::Call(Received {
                framework: Arc::from(id),
                stream: head.stream.map(Arc::from),
                kind: other,
                ask: ask(call, head.principal),
            }))
        }
    }
}

impl Received {
    /// The framework that the call names, as sent.
    pub fn framework(&self) -> &str {
        &self.framework
    }

    /// The type of the call.
    pub fn kind(&self) -> Type {
        self.kind
    }

    /// The call for the ledger, if it has an effect.
    pub fn call_mut(&mut self) -> Option<&mut Call> {
        match &mut self.ask {
            Ok(Ask::Call(call)) => Some(call),
            Ok(Ask::Nothing) | Err(_) => None,
        }
    }

    /// Compares the call with its framework's state, which is `None` for an unknown id.
    ///
    /// # Errors
    /// The first of: unknown framework, wrong principal, disconnected framework, missing stream id,
    /// wrong stream id, unsupported call.
    pub fn admit(
        self,
        standing: Option<&Standing>,
        principal: Option<&Principal>,
    ) -> Result<Admitted, Refusal> {
        let framework = FrameworkId::new(&self.framework).ok();
        let (Some(standing), Some(framework)) = (standing, framework) else {
            return Err(Refusal::UnknownFramework);
        };
        if principal.is_some() && principal != standing.principal.as_ref() {
            return Err(Refusal::Principal {
                authenticated: text_of(principal),
                framework: text_of(standing.principal.as_ref()),
            });
        }
        let current = standing.stream.ok_or(Refusal::NotSubscribed)?;
        let stream = self.stream.ok_or(Refusal::NoStream)?;
        if stream.parse() != Ok(current) {
            return Err(Refusal::OtherStream {
                stream: stream.chars().take(limits::QUOTED_BYTES).collect(),
                framework: self.framework.to_string(),
            });
        }
        Ok(match self.ask? {
            Ask::Nothing => Admitted::Nothing,
            Ask::Call(call) => Admitted::Call(FrameworkCall {
                framework,
                stream: current,
                call,
            }),
        })
    }
}

fn text_of(principal: Option<&Principal>) -> String {
    principal.map_or_else(String::new, Principal::to_string)
}

fn ask(call: wire::Call, principal: Option<&Principal>) -> Result<Ask, Refusal> {
    Ok(match call.r#type() {
        Type::Teardown => Ask::Call(Call::Teardown),
        Type::Accept => {
            let framework = call.framework_id.as_ref().map_or("", |id| id.value());
            let accept = call.accept.unwrap_or_default();
            Ask::Call(accept::accept(accept, framework)?)
        }
        Type::Decline => {
            let decline = call.decline.unwrap_or_default();
            Ask::Call(Call::Decline {
                offers: decline
                    .offer_ids
                    .iter()
                    .filter_map(|id| id.value().parse().ok())
                    .collect(),
                filters: filters(decline.filters.as_ref()),
            })
        }
        Type::Revive => of_roles(&call.revive.unwrap_or_default().roles, Call::Revive),
        Type::Suppress => of_roles(&call.suppress.unwrap_or_default().roles, Call::Suppress),
        Type::Kill => Ask::Call(kill(&call.kill.unwrap_or_default())),
        Type::Acknowledge => Ask::Call(acknowledge(&call.acknowledge.unwrap_or_default())),
        Type::Reconcile => Ask::Call(reconcile(&call.reconcile.unwrap_or_default())),
        Type::AcceptInverseOffers => {
            let accept = call.accept_inverse_offers.unwrap_or_default();
            let (ids, filters) = (&accept.inverse_offer_ids, accept.filters.as_ref());
            Ask::Call(answer_inverse(ids, InverseAnswer::Accept, filters))
        }
        Type::DeclineInverseOffers => {
            let decline = call.decline_inverse_offers.unwrap_or_default();
            let (ids, filters) = (&decline.inverse_offer_ids, decline.filters.as_ref());
            Ask::Call(answer_inverse(ids, InverseAnswer::Decline, filters))
        }
        // The allocator ignores resource requests, as in Mesos.
        Type::Request => Ask::Nothing,
        Type::Message => words(call.message.unwrap_or_default())?,
        Type::Shutdown => shutdown(&call.shutdown.unwrap_or_default()),
        Type::AcknowledgeOperationStatus => {
            let acknowledge = call.acknowledge_operation_status.unwrap_or_default();
            Ask::Call(acknowledge_operation(&acknowledge))
        }
        Type::Unknown | Type::Subscribe => {
            let name = call.r#type().as_str_name();
            let why = format!("Call '{name}' is not supported");
            return Err(Refusal::NotImplemented(why));
        }
        Type::ReconcileOperations => {
            let reconcile = call.reconcile_operations.unwrap_or_default();
            Ask::Call(reconcile_operations(&reconcile))
        }
        Type::UpdateFramework => {
            let update = call.update_framework.unwrap_or_default();
            let update = framework::updated(update, principal).map_err(Refusal::Bad)?;
            Ask::Call(Call::Update(Box::new(update)))
        }
    })
}

/// Parses an agent id and an executor id. `None` if either is invalid, which makes the call a
/// no-op.
fn executor_on(
    agent: Option<&v1::AgentId>,
    executor: Option<&v1::ExecutorId>,
) -> Option<(AgentId, ExecutorId)> {
    let agent = agent?.value().parse().ok()?;
    Some((agent, ExecutorId::new(executor?.value()).ok()?))
}

fn words(message: wire::call::Message) -> Result<Ask, Refusal> {
    let data = message.data.unwrap_or_default();
    if data.len() > WORDS_BYTES {
        return Err(Refusal::Invalid(format!(
            "'message.data' has more than {WORDS_BYTES} bytes"
        )));
    }
    let to = executor_on(message.agent_id.as_ref(), message.executor_id.as_ref());
    Ok(to.map_or(Ask::Nothing, |(agent, executor)| {
        let data = Bytes::from(data);
        Ask::Call(Call::Words(agent, Said { executor, data }))
    }))
}

fn shutdown(shutdown: &wire::call::Shutdown) -> Ask {
    let whom = executor_on(shutdown.agent_id.as_ref(), shutdown.executor_id.as_ref());
    whom.map_or(Ask::Nothing, |(agent, executor)| {
        Ask::Call(Call::Shutdown { agent, executor })
    })
}

fn answer_inverse(ids: &[v1::OfferId], answer: InverseAnswer, given: Option<&v1::Filters>) -> Call {
    Call::AnswerInverse {
        offers: ids
            .iter()
            .filter_map(|id| id.value().parse().ok())
            .collect(),
        answer,
        filters: filters(given),
    }
}

/// Parses a call about roles. One invalid role makes the whole call a no-op.
fn of_roles(roles: &[String], call: impl FnOnce(BTreeSet<Role>) -> Call) -> Ask {
    let parsed: Result<BTreeSet<Role>, _> = roles.iter().map(|role| Role::new(role)).collect();
    parsed.map_or(Ask::Nothing, |roles| Ask::Call(call(roles)))
}

fn kill(kill: &wire::call::Kill) -> Call {
    Call::Kill {
        task: Arc::from(kill.task_id.as_ref().map_or("", |id| id.value())),
        agent: kill.agent_id.as_ref().map(agent_name),
        grace: kill
            .kill_policy
            .as_ref()
            .and_then(|policy| policy.grace_period.as_ref())
            .map(|period| not_negative(period.nanoseconds())),
    }
}

fn acknowledge(acknowledge: &wire::call::Acknowledge) -> Call {
    let uuid: [u8; 16] = acknowledge.uuid().try_into().unwrap_or_default();
    Call::Acknowledge {
        agent: agent_name(
            acknowledge
                .agent_id
                .as_ref()
                .unwrap_or(&v1::AgentId::default()),
        ),
        task: Arc::from(acknowledge.task_id.as_ref().map_or("", |id| id.value())),
        update: UpdateId(u128::from_be_bytes(uuid)),
    }
}

fn reconcile(reconcile: &wire::call::Reconcile) -> Call {
    let tasks = reconcile.tasks.iter().map(|task| ReconcileTask {
        task: Arc::from(task.task_id.as_ref().map_or("", |id| id.value())),
        agent: task.agent_id.as_ref().map(agent_name),
    });
    Call::Reconcile(tasks.collect())
}

fn acknowledge_operation(acknowledge: &wire::call::AcknowledgeOperationStatus) -> Call {
    let uuid: [u8; 16] = acknowledge.uuid().try_into().unwrap_or_default();
    let operation = acknowledge.operation_id.as_ref();
    Call::AcknowledgeOperation {
        operation: Arc::from(operation.map_or("", |id| id.value())),
        update: UpdateId(u128::from_be_bytes(uuid)),
    }
}

fn reconcile_operations(reconcile: &wire::call::ReconcileOperations) -> Call {
    let operations = reconcile.operations.iter();
    let operations = operations.map(|asked| ReconcileOperation {
        operation: Arc::from(asked.operation_id.as_ref().map_or("", |id| id.value())),
        agent: asked.agent_id.as_ref().map(agent_name),
    });
    Call::ReconcileOperations(operations.collect())
}

/// An agent as a framework names it.
fn agent_name(id: &v1::AgentId) -> AgentName {
    match id.value().parse() {
        Ok(id) => AgentName::Id(id),
        Err(_) => AgentName::Foreign(foreign(id.value())),
    }
}

/// An id that is not of this cluster, as sent. An oversized one is truncated, because the error for
/// each task of a call repeats it.
fn foreign(text: &str) -> Arc<str> {
    Arc::from(&text[..text.floor_char_boundary(ID_BYTES)])
}

fn not_negative(nanoseconds: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0))
}

/// The filter of a call: 5 s if it is missing or invalid, and at most 365 days.
fn filters(filters: Option<&v1::Filters>) -> Filters {
    let seconds = filters.and_then(|f| f.refuse_seconds);
    match seconds.filter(|seconds| *seconds >= 0.0) {
        None => Filters::default(),
        Some(seconds) => Filters {
            refuse: Duration::from_secs_f64(seconds.min(limits::REFUSE_SECONDS)),
        },
    }
}
