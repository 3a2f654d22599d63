//! Source: docs/how-to/notifications.md. No run is long enough for a notification to expire.

use std::collections::{BTreeMap, BTreeSet};

use shoal_controllers::notifications::{Key, queued};

use super::{Fact, Invariant};
use crate::cluster::whole::notifications::CHANNELS;

pub(crate) const NAME: &str = "a notification stays queued until every channel has it";

#[derive(Debug, Default)]
pub(super) struct NotificationsArrive {
    /// The channels that have really received each queued notification.
    received: BTreeMap<Key, BTreeSet<String>>,
}

impl Invariant for NotificationsArrive {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Notified(key, channel) = fact
            && let Some(received) = self.received.get_mut(key)
        {
            received.insert((*channel).to_owned());
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let mut removed = std::mem::take(&mut self.received);
        for row in queued(state) {
            // A restored notification brings its earlier deliveries.
            self.received
                .insert(row.key, removed.remove(&row.key).unwrap_or(row.delivered));
        }
        if let Some((key, received)) = removed.iter().find(|(_, it)| it.len() < CHANNELS.len()) {
            return Err(format!(
                "{key:?} was removed after reaching only {received:?}"
            ));
        }
        Ok(())
    }
}
