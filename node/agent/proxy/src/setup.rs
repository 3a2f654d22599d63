//! The settings of the ingress in the ledger, and the message that brings them to an agent.

pub mod grants;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use shoal_api::network::{Outside, Transport};
use shoal_api::{AgentInfo, Feature, ServiceSpec};
use shoal_ingress::config::{Config, Route};
use shoal_ledger::records::{Record, Records};
use shoal_master::State;
use shoal_master::listeners::{self, Listener};

use crate::conflict::Agent;
use crate::exposure::{Selection, exposures};
use crate::protocol::Selector;
use grants::{NamedIssuer, WildcardGrant};

/// The only table on a `Purpose::Ingress` connection. Empty for no ingress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Setup {
    /// The port for plain HTTP, or 0 for none.
    #[prost(uint32, tag = "1")]
    pub http_port: u32,
    /// The port for HTTPS, or 0 for none.
    #[prost(uint32, tag = "2")]
    pub https_port: u32,
    /// Everything but the addresses and the routes.
    #[prost(message, required, tag = "3")]
    pub config: Config,
}

impl Setup {
    /// The ports on which the ingress listens.
    pub fn ports(&self) -> impl Iterator<Item = u16> + use<> {
        [self.http_port, self.https_port]
            .into_iter()
            .filter_map(port)
    }

    /// The configuration of an agent's ingress. `None` if it runs none.
    pub fn config(&self, addresses: &[IpAddr], routes: &[Route]) -> Option<Config> {
        let sockets = |number| {
            let sockets = addresses
                .iter()
                .filter_map(|ip| Some(SocketAddr::new(*ip, port(number)?)));
            sockets.map(|socket| socket.to_string()).collect()
        };
        self.ports().next().map(|_| Config {
            http: sockets(self.http_port),
            https: sockets(self.https_port),
            routes: routes.to_vec(),
            ..self.config.clone()
        })
    }
}

fn port(number: u32) -> Option<u16> {
    u16::try_from(number).ok().filter(|port| *port != 0)
}

/// An ACME server.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Acme {
    /// The URL of its directory.
    #[prost(string, tag = "1")]
    pub directory: String,
    /// The contact address of the account.
    #[prost(string, optional, tag = "2")]
    pub email: Option<String>,
    /// Certificates in PEM that are trusted for its HTTPS, in addition to the machine's.
    #[prost(string, optional, tag = "3")]
    pub ca: Option<String>,
    /// The external account that the ACME account is bound to (RFC 8555, section 7.3.4).
    #[prost(message, optional, tag = "150")]
    pub binding: Option<AccountBinding>,
}

/// The credentials of an external account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AccountBinding {
    /// The key's identifier.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The HMAC key, encrypted with the cluster key.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
}

/// What `shoal ingress enable` stores. The record stays while the ingress is disabled.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Settings {
    /// Whether agents run the ingress.
    #[prost(bool, tag = "1")]
    pub is_enabled: bool,
    /// What they receive, without certificates and challenges.
    #[prost(message, required, tag = "2")]
    pub setup: Setup,
    /// The constraints that select them.
    #[prost(message, repeated, tag = "3")]
    pub on: Vec<Selector>,
    /// The default issuer. Absent for the private CA.
    #[prost(message, optional, tag = "4")]
    pub acme: Option<Acme>,
    /// The other issuers, by name.
    #[prost(btree_map = "string, message", tag = "135")]
    pub issuers: BTreeMap<String, NamedIssuer>,
    /// The granted wildcards, by a name such as `*.example.org`.
    #[prost(btree_map = "string, message", tag = "136")]
    pub wildcards: BTreeMap<String, WildcardGrant>,
    /// Whether allowlists test the address of a trusted proxy that names no client.
    #[prost(bool, tag = "150")]
    pub proxy_as_client: bool,
    /// Whether Compose projects get routes from Traefik's labels.
    #[prost(bool, tag = "151")]
    pub traefik_labels: bool,
}

impl Record for Settings {
    const KIND: u32 = 27;
}

impl Settings {
    /// The name of the only record.
    pub const NAME: &str = "";

    /// The settings, if the ingress is enabled.
    pub fn of(records: &Records) -> Option<Settings> {
        records
            .get(Settings::NAME)
            .filter(|it: &Settings| it.is_enabled)
    }

    /// Tests whether an agent of `state` runs the ingress.
    pub fn filter(&self, state: &State) -> impl Fn(&AgentInfo) -> bool + use<> {
        self.among(state.offers.agents().map(|(_, row)| &*row.info).collect())
    }

    fn among(&self, mut agents: Vec<&AgentInfo>) -> impl Fn(&AgentInfo) -> bool + use<> {
        let selection = Selection::of(self.on.iter().map(|it| &it.words));
        let selects = selection.filter();
        agents.retain(|it| it.supports(Feature::Ingress) && selects(it));
        let nodes: BTreeSet<_> = agents.iter().map(|it| it.node).collect();
        move |agent| nodes.contains(&agent.node)
    }

    /// A port of the ingress that a service publishes on the same agents, or that its instances can bind there.
    pub fn conflict(&self, spec: &ServiceSpec, agents: &[Agent<'_>]) -> Option<u16> {
        let is_own = |port: u16| self.setup.ports().any(|it| it == port);
        let meets = |they_select: &dyn Fn(&AgentInfo) -> bool| {
            let reaches = |agent: &AgentInfo| match spec.site() {
                Some(policy) => agent.site().as_ref() == Some(&policy.site),
                None => !agent.is_confined(),
            };
            let selects = self.among(agents.iter().map(|it| it.info).collect());
            self.on.is_empty()
                || agents
                    .iter()
                    .any(|it| reaches(it.info) && selects(it.info) && they_select(it.info))
        };
        let published = exposures(spec).into_iter().find_map(|(name, exposure)| {
            let port = exposure.publish.filter(|it| is_own(*it))?;
            let listener = listeners::of(spec).remove(&name).unwrap_or_default();
            (listener.overlaps(&Listener::default())
                && meets(&Selection::of(&exposure.publish_on).filter()))
            .then_some(port)
        });
        let is_fixed = |number: &u16| {
            let mut fixed = spec
                .ports
                .iter()
                .filter(|it| it.outside() == Outside::Number(*number));
            fixed.any(|it| {
                it.mapping
                    .as_ref()
                    .is_none_or(|it| it.transports.contains(&Transport::Tcp))
            })
        };
        published.or_else(|| {
            self.setup
                .ports()
                .find(is_fixed)
                .filter(|_| meets(&shoal_builtin::agent_filter(&spec.task.constraints)))
        })
    }
}
