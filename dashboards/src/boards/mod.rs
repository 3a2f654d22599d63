//! The dashboards: which panels, in which order. How they are drawn is not decided here.

mod agents;
mod edge;
mod gossip;
mod jobs;
mod machine;
mod masters;
mod overview;
mod services;

use crate::panel::Board;

/// All of them.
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
