//! Offer operations, which change reservations and persistent volumes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::id::UpdateId;
use crate::protocol::call::{AgentName, Launch};
use crate::resource::{Amount, Resources};

/// A conversion of one agent's resources. It changes their terms, never their amounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Pushes a dynamic reservation. Holds the resulting resources.
    Reserve(Resources),
    /// Pops a dynamic reservation. Holds the original resources.
    Unreserve(Resources),
    /// Creates persistent volumes on reserved disk. Holds the resulting resources.
    Create(Resources),
    /// Destroys volumes and their data. Holds the original resources.
    Destroy(Resources),
    /// Makes one volume larger.
    Grow {
        /// The volume at its old size.
        volume: Resources,
        /// Disk space with the same terms, apart from the volume itself.
        addition: Resources,
    },
    /// Makes one volume smaller.
    Shrink {
        /// The volume at its old size.
        volume: Resources,
        /// The reduction, in MB.
        subtract: Amount,
    },
    /// Replaces the reservations of resources. `source` may be unreserved.
    Exchange {
        /// The original resources.
        source: Resources,
        /// The resulting resources. Their last reservation is dynamic.
        target: Resources,
    },
}

impl Change {
    pub fn kind(&self) -> OperationKind {
        match self {
            Change::Reserve(_) | Change::Exchange { .. } => OperationKind::Reserve,
            Change::Unreserve(_) => OperationKind::Unreserve,
            Change::Create(_) => OperationKind::Create,
            Change::Destroy(_) => OperationKind::Destroy,
            Change::Grow { .. } => OperationKind::GrowVolume,
            Change::Shrink { .. } => OperationKind::ShrinkVolume,
        }
    }
}

/// Mesos' offer operations, other than launches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OperationKind {
    Reserve,
    Unreserve,
    Create,
    Destroy,
    GrowVolume,
    ShrinkVolume,
    /// Unsupported, because it needs a resource provider.
    CreateDisk,
    /// Unsupported, because it needs a resource provider.
    DestroyDisk,
}

impl OperationKind {
    pub const ALL: [OperationKind; 8] = [
        OperationKind::Reserve,
        OperationKind::Unreserve,
        OperationKind::Create,
        OperationKind::Destroy,
        OperationKind::GrowVolume,
        OperationKind::ShrinkVolume,
        OperationKind::CreateDisk,
        OperationKind::DestroyDisk,
    ];

    /// As Mesos writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            OperationKind::Reserve => "RESERVE",
            OperationKind::Unreserve => "UNRESERVE",
            OperationKind::Create => "CREATE",
            OperationKind::Destroy => "DESTROY",
            OperationKind::GrowVolume => "GROW_VOLUME",
            OperationKind::ShrinkVolume => "SHRINK_VOLUME",
            OperationKind::CreateDisk => "CREATE_DISK",
            OperationKind::DestroyDisk => "DESTROY_DISK",
        }
    }
}

/// An operation that failed validation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flawed {
    pub kind: OperationKind,
    /// The error message.
    pub why: Arc<str>,
}

/// An operation of an accept, other than a launch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Set by a framework that wants status updates for the operation.
    pub id: Option<Arc<str>>,
    pub change: Result<Change, Flawed>,
    /// The role in the resources' `allocation_info`, if any.
    pub allocated: Option<Arc<str>>,
}

impl Operation {
    pub fn kind(&self) -> OperationKind {
        match &self.change {
            Ok(change) => change.kind(),
            Err(flawed) => flawed.kind,
        }
    }
}

/// One step of an accept, in the order sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Launch(Box<Launch>),
    Operation(Operation),
}

/// The state of an operation. Source: Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OperationState {
    Finished,
    /// The operation is invalid, and changed nothing.
    Error,
    /// Its agent cannot be reached.
    Unreachable,
    /// The master has no record of it.
    Unknown,
    /// An operator marked the agent as gone.
    GoneByOperator,
}

/// A status update of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationStatus {
    /// As the framework wrote it.
    pub operation: Arc<str>,
    pub state: OperationState,
    /// Human-readable. May be empty.
    pub message: Arc<str>,
    /// The target agent.
    pub agent: Option<AgentName>,
    /// Present exactly if the update must be acknowledged.
    pub update: Option<UpdateId>,
}

/// An operation to reconcile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileOperation {
    /// The id as sent.
    pub operation: Arc<str>,
    /// The agent that the framework last knew of.
    pub agent: Option<AgentName>,
}
