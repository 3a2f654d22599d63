//! Source: docs/how-to/notifications.md. No run is long enough for a notification to expire.

use std::collections::{BTreeMap, BTreeSet};

use shoal_controllers::notifications::{Key, Queued, queued};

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
        // Skip escalations, because the channels have already received their problem.
        let is_news = |row: &Queued| row.audience.is_none_or(|it| !it.is_escalation);
        for row in queued(state).into_iter().filter(is_news) {
            // A notification from a restored backup starts with its recorded deliveries.
            self.received
                .insert(row.key, removed.remove(&row.key).unwrap_or(row.delivered));
        }
        let is_missed =
            |received: &BTreeSet<String>| CHANNELS.iter().any(|it| !received.contains(*it));
        if let Some((key, received)) = removed.iter().find(|(_, it)| is_missed(it)) {
            return Err(format!(
                "{key:?} was removed after reaching only {received:?}"
            ));
        }
        Ok(())
    }
}
