//! The result of an allocation pass.

use serde::{Deserialize, Serialize};
use shoal_api::{AgentId, FrameworkId, Resources, Role};

/// An offer to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOffer {
    pub framework: FrameworkId,
    pub role: Role,
    pub agent: AgentId,
    /// The part of the agent's free resources that the framework may use.
    #[serde(deserialize_with = "shoal_api::text::resources")]
    pub resources: Resources,
}

/// The result of one pass: to be proposed to the ledger, which checks each offer again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most [`super::limits::OFFERS_PER_PLAN`], no agent twice, in the order decided.
    pub offers: Vec<NewOffer>,
    /// Why the other visited agents were not offered.
    pub report: Report,
}

impl Plan {
    /// The agents of the planned offers.
    pub fn agents(&self) -> impl Iterator<Item = AgentId> + '_ {
        self.offers.iter().map(|offer| offer.agent)
    }
}

/// Agents, counted by why a pass did not offer them. With the offers, they add up to `visited`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub visited: usize,
    /// Gone, or without a session.
    pub not_connected: usize,
    /// An earlier plan's offer is pending. The agent is visited again when that plan settles.
    pub unsettled: usize,
    /// Nothing free, or less than an offer needs.
    pub too_small: usize,
    /// No active framework is eligible for the agent.
    pub no_taker: usize,
    /// Every eligible framework has a decline filter.
    pub filtered: usize,
    /// Quotas leave too little for every eligible framework.
    pub held: usize,
    /// The plan was full, so the agents stay touched.
    pub postponed: usize,
    /// Scalars that shares ignore because there are too many kinds. Cumulative.
    pub uncounted_kinds: usize,
    /// Filters evicted at the limit. Cumulative.
    pub dropped_filters: usize,
}
