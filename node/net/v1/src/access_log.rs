//! The access log of the ingress.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response of `GET /shoal/v1/services/{service}/access-log`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccessLog {
    /// Ordered by time within this response.
    pub entries: Vec<AccessLogEntry>,
    /// The `cursor` of the next request.
    pub cursor: String,
    /// Whether further entries are available at once.
    pub more: bool,
    /// The bytes after the cursor that the size limit has removed.
    pub skipped_bytes: u64,
    /// The names of the ingress agents whose logs could not be read.
    pub missing: Vec<String>,
}

/// One request. Quotes, backslashes and bytes other than printable ASCII are percent-encoded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccessLogEntry {
    /// When it arrived, in seconds since 1970 by the agent's clock.
    pub time: f64,
    /// The name of the ingress agent.
    #[serde(default)]
    pub agent: String,
    /// The client's address, also behind a trusted proxy.
    pub client: String,
    /// Such as `HTTP/1.1`.
    pub protocol: String,
    /// Such as `GET`.
    pub method: String,
    /// The `Host` header.
    pub host: String,
    /// The path, without the query.
    pub path: String,
    /// The `User-Agent` header.
    pub user_agent: String,
    /// The status code. 499 if the client left before the response.
    pub status: u16,
    /// The size of the response body.
    pub bytes: u64,
    /// The time until the end of the response.
    pub duration_ms: f64,
    /// The address of the instance that responded.
    pub instance: Option<String>,
    /// Why the ingress refused the request.
    pub error: Option<String>,
}
