//! [`Offers`], its parts, and the changes that span several parts.
//!
//! Each part owns its tables and their indices. A part that dereferences to its main table gives read access only.
//! Indices are neither hashed nor stored: they are rebuilt from a snapshot. Command handlers are in `apply`.

pub(crate) mod allocations;
mod invariants;
pub(crate) mod query;
mod reconcile;
mod snapshot;
mod view;

use std::sync::Arc;

use shoal_api::{
    AgentId, FrameworkId, Machine, OfferId, Resource, Resources, Role, TaskKey, Timestamp,
};
use shoal_ledger::{SectionId, Table, TableNumber};

use crate::limits;
use crate::model::{
    AgentRow, ChangeRow, CompletedFramework, CompletedTask, ConstraintsRow, Counters, DownAgent,
    FrameworkRow, GoneAgent, InverseRow, LentRow, MachineRow, OfferRow, OperationRow, OrdersRow,
    QuotaRow, TaskRow, WeightRow,
};
use crate::state::allocations::Derived;
use crate::state::snapshot::NUMBER;

pub(crate) const AGENTS: SectionId = section(1);
pub(crate) const FRAMEWORKS: SectionId = section(2);
pub(crate) const OFFERS: SectionId = section(3);
pub(crate) const TASKS: SectionId = section(4);
pub(crate) const COMPLETED_TASKS: SectionId = section(5);
pub(crate) const COMPLETED_FRAMEWORKS: SectionId = section(6);
pub(crate) const COUNTERS: SectionId = section(7);
pub(crate) const OPERATIONS: SectionId = section(8);
pub(crate) const CONSTRAINTS: SectionId = section(16);
pub(crate) const CHANGES: SectionId = section(17);
pub(crate) const WEIGHTS: SectionId = section(20);
pub(crate) const ORDERS: SectionId = section(30);
pub(crate) const GONE: SectionId = section(31);
pub(crate) const QUOTAS: SectionId = section(21);
pub(crate) const MACHINES: SectionId = section(40);
pub(crate) const DOWN: SectionId = section(41);
pub(crate) const INVERSE: SectionId = section(42);
pub(crate) const LENT: SectionId = section(50);

const fn section(table: u16) -> SectionId {
    SectionId {
        module: NUMBER,
        table: TableNumber(table),
    }
}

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
    pub(crate) agents: Table<AgentId, AgentRow>,
    pub(crate) frameworks: Table<FrameworkId, FrameworkRow>,
    pub(crate) offers: Table<OfferId, OfferRow>,
    pub(crate) tasks: Table<TaskKey, TaskRow>,
    pub(crate) completed_tasks: Table<u64, CompletedTask>,
    pub(crate) completed_frameworks: Table<FrameworkId, CompletedFramework>,
    pub(crate) counters: Table<(), Counters>,
    pub(crate) operations: Table<(FrameworkId, Arc<str>), OperationRow>,
    pub(crate) constraints: Table<FrameworkId, ConstraintsRow>,
    pub(crate) changes: Table<(FrameworkId, Arc<str>), ChangeRow>,
    pub(crate) weights: Table<Role, WeightRow>,
    pub(crate) orders: Table<AgentId, OrdersRow>,
    pub(crate) gone: Table<AgentId, GoneAgent>,
    pub(crate) quotas: Table<Role, QuotaRow>,
    pub(crate) machines: Table<Machine, MachineRow>,
    pub(crate) down: Table<AgentId, DownAgent>,
    pub(crate) inverse: Table<(AgentId, FrameworkId), InverseRow>,
    pub(crate) lent: Table<AgentId, LentRow>,
    pub(crate) derived: Derived,
}

impl Default for Offers {
    fn default() -> Offers {
        let mut counters = Table::new(COUNTERS);
        counters.insert((), Counters::default());
        Offers {
            agents: Table::new(AGENTS),
            frameworks: Table::new(FRAMEWORKS),
            offers: Table::new(OFFERS),
            tasks: Table::new(TASKS),
            completed_tasks: Table::new(COMPLETED_TASKS),
            completed_frameworks: Table::new(COMPLETED_FRAMEWORKS),
            counters,
            operations: Table::new(OPERATIONS),
            constraints: Table::new(CONSTRAINTS),
            changes: Table::new(CHANGES),
            weights: Table::new(WEIGHTS),
            orders: Table::new(ORDERS),
            gone: Table::new(GONE),
            quotas: Table::new(QUOTAS),
            machines: Table::new(MACHINES),
            down: Table::new(DOWN),
            inverse: Table::new(INVERSE),
            lent: Table::new(LENT),
            derived: Derived::default(),
        }
    }
}

