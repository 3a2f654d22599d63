//! Deployments: how a change to services is validated, rolled out in steps, and paused or rolled back.

pub(super) mod autoscale;
pub(super) mod change;
pub(super) mod gates;
mod order;
mod progress;
mod rollback;
mod steps;
pub(super) mod table;
pub(super) mod verify;
use shoal_api::ServiceRefusal;
use std::sync::Arc;

fn too_many(what: &str, limit: u64) -> ServiceRefusal {
    ServiceRefusal::TooMany {
        what: Arc::from(what),
        limit,
    }
}
