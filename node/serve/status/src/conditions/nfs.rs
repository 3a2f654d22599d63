//! The NFS servers that fail the running tasks of an agent.

use crate::conditions::NFS_FAILING;
use shoal_v1::status::{Object, Problem, Severity};

use super::{Inspector, problem};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let offers = &inspector.view.state.offers;
    let all = inspector
        .observed
        .agents
        .nfs
        .iter()
        .filter_map(|(node, cause)| {
            let row = offers
                .agent(offers.agent_of(*node)?)
                .filter(|it| it.is_connected())?;
            let message = format!(
                "tasks on {} cannot use the NFS export {cause}",
                row.info.name
            );
            let next = format!("journalctl --dmesg --grep nfs  # on {}", row.info.name);
            Some(
                problem(Severity::Error, NFS_FAILING, message, next)
                    .naming(Object::agent(&row.info.name)),
            )
        });
    all.collect()
}
