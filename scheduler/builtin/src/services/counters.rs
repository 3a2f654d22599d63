//! The stored counters and flags of the module.

use serde::{Deserialize, Serialize};
use shoal_api::{Role, ServiceSpec};
use shoal_ledger::Table;

use super::row::Count;
use super::section;
use super::snapshot::tables;

/// The key of a stored counter or flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Counter {
    LastService,
    LastInstance,
    LastDeployment,
    /// 1 while the services framework requests offers.
    Asks,
    /// 1 once any service has had a role.
    Roles,
    /// Automatic rollbacks.
    Rollbacks,
    /// The last service that was created before the ledger recorded host directories.
    LastOlderService,
    /// 1 from the format level at which `stay_on_agent` is true by default for every native service.
    StaysByDefault,
}

/// Allocates the numbers of services, instances and deployments. A missing row counts as 0.
#[derive(Clone, Debug)]
pub struct Counters {
    rows: Table<Counter, Count>,
}

impl Default for Counters {
    fn default() -> Counters {
        Counters {
            rows: Table::new(section(8)),
        }
    }
}

tables!(Counters: rows = 8);

impl Counters {
    pub(super) fn get(&self, counter: Counter) -> u64 {
        self.rows.get(&counter).map_or(0, |count| count.0)
    }

    pub(super) fn set(&mut self, counter: Counter, value: u64) {
        self.rows.insert(counter, Count(value));
    }

    pub(super) fn next(&mut self, counter: Counter) -> u64 {
        let number = self.get(counter) + 1;
        self.set(counter, number);
        number
    }

    /// The last instance number that was allocated.
    pub fn last_instance(&self) -> u64 {
        self.get(Counter::LastInstance)
    }

    /// The number of automatic rollbacks since format level 2.
    pub fn rollbacks(&self) -> u64 {
        self.get(Counter::Rollbacks)
    }

    /// Whether the services framework requests offers.
    pub fn requests_offers(&self) -> bool {
        self.get(Counter::Asks) != 0
    }

    pub fn set_requests_offers(&mut self, asks: bool) {
        self.set(Counter::Asks, u64::from(asks));
    }

    /// Records that a service has a role, if `spec` names one.
    pub(super) fn note_role(&mut self, spec: &ServiceSpec) {
        if spec.holding.role != Role::any() && self.get(Counter::Roles) == 0 {
            self.set(Counter::Roles, 1);
        }
    }

    /// Raises all number counters to at least `last` for a new incarnation of the cluster, so that no new instance
    /// reuses the task id of one that this ledger has lost.
    pub fn begin_incarnation(&mut self, last: u64) {
        for counter in [
            Counter::LastService,
            Counter::LastInstance,
            Counter::LastDeployment,
        ] {
            self.set(counter, last.max(self.get(counter)));
        }
    }
}
