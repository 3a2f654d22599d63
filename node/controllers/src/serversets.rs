//! Announces the healthy instances of services as serversets, in the format of Aurora and Finagle.
//!
//! The leader writes the members. They are persistent nodes, so that a change of leader does not disturb clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use shoal_api::{Feature, HostPort, InstanceId, Instant, ServiceId, Timestamp};
use shoal_kv::{Acl, Caller, Kind, Kv, Mode, Operation, Permission, Transaction, Write, path};
use shoal_master::{Answer, Refused, Request, State, View};

use crate::{Controller, Inputs, Round, limits};

/// The port that is a member's `serviceEndpoint`, if it is announced. Otherwise the first by name is.
const PRIMARY_PORT: &str = "http";

/// The path of a serverset, and the value of one member.
type Members = BTreeSet<(String, Bytes)>;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member<'a> {
    service_endpoint: Address<'a>,
    additional_endpoints: BTreeMap<&'a str, Address<'a>>,
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
}

#[derive(Clone, Copy, Serialize)]
struct Address<'a> {
    host: &'a str,
    port: u16,
}

/// A port with `serverset = true`.
#[derive(Debug)]
pub struct Endpoint {
    /// The service.
    pub service: ServiceId,
    /// The name of the port.
    pub name: String,
    /// The instances that are healthy, ready and not being killed.
    pub backends: Vec<(InstanceId, HostPort)>,
}

/// The controller.
#[derive(Debug)]
pub struct Serversets {
    root: String,
    endpoints: fn(&State) -> Vec<Endpoint>,
    /// Whether any port is announced. Otherwise only definitions are inputs.
    is_in_use: bool,
    not_before: Instant,
}

impl Serversets {
    /// A controller that announces `endpoints` below the path `root`.
    pub fn new(root: String, endpoints: fn(&State) -> Vec<Endpoint>) -> Serversets {
        Serversets {
            root,
            endpoints,
            is_in_use: false,
            not_before: Instant::ZERO,
        }
    }
}

impl Controller for Serversets {
    const INTERVAL: Duration = limits::SERVERSET_PAUSE;
    type Purpose = ();
    /// The store has refused an update.
    type Effect = Refused;
    type Report = std::convert::Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let State {
            services,
            offers,
            kv,
            ..
        } = &*view.state;
        (view.state.level().supports(Feature::CoordinationStore)).then(|| match self.is_in_use {
            true => Inputs::default().module(services).module(offers).module(kv),
            false => Inputs::default().tables(services.definitions_hash()),
        })
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        if round.now < self.not_before {
            return round.wake.at(self.not_before);
        }
        let state = &round.view.state;
        let endpoints = (self.endpoints)(state);
        self.is_in_use = !endpoints.is_empty();
        let transactions = changes(
            &state.kv,
            &self.root,
            members(&endpoints, state, &self.root),
        );
        if !transactions.is_empty() {
            let write = Write {
                caller: Caller::admin(),
                transactions,
                ..Write::default()
            };
            round
                .requests
                .push_back((Request::WriteKv(Box::new(write)), ()));
        }
    }

    fn answered(&mut self, round: &mut Round<Self>, (): (), answer: Answer) {
        if let Answer::Refused(refused @ Refused::Kv(_)) = answer {
            self.not_before = round.now + limits::SERVERSET_RETRY;
            round.effects.push(refused);
        }
    }

    fn reset(&mut self) -> Vec<Refused> {
        (self.is_in_use, self.not_before) = (false, Instant::ZERO);
        Vec::new()
    }
}

fn members(endpoints: &[Endpoint], state: &State, root: &str) -> Members {
    let mut ports: BTreeMap<(&str, InstanceId), BTreeMap<&str, Address<'_>>> = BTreeMap::new();
    for endpoint in endpoints {
        for (instance, backend) in &endpoint.backends {
            let (host, port) = (&*backend.host, backend.port);
            let own = ports.entry((endpoint.service.as_str(), *instance));
            own.or_default()
                .insert(&endpoint.name, Address { host, port });
        }
    }
    let members = ports
        .into_iter()
        .filter_map(|((service, instance), ports)| {
            let member = Member {
                service_endpoint: *ports.get(PRIMARY_PORT).or(ports.values().next())?,
                additional_endpoints: ports,
                status: "ALIVE",
                shard: state.services.index_of(instance),
            };
            Some((
                format!("{root}{service}"),
                serde_json::to_vec(&member).ok()?.into(),
            ))
        });
    members.collect()
}

/// The ACL of a serverset member. Its second entry grants nothing, and only distinguishes Shoal's
/// members from those of other announcers.
fn member_acl() -> Vec<Acl> {
    let marker = Acl {
        permissions: 0,
        scheme: "digest".to_owned(),
        id: "shoal:serverset".to_owned(),
    };
    [Acl::world(Permission::Read as i32), vec![marker]].concat()
}

fn changes(kv: &Kv, root: &str, mut missing: Members) -> Vec<Transaction> {
    let acl = member_acl();
    let mut stale = Vec::new();
    for (path, node) in kv.descendants(root) {
        if node.acl[..] == acl[..] && node.stat.children == 0 {
            let set = path::parent(path).unwrap_or_default().to_owned();
            if !missing.remove(&(set, node.data.clone().unwrap_or_default())) {
                stale.push(vec![Operation::new(Kind::Delete, &**path)]);
            }
        }
    }
    let new = missing.into_iter().map(|(set, value)| {
        let path = format!("{set}/member_");
        let create = Operation {
            data: Some(value),
            mode: Mode::Sequential.into(),
            acl: acl.clone(),
            ..Operation::new(Kind::Create, &path)
        };
        vec![Operation::new(Kind::CreateParents, path), create]
    });
    let all = stale.into_iter().chain(new).take(limits::SERVERSET_CHANGES);
    all.map(|operations| Transaction { operations }).collect()
}
