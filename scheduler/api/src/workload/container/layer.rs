//! Specifies which earlier container's writable layer a task reuses, and which volumes get data from it.

use serde::{Deserialize, Serialize};

use crate::InstanceId;
use crate::workload::volume::named::NamedMount;

/// Makes a task's writable layer outlive the task. The leader adds it to a launch; no definition has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptLayer {
    /// The index of the instance.
    pub index: u32,
    /// The `config` of its definition.
    pub config: u64,
    /// The number of the last instance that ran this index and definition, if it ran on this agent.
    pub predecessor: Option<u64>,
    /// The unfinished carry-over of the service, with the volumes of this container.
    pub carry: Option<CarryOver>,
}

/// The move of data from the unmounted `VOLUME` directories of one container into named volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CarryOver {
    /// The instance that held the data when the update began.
    pub source: InstanceId,
    /// Its index.
    pub index: u32,
    /// The `config` of its definition.
    pub config: u64,
    /// The name of the sidecar. Empty for the main container.
    pub sidecar: String,
    /// The volumes to fill.
    pub volumes: Vec<NamedMount>,
    /// The volumes that existed before, and so would hide the container's data.
    pub existing: Vec<NamedMount>,
}
