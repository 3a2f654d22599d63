//! Roles: their weights, quotas and allocations.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The roles that are in use or have a weight, a quota or reservations, and their ancestors.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RoleList {
    /// The roles, by name.
    pub roles: Vec<RoleInfo>,
    /// The number of matching roles.
    #[serde(default)]
    pub total: usize,
}

/// One role. Its strings of resources, such as `cpus:1; mem:128`, contain only scalar resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RoleInfo {
    /// Its name.
    pub role: String,
    /// Its weight in the fair share.
    pub weight: f64,
    /// What its quota guarantees. Null without a quota.
    pub guarantees: Option<String>,
    /// What its quota limits it to. Null without a quota.
    pub limits: Option<String>,
    /// What counts against its quota: the reservations and unreserved allocations of it and its descendants.
    pub consumed: String,
    /// What is reserved for it, used or not.
    pub reserved: String,
    /// What its tasks hold.
    pub allocated: String,
    /// What is offered to its frameworks.
    pub offered: String,
    /// The ids of the frameworks that have subscribed with it.
    pub frameworks: Vec<String>,
    /// The same amounts as numbers, by the name of the resource.
    #[serde(default)]
    pub resources: BTreeMap<String, RoleResource>,
}

/// A role's amounts of one resource. `mem` and `disk` are in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RoleResource {
    /// What its quota guarantees, if anything.
    pub guarantee: Option<f64>,
    /// The limit of its quota, if any.
    pub limit: Option<f64>,
    /// What counts against its quota.
    pub consumed: f64,
    /// What is reserved for it.
    pub reserved: f64,
    /// What its tasks hold.
    pub allocated: f64,
    /// What is offered to its frameworks.
    pub offered: f64,
}

/// A role's new weight.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewWeight {
    /// From 0.000001 to 1,000,000.
    pub weight: f64,
}

/// A role's new quota, which replaces the previous one. Without guarantees and limits, the quota is removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewQuota {
    /// The guaranteed amounts, by the name of a scalar resource.
    pub guarantees: BTreeMap<String, f64>,
    /// The maximum amounts, by the name of a scalar resource.
    pub limits: BTreeMap<String, f64>,
    /// Accept a limit below the role's consumption, and guarantees above the cluster's capacity.
    pub force: bool,
}