impl Offers {
    pub fn new() -> Offers {
        Offers::default()
    }

    pub(crate) fn count(&mut self, which: impl FnOnce(&mut Counters) -> &mut u64) -> u64 {
        self.count_many(which, 1)
    }

    pub(crate) fn agents_named(&self) -> u64 {
        let counters = self.counters.get(&());
        counters.expect("the counters' row is always there").agent
    }

    pub(crate) fn offers_counted(&self) -> u64 {
        let counters = self.counters.get(&());
        counters.expect("the counters' row is always there").offer
    }

    pub(crate) fn launches_counted(&self) -> u64 {
        let counters = self.counters.get(&());
        counters.expect("the counters' row is always there").launch
    }

    pub(crate) fn count_many(
        &mut self,
        which: impl FnOnce(&mut Counters) -> &mut u64,
        many: u64,
    ) -> u64 {
        self.counters
            .update_often(&(), |counters| {
                let counter = which(counters);
                let number = *counter;
                *counter = number.checked_add(many).expect("64 bits do not run out");
                number
            })
            .expect("the counters' row is always there")
    }

    pub(crate) fn put_agent(&mut self, id: AgentId, row: AgentRow) {
        if let Some(before) = self.agents.get(&id) {
            self.derived.agent_removed(id, before);
        }
        self.derived.agent_added(id, &row);
        self.agents.insert(id, row);
    }

    pub(crate) fn change_agent(&mut self, id: AgentId, change: impl FnOnce(&mut AgentRow)) {
        let derived = &mut self.derived;
        self.agents.update(&id, |row| {
            derived.reserved_less(row);
            change(row);
            derived.reserved_more(row);
        });
    }

    /// Removes an agent that has no outstanding offers and no live tasks.
    pub(crate) fn take_agent(&mut self, id: AgentId) -> AgentRow {
        let row = self.agents.remove(&id).expect("the caller found the agent");
        self.derived.agent_removed(id, &row);
        self.orders.remove(&id);
        self.lent.remove(&id);
        self.forget_answers_on(id);
        row
    }

    pub(crate) fn remember_gone(&mut self, id: AgentId, row: GoneAgent) {
        self.gone.insert(id, row);
        if self.gone.len() > limits::GONE_AGENTS {
            let oldest = self.gone.iter().min_by_key(|(_, row)| row.order);
            let oldest = *oldest.expect("it is over full").0;
            self.gone.remove(&oldest);
        }
    }

    pub(crate) fn remember_down(&mut self, id: AgentId, row: DownAgent) -> Option<AgentId> {
        self.down.insert(id, row);
        if self.down.len() <= limits::DOWN_AGENTS {
            return None;
        }
        let oldest = self.down.iter().min_by_key(|(_, row)| row.order);
        let oldest = *oldest.expect("it is over full").0;
        self.down.remove(&oldest);
        Some(oldest)
    }

    pub(crate) fn put_framework(&mut self, id: &FrameworkId, row: FrameworkRow) {
        self.derived.framework_added(id, &row);
        if let Some(before) = self.frameworks.insert(id.clone(), row) {
            self.derived.framework_removed(id, &before);
        }
    }

    pub(crate) fn remove_framework(&mut self, id: &FrameworkId) -> Option<FrameworkRow> {
        let row = self.frameworks.remove(id)?;
        self.derived.framework_removed(id, &row);
        Some(row)
    }

    pub(crate) fn add_offer(&mut self, row: OfferRow) {
        self.derived.offer_added(&row);
        self.offers.insert(row.offer.id, row);
    }

