//! Bodies of the job routes, shared by the server and the CLI.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of `POST /shoal/v1/jobs/{job}/run`. At most one of `arguments` and `argv` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunJob {
    /// Text that is appended to the command. A shell interprets it, if the job has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// Arguments that reach the command unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
    /// Values of the job's parameters, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, String>,
}

/// The response of the routes that start runs, or that enable or disable a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Ordered {
    /// The due times of the runs that were queued, in seconds since 1970.
    pub times: Vec<f64>,
    /// The number of the run that `run` queued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
}
