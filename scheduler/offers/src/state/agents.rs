//! The agent registry, with the free resources of each agent.

use std::ops::{Bound, Deref};
use std::sync::Arc;

use shoal_api::session::{Hello, SessionRefusal};
use shoal_api::{
    AgentId, Amounts, Epoch, Machine, Name, NodeId, Origin, Resource, Resources, Role,
};
use shoal_ledger::{Sealed, Snapshot, SnapshotError, Sorted, Table};

use crate::compat::level2;
use crate::limits;
use crate::model::{
    AgentRow, Context, DownAgent, Drain, GoneAgent, LentRow, OrdersRow, Refusal, TaskRow,
};
use crate::resources::{Conversion, Quantities, difference};
use crate::state::section::{AGENTS, DOWN, GONE, LENT, ORDERS, VERSION, evict_oldest};

/// Registered agents, and the records of those that are gone or down.
///
/// # Invariants
/// - only registered agents are deactivated (`orders`) or oversubscribed (`lent`);
/// - a registered agent is neither gone nor down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Agents {
    rows: Table<AgentId, AgentRow>,
    orders: Table<AgentId, OrdersRow>,
    gone: Table<AgentId, GoneAgent>,
    down: Table<AgentId, DownAgent>,
    lent: Table<AgentId, LentRow>,
    index: Index,
}

