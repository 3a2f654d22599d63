//! Source: ours. A restart stops every instance, so a lost answer or a new leader must not repeat one.

use shoal_api::{ServiceId, Timestamp};
use shoal_controllers::restarts::Pending;

use super::{Fact, Invariant};
use crate::cluster::controllers::records::{Keys, WEB, web};

/// The name in reports.
pub const NAME: &str = "a version of a secret restarts a service at most once";

#[derive(Debug, Default)]
pub(super) struct SecretsRestartOnce {
    version: u32,
    /// The service's configuration, and when that last took effect.
    service: Option<(u64, Timestamp)>,
    /// The versions that have not caused a restart. A rollback undoes one.
    due: u32,
}

impl Invariant for SecretsRestartOnce {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let (Fact::Ledger { state, .. } | Fact::Restored(state)) = fact else {
            return Ok(());
        };

        let version = Keys::of(&state.records).secret;
        self.due += version - std::mem::replace(&mut self.version, version);
        let row = web(state);
        let before = std::mem::replace(
            &mut self.service,
            row.map(|it| (it.spec.config, it.configured)),
        );
        if let Some((row, (config, configured))) = row.zip(before)
            && row.configured != configured
        {
            let id = ServiceId::new(WEB).expect("it is a path");
            if state.services.definitions.is_rolled_back(&id, row) {
                self.due += 1;
            } else if row.spec.config == config {
                self.due = self
                    .due
                    .checked_sub(1)
                    .ok_or_else(|| format!("{WEB} restarts again for version {version}"))?;
            }
        }
        if state.records.get::<Pending>(WEB).is_none() {
            self.due = 0;
        }
        Ok(())
    }
}
