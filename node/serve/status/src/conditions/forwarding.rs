//! The problems that agents report with forwarding logs and metrics.

use crate::conditions::{FORWARDING_DROPPING, FORWARDING_FAILING};
use shoal_proxy::protocol::Forwarding;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};

/// One problem for each condition, because a broken receiver affects all agents alike.
pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (offers, reports) = (
        &inspector.view.state.offers,
        &inspector.observed.agents.forwarding,
    );
    let find = |condition, verb: &str, cause: fn(&Forwarding) -> &String| {
        let mut affected = reports.iter().filter_map(|(node, report)| {
            let (row, cause) = (offers.agent(offers.agent_of(*node)?)?, cause(report));
            (row.is_connected() && !cause.is_empty()).then_some((&row.info.name, cause))
        });
        let (agent, cause) = affected.next()?;
        let others = match affected.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let message = format!("forwarding {verb} on {agent}{others}: {cause}");
        let next = format!("journalctl -u shoal --grep forward  # on {agent}");
        Some(problem(Severity::Warning, condition, message, next))
    };
    let failing = find(FORWARDING_FAILING, "fails", |it| &it.failing);
    let dropping = find(FORWARDING_DROPPING, "has dropped data", |it| &it.dropping);
    failing.into_iter().chain(dropping).collect()
}