impl Deref for Agents {
    type Target = Table<AgentId, AgentRow>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl Agents {
    pub(super) fn new() -> Agents {
        Agents {
            rows: Table::new(AGENTS),
            orders: Table::new(ORDERS),
            gone: Table::new(GONE),
            down: Table::new(DOWN),
            lent: Table::new(LENT),
            index: Index::default(),
        }
    }

    pub(super) fn read(snapshot: &mut Snapshot) -> Result<Agents, SnapshotError> {
        let rows = Table::read(AGENTS, VERSION, snapshot)?;
        Ok(Agents {
            index: Index::of(&rows),
            rows,
            orders: Table::read_or_empty(ORDERS, VERSION, snapshot)?,
            gone: Table::read_or_empty(GONE, VERSION, snapshot)?,
            down: Table::read_or_empty(DOWN, VERSION, snapshot)?,
            lent: Table::read_or_empty(LENT, VERSION, snapshot)?,
        })
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.index == Index::of(&self.rows)
    }

    pub(crate) fn orders(&self) -> &Table<AgentId, OrdersRow> {
        &self.orders
    }

    pub(crate) fn gone(&self) -> &Table<AgentId, GoneAgent> {
        &self.gone
    }

    pub(crate) fn down(&self) -> &Table<AgentId, DownAgent> {
        &self.down
    }

    pub(crate) fn lent(&self) -> &Table<AgentId, LentRow> {
        &self.lent
    }

    pub(super) fn hash_changed(&mut self) {
        self.rows.hash_changed();
    }

    pub(crate) fn registered(&self, agent: AgentId) -> Result<&AgentRow, Refusal> {
        self.rows.get(&agent).ok_or(Refusal::UnknownAgent(agent))
    }

    /// The agent's row, if it is connected at this epoch.
    pub(crate) fn in_session(&self, agent: AgentId, epoch: Epoch) -> Result<&AgentRow, Refusal> {
        let row = self.registered(agent)?;
        match row.epoch == epoch && row.is_connected() {
            true => Ok(row),
            false => Err(Refusal::OldSession {
                agent,
                current: row.epoch,
            }),
        }
    }

    pub(crate) fn on_node(&self, node: NodeId) -> Option<AgentId> {
        self.index.nodes.get(&node).copied()
    }

    pub(crate) fn on_machine(&self, machine: &Machine) -> impl Iterator<Item = AgentId> {
        let machine = machine.canonical();

        let from = (machine.clone(), MIN_AGENT);
        let agents = self.index.machines.range(from..);
        agents
            .take_while(move |((own, _), ())| *own == machine)
            .map(|((_, agent), ())| *agent)
    }

    /// Other agents with the same name, address and remote site, each with whether it is unreachable.
    pub(crate) fn duplicates_of(&self, agent: AgentId, row: &AgentRow) -> Vec<(AgentId, bool)> {
        let (name, http) = (&row.info.name, &row.info.http);
        let machine = row.info.machine();

        let from = Bound::Included((name.clone(), MIN_AGENT));
        let named = self.index.names.range((from, Bound::Unbounded));
        named
            .take_while(|((own, _), ())| own == name)
            .filter(|((_, other), ())| *other != agent)
            .filter_map(|((_, other), ())| {
                let row = self.rows.get(other)?;
                (row.info.http == *http && row.info.machine() == machine)
                    .then(|| (*other, row.is_unreachable()))
            })
            .collect()
    }

    /// Set while the agent is draining or drained.
    pub(crate) fn drain_of(&self, agent: AgentId) -> Option<Drain> {
        self.orders.get(&agent)?.drain
    }

    /// The drain that killed a task, if its kill order came from one.
    pub(crate) fn drained_by(&self, row: &TaskRow) -> Option<Drain> {
        let kill = row.kill_order()?;
        let drain = self.drain_of(row.assignment.agent)?;
        (drain.since == kill.since).then_some(drain)
    }

    /// The reservations of a top-level role and its descendants, except on unreachable agents.
    pub(crate) fn reserved_for(&self, role: &Role) -> Amounts {
        let all = self.index.reserved.get(role).into_iter();
        let all = all.flat_map(Quantities::iter);
        all.map(|(name, sum)| (Arc::clone(name), sum)).collect()
    }

    /// Adds or replaces an agent. One that was down is up again.
    pub(crate) fn register(&mut self, id: AgentId, row: AgentRow) {
        if let Some(before) = self.rows.get(&id) {
            self.index.remove(id, before);
        }
        self.index.add(id, &row);
        self.rows.insert(id, row);
        self.down.remove(&id);
    }

    /// Changes an agent's presence or resources. Only [`Agents::register`] may change its identity or address.
    pub(crate) fn update<R>(
        &mut self,
        id: AgentId,
        change: impl FnOnce(&mut AgentRow) -> R,
    ) -> Option<R> {
        self.rows.update(&id, |row| {
            self.index.subtract_reserved(row);
            let result = change(row);
            self.index.add_reserved(row);
            result
        })
    }

    /// Removes an agent that has no outstanding offers and no live tasks.
    pub(crate) fn remove(&mut self, id: AgentId) -> AgentRow {
        let row = self.rows.remove(&id).expect("the caller found the agent");
        self.index.remove(id, &row);
        self.orders.remove(&id);
        self.lent.remove(&id);
        row
    }

    pub(crate) fn deactivate(&mut self, id: AgentId, drain: Option<Drain>) {
        debug_assert!(self.rows.contains(&id), "agent {id} is not registered");
        self.orders.insert(id, OrdersRow { drain });
    }

    pub(crate) fn reactivate(&mut self, id: AgentId) {
        self.orders.remove(&id);
    }

    pub(crate) fn record_gone(&mut self, id: AgentId, row: GoneAgent) {
        debug_assert!(!self.rows.contains(&id), "agent {id} is still registered");
        self.gone.insert(id, row);
        evict_oldest(&mut self.gone, limits::GONE_AGENTS, |row| row.order);
    }

    /// Returns the agent whose record is evicted to make room, if any.
    pub(crate) fn record_down(&mut self, id: AgentId, row: DownAgent) -> Option<AgentId> {
        debug_assert!(!self.rows.contains(&id), "agent {id} is still registered");
        self.down.insert(id, row);
        evict_oldest(&mut self.down, limits::DOWN_AGENTS, |row| row.order)
    }

    pub(crate) fn remove_down(&mut self, id: AgentId) -> Option<DownAgent> {
        self.down.remove(&id)
    }

    /// Moves the records of down agents to a renamed machine.
    pub(crate) fn move_down(&mut self, from: &Machine, to: &Machine) {
        let down = self.down.iter().filter(|(_, row)| row.machine == *from);
        for agent in down.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.down.update(&agent, |row| row.machine = to.canonical());
        }
    }

