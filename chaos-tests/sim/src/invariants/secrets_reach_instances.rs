//! Source: ours. An instance reads a secret when it starts, so it must be replaced after the secret has changed.

use std::collections::BTreeSet;

use shoal_api::{InstanceId, ServiceId};
use shoal_controllers::restarts::Pending;

use super::{Fact, Invariant};
use crate::cluster::controllers::records::{Keys, WEB, web};

/// The invariant's name in reports.
pub const NAME: &str = "a new version of a secret replaces every running instance";

#[derive(Debug, Default)]
pub(super) struct SecretsReachInstances {
    version: u32,
    /// The instances that had started at the last index.
    started: BTreeSet<InstanceId>,
    /// Those that had started before the current version was set.
    outdated: BTreeSet<InstanceId>,
}

impl Invariant for SecretsReachInstances {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let Some(row) = web(state) else {
            return Ok(());
        };
        let version = Keys::of(&state.records).secret;
        if std::mem::replace(&mut self.version, version) != version {
            self.outdated.clone_from(&self.started);
        }
        let instances = || state.services.instances_of(row.number);
        let started =
            instances().filter(|(_, it)| it.placed().is_some_and(|at| at.started.is_some()));
        self.started = started.map(|(id, _)| id).collect();
        // A deployment replaces the instances of earlier configurations. One that was rolled back is not repeated.
        let mut staying = instances().filter(|(_, it)| it.configured == row.configured);
        let id = ServiceId::new(WEB).expect("it is a path");
        if state.records.get::<Pending>(WEB).is_none()
            && !state.services.definitions.is_rolled_back(&id, row)
            && let Some((instance, _)) = staying.find(|(id, _)| self.outdated.contains(id))
        {
            return Err(format!(
                "{instance:?} lacks version {version}, and no restart is due"
            ));
        }
        Ok(())
    }
}
