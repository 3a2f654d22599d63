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

/// Alerts about one thing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// What they watch.
    pub name: &'static str,
    /// The alerts.
    pub alerts: Vec<Alert>,
}

/// All of them.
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

/// Only what masters say: every node has these metrics, and only masters set them.
fn of_masters(expression: &str) -> String {
    of_role(expression, "~.*master.*")
}

/// Only what agents say.
fn of_agents(expression: &str) -> String {
    of_role(expression, "~.*agent.*")
}

fn of_role(expression: &str, roles: &str) -> String {
    let nodes = select(&catalogue::NODE_INFO, &[("roles", roles)]);
    format!("{expression} and on (job, instance) {nodes}")
}
