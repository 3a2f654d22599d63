//! Source: docs/how-to/volumes.md: all users of a named volume see one directory on one agent.
//!
//! Tasks that the ledger did not launch, is stopping or cannot reach may still have an earlier copy. A standby has a
//! directory of its own, and `site_volumes_have_one_history` checks when it may write there. A provisional copy is
//! allowed only while its volume does not exist.

use shoal_offers::Standing;

use super::{Fact, Invariant};

#[derive(Debug)]
pub(super) struct NamedVolumesAreShared;

impl Invariant for NamedVolumesAreShared {
    fn name(&self) -> &'static str {
        "the users of a named volume share one copy"
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        for (agent, _) in state.offers.agents().filter(|(_, row)| row.is_connected()) {
            let tasks = state
                .offers
                .held_on(agent)
                .filter(|it| it.row.holds() && !it.row.assignment.spec.is_standby());
            for task in
                tasks.filter(|it| it.row.kill.is_none() && it.row.standing != Standing::Orphan)
            {
                for mount in task.row.assignment.spec.named_volumes() {
                    let binding = state.services.volumes.named.get(&mount.name);
                    if binding.is_none() && task.row.assignment.spec.is_provisional(mount) {
                        continue;
                    }
                    if binding.map(|it| (it.agent, it.created)) != Some((agent, mount.created)) {
                        return Err(format!(
                            "{} on {agent} has {mount:?}, but the volume is {binding:?}",
                            task.key
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}
