//! The encoding of [`Placed`]: the first task of each name in full, and the others as differences from it.
//!
//! Decoded tasks share the memory of their template. Fields of type `Bytes` hold released types in postcard.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api::call::{AgentName, Launch};
use shoal_api::{AgentId, TaskId, TaskSpec};
use shoal_offers::allocator::NewOffer;

use super::{Accept, Placed};
use crate::ledger::state::encoded;

#[derive(Clone, PartialEq, Message)]
struct PlacedMessage {
    /// Each is a `TaskSpec`.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    templates: Vec<Bytes>,
    #[prost(message, repeated, tag = "2")]
    accepts: Vec<AcceptMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct AcceptMessage {
    /// A `NewOffer`.
    #[prost(bytes = "bytes", tag = "1")]
    offer: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    claim: Bytes,
    /// Each is a `Change`.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    changes: Vec<Bytes>,
    #[prost(message, repeated, tag = "4")]
    launches: Vec<LaunchMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct LaunchMessage {
    /// A `Launch` that is not a single task on the offer's agent. The other fields are then unused.
    #[prost(bytes = "bytes", optional, tag = "1")]
    whole: Option<Bytes>,
    /// A position in [`PlacedMessage::templates`].
    #[prost(uint32, tag = "2")]
    template: u32,
    #[prost(string, tag = "3")]
    id: String,
    /// See `Environment::diff`.
    #[prost(string, tag = "4")]
    environment: String,
    /// The task's `Resources`, unless the template has the same.
    #[prost(bytes = "bytes", optional, tag = "5")]
    resources: Option<Bytes>,
    /// The task's `Demands`, unless the template has the same.
    #[prost(bytes = "bytes", optional, tag = "6")]
    demands: Option<Bytes>,
}

impl Placed {
    pub(crate) fn encode(&self) -> Bytes {
        let mut templates = Templates::default();
        let accepts = self.0.iter().map(|(offer, accept)| {
            let launches = accept.launches.iter();
            AcceptMessage {
                offer: encoded(offer),
                claim: accept.claim.clone(),
                changes: accept.changes.iter().map(encoded).collect(),
                launches: launches
                    .map(|it| templates.encode(it, offer.agent))
                    .collect(),
            }
        });
        let message = PlacedMessage {
            accepts: accepts.collect(),
            templates: templates.encoded,
        };
        message.encode_to_vec().into()
    }

    pub(crate) fn decode(body: &Bytes) -> Option<Placed> {
        let message = PlacedMessage::decode(body.clone()).ok()?;
        let templates = message.templates.iter().map(decoded);
        let templates: Vec<TaskSpec> = templates.collect::<Option<_>>()?;
        let accepts = message.accepts.into_iter().map(|accept| {
            let offer: NewOffer = decoded(&accept.offer)?;
            let launches = accept.launches.iter();
            let launches = launches.map(|it| it.launch(&templates, offer.agent));
            let accept = Accept {
                claim: accept.claim,
                changes: accept.changes.iter().map(decoded).collect::<Option<_>>()?,
                launches: launches.collect::<Option<_>>()?,
            };
            Some((offer, accept))
        });
        accepts.collect::<Option<_>>().map(Placed)
    }
}

/// The templates of a command that is being encoded.
#[derive(Default)]
struct Templates<'a> {
    encoded: Vec<Bytes>,
    /// The newest template of each task name, and its position.
    newest: BTreeMap<&'a str, (u32, &'a TaskSpec)>,
}

impl<'a> Templates<'a> {
    fn encode(&mut self, launch: &'a Launch, on: AgentId) -> LaunchMessage {
        let spec = match launch {
            Launch::Task { agent, spec } if *agent == AgentName::Id(on) => spec,
            Launch::Task { .. }
            | Launch::TaskIn { .. }
            | Launch::Hosted(_)
            | Launch::Invalid { .. }
            | Launch::InvalidGroup { .. }
            | Launch::Unauthorized { .. } => {
                return LaunchMessage {
                    whole: Some(encoded(launch)),
                    ..LaunchMessage::default()
                };
            }
        };
        let known = self.newest.get(&*spec.name);
        if let Some(message) = known.and_then(|it| LaunchMessage::between(*it, spec)) {
            return message;
        }
        let template = self.encoded.len() as u32;
        self.encoded.push(encoded(spec));
        self.newest.insert(&spec.name, (template, spec));
        LaunchMessage {
            template,
            id: spec.id.as_str().to_owned(),
            ..LaunchMessage::default()
        }
    }
}

impl LaunchMessage {
    /// `None` if the task differs from the template in more than a message can hold.
    fn between((position, template): (u32, &TaskSpec), task: &TaskSpec) -> Option<LaunchMessage> {
        let TaskSpec {
            id,
            name,
            resources,
            command,
            environment,
            user,
            kill_grace,
            unsupported,
            raw,
            demands,
        } = task;
        let is_alike = *name == template.name
            && *command == template.command
            && *user == template.user
            && *kill_grace == template.kill_grace
            && *unsupported == template.unsupported
            && *raw == template.raw;
        Some(LaunchMessage {
            whole: None,
            template: is_alike.then_some(position)?,
            id: id.as_str().to_owned(),
            environment: environment.diff(&template.environment)?,
            resources: unless_equal(resources, &template.resources),
            demands: unless_equal(demands, &template.demands),
        })
    }

    fn launch(&self, templates: &[TaskSpec], agent: AgentId) -> Option<Launch> {
        if let Some(whole) = &self.whole {
            return decoded(whole);
        }
        let mut spec = templates.get(self.template as usize)?.clone();
        spec.id = TaskId::new(&self.id).ok()?;
        spec.environment = spec.environment.patched(&self.environment);
        if let Some(resources) = &self.resources {
            spec.resources = decoded(resources)?;
        }
        if let Some(demands) = &self.demands {
            spec.demands = decoded(demands)?;
        }
        let (agent, spec) = (AgentName::Id(agent), Arc::new(spec));
        Some(Launch::Task { agent, spec })
    }
}

fn unless_equal<T: PartialEq + Serialize>(own: &T, template: &T) -> Option<Bytes> {
    (own != template).then(|| encoded(own))
}

fn decoded<T: DeserializeOwned>(bytes: &Bytes) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}
