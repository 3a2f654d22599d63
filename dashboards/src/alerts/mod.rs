//! The alerts, by what they watch.

mod agents;
mod certificates;
mod edge;
mod gossip;
mod jobs;
mod ledger;
mod machine;
mod nodes;
mod problems;
mod quorum;
mod services;

use shoal_catalogue as catalogue;

use crate::alert::Alert;
use crate::query::select;

/// The alerts about one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The subject.
    pub name: &'static str,
    /// The alerts.
    pub alerts: Vec<Alert>,
}

/// All groups of alerts.
pub fn all() -> Vec<Group> {
    let group = |name, alerts| Group { name, alerts };
    vec![
        group("shoal-quorum", quorum::alerts()),
        group("shoal-ledger", ledger::alerts()),
        group("shoal-agents", agents::alerts()),
        group("shoal-gossip", gossip::alerts()),
        group("shoal-nodes", nodes::alerts()),
        group("shoal-machine", machine::alerts()),
        group("shoal-certificates", certificates::alerts()),
        group("shoal-edge", edge::alerts()),
        group("shoal-services", services::alerts()),
        group("shoal-jobs", jobs::alerts()),
        group("shoal-problems", problems::alerts()),
    ]
}

/// Limits an expression to masters. Every node has these metrics, but only masters set them.
fn of_masters(expression: &str) -> String {
    of_role(expression, "~.*master.*")
}

/// Limits an expression to agents.
fn of_agents(expression: &str) -> String {
    of_role(expression, "~.*agent.*")
}

fn of_role(expression: &str, roles: &str) -> String {
    let nodes = select(&catalogue::NODE_INFO, &[("roles", roles)]);
    format!("{expression} and on (job, instance) {nodes}")
}
