//! Source: docs/internals/networks.md: the leader kills only a task whose address is outside its agent's subnet, and
//! none during the hold after a restore.

use std::collections::BTreeSet;

use shoal_api::TaskId;
use shoal_master::networks::{Pool, address_of};

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "only misaddressed tasks are killed for their address";

#[derive(Debug, Default)]
pub(super) struct AddressedTasksSurvive {
    /// The tasks that any ledger without a hold has shown outside their subnet.
    misaddressed: BTreeSet<TaskId>,
}

impl Invariant for AddressedTasksSurvive {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::KillsForAddress(task) = fact
            && !self.misaddressed.contains(*task)
        {
            return Err(format!("{task} is killed"));
        }
        if let Fact::Ledger { state, .. } = fact
            && state.services.hold().is_none()
        {
            for lease in state.records.list::<Pool>().flat_map(|it| it.1.leases) {
                let agent = state.offers.agent_of(lease.node.into());
                let tasks = agent.into_iter().flat_map(|it| state.private_tasks(it));
                let outside = tasks
                    .filter(|it| address_of(it).is_some_and(|own| !lease.subnet.contains(own)));
                self.misaddressed
                    .extend(outside.map(|it| it.key.task.clone()));
            }
        }
        Ok(())
    }
}
