//! The NFS servers that fail the running tasks of an agent.

use shoal_host::telemetry::metrics::catalogue::conditions::NFS_FAILING;
use shoal_serve_core::state::Api;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};

impl Inspector<'_> {
    pub(super) fn nfs_problems(&self, api: &Api) -> Vec<Problem> {
        let offers = &self.view.state.offers;
        let all = api
            .routes
            .nfs
            .by_node()
            .into_iter()
            .filter_map(|(node, cause)| {
                let row = offers
                    .agent(offers.agent_of(node)?)
                    .filter(|it| it.is_connected())?;
                let message = format!(
                    "tasks on {} cannot use the NFS export {cause}",
                    row.info.name
                );
                let next = format!("journalctl --dmesg --grep nfs  # on {}", row.info.name);
                Some(problem(Severity::Error, NFS_FAILING, message, next))
            });
        all.collect()
    }
}
