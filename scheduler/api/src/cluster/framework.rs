//! A framework's description and capabilities.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::id::{FrameworkId, Principal, Role};

/// The id of the built-in framework of services.
pub const SERVICES_FRAMEWORK: &str = "shoal-services";
/// The id of the built-in framework of `shoal run`.
pub const RUNS_FRAMEWORK: &str = "shoal-runs";

/// An optional feature that a framework supports. Source: Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Capability {
    /// Takes revocable resources.
    RevocableResources,
    /// Wants TASK_KILLING.
    TaskKillingState,
    /// May be offered agents with GPUs.
    GpuResources,
    /// Takes shared volumes.
    SharedResources,
    /// Understands UNREACHABLE, DROPPED, GONE, GONE_BY_OPERATOR and UNKNOWN; without it they are LOST.
    PartitionAware,
    /// Subscribes with several roles, and sees `allocation_info`.
    MultiRole,
    /// Understands stacks of reservations.
    ReservationRefinement,
    /// May be offered agents of other regions.
    RegionAware,
}

/// A framework as subscribed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkInfo {
    /// Absent before the ledger assigned one.
    pub id: Option<FrameworkId>,
    /// A display name.
    pub name: Arc<str>,
    /// The default user of its tasks. May be empty.
    pub user: Arc<str>,
    /// The authenticated principal, or the claimed one without authentication.
    pub principal: Option<Principal>,
    /// Exactly one without [`Capability::MultiRole`], any number with it.
    pub roles: BTreeSet<Role>,
    /// A subset of `roles` that wants no offers.
    pub suppressed: BTreeSet<Role>,
    pub capabilities: BTreeSet<Capability>,
    /// How long it may be disconnected before it is removed with its tasks. With zero, it is removed immediately.
    pub failover_timeout: Duration,
    /// The whole message, in the API layer's encoding. Opaque to the ledger.
    pub raw: Bytes,
}

impl FrameworkInfo {
    pub fn can(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }
}
