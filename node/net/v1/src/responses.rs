//! The documents that all routes share.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response of a change that has no result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Empty {}

/// The body of an error. Some routes add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The problem.
    pub error: String,
    /// More about it. May be empty.
    pub detail: String,
    /// A suggested fix. May be empty.
    pub hint: String,
    /// With status 503: nothing has changed, so the request can be sent to another master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchanged: Option<bool>,
    /// The kind of the error, such as `not_found`. Later releases add codes.
    #[serde(default)]
    pub code: String,
    /// With the code `needs_consent`: the values of the query parameter `accept` that override the refusal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
}

/// The result of an operation that can be slow. After 10 seconds the status is 200, so an error arrives in the body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum SlowResult<T> {
    /// It succeeded.
    Done(T),
    /// It failed after the response had begun.
    Failed(ErrorBody),
}
