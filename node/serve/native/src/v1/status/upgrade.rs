//! The problems of `shoal upgrade apply`.

use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_v1::status::{Problem, Severity};

use super::super::upgrade_rollout::describe;
use super::{Inspector, problem};

impl Inspector<'_> {
    /// A halted upgrade, or the nodes that hold up a running one.
    pub(super) fn upgrade_problem(&self) -> Option<Problem> {
        let rollout = describe(self.view).filter(|it| it.state != "cancelled")?;
        let (condition, message) = match &rollout.reason {
            Some(reason) => (conditions::UPGRADE_HALTED, format!("has halted: {reason}")),
            None => {
                let node = rollout
                    .nodes
                    .iter()
                    .find(|it| ["overdue", "refused"].contains(&&*it.state))?;
                (
                    conditions::UPGRADE_STALLED,
                    format!("is stalled on {}: {}", node.name, node.detail.as_ref()?),
                )
            }
        };
        let message = format!("the upgrade to {} {message}", rollout.version);
        Some(
            problem(
                Severity::Warning,
                condition,
                message,
                "shoal upgrade status".to_owned(),
            )
            .about(&rollout.version),
        )
    }
}
