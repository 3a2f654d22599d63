//! The dashboards: their panels and their order. `grafana` renders them.

mod agents;
mod edge;
mod gossip;
mod jobs;
mod machine;
mod masters;
mod overview;
mod services;

use crate::panel::Board;

/// All dashboards.
pub fn all() -> Vec<Board> {
    vec![
        overview::board(),
        services::board(),
        jobs::board(),
        masters::board(),
        gossip::board(),
        agents::board(),
        machine::board(),
        edge::board(),
    ]
}
