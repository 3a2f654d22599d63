//! The route and document of a service's traffic, shared by the server and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET PATH/{service}` returns [`ServiceTraffic`]. A master before release 0.4.0 answers 404.
pub const PATH: &str = "/shoal/v1/traffic";

/// The requests to a service through the ingress, in about the last minute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceTraffic {
    /// The agents whose ingress routes to the service. Zero for a service without host names.
    pub agents: usize,
    /// Those whose requests are included. The others are too old, too many or did not answer.
    pub reporting_agents: usize,
    /// Those that have not confirmed the current access control of the routes. An agent before release 0.5 needs only to answer.
    #[serde(default)]
    pub outdated_agents: usize,
    /// The request rate.
    pub requests_per_second: f64,
    /// The share of responses with a 5xx status or a gRPC server error, from 0 to 1.
    pub error_rate: f64,
    /// The median time until the response headers, estimated from a histogram. Null without requests.
    pub p50_seconds: Option<f64>,
    /// The 99th percentile of that time.
    pub p99_seconds: Option<f64>,
    /// Why the requests to the newest instances do not confirm `update.max_error_rate`. Null if they do, or without a limit.
    pub unconfirmed: Option<String>,
}
