//! The ledger's [`Module`] interface: the state hash and snapshots.

use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_ledger::{
    Module, ModuleNumber, Row, SectionId, Snapshot, SnapshotError, StateHash, Table, Violation,
    Writer,
};

use crate::state::allocations::Derived;
use crate::state::{
    AGENTS, CHANGES, COMPLETED_FRAMEWORKS, COMPLETED_TASKS, CONSTRAINTS, COUNTERS, DOWN,
    FRAMEWORKS, GONE, INVERSE, LENT, MACHINES, OFFERS, OPERATIONS, ORDERS, Offers, QUOTAS, TASKS,
    WEIGHTS,
};

pub(crate) const NUMBER: ModuleNumber = ModuleNumber(1);

/// The version of every section that this build writes.
const VERSION: u16 = 2;

impl Module for Offers {
    const NUMBER: ModuleNumber = NUMBER;

    fn hash(&self) -> StateHash {
        self.agents
            .hash()
            .with(self.frameworks.hash())
            .with(self.offers.hash())
            .with(self.tasks.hash())
            .with(self.completed_tasks.hash())
            .with(self.completed_frameworks.hash())
            .with(self.counters.hash())
            .with(self.operations.hash())
            .with(self.constraints.hash())
            .with(self.changes.hash())
            .with(self.weights.hash())
            .with(self.orders.hash())
            .with(self.gone.hash())
            .with(self.quotas.hash())
            .with(self.machines.hash())
            .with(self.down.hash())
            .with(self.inverse.hash())
            .with(self.lent.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.agents.write(VERSION, writer);
        self.frameworks.write(VERSION, writer);
        self.offers.write(VERSION, writer);
        self.tasks.write(VERSION, writer);
        self.completed_tasks.write(VERSION, writer);
        self.completed_frameworks.write(VERSION, writer);
        self.counters.write(VERSION, writer);
        self.operations.write(VERSION, writer);
        self.constraints.write(VERSION, writer);
        self.changes.write(VERSION, writer);
        self.weights.write(VERSION, writer);
        self.orders.write(VERSION, writer);
        self.gone.write(VERSION, writer);
        self.quotas.write(VERSION, writer);
        self.machines.write(VERSION, writer);
        self.down.write(VERSION, writer);
        self.inverse.write(VERSION, writer);
        self.lent.write(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Offers, SnapshotError> {
        let mut state = Offers {
            agents: Table::read(AGENTS, VERSION, snapshot)?,
            frameworks: Table::read(FRAMEWORKS, VERSION, snapshot)?,
            offers: Table::read(OFFERS, VERSION, snapshot)?,
            tasks: Table::read(TASKS, VERSION, snapshot)?,
            completed_tasks: Table::read(COMPLETED_TASKS, VERSION, snapshot)?,
            completed_frameworks: Table::read(COMPLETED_FRAMEWORKS, VERSION, snapshot)?,
            counters: Table::read(COUNTERS, VERSION, snapshot)?,
            operations: read_later(OPERATIONS, snapshot)?,
            constraints: read_later(CONSTRAINTS, snapshot)?,
            changes: read_later(CHANGES, snapshot)?,
            weights: read_later(WEIGHTS, snapshot)?,
            orders: read_later(ORDERS, snapshot)?,
            gone: read_later(GONE, snapshot)?,
            quotas: read_later(QUOTAS, snapshot)?,
            machines: read_later(MACHINES, snapshot)?,
            down: read_later(DOWN, snapshot)?,
            inverse: read_later(INVERSE, snapshot)?,
            lent: read_later(LENT, snapshot)?,
            derived: Derived::default(),
        };
        if state.counters.get(&()).is_none() {
            return Err(SnapshotError::Missing { section: COUNTERS });
        }
        state.derived = state.derive();
        Ok(state)
    }

    fn check(&self) -> Result<(), Violation> {
        self.invariants()
    }
}

/// A table that snapshots of earlier builds do not have.
fn read_later<K, V>(
    section: SectionId,
    snapshot: &mut Snapshot,
) -> Result<Table<K, V>, SnapshotError>
where
    K: Ord + Clone + Serialize + DeserializeOwned,
    V: Row,
{
    match Table::read(section, VERSION, snapshot) {
        Err(SnapshotError::Missing { .. }) => Ok(Table::new(section)),
        read => read,
    }
}

impl Offers {
    /// Everything derived, built from the tables.
    pub(crate) fn derive(&self) -> Derived {
        let mut derived = Derived::default();
        for (id, row) in self.agents.iter() {
            derived.agent_added(*id, row);
        }
        for (id, row) in self.frameworks.iter() {
            derived.framework_added(id, row);
        }
        for (_, row) in self.offers.iter() {
            derived.offer_added(row);
        }
        for (key, row) in self.tasks.iter() {
            derived.task_added(key, row);
        }
        derived
    }

    /// Caches the deferred row hashes, which [`Module::hash`] would otherwise compute on every call.
    pub fn hash_changed(&mut self) {
        self.agents.hash_changed();
        self.counters.hash_changed();
    }

    /// Changes with every agent's row, and with the lists of agents that are down or gone.
    pub fn agents_hash(&self) -> StateHash {
        self.agents
            .hash()
            .with(self.gone.hash())
            .with(self.down.hash())
    }

    /// Changes with every task's row, and with the drains of agents.
    pub fn workload_hash(&self) -> StateHash {
        self.tasks.hash().with(self.orders.hash())
    }

    /// Recomputes the state hash from every row.
    pub fn rehash(&self) -> StateHash {
        self.agents
            .rehash()
            .with(self.frameworks.rehash())
            .with(self.offers.rehash())
            .with(self.tasks.rehash())
            .with(self.completed_tasks.rehash())
            .with(self.completed_frameworks.rehash())
            .with(self.counters.rehash())
            .with(self.operations.rehash())
            .with(self.constraints.rehash())
            .with(self.changes.rehash())
            .with(self.weights.rehash())
            .with(self.orders.rehash())
            .with(self.gone.rehash())
            .with(self.quotas.rehash())
            .with(self.machines.rehash())
            .with(self.down.rehash())
            .with(self.inverse.rehash())
            .with(self.lent.rehash())
    }
}
