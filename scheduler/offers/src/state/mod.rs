//! [`Offers`], its parts, and the changes that span several parts.
//!
//! Each part owns its tables and their indices. A part that dereferences to its main table gives read access only.
//! Indices are neither hashed nor stored: they are rebuilt from a snapshot. Command handlers are in `apply`.

pub(crate) mod agents;
mod allocations;
mod counters;
mod frameworks;
mod invariants;
pub(crate) mod inverse_offers;
pub(crate) mod offers;
mod operations;
pub(crate) mod query;
mod quotas;
mod reconcile;
mod schedule;
mod section;
mod snapshot;
pub(crate) mod tasks;
mod view;

use shoal_api::{OfferId, Role, TaskKey};
use shoal_ledger::Table;

use crate::model::{OfferRow, TaskRow, WeightRow};
use crate::state::agents::Agents;
use crate::state::allocations::Allocations;
use crate::state::counters::IdCounters;
use crate::state::frameworks::Frameworks;
use crate::state::inverse_offers::InverseOffers;
use crate::state::offers::OutstandingOffers;
use crate::state::operations::Operations;
use crate::state::quotas::Quotas;
use crate::state::schedule::Schedule;
use crate::state::section::WEIGHTS;
use crate::state::tasks::Tasks;

/// The replicated state of agents, frameworks, offers and tasks. Clones are cheap, because they share structure.
///
/// # Invariants
/// - on each agent, free + offered + allocated = total, and no amount is negative;
/// - an agent's free revocable resources are its oversubscribed resources that are neither offered nor allocated;
/// - every offer has a connected, active agent and a connected framework;
/// - the agent of a non-terminal task is registered, and no registered agent is also gone or down;
/// - no agent is registered on a machine that is down;
/// - an outstanding inverse offer has a connected framework and a connected agent with scheduled maintenance;
/// - a role that exceeds a quota limit has no offer of the limited resource;
/// - a task id has at most one row, not counting orphans;
/// - a terminal task state never changes;
/// - indices and sums match the tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offers {
    pub(crate) agents: Agents,
    pub(crate) frameworks: Frameworks,
    pub(crate) offers: OutstandingOffers,
    pub(crate) tasks: Tasks,
    pub(crate) counters: IdCounters,
    pub(crate) operations: Operations,
    pub(crate) quotas: Quotas,
    pub(crate) machines: Schedule,
    pub(crate) inverse: InverseOffers,
    pub(crate) weights: Table<Role, WeightRow>,
    pub(crate) allocations: Allocations,
}

impl Default for Offers {
    fn default() -> Offers {
        Offers {
            agents: Agents::new(),
            frameworks: Frameworks::new(),
            offers: OutstandingOffers::new(),
            tasks: Tasks::new(),
            counters: IdCounters::new(),
            operations: Operations::new(),
            quotas: Quotas::new(),
            machines: Schedule::new(),
            inverse: InverseOffers::new(),
            weights: Table::new(WEIGHTS),
            allocations: Allocations::default(),
        }
    }
}

impl Offers {
    pub fn new() -> Offers {
        Offers::default()
    }

    /// Removes an offer. The caller must allocate or release its resources.
    pub(crate) fn take_offer(&mut self, id: OfferId) -> Option<OfferRow> {
        let row = self.offers.remove(id)?;
        let offer = &row.offer;
        self.allocations
            .discharge(&offer.framework, &offer.role, &offer.resources, 1);
        Some(row)
    }

    /// Updates a task, and releases its resources if it becomes terminal.
    pub(crate) fn update_task(&mut self, key: &TaskKey, change: impl FnOnce(&mut TaskRow)) {
        if let Some(ended) = self.tasks.update(key, change) {
            let resources = &ended.spec.resources;
            self.allocations
                .discharge(&key.framework, &ended.role, resources, 1);
            self.agents.release(ended.agent, resources);
        }
    }
}