    /// Returns resources to an agent's free pool.
    pub(crate) fn release(&mut self, agent: AgentId, resources: &Resources) {
        if resources.is_empty() {
            return;
        }
        self.rows
            .update_often(&agent, |row| row.free.add(resources))
            .expect("allocated resources have a registered agent")
            .expect("resources were taken from this agent");
        if resources.iter().any(Resource::is_revocable) {
            self.sync_revocable(agent);
        }
    }

    /// Takes resources from an agent's free pool. Returns false, and takes nothing, unless all are free.
    #[must_use]
    pub(crate) fn allocate(&mut self, agent: AgentId, resources: &Resources) -> bool {
        let taken = |row: &mut AgentRow| row.free.subtract(resources).is_ok();
        self.rows.update_often(&agent, taken) == Some(true)
    }

    /// Applies a conversion to the agent's total resources.
    pub(crate) fn convert(
        &mut self,
        agent: AgentId,
        conversion: &Conversion,
    ) -> Result<(), String> {
        let row = self.rows.get(&agent).expect("the caller found the agent");
        let mut info = (**row.info.content()).clone();
        conversion
            .convert(&mut info.resources)
            .map_err(|why| why.to_string())?;
        if info.resources.len() > limits::RESOURCES_PER_AGENT {
            return Err(format!(
                "an agent has at most {} distinct resources",
                limits::RESOURCES_PER_AGENT
            ));
        }
        let info = Sealed::new(Arc::new(info));
        self.update(agent, |row| row.info = info);
        Ok(())
    }

    /// Replaces an agent's oversubscription estimate, and returns the previous one. The caller rescinds the offers that
    /// exceed it, and then calls [`Agents::sync_revocable`].
    pub(crate) fn set_estimate(&mut self, id: AgentId, resources: Resources) -> Option<LentRow> {
        if resources.is_empty() {
            return self.lent.remove(&id);
        }
        debug_assert!(self.rows.contains(&id), "agent {id} is not registered");
        self.lent.insert(id, LentRow { resources })
    }

    /// Adjusts the agent's free and total revocable resources to its estimate.
    pub(crate) fn sync_revocable(&mut self, agent: AgentId) {
        let Some(row) = self.rows.get(&agent) else {
            return;
        };
        let (free, fits) = (row.free.revocable(), self.free_revocable(agent, row));
        if free == fits {
            return;
        }
        let exchange = |resources: &mut Resources| {
            resources
                .subtract(&free)
                .expect("free resources are part of the total");
            resources
                .add(&fits)
                .expect("the estimate was capped at the total");
        };
        let mut info = (**row.info.content()).clone();
        exchange(&mut info.resources);
        let info = Sealed::new(Arc::new(info));
        self.update(agent, |row| {
            row.info = info;
            exchange(&mut row.free);
        });
    }

    /// The oversubscribed resources that are neither offered nor allocated.
    pub(crate) fn free_revocable(&self, agent: AgentId, row: &AgentRow) -> Resources {
        let Some(lent) = self.lent.get(&agent) else {
            return Resources::new();
        };
        let free = row.free.revocable();
        let mut out = Resources::new();
        for resource in &row.info.resources.revocable() {
            out.add(&difference(resource, &free))
                .expect("resource names are distinct");
        }
        let mut rest = Resources::new();
        for resource in &lent.resources {
            rest.add(&difference(resource, &out))
                .expect("resource names are distinct");
        }
        rest
    }

    /// The id that the sender of a hello keeps, and its row if it is registered. `next` is the next id to assign.
    pub(crate) fn identify(
        &self,
        context: &Context<'_>,
        hello: &Hello,
        next: u64,
    ) -> Result<(Option<AgentId>, Option<&AgentRow>), SessionRefusal> {
        if let Some(id) = self.on_node(hello.info.node) {
            return Ok((Some(id), self.rows.get(&id)));
        }
        match hello.agent {
            Some(id) if self.rows.contains(&id) => {
                let why = format!("agent {id} is of another node");
                Err(SessionRefusal::Invalid(Arc::from(why)))
            }
            // The id is from an incarnation that this ledger does not know, or the agent was removed.
            Some(id) if id.origin != context.origin || id.number < next => Ok((Some(id), None)),
            Some(_) | None => Ok((None, None)),
        }
    }

