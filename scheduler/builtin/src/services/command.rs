//! The inputs of the services module, and the side effects that applying them yields.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use shoal_api::check::Findings;
use shoal_api::network::Joined;
use shoal_api::service::DeploymentId;
use shoal_api::trash::{OwnedVolume, VolumeKey};
use shoal_api::{
    AgentId, FormatLevel, InstanceId, Reason, ServiceId, ServiceSpec, Slot, TaskState, Timestamp,
};

use super::compat::level5;
use super::{
    Attribution, DeploymentEvent, Eviction, InstanceEvent, Measurement, Prefetched, Verified,
    transfers,
};

/// A command to this module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServicesCommand {
    /// Changes services atomically, in one deployment.
    Change {
        /// At most one per service.
        changes: Vec<ServiceChange>,
        /// At most one per group. The parent groups of a service are created implicitly.
        groups: Vec<GroupChange>,
        others: Others,
    },
    /// Cancels a running deployment.
    Cancel {
        deployment: DeploymentId,
        how: Cancel,
    },
    /// Pauses or resumes a deployment.
    Steer {
        deployment: DeploymentId,
        how: Steer,
    },
    /// Sets the instance counts of system services, by service number, to their numbers of matching agents.
    Resize(Vec<(u64, u32)>),
    /// Kills instances.
    Kill {
        /// Unknown ones are ignored.
        instances: Vec<InstanceId>,
        scale: Scale,
    },
    /// Resets the restart backoff of a service.
    EndDelay(ServiceId),
    /// Fires the timers that are due.
    Tick,
    /// Reports the metrics of autoscaled services.
    Measured(Vec<Measurement>),
    /// Preempts tasks for an instance of higher priority.
    MakeRoom(Eviction),
    /// Matches these system services, by number, to the current agents. Any other service is only reconciled.
    SyncAgents(Vec<u64>),
    /// Updates only some instances of a service.
    ChangeIndexes {
        /// The new definition.
        change: ServiceChange,
        others: Others,
        /// Inclusive ranges of the indexes to update.
        indexes: Vec<(u32, u32)>,
    },
    /// An agent has moved a volume to its trash.
    VolumeTrashed { agent: AgentId, volume: VolumeKey },
    /// For each of these services, by its number, whether its site is disconnected from the masters.
    SetDark(Vec<(u64, bool)>),
    /// Agents have downloaded what an update needs, or one has failed to.
    Prefetched(shoal_ledger::Proto<Prefetched>),
    /// Moves an unused named volume to the trash.
    RemoveVolume(String),
    /// Starts or advances a move or a restore of volumes.
    Transfer(shoal_ledger::Proto<transfers::TransferCommand>),
    /// Merges a local override of a site service.
    Override(shoal_ledger::Proto<shoal_api::overrides::Override>),
    /// Records the author of versions.
    Attribute(shoal_ledger::Proto<Attribution>),
    /// The leader has checked the instances of an update.
    Verified(shoal_ledger::Proto<Verified>),
    /// A site has newer generations of volumes than the ledger.
    AdoptGenerations(shoal_ledger::Proto<shoal_api::site_volumes::GenerationReport>),
    /// Records or ends a mass outage, or replaces instances during one.
    Outage(super::OutageCommand),
    /// A task has written to its provisional copy of a seeded volume.
    VolumeWritten { agent: AgentId, volume: OwnedVolume },
    /// Moves the sized volumes of a stopped service to the trash.
    DiscardStopped(ServiceId),
    /// Records the volumes that an agent has and a restored ledger lacks. It cannot be part of a batch.
    AdoptVolumes(shoal_ledger::Proto<super::FoundVolumes>),
    /// Changes nothing. It refuses its batch if a local override with another revision is in force. From level 6.
    ExpectOverride(ServiceId, Option<i64>),
}

/// A requested change to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceChange {
    pub service: ServiceId,
    /// The version that the change is based on, or `None` for a new service. Apply refuses the change if it is stale.
    pub known: Option<Timestamp>,
    pub wanted: Wanted,
}

