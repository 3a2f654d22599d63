//! The messages on a `Purpose::Routes` connection.
//!
//! The feed carries two tables, [`Routes`] and [`Networks`], and a [`Greeting`] as the agent's report. Below protocol 4,
//! the agent sends one greeting, and the master answers a follower with a whole table, again after each change.

pub use shoal_ingress::config::Cause;
pub use shoal_master::listeners::Listener;

/// The position of [`Routes`] in the feed.
pub const ROUTES: u32 = 0;
/// The position of [`Networks`].
pub const NETWORKS: u32 = 1;

/// The routes of all published ports. Every agent receives the same message, and stores the last one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Routes {
    /// Oldest service first. If two routes claim a port on one agent, the first one gets it.
    #[prost(message, repeated, tag = "1")]
    pub routes: Vec<Route>,
    /// The agents that take part in private networks. An agent without the feed then follows that table.
    #[prost(message, repeated, tag = "10")]
    pub network_nodes: Vec<shoal_site::plan::Node>,
    /// The first address of each of those agents' subnets.
    #[prost(fixed32, repeated, tag = "88")]
    pub network_subnets: Vec<u32>,
    /// The routes of the ingress, oldest service first.
    #[prost(message, repeated, tag = "30")]
    pub http: Vec<shoal_ingress::config::Route>,
    /// Whether agents should ask for a [`crate::setup::Setup`].
    #[prost(bool, tag = "40")]
    pub ingress_enabled: bool,
    /// The agents that are drained or being drained. They hand over a floating address.
    #[prost(message, repeated, tag = "55")]
    pub drained: Vec<shoal_site::plan::Node>,
}

impl Routes {
    /// Whether the subnet of a router's address belongs to another agent. Through that router, the backends in the
    /// subnet would be the wrong tasks.
    pub(crate) fn contradicts(&self, me: shoal_api::NodeId, router: u32) -> bool {
        let subnet = shoal_site::network::Subnet::around(router, 24).address;
        let mut holders = self.network_nodes.iter().zip(&self.network_subnets);
        holders.any(|(node, own)| *own == subnet && *node != me.into())
    }
}

/// One published port.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Route {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The port on the agents, from [`Listener::encode_port`].
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// The constraints that select those agents.
    #[prost(message, repeated, tag = "3")]
    pub publish_on: Vec<Selector>,
    /// The instances that receive connections.
    #[prost(message, repeated, tag = "4")]
    pub backends: Vec<Address>,
    /// Its options, if it has any.
    #[prost(message, optional, tag = "20")]
    pub listener: Option<Listener>,
}

impl Route {
    /// The report that this route cannot be published.
    pub fn failure(&self, error: String) -> Failure {
        Failure {
            service: self.service.clone(),
            port: self.port,
            error,
            ..Failure::default()
        }
    }

    /// The port on the agents. `None` if release 0.2.0 has stored the route, and dropped its options.
    pub fn number(&self) -> Option<u16> {
        let number = self.port as u16;
        (Listener::encode_port(number, self.listener.as_ref()) == self.port).then_some(number)
    }
}

/// A Marathon constraint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Selector {
    /// The field, the operator and the value.
    #[prost(string, repeated, tag = "1")]
    pub words: Vec<String>,
}

/// The address of an instance.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Address {
    /// A host name or an IP address.
    #[prost(string, tag = "1")]
    pub host: String,
    /// A port.
    #[prost(uint32, tag = "2")]
    pub port: u32,
}

/// An agent's report. Without the feed, each connection has one greeting with one kind of report.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Greeting {
    /// Whether an agent without the feed wants a table on this connection.
    #[prost(bool, tag = "1")]
    pub follows: bool,
    /// The ports that it cannot publish. They count for as long as the connection is open.
    #[prost(message, repeated, tag = "2")]
    pub failures: Vec<Failure>,
    /// Its tunnel and its problems with private networks. With `follows`, it selects that table.
    #[prost(message, optional, tag = "10")]
    pub network: Option<shoal_site::network::Report>,
    /// Its problems with forwarding logs and metrics.
    #[prost(message, optional, tag = "90")]
    pub forwarding: Option<Forwarding>,
    /// Present if it holds a floating address, or cannot.
    #[prost(message, optional, tag = "55")]
    pub floating: Option<FloatingReport>,
    /// The agent's faults as a member of a site. They count while the connection is open.
    #[prost(message, repeated, tag = "50")]
    pub faults: Vec<shoal_site::fault::Fault>,
    /// The services with an instance to which it cannot forward clients. Their port is 0.
    #[prost(message, repeated, tag = "60")]
    pub broken_paths: Vec<Failure>,
    /// The same for its own instances that neighbours in a private network cannot connect to.
    #[prost(message, repeated, tag = "61")]
    pub failed_neighbours: Vec<Failure>,
    /// An NFS export that its tasks cannot use, and why.
    #[prost(string, optional, tag = "89")]
    pub nfs: Option<String>,
    /// The secret names that files in its `secrets_dir` claim.
    #[prost(string, repeated, tag = "88")]
    pub secret_files: Vec<String>,
    /// The engine of each named volume that holds database files, by the volume's full name.
    #[prost(btree_map = "string, string", tag = "85")]
    pub databases: std::collections::BTreeMap<String, String>,
}

/// An agent's problems with forwarding logs and metrics. An empty message means none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Forwarding {
    /// Why a destination accepts nothing.
    #[prost(string, tag = "1")]
    pub failing: String,
    /// Why data was dropped recently.
    #[prost(string, tag = "2")]
    pub dropping: String,
}

/// A port that an agent cannot publish.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Failure {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The published port, as in its route.
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// Why.
    #[prost(string, tag = "3")]
    pub error: String,
    /// Set only for a problem of the ingress.
    #[prost(enumeration = "Cause", tag = "4")]
    pub cause: i32,
    /// Set only for a broken path whose port has never had a listener, while another port of the service has one.
    #[prost(bool, tag = "5")]
    pub is_unused: bool,
}

/// What a master sends to a follower of private networks, and what that agent stores.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Networks {
    /// Absent if the agent takes no part.
    #[prost(message, optional, tag = "10")]
    pub table: Option<shoal_site::network::Table>,
}

/// What one agent knows about its floating address.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FloatingReport {
    /// The address.
    #[prost(fixed32, tag = "1")]
    pub address: u32,
    /// The agent that holds it. Masters believe only an agent that names itself.
    #[prost(message, optional, tag = "2")]
    pub holder: Option<shoal_site::plan::Node>,
    /// Why this agent cannot hold it.
    #[prost(string, optional, tag = "3")]
    pub problem: Option<String>,
}
