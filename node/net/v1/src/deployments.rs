//! The routes and documents of deployments.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns a [`DeploymentList`], and with `/ID` one [`Deployment`]. `/ID/pause` and `/ID/resume` take a `POST`.
pub const PATH: &str = "/shoal/v1/deployments";

/// The deployments that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentList {
    /// Oldest first.
    pub deployments: Vec<Deployment>,
    /// The number of matching deployments, on all pages.
    #[serde(default)]
    pub total: usize,
}

/// A change of one or more services, which is carried out in steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployment {
    /// Its id.
    pub id: String,
    /// The timestamp of the version that it deploys.
    pub version: String,
    /// `running`, `paused`, `stopped` (at a canary step), `succeeded` or `failed`.
    pub state: String,
    /// Why it is paused or has failed, or the job or downloads that it waits for.
    pub why: Option<String>,
    /// For an automatic rollback, the failure that caused it.
    pub undoes: Option<String>,
    /// The current step, from 1.
    pub step: usize,
    /// The number of steps.
    pub steps: usize,
    /// The ids of the services that it changes, sorted.
    pub services: Vec<String>,
    /// The progress of the current step, for each of its services.
    pub under_way: Vec<StepProgress>,
}

/// The progress of one service in the current step of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepProgress {
    /// The service id.
    pub service: String,
    /// `start`, `stop`, `scale` or `replace`.
    pub action: String,
    /// The wanted number of instances.
    pub instances: u32,
    /// Instances of the new definition that are healthy and ready.
    pub serving: u32,
    /// Instances of earlier definitions.
    pub old: u32,
    /// Instances of the new definition that are stopping.
    pub ending: u32,
    /// While it waits for a promotion, the number of new instances of that canary step.
    pub stop_at: Option<u32>,
    /// Failures of its instances since the deployment began.
    pub failures: u32,
}
