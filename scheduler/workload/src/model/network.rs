//! Networks and ports.

use std::collections::BTreeMap;

use serde::de::Error;
use serde::{Serialize, Serializer};

use super::constraint::Constraint;
use super::forms::{Forms, Shorthand, by_forms};
use super::route::HttpOptions;

table! {
    /// A network to join. A string is short for `{ name = "..." }`.
    #[schemars(extend("required" = ["name"]))]
    pub struct Network {
        /// `"host"`, `"bridge"`, `"none"`, or the name of a CNI network.
        pub name: String,
        /// Whether `name` is a CNI network even if it is `"host"`, `"bridge"` or `"none"`. Default: false.
        pub cni: bool,
        /// Labels that are passed to the network's plugins.
        pub labels: BTreeMap<String, String>,
    }
}

impl Network {
    /// The names that stand for a built-in network.
    pub const BUILT_IN: [&str; 3] = ["host", "bridge", "none"];

    /// The name of the built-in network, if it is one.
    pub fn built_in(&self) -> Option<&str> {
        Some(self.name.as_str()).filter(|name| !self.cni && Network::BUILT_IN.contains(name))
    }
}

impl Shorthand for Network {
    fn expand(text: &str) -> Network {
        Network {
            name: text.to_owned(),
            ..Network::default()
        }
    }

    fn key(&self) -> &str {
        &self.name
    }
}

table! {
    /// A port of a service. `{}` asks for any free port.
    pub struct Port {
        /// Every agent listens on this port, and balances its clients over the healthy instances.
        pub publish: Option<u16>,
        /// Publishes the port only on the agents that match these comparisons, such as `["edge == true"]`.
        pub publish_on: Vec<Constraint>,
        /// The IP address on which agents listen, such as `"127.0.0.1"`. Default: each agent's own address.
        pub publish_address: Option<String>,
        /// With `protocol = "both"`, the protocol that is published. Default: `"tcp"`.
        pub publish_protocol: Option<Protocol>,
        /// Starts each published TCP connection with a PROXY protocol header, which carries the client's address.
        pub proxy_protocol: Option<ProxyProtocol>,
        /// The host names that the ingress or Traefik routes to this port, each with an optional path: `"example.org/api"`.
        /// `/api*` also matches `/apiary`, and `/api$` matches only that path.
        pub hostnames: Vec<String>,
        /// Whether the ingress or Traefik terminates TLS for `hostnames`. Default: false.
        pub tls: bool,
        /// The secret with the certificate chain and private key for `hostnames`, in PEM. Default: the ingress obtains one.
        pub tls_secret: Option<String>,
        /// The issuer of the certificates for `hostnames`, which an administrator has granted. Default: the cluster's issuer.
        pub issuer: Option<String>,
        /// How the ingress treats the requests for `hostnames`. A change restarts no instance.
        pub http: HttpOptions,
        /// Announces the healthy instances with this port as a ZooKeeper serverset. Default: false.
        pub serverset: bool,
        /// A fixed port on the instance's agent. In a CNI network, `false` asks for none. Default: any free port, but none in a private network.
        pub host: Option<HostPort>,
        /// The port that the task listens on in a network of its own. Default: the host port; in a private network a fixed `host`, or `publish`, or from 8080.
        pub container: Option<u16>,
        /// The transport protocol. Default: `"tcp"`.
        pub protocol: Option<Protocol>,
        /// The network that the host port leads to. It is required with several networks.
        pub network: Option<String>,
        /// The port's position in `$PORT0`, `$PORT1` and `$PORTS`. Default: by name, after the ports that set it.
        pub index: Option<u16>,
        /// Marathon's service port, for external load balancers that read it. Not in a pod. Default: assigned.
        pub service_port: Option<u16>,
        /// Free-form metadata.
        pub labels: BTreeMap<String, String>,
    }
}

table! {
    /// A port of the agent that leads into a job's network.
    #[schemars(extend("required" = ["host"]))]
    pub struct PortMapping {
        /// The port on the agent.
        pub host: u16,
        /// The port that the task listens on. Default: the same as `host`.
        pub container: Option<u16>,
        /// The transport protocol. Default: `"tcp"`.
        pub protocol: Option<Protocol>,
        /// The network that it leads to. Default: the first.
        pub network: Option<String>,
    }
}

words! {
    /// A transport protocol.
    pub enum Protocol {
        /// TCP.
        Tcp,
        /// UDP.
        Udp,
        /// Both TCP and UDP.
        Both,
    }
}

words! {
    /// A version of HAProxy's PROXY protocol.
    pub enum ProxyProtocol {
        /// The text header.
        V1,
        /// The binary header.
        V2,
    }
}

impl Protocol {
    /// The transports that the key `protocol` selects, separated by commas.
    pub fn names(protocol: Option<Protocol>) -> &'static str {
        match protocol {
            None | Some(Protocol::Tcp) => "tcp",
            Some(Protocol::Udp) => "udp",
            Some(Protocol::Both) => "udp,tcp",
        }
    }
}

/// The port on an instance's agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostPort {
    /// This number, or any free port if it is 0.
    Number(u16),
    /// The task listens only at its own address.
    None,
}

impl Forms for HostPort {
    const EXPECTED: &str = "a port number up to 65535, or false";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        match (text, text.parse()) {
            ("false", _) => Ok(HostPort::None),
            (_, Ok(port)) => Ok(HostPort::Number(port)),
            (_, Err(_)) => Err(Self::invalid(text)),
        }
    }

    fn number<E: Error>(number: f64) -> Result<Self, E> {
        Self::text(&number.to_string())
    }

    fn flag<E: Error>(flag: bool) -> Result<Self, E> {
        Self::text(&flag.to_string())
    }
}

by_forms!(HostPort, |_| {
    "description": "A port number, or false.",
    "anyOf": [
        { "type": "integer", "minimum": 0, "maximum": 65535 },
        { "const": false },
        { "type": "string", "pattern": r"^(\+?[0-9]+|false)$" },
    ],
});

impl Serialize for HostPort {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            HostPort::Number(port) => port.serialize(to),
            HostPort::None => false.serialize(to),
        }
    }
}
