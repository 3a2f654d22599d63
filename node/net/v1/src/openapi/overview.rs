//! The operations that summarize the cluster.

use super::Operation;
use crate::overview::ClusterSummary;
use crate::session::Session;
use crate::status::{Detail, Overview};
use crate::traffic::ServiceTraffic;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("openapi.json", "Get this document").returns::<serde_json::Value>(),
        Operation::get("session", "Get the caller's identity and permissions").returns::<Session>(),
        Operation::get("overview", "Summarize the cluster").returns::<ClusterSummary>(),
        Operation::get("status", "List all problems, services and jobs").returns::<Overview>(),
        Operation::get("status/{name}", "Get the status of a service or a job").returns::<Detail>(),
        Operation::get("traffic/{service}", "Get the recent traffic of a service")
            .returns::<ServiceTraffic>(),
    ]
}
