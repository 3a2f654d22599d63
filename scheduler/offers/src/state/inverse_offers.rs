//! Outstanding inverse offers, and the responses to earlier ones.

use std::collections::BTreeSet;
use std::ops::Deref;

use shoal_api::call::{Filters, InverseAnswer};
use shoal_api::notice::Notice;
use shoal_api::{AgentId, FrameworkId, Instant, OfferId};
use shoal_ledger::{Snapshot, SnapshotError, Table};

use crate::limits;
use crate::model::{Context, Effect, InverseRow};
use crate::state::frameworks::Frameworks;
use crate::state::section::{INVERSE, VERSION};

/// At most one inverse offer is outstanding for each agent and framework. Every row has one, or a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InverseOffers {
    rows: Table<(AgentId, FrameworkId), InverseRow>,
}

impl Deref for InverseOffers {
    type Target = Table<(AgentId, FrameworkId), InverseRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl InverseOffers {
    pub(super) fn new() -> InverseOffers {
        InverseOffers {
            rows: Table::new(INVERSE),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<InverseOffers, SnapshotError> {
        let rows = Table::read_or_empty(INVERSE, VERSION, snapshot)?;
        Ok(InverseOffers { rows })
    }

    /// Whether no inverse offer is outstanding and no filter applies.
    pub(crate) fn is_due(&self, key: &InverseKey, now: Instant) -> bool {
        let row = self.rows.get(key);
        row.is_none_or(|row| row.out.is_none() && row.until <= now)
    }

    /// Adds an inverse offer, and keeps the previous response.
    pub(crate) fn insert(&mut self, key: InverseKey, id: OfferId, now: Instant) {
        debug_assert!(self.is_due(&key, now));
        let row = InverseRow {
            out: Some(id),
            made: now,
            answer: self.rows.get(&key).and_then(|row| row.answer),
            until: Instant::ZERO,
        };
        self.rows.insert(key, row);
    }

    /// Rescinds the inverse offers that match by agent and id. Responses are retained.
    pub(crate) fn rescind(
        &mut self,
        matches: impl Fn(AgentId, OfferId) -> bool,
        frameworks: &Frameworks,
        effects: &mut Vec<Effect>,
    ) {
        for key in self.keys(|key, row| row.out.is_some_and(|id| matches(key.0, id))) {
            let id = self.rows.update(&key, |row| row.out.take()).flatten();
            let id = id.expect("the inverse offer is outstanding");
            frameworks.notify(&key.1, effects, |_| Notice::RescindInverse(id));
            self.drop_empty(&key);
        }
    }

    /// Records a response. Ignores ids that are not outstanding for this framework.
    pub(crate) fn respond(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        offers: &[OfferId],
        answer: InverseAnswer,
        filters: Filters,
    ) {
        let offers: BTreeSet<OfferId> = offers.iter().copied().collect();
        let is_first = |row: &InverseRow| row.out.is_some_and(|id| offers.contains(&id));
        for key in self.keys(|key, row| key.1 == *framework && is_first(row)) {
            self.rows.update(&key, |row| {
                row.out = None;
                row.answer = Some((answer, context.wall()));
                row.until = context.now() + filters.refuse.min(limits::REFUSE_MAX);
            });
        }
    }

    /// Removes a framework's inverse offers and filters silently, so that its next stream receives new ones.
    pub(crate) fn withdraw(&mut self, framework: &FrameworkId) {
        for key in self.keys(|key, _| key.1 == *framework) {
            self.rows.update(&key, |row| {
                row.out = None;
                row.until = Instant::ZERO;
            });
            self.drop_empty(&key);
        }
    }

    pub(crate) fn clear_filters(&mut self, framework: &FrameworkId) {
        for key in self.keys(|key, _| key.1 == *framework) {
            self.rows.update(&key, |row| row.until = Instant::ZERO);
        }
    }

    /// Forgets an agent that was removed, or whose unavailability changed.
    pub(crate) fn remove_agent(&mut self, agent: AgentId) {
        for key in self.keys(|key, _| key.0 == agent) {
            self.rows.remove(&key);
        }
    }

    pub(crate) fn remove_framework(&mut self, framework: &FrameworkId) {
        for key in self.keys(|key, _| key.1 == *framework) {
            self.rows.remove(&key);
        }
    }

    fn keys(&self, wanted: impl Fn(&InverseKey, &InverseRow) -> bool) -> Vec<InverseKey> {
        let rows = self.rows.iter().filter(|(key, row)| wanted(key, row));
        rows.map(|(key, _)| key.clone()).collect()
    }

    fn drop_empty(&mut self, key: &InverseKey) {
        let empty = |row: &InverseRow| row.out.is_none() && row.answer.is_none();
        if self.rows.get(key).is_some_and(empty) {
            self.rows.remove(key);
        }
    }
}

pub(crate) type InverseKey = (AgentId, FrameworkId);
