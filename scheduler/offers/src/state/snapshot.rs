//! The ledger's [`Module`] interface: the state hash and snapshots.

use shoal_ledger::{
    Module, ModuleNumber, Snapshot, SnapshotError, StateHash, Table, Violation, Writer,
};

use crate::state::Offers;
use crate::state::agents::Agents;
use crate::state::allocations::Allocations;
use crate::state::counters::IdCounters;
use crate::state::frameworks::Frameworks;
use crate::state::inverse_offers::InverseOffers;
use crate::state::offers::OutstandingOffers;
use crate::state::operations::Operations;
use crate::state::quotas::Quotas;
use crate::state::schedule::Schedule;
use crate::state::section::{NUMBER, VERSION, WEIGHTS};
use crate::state::tasks::Tasks;

/// Calls a method on every table, in the order of the sections in a snapshot.
macro_rules! each_table {
    ($state:ident.$($call:tt)+) => {
        [
            $state.agents.$($call)+,
            $state.frameworks.$($call)+,
            $state.offers.$($call)+,
            $state.tasks.$($call)+,
            $state.tasks.completed().$($call)+,
            $state.frameworks.completed().$($call)+,
            $state.counters.table().$($call)+,
            $state.operations.$($call)+,
            $state.frameworks.constraints().$($call)+,
            $state.operations.changes().$($call)+,
            $state.weights.$($call)+,
            $state.agents.orders().$($call)+,
            $state.agents.gone().$($call)+,
            $state.quotas.$($call)+,
            $state.machines.$($call)+,
            $state.agents.down().$($call)+,
            $state.inverse.$($call)+,
            $state.agents.lent().$($call)+,
        ]
    };
}

impl Module for Offers {
    const NUMBER: ModuleNumber = NUMBER;

    fn hash(&self) -> StateHash {
        let hashes = each_table!(self.hash());
        hashes.into_iter().fold(StateHash::EMPTY, StateHash::with)
    }

    fn write(&self, writer: &mut Writer) {
        let _ = each_table!(self.write(VERSION, writer));
    }

    fn read(snapshot: &mut Snapshot) -> Result<Offers, SnapshotError> {
        let mut state = Offers {
            agents: Agents::read(snapshot)?,
            frameworks: Frameworks::read(snapshot)?,
            offers: OutstandingOffers::read(snapshot)?,
            tasks: Tasks::read(snapshot)?,
            counters: IdCounters::read(snapshot)?,
            operations: Operations::read(snapshot)?,
            quotas: Quotas::read(snapshot)?,
            machines: Schedule::read(snapshot)?,
            inverse: InverseOffers::read(snapshot)?,
            weights: Table::read_or_empty(WEIGHTS, VERSION, snapshot)?,
            allocations: Allocations::default(),
        };
        state.allocations = Allocations::of(&state.offers, &state.tasks);
        Ok(state)
    }

    fn check(&self) -> Result<(), Violation> {
        self.invariants()
    }
}

impl Offers {
    /// Caches the deferred row hashes, which [`Module::hash`] would otherwise compute on every call.
    pub fn hash_changed(&mut self) {
        self.agents.hash_changed();
        self.counters.hash_changed();
    }

    /// Changes with every agent's row, and with the lists of agents that are down or gone.
    pub fn agents_hash(&self) -> StateHash {
        self.agents
            .hash()
            .with(self.agents.gone().hash())
            .with(self.agents.down().hash())
    }

    /// Changes with every task's row, and with the drains of agents.
    pub fn workload_hash(&self) -> StateHash {
        self.tasks.hash().with(self.agents.orders().hash())
    }

    /// Recomputes the state hash from every row.
    pub fn rehash(&self) -> StateHash {
        let hashes = each_table!(self.rehash());
        hashes.into_iter().fold(StateHash::EMPTY, StateHash::with)
    }
}
