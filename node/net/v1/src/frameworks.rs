//! The routes and documents of frameworks and their offers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns a [`FrameworkList`].
pub const PATH: &str = "/shoal/v1/frameworks";
/// `GET` returns an [`OfferList`].
pub const OFFERS_PATH: &str = "/shoal/v1/offers";

/// A page of frameworks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FrameworkList {
    /// Ordered by id.
    pub frameworks: Vec<FrameworkSummary>,
    /// The number of matching frameworks.
    #[serde(default)]
    pub total: usize,
}

/// One framework.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FrameworkSummary {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// `connected` or `disconnected`.
    pub status: String,
    /// Whether it is part of Shoal. Such a framework cannot be removed.
    #[serde(default)]
    pub built_in: bool,
    /// Its principal.
    pub principal: Option<String>,
    /// Its roles.
    pub roles: Vec<String>,
    /// When it first subscribed.
    #[serde(default)]
    pub registered: f64,
    /// The number of seconds after a disconnection at which it is removed with its tasks.
    pub failover_timeout: f64,
    /// The number of its tasks.
    pub tasks: usize,
    /// The number of its outstanding offers.
    pub offers: usize,
}

/// The response to a teardown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedFramework {
    /// The framework's id.
    pub framework: String,
    /// The number of its tasks that are being stopped.
    pub tasks: usize,
}

/// A page of outstanding offers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OfferList {
    /// Ordered by id.
    pub offers: Vec<OfferSummary>,
    /// The number of matching offers.
    #[serde(default)]
    pub total: usize,
}

/// One outstanding offer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OfferSummary {
    /// Its id.
    pub id: String,
    /// The id of the framework that holds it.
    pub framework: String,
    /// That framework's name.
    pub framework_name: String,
    /// The id of the agent that has the resources.
    pub agent: String,
    /// That agent's name.
    pub agent_name: Option<String>,
    /// The role that it was made to.
    pub role: String,
    /// Its resources, as in `cpus:4;mem:8192`.
    pub resources: String,
    /// How long ago it was made.
    pub age_seconds: f64,
}
