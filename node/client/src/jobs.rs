//! Request bodies of the job routes, shared by the server and the CLI.

use serde::{Deserialize, Serialize};

/// The body of `POST /shoal/v1/jobs/{job}/run`. At most one field is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunJob {
    /// Text that is appended to the command. A shell interprets it, if the job has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// Arguments that reach the command unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub argv: Vec<String>,
}
