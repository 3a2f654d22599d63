//! The route and document of published ports, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns [`Published`]. A master of release 0.1.0 answers 404.
pub const PATH: &str = "/shoal/v1/published";

/// The published ports of the services that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Published {
    /// Ordered by service id and port name.
    pub ports: Vec<PublishedPort>,
    /// The number of matching published ports, on all pages.
    #[serde(default)]
    pub total: usize,
    /// With `?unpublished=true`: for each service that publishes no port, the ports of one healthy instance.
    /// `q` filters this list, but it is not paged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unpublished: Vec<InstancePort>,
}

impl Published {
    /// The published ports of one service, given by its id, such as `/web`.
    pub fn of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a PublishedPort> {
        let ports = self.ports.iter();
        ports.filter(move |port| port.service == service)
    }
}

/// One port on which agents listen for a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PublishedPort {
    /// The service id.
    pub service: String,
    /// The name of the port in the service's definition.
    pub name: String,
    /// The port on the agents.
    pub port: u16,
    /// How many instances receive its connections.
    pub instances: u32,
    /// `HOST:PORT` of the connected agents that publish it, ordered by agent name. Large clusters list a sample.
    /// For a site service, its site's disconnected agents follow. With UDP, each ends in `/udp` or `/tcp+udp`.
    /// The holder of a floating address comes first, with that address.
    pub addresses: Vec<String>,
    /// How many agents publish it, including those that `addresses` omits.
    pub agents: u32,
    /// The agents that should publish it and cannot, ordered by name.
    pub taken: Vec<Taken>,
    /// Whether it is published for UDP, alone or together with TCP.
    #[serde(default)]
    pub udp: bool,
}

/// An agent that cannot listen on a published port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Taken {
    /// The agent's name.
    pub agent: String,
    /// Why, such as `address already in use`.
    pub error: String,
}

/// A port of one instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstancePort {
    /// The service id.
    pub service: String,
    /// The port.
    pub port: u16,
    /// `HOST:PORT`.
    pub address: String,
}
