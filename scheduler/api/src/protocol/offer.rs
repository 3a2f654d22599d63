//! An offer: free resources of one agent, promised to one framework in one role.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::{AgentId, ExecutorId, FrameworkId, OfferId, Role};
use crate::cluster::agent::AgentInfo;
use crate::cluster::maintenance::Unavailability;
use crate::resource::Resources;

/// One offer = one agent × one framework × one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// Assigned by the ledger.
    pub id: OfferId,
    pub framework: FrameworkId,
    pub agent: AgentId,
    pub role: Role,
    /// Never empty.
    pub resources: Resources,
}

/// An offer with the details that its framework receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offered {
    /// Shared between the events that carry it.
    pub offer: Arc<Offer>,
    pub agent: Arc<AgentInfo>,
    /// The agent's scheduled maintenance.
    pub unavailability: Option<Unavailability>,
    /// The framework's executors on that agent.
    pub executors: Vec<ExecutorId>,
}
