//! The deadlines at which a `Tick` has work to do.

use shoal_api::service::Unreachable;
use shoal_api::{Instant, ServiceSpec};
use shoal_ledger::Table;

use super::snapshot::tables;
use super::{Due, Mark, section};

/// A queue of deadlines in ledger time. Timers are never cancelled, so each handler checks its condition again.
#[derive(Clone, Debug)]
pub struct Timers {
    due: Table<(Instant, Due), Mark>,
}

impl Default for Timers {
    fn default() -> Timers {
        Timers {
            due: Table::new(section(7)),
        }
    }
}

tables!(Timers: due = 7);

impl Timers {
    /// When [`Tick`](super::ServicesCommand::Tick) has something to do.
    pub fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|((at, _), _)| *at)
    }

    pub(super) fn set(&mut self, at: Instant, what: Due) {
        self.due.insert((at, what), Mark);
    }

    /// Schedules reconciliations for when an unreachable instance becomes inactive and is expunged.
    pub(super) fn watch_unreachable(&mut self, service: u64, since: Instant, spec: &ServiceSpec) {
        if let Unreachable::Replace { inactive, expunge } = spec.unreachable
            && since != Instant::NEVER
        {
            self.set(since + inactive, Due::Service(service));
            self.set(since + expunge, Due::Service(service));
        }
    }

    /// Removes the earliest timer, if it is due.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Due> {
        let (&key, _) = self.due.first().filter(|(key, _)| key.0 <= now)?;
        self.due.remove(&key);
        Some(key.1)
    }
}
