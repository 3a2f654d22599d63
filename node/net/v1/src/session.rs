//! The caller's identity and permissions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The caller, and the masters that it can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Session {
    /// The cluster's name. May be empty.
    pub cluster: String,
    /// The version of the master that answers.
    pub version: String,
    /// The name of the caller's token, or its principal. Null for an anonymous caller.
    pub caller: Option<String>,
    /// The token's role.
    pub role: Option<String>,
    /// The path to which the token is limited.
    pub prefix: Option<String>,
    /// When the token expires, in seconds since 1970.
    pub expires: Option<i64>,
    /// The operations that the caller may use on at least some objects, such as `POST agents/{agent}/drain`.
    pub allowed: Vec<String>,
    /// All masters.
    pub masters: Vec<MasterUrl>,
}

/// The API address of a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MasterUrl {
    /// Its name.
    pub name: String,
    /// Its base URL.
    pub url: String,
}
