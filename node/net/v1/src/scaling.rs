//! The route and documents of autoscaling.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` returns an [`AutoscalingList`].
pub const PATH: &str = "/shoal/v1/scaling";

/// The services with autoscaling that the caller can see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AutoscalingList {
    /// One element per service.
    pub services: Vec<AutoscalingStatus>,
}

/// What the autoscaler has measured and decided for one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AutoscalingStatus {
    /// The service id.
    pub service: String,
    /// The wanted number of instances.
    pub instances: u32,
    /// The minimum number of instances.
    pub min: u32,
    /// The maximum number of instances.
    pub max: u32,
    /// Its metrics, in the order of its definition.
    pub measures: Vec<ScalingMetric>,
    /// The time of the last measurement.
    pub measured: Option<f64>,
    /// The next change, if the load stays the same.
    pub next: Option<NextScaling>,
    /// The last change.
    pub changed: Option<LastScaling>,
}

/// One metric by which a service is scaled.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScalingMetric {
    /// `cpu`, `memory` or `query`.
    pub of: String,
    /// The Prometheus query, if `of` is `query`.
    pub query: Option<String>,
    /// The target for one instance, in percent or in the query's unit.
    pub per_instance: f64,
    /// The number of instances that the last measurement requires.
    pub needs: Option<f64>,
    /// Why the value is unavailable.
    pub unknown: Option<String>,
}

/// A change that the autoscaler is about to make.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NextScaling {
    /// The new number of instances.
    pub instances: u32,
    /// The time until the change.
    pub seconds: f64,
}

/// A change that the autoscaler has made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LastScaling {
    /// The number of instances before it.
    pub from: u32,
    /// The number of instances after it.
    pub to: u32,
    /// When it was made.
    pub time: f64,
}
