//! The maintenance windows of machines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The machines that are scheduled for maintenance or down.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceList {
    /// The machines.
    pub machines: Vec<MachineMaintenance>,
}

/// Identifies a machine. One of the two fields may be empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MachineName {
    /// Its hostname.
    pub hostname: String,
    /// Its address.
    pub ip: String,
}

impl MachineName {
    /// Its hostname, or else its address.
    pub fn as_str(&self) -> &str {
        match self.hostname.is_empty() {
            true => &self.ip,
            false => &self.hostname,
        }
    }
}

/// The maintenance of one machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MachineMaintenance {
    /// The machine.
    #[serde(flatten)]
    pub machine: MachineName,
    /// `draining` while it is scheduled, then `down`.
    pub mode: String,
    /// When the window starts.
    pub start: f64,
    /// The length of the window in seconds, if it was given.
    pub duration: Option<f64>,
    /// The agents on it, including those that are down with it.
    pub agents: Vec<MachineAgent>,
    /// The frameworks' latest responses to inverse offers.
    pub answers: Vec<InverseOfferResponse>,
}

/// An agent on a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MachineAgent {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
}

/// A framework's response to an inverse offer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InverseOfferResponse {
    /// The framework id.
    pub framework: String,
    /// `accept` or `decline`.
    pub answer: String,
    /// When it responded.
    pub time: f64,
}

/// A maintenance window.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMaintenanceWindow {
    /// When it starts. Now by default.
    pub start: Option<f64>,
    /// Its length in seconds. Unspecified by default.
    pub duration: Option<f64>,
}

/// The machine whose maintenance was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceChanged {
    /// The machine.
    #[serde(flatten)]
    pub machine: MachineName,
    /// The number of tasks that its agents ran before the change.
    pub tasks: usize,
}