    /// The highest epoch that the sender of a hello may have had in this incarnation.
    pub(crate) fn last_epoch(
        &self,
        context: &Context<'_>,
        hello: &Hello,
        row: Option<&AgentRow>,
    ) -> Epoch {
        let same_incarnation = hello.fence.incarnation == context.incarnation;
        let fenced = same_incarnation.then_some(hello.fence.epoch);
        // An agent that lost its disk during maintenance has neither its id nor its fence.
        let machine = hello.info.machine().canonical();
        let by_node = !level2::ties_maintenance_to_addresses(context.header.level());
        let same_machine = self.down.iter().filter(|(_, row)| {
            (row.machine == machine || (by_node && row.node == hello.info.node))
                && row.incarnation == context.incarnation
        });
        let left = same_machine.map(|(_, row)| row.epoch).max();
        let known = row.map(|row| row.epoch);
        [fenced, left, known]
            .into_iter()
            .flatten()
            .max()
            .unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Index {
    nodes: Sorted<NodeId, AgentId>,
    /// Includes unreachable agents.
    names: Sorted<(Name, AgentId), ()>,
    /// Keyed by the case-folded machine.
    machines: Sorted<(Machine, AgentId), ()>,
    /// Reservations by top-level role, except on unreachable agents.
    reserved: Sorted<Role, Quantities>,
}

impl Index {
    fn of(rows: &Table<AgentId, AgentRow>) -> Index {
        let mut index = Index::default();
        rows.iter().for_each(|(id, row)| index.add(*id, row));
        index
    }

    fn add(&mut self, id: AgentId, row: &AgentRow) {
        self.nodes.insert(row.info.node, id);
        self.names.insert((row.info.name.clone(), id), ());
        let machine = row.info.machine().canonical();
        self.machines.insert((machine, id), ());
        self.add_reserved(row);
    }

    fn remove(&mut self, id: AgentId, row: &AgentRow) {
        if self.nodes.get(&row.info.node) == Some(&id) {
            self.nodes.remove(&row.info.node);
        }
        self.names.remove(&(row.info.name.clone(), id));
        let machine = row.info.machine().canonical();
        self.machines.remove(&(machine, id));
        self.subtract_reserved(row);
    }

    fn add_reserved(&mut self, row: &AgentRow) {
        for (role, resources) in reservations(row) {
            let sum = self.reserved.get(&role).cloned();
            let mut sum = sum.unwrap_or_default();
            sum.add(&resources);
            if !sum.is_empty() {
                self.reserved.insert(role, sum);
            }
        }
    }

    fn subtract_reserved(&mut self, row: &AgentRow) {
        for (role, resources) in reservations(row) {
            let Some(sum) = self.reserved.get_mut(&role) else {
                continue;
            };
            sum.subtract(&resources);
            if sum.is_empty() {
                self.reserved.remove(&role);
            }
        }
    }
}

const MIN_AGENT: AgentId = AgentId {
    origin: Origin(0),
    number: 0,
};

/// An agent's reservations by top-level role. An unreachable agent contributes none.
fn reservations(row: &AgentRow) -> Vec<(Role, Resources)> {
    let all = &row.info.resources;
    if all.is_plain() || row.is_unreachable() {
        return Vec::new();
    }
    let top = |r: &Resource| Some(r.terms.as_ref()?.role()?.top());
    let mut roles: Vec<Role> = all.iter().filter_map(top).collect();
    roles.sort_unstable();
    roles.dedup();
    let of = |role: Role| {
        let own = all.filter(|r| top(r).as_ref() == Some(&role));
        (role, own)
    };
    roles.into_iter().map(of).collect()
}