/// The desired state of one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    /// Create or update the service.
    Spec(Box<ServiceSpec>),
    /// Replace all instances.
    Restart,
    /// Remove the service, and move its sized volumes to the trash.
    Nothing,
    /// Like `Spec`, but the instance count is not an explicit request, so an autoscaled service keeps its current
    /// count.
    Kept(Box<ServiceSpec>),
    /// Remove the service, and keep its sized volumes for the next service at its path. From level 6.
    Stopped,
}

impl Wanted {
    /// The removal that loses no data of a service with this definition.
    pub fn stopping(spec: &ServiceSpec) -> Wanted {
        match spec.is_resident() {
            true => Wanted::Stopped,
            false => Wanted::Nothing,
        }
    }

    /// As [`Wanted::stopping`], but below level 6 the sized volumes move to the trash.
    pub fn stopping_at(level: FormatLevel, spec: &ServiceSpec) -> Wanted {
        match level5::trashes_stopped_volumes(level) {
            true => Wanted::Nothing,
            false => Wanted::stopping(spec),
        }
    }

    /// Whether it removes the service.
    pub fn is_removal(&self) -> bool {
        matches!(self, Wanted::Nothing | Wanted::Stopped)
    }

    /// The new definition, if there is one.
    pub fn spec(&self) -> Option<&ServiceSpec> {
        match self {
            Wanted::Spec(spec) | Wanted::Kept(spec) => Some(spec),
            Wanted::Restart | Wanted::Stopped | Wanted::Nothing => None,
        }
    }

    /// The definition, for changing it before it is proposed.
    pub fn spec_mut(&mut self) -> Option<&mut ServiceSpec> {
        match self {
            Wanted::Spec(spec) | Wanted::Kept(spec) => Some(spec),
            Wanted::Restart | Wanted::Stopped | Wanted::Nothing => None,
        }
    }
}

/// How a change treats running deployments of the same services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Others {
    /// Refuse the change while there are any.
    Respect,
    /// Cancel them without a rollback.
    Cancel,
}

/// An operator's control over a running deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Steer {
    Pause,
    /// Continue to the next canary step, or to completion.
    Resume,
}

/// What happens to the changes of a cancelled deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cancel {
    /// A new deployment rolls them back.
    Revert,
    /// They stay in place.
    Stop,
}

/// Whether killed instances are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scale {
    /// Replace them.
    Keep,
    /// Lower the instance count.
    Down,
    /// Replace them, and delete the data of their volumes.
    Wipe,
}

/// A requested change to a group itself, apart from its services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupChange {
    pub group: ServiceId,
    pub wanted: GroupWanted,
}

/// The desired state of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupWanted {
    /// The group exists, with these dependencies.
    There(Vec<Arc<str>>),
    /// The group is removed if it is empty.
    Nothing,
}

/// An instance that an accept claims, with the ports that it gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub instance: InstanceId,
    /// In the order of the service's ports.
    pub ports: Vec<u16>,
    /// The home with its volumes, if it has any.
    pub home: Option<InstanceId>,
}

/// A status update of an instance's task.
#[derive(Clone, Debug)]
pub struct Seen<'a> {
    /// The task id.
    pub task: &'a Arc<str>,
    pub state: TaskState,
    /// Why, if its agent or the master gave a reason.
    pub reason: Option<Reason>,
    /// The latest results of its checks.
    pub findings: Findings,
    pub message: &'a Arc<str>,
    /// The container networks that it has joined.
    pub networks: &'a [Joined],
}

/// A side effect of apply that the master carries out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// Kill the task with this id, with an optional grace period.
    Kill(Arc<str>, Option<Duration>),
    /// Publish a deployment event.
    DeploymentEvent(DeploymentEvent),
    /// Publish an instance event.
    InstanceEvent(InstanceEvent),
    /// Destroy the volumes of this home and release its reservation.
    Wipe(InstanceId, AgentId),
    /// Kill a preempted task of a run.
    EndSlot(Slot),
}
