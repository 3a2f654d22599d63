//! Source: docs/internals/volume-copies.md: a bundle that a service uses keeps its record, and an agent keeps the images
//! that it holds or runs.

use std::collections::BTreeSet;

use shoal_controllers::images::record::{ImageRecord, id_in, ids_of};

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "images in use are not deleted";

#[derive(Debug, Default)]
pub(super) struct UsedImagesStay {
    /// The images that the previous ledger had recorded and used.
    used: BTreeSet<String>,
}

impl Invariant for UsedImagesStay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Ledger { state, .. } = fact {
            let before = std::mem::take(&mut self.used);
            let images = state
                .services
                .services()
                .filter_map(|it| it.1.spec.task.image.as_ref());
            for id in images.filter_map(|it| id_in(&it.name)) {
                if state.records.list::<ImageRecord>().any(|it| it.1.id == id) {
                    self.used.insert(id.to_owned());
                } else if before.contains(id) {
                    return Err(format!("{id} has lost its record"));
                }
            }
        }
        if let Fact::RetainsImages { states, agent, ids } = fact {
            // Each id with the task that needs it, if the agent is not its holder.
            let [before, after] = states.map(|state| {
                let images = state.records.list::<ImageRecord>().map(|it| it.1);
                let held = images
                    .filter(|it| it.agents().any(|it| it == *agent))
                    .map(|it| (it.id, None));
                let tasks = state
                    .offers
                    .tasks()
                    .filter(|it| it.row.holds())
                    .map(|it| &it.row.assignment);
                let used = tasks
                    .filter(|it| it.agent == *agent)
                    .flat_map(|it| ids_of(&it.spec).map(move |id| (id, Some(&it.key))));
                BTreeSet::from_iter(held.chain(used))
            });
            if let Some(lost) = before.intersection(&after).find(|it| !ids.contains(&it.0)) {
                return Err(format!("agent {agent} is told to delete {lost:?}"));
            }
        }
        Ok(())
    }
}
