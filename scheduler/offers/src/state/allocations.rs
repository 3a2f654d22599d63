//! The resources charged to each framework and role, for fair shares and quotas.

use shoal_api::{FrameworkId, Resources, Role};
use shoal_ledger::Sorted;

use crate::model::{OfferRow, TaskRow};
use crate::resources::{Quantities, is_uncharged};
use crate::state::offers::OutstandingOffers;
use crate::state::tasks::Tasks;

/// Sums over all offers and live tasks. Derived from their tables, so neither hashed nor stored.
///
/// An entry exists only while an offer or a task is charged to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Allocations {
    used: Sorted<(FrameworkId, Role), Usage>,
}

impl Allocations {
    pub(super) fn of(offers: &OutstandingOffers, tasks: &Tasks) -> Allocations {
        let mut all = Allocations::default();
        for (_, OfferRow { offer, .. }) in offers.iter() {
            all.charge(&offer.framework, &offer.role, &offer.resources);
        }
        tasks.iter().for_each(|(_, row)| all.charge_task(row));
        all
    }

    pub(crate) fn used(&self) -> &Sorted<(FrameworkId, Role), Usage> {
        &self.used
    }

    /// Does nothing for a terminal task.
    pub(crate) fn charge_task(&mut self, row: &TaskRow) {
        let task = &row.assignment;
        if row.holds() {
            self.charge(&task.key.framework, &task.role, &task.spec.resources);
        }
    }

    pub(crate) fn charge(&mut self, framework: &FrameworkId, role: &Role, resources: &Resources) {
        let key = (framework.clone(), role.clone());
        if let Some(usage) = self.used.get_mut(&key) {
            usage.add(resources);
            usage.holders += 1;
            return;
        }
        let mut usage = Usage::default();
        usage.add(resources);
        usage.holders = 1;
        self.used.insert(key, usage);
    }

    /// Removes resources and holders from a charge. `holders` is negative if an ACCEPT launched more tasks than it
    /// used offers.
    pub(crate) fn discharge(
        &mut self,
        framework: &FrameworkId,
        role: &Role,
        resources: &Resources,
        holders: i64,
    ) {
        if resources.is_empty() && holders == 0 {
            return;
        }
        let key = (framework.clone(), role.clone());
        let usage = self.used.get_mut(&key).expect("the resources were charged");
        usage.subtract(resources);
        let holders = usage.holders.checked_add_signed(-holders);
        usage.holders = holders.expect("each holder was counted");
        if usage.holders == 0 {
            self.used.remove(&key);
        }
    }
}

/// The resources allocated or offered to a framework in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) quantities: Quantities,
    /// The reserved or revocable part, which quotas count separately or not at all.
    pub(crate) uncharged: Quantities,
    /// The number of offers and tasks that hold the resources.
    pub(crate) holders: u64,
}

impl Usage {
    fn add(&mut self, resources: &Resources) {
        self.quantities.add(resources);
        if !resources.is_plain() {
            self.uncharged.add(&resources.filter(is_uncharged));
        }
    }

    fn subtract(&mut self, resources: &Resources) {
        self.quantities.subtract(resources);
        if !resources.is_plain() {
            self.uncharged.subtract(&resources.filter(is_uncharged));
        }
    }
}
