//! Chooses agents for pending instances, migrations and preemptions.

pub(super) mod filter;
pub(super) mod forecast;
pub(super) mod planner;
pub(super) mod preemption;
mod rebalance;
pub(super) mod stateful;
mod ties;
