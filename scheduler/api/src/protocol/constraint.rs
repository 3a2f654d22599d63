//! Offer constraints: for each role of a framework, the agents that it wants offers from and the minimum size of an
//! offer.
//!
//! Source: Mesos. [`crate::matcher`] compiles and evaluates them for the allocator.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::Role;
use crate::resource::quota::Amounts;

/// At most one entry per role. A role without an entry accepts any agent.
pub type OfferConstraints = Vec<RoleConstraints>;

/// The constraints of one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleConstraints {
    pub role: Role,
    /// An agent must match at least one group, so an empty list excludes all agents.
    pub groups: Vec<ConstraintGroup>,
    /// Overrides the minimum allocatable resources: an offer must contain one of these sets. An empty list means no
    /// minimum.
    pub least: Option<Vec<Amounts>>,
}

impl RoleConstraints {
    /// Whether every agent matches.
    pub fn matches_all(&self) -> bool {
        self.groups.iter().any(|group| group.all.is_empty())
    }
}

/// A conjunction of constraints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConstraintGroup {
    /// An empty list matches every agent.
    pub all: Vec<AttributeConstraint>,
}

/// A predicate on one property of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeConstraint {
    pub selector: Selector,
    pub predicate: Predicate,
}

/// The property of an agent that a constraint tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    Hostname,
    Region,
    Zone,
    /// The first of its attributes with this name.
    Attribute(Arc<str>),
}

/// A test of the selected value. A non-text attribute passes every text predicate, and a missing one passes the negated
/// predicates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Predicate {
    Exists,
    NotExists,
    TextEquals(Arc<str>),
    TextNotEquals(Arc<str>),
    /// The regular expression matches the whole value.
    TextMatches(Arc<str>),
    /// The regular expression does not match the whole value.
    TextNotMatches(Arc<str>),
}
