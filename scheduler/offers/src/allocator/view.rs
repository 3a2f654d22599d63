//! The allocator's read-only interface to the ledger. It exposes neither tasks nor offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::constraint::RoleConstraints;
use shoal_api::{AgentId, AgentInfo, Amounts, FrameworkId, FrameworkInfo, Resources, Role, Weight};

/// The allocator's inputs for one agent.
#[derive(Clone, Debug)]
pub struct AgentView<'a> {
    /// A change of attributes clears the agent's decline filters.
    pub info: &'a Arc<AgentInfo>,
    /// Whether its resources count as part of the cluster: not when it is unreachable.
    pub counted: bool,
    /// Whether it may be offered: it is connected, active and able to start tasks.
    pub connected: bool,
    /// Neither offered nor allocated.
    pub free: Resources,
}

/// The quota of a top-level role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaView {
    pub role: Role,
    /// The unconsumed part is withheld from other roles.
    pub guarantees: Amounts,
    /// Never to be exceeded; a name that is absent is not limited.
    pub limits: Amounts,
    /// Reserved for the role and its descendants, used or not.
    pub reserved: Amounts,
}

/// A framework's resources in one role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Used {
    pub role: Role,
    /// Allocated and offered.
    pub all: Resources,
    /// The quantities in `all` that are reserved or revocable.
    pub uncharged: Resources,
}

/// The allocator's inputs for one framework.
#[derive(Clone, Debug)]
pub struct FrameworkView<'a> {
    /// Its roles and capabilities.
    pub info: &'a FrameworkInfo,
    /// The roles for which it wants no offers.
    pub suppressed: &'a BTreeSet<Role>,
    /// Whether it has a stream.
    pub connected: bool,
    /// By role. Includes roles that it has left while their tasks run.
    pub used: Vec<Used>,
}

/// The ledger as the allocator sees it.
pub trait View {
    /// All agents, in ascending order.
    fn agent_ids(&self) -> Vec<AgentId>;
    /// All frameworks that are registered or hold resources, in ascending order.
    fn framework_ids(&self) -> Vec<FrameworkId>;
    fn agent(&self, id: AgentId) -> Option<AgentView<'_>>;
    /// One framework; absent once it is removed and its tasks have ended.
    fn framework(&self, id: &FrameworkId) -> Option<FrameworkView<'_>>;
    /// A framework's offer constraints. Empty means that it accepts every agent.
    fn constraints(&self, framework: &FrameworkId) -> &[RoleConstraints];
    /// The quotas of top-level roles, in order of role.
    fn quotas(&self) -> Vec<QuotaView>;
    /// A role that is absent has [`Weight::ONE`].
    fn weights(&self) -> BTreeMap<Role, Weight>;
}
