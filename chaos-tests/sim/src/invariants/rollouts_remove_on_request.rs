//! Source: ours. A failed update, a dark site or maintenance must not cost a site its service.

use std::collections::BTreeSet;

use shoal_controllers::rollouts::record::{Phase, Rollout};

use super::{Fact, Invariant};
use crate::cluster::controllers::records::members;

/// The name in reports.
pub const NAME: &str =
    "a rollout leaves a site only if it is removed or the site's agents are gone";

/// Members are identified by their names and numbers.
#[derive(Debug, Default)]
pub(super) struct RolloutsRemoveOnRequest {
    revision: u64,
    is_on_hold: bool,
    present: BTreeSet<(String, u64)>,
    removable: BTreeSet<(String, u64)>,
}

impl Invariant for RolloutsRemoveOnRequest {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let (Fact::Ledger { state, .. } | Fact::Restored(state)) = fact else {
            return Ok(());
        };

        let present =
            BTreeSet::from_iter(members(state).map(|(name, number)| (name.to_owned(), number)));
        let revision = state.records.revision();
        if std::mem::replace(&mut self.revision, revision) != revision {
            for (name, rollout) in state.records.list::<Rollout>() {
                for (site, it) in rollout
                    .sites
                    .iter()
                    .filter(|it| it.1.phase() == Phase::Removing)
                {
                    // The operator's selector matches every site.
                    let mut agents = state.offers.agents();
                    let is_gone = it.agents.is_empty()
                        && agents.all(|(_, it)| it.info.site().as_deref() != Some(site));
                    if rollout.is_removing || is_gone || matches!(fact, Fact::Restored(_)) {
                        let own = self
                            .present
                            .union(&present)
                            .filter(|it| it.0.starts_with(name) && it.0.ends_with(site));
                        self.removable.extend(own.cloned());
                    }
                }
            }
        }
        let before = std::mem::replace(&mut self.present, present);
        let mut removed = before.difference(&self.present);
        let was_on_hold = std::mem::replace(&mut self.is_on_hold, state.services.hold().is_some());
        // At the end of the hold, a restored service takes the number of newer orphans at its path.
        let is_renumbered = |name: &str| was_on_hold && self.present.iter().any(|it| it.0 == name);
        match removed.find(|it| !self.removable.contains(it) && !is_renumbered(&it.0)) {
            Some((name, _)) => Err(format!("{name} was removed")),
            None => Ok(()),
        }
    }
}
