//! The messages on a `Purpose::Routes` connection.
//!
//! The agent sends one [`Greeting`]. A master answers a follower with [`Routes`], and again after each change. The
//! first answer comes from a linearizable read, so it is never older than what another master has sent.

/// The routes of all published ports. Every agent receives the same message, and stores the last one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Routes {
    /// Oldest service first. If two routes claim a port on one agent, the first one gets it.
    #[prost(message, repeated, tag = "1")]
    pub routes: Vec<Route>,
}

/// One published port.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Route {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The port on the agents.
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// The constraints that select those agents.
    #[prost(message, repeated, tag = "3")]
    pub publish_on: Vec<Selector>,
    /// The instances that receive connections.
    #[prost(message, repeated, tag = "4")]
    pub backends: Vec<Address>,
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
    /// A TCP port.
    #[prost(uint32, tag = "2")]
    pub port: u32,
}

/// An agent's only message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Greeting {
    /// Whether the agent wants routes on this connection.
    #[prost(bool, tag = "1")]
    pub follows: bool,
    /// The ports that it cannot publish. They count for as long as the connection is open.
    #[prost(message, repeated, tag = "2")]
    pub failures: Vec<Failure>,
}

/// A port that an agent cannot publish.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Failure {
    /// The service id.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The published port.
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// Why.
    #[prost(string, tag = "3")]
    pub error: String,
}