    /// Removes an offer. The caller must allocate or release its resources.
    pub(crate) fn take_offer(&mut self, id: OfferId) -> Option<OfferRow> {
        let row = self.use_offer(id)?;
        let offer = &row.offer;
        self.derived
            .give(&offer.framework, &offer.role, &offer.resources);
        Some(row)
    }

    pub(crate) fn use_offer(&mut self, id: OfferId) -> Option<OfferRow> {
        let row = self.offers.remove(&id)?;
        self.derived.offer_removed(&row);
        Some(row)
    }

    /// Returns resources to an agent's free pool.
    pub(crate) fn release(&mut self, agent: AgentId, resources: &Resources) {
        if resources.is_empty() {
            return;
        }
        self.agents
            .update_often(&agent, |row| row.free.add(resources))
            .expect("allocated resources have a registered agent")
            .expect("resources were taken from this agent");
        if resources.iter().any(Resource::is_revocable) {
            self.fit_lent(agent);
        }
    }

    /// Takes resources from an agent's free pool. Returns false, and takes nothing, unless all are free.
    #[must_use]
    pub(crate) fn reserve(&mut self, agent: AgentId, resources: &Resources) -> bool {
        let taken = |row: &mut AgentRow| row.free.subtract(resources).is_ok();
        self.agents.update_often(&agent, taken) == Some(true)
    }

    pub(crate) fn add_task(&mut self, key: TaskKey, row: TaskRow) {
        self.derived.task_added(&key, &row);
        self.insert_task(key, row);
    }

    pub(crate) fn add_counted_task(&mut self, key: TaskKey, row: TaskRow) {
        self.derived.counted_task_added(&key, &row);
        self.insert_task(key, row);
    }

    fn insert_task(&mut self, key: TaskKey, row: TaskRow) {
        let before = self.tasks.insert(key, row);
        assert!(before.is_none(), "a launch index is used once");
    }

    /// Updates a task, and releases its resources if it becomes terminal.
    pub(crate) fn change_task(&mut self, key: &TaskKey, change: impl FnOnce(&mut TaskRow)) -> bool {
        let changed = self.tasks.update(key, |row| {
            let (held, waited) = (row.holds(), !row.pending.is_empty());
            change(row);
            assert!(held || !row.holds(), "task {key} left its terminal state");
            let ended = held && !row.holds();
            let assignment = ended.then(|| row.assignment.clone());
            (assignment, waited, !row.pending.is_empty())
        });
        let Some((ended, waited, waits)) = changed else {
            return false;
        };
        if waited && !waits {
            self.derived.waiting.remove(key);
        }
        if waits && !waited {
            self.derived.waiting.insert(key.clone(), ());
        }
        if let Some(assignment) = ended {
            self.derived.task_ended(key, &assignment);
            self.release(assignment.agent, &assignment.spec.resources);
        }
        true
    }

    /// Moves a task to the completed tasks, and releases its resources if it still holds them.
    pub(crate) fn complete_task(&mut self, key: &TaskKey, now: Timestamp) -> Option<TaskRow> {
        let row = self.tasks.remove(key)?;
        self.derived.task_removed(key, &row);
        if row.holds() {
            self.release(row.assignment.agent, &row.assignment.spec.resources);
        }
        if key.task.is_executor() {
            return Some(row);
        }
        let order = self.count(|counters| &mut counters.completed);
        let completed = CompletedTask {
            assignment: row.assignment.clone(),
            state: row.reported,
            statuses: row.statuses.clone(),
            ended: now,
        };
        self.completed_tasks.insert(order, completed);
        if self.completed_tasks.len() > limits::COMPLETED_TASKS {
            let oldest = *self.completed_tasks.first().expect("it is over full").0;
            self.completed_tasks.remove(&oldest);
        }
        Some(row)
    }

    pub(crate) fn complete_framework(&mut self, id: &FrameworkId, row: CompletedFramework) {
        self.completed_frameworks.insert(id.clone(), row);
        if self.completed_frameworks.len() > limits::COMPLETED_FRAMEWORKS {
            let oldest = self
                .completed_frameworks
                .iter()
                .min_by_key(|(_, row)| row.order)
                .map(|(id, _)| id.clone())
                .expect("it is over full");
            self.completed_frameworks.remove(&oldest);
        }
    }
}
