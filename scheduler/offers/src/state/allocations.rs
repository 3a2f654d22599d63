//! What follows from the tables and is kept for speed: indices and sums.
//!
//! Not hashed and not in snapshots: rebuilt at restore, compared with a rebuilt one by `check`.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, FrameworkId, Instant, LaunchIndex, Machine, Name, NodeId, OfferId, Resource,
    Resources, Role, TaskKey,
};
use shoal_ledger::Sorted;

use crate::model::{AgentRow, Connection, FrameworkRow, OfferRow, TaskRow};
use crate::resources::{Quantities, is_apart};

/// Indices and sums over the tables.
///
/// # Invariants
/// - equal to what is built from the tables anew, after every command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Derived {
    /// The agent of each node.
    pub(crate) nodes: Sorted<NodeId, AgentId>,
    /// Agents by name; those that are long gone, too.
    pub(crate) names: Sorted<(Name, AgentId), ()>,
    /// Agents by machine, folded.
    pub(crate) machines: Sorted<(Machine, AgentId), ()>,
    /// Offers by agent, in order of id: mostly there is one.
    pub(crate) offers_on: Sorted<AgentId, VecDeque<OfferId>>,
    /// Offers by framework.
    pub(crate) offers_of: Sorted<(FrameworkId, OfferId), ()>,
    /// Tasks by agent, in the order of their launches. Each list is one piece: it is short as a rule and grows at its
    /// end, which a tree reaches by six pointers that no cache has.
    pub(crate) tasks_on: Sorted<AgentId, Arc<VecDeque<Launched>>>,
    /// Executors by agent; those of one framework stand together.
    pub(crate) executors: Sorted<(AgentId, TaskKey), ()>,
    /// Tasks with a report that is not acknowledged.
    pub(crate) waiting: Sorted<TaskKey, ()>,
    /// Frameworks without a stream, by when they are removed.
    pub(crate) deadlines: Sorted<(Instant, FrameworkId), ()>,
    /// Allocated and offered, by framework and role.
    pub(crate) used: Sorted<(FrameworkId, Role), Usage>,
    /// What the agents that are there have reserved for roles, by the role at the top.
    pub(crate) reserved: Sorted<Role, Quantities>,
    /// The number of live tasks with each image.
    pub(crate) images: Sorted<Arc<str>, u64>,
}

/// An entry of the per-agent index, ordered by launch. It shares the row's assignment, because a copy of the key would
/// be half the size of a row.
#[derive(Clone, Debug)]
pub(crate) struct Launched {
    launch: LaunchIndex,
    assignment: Arc<Assignment>,
}

impl Launched {
    fn of(row: &TaskRow) -> Launched {
        let assignment = Arc::clone(row.assignment.content());
        Launched {
            launch: assignment.key.launch,
            assignment,
        }
    }

    pub(crate) fn key(&self) -> &TaskKey {
        &self.assignment.key
    }
}

impl Ord for Launched {
    /// Launch indices are unique unless an agent misreports them, so the key breaks ties.
    fn cmp(&self, other: &Launched) -> Ordering {
        let launches = self.launch.cmp(&other.launch);
        launches.then_with(|| self.key().cmp(other.key()))
    }
}

impl PartialOrd for Launched {
    fn partial_cmp(&self, other: &Launched) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Launched {
    fn eq(&self, other: &Launched) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Launched {}

/// The resources allocated or offered to a framework in one role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) quantities: Quantities,
    /// The reserved or revocable part, which quotas count separately or not at all.
    pub(crate) apart: Quantities,
    /// The number of offers and tasks that hold the resources.
    pub(crate) holders: u64,
}

impl Derived {
    pub(crate) fn agent_added(&mut self, id: AgentId, row: &AgentRow) {
        self.nodes.insert(row.info.node, id);
        self.names.insert((row.info.name.clone(), id), ());
        let machine = row.info.machine().folded();
        self.machines.insert((machine, id), ());
        self.reserved_more(row);
    }

    pub(crate) fn agent_removed(&mut self, id: AgentId, row: &AgentRow) {
        if self.nodes.get(&row.info.node) == Some(&id) {
            self.nodes.remove(&row.info.node);
        }
        self.names.remove(&(row.info.name.clone(), id));
        let machine = row.info.machine().folded();
        self.machines.remove(&(machine, id));
        self.reserved_less(row);
    }

    pub(crate) fn reserved_more(&mut self, row: &AgentRow) {
        for (role, resources) in reservations(row) {
            let sum = self.reserved.get(&role).cloned();
            let mut sum = sum.unwrap_or_default();
            sum.add(&resources);
            if !sum.is_empty() {
                self.reserved.insert(role, sum);
            }
        }
    }

    pub(crate) fn reserved_less(&mut self, row: &AgentRow) {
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

    pub(crate) fn framework_added(&mut self, id: &FrameworkId, row: &FrameworkRow) {
        if let Connection::Disconnected { deadline, .. } = row.connection {
            self.deadlines.insert((deadline, id.clone()), ());
        }
    }

    pub(crate) fn framework_removed(&mut self, id: &FrameworkId, row: &FrameworkRow) {
        if let Connection::Disconnected { deadline, .. } = row.connection {
            self.deadlines.remove(&(deadline, id.clone()));
        }
    }

    pub(crate) fn offer_added(&mut self, row: &OfferRow) {
        let offer = &row.offer;
        self.offer_on(offer.agent, offer.id);
        self.offers_of
            .insert((offer.framework.clone(), offer.id), ());
        self.take(&offer.framework, &offer.role, &offer.resources);
    }

    pub(crate) fn offer_removed(&mut self, row: &OfferRow) {
        let offer = &row.offer;
        self.offer_off(offer.agent, offer.id);
        self.offers_of.remove(&(offer.framework.clone(), offer.id));
    }

    fn offer_on(&mut self, agent: AgentId, id: OfferId) {
        match self.offers_on.get_mut(&agent) {
            Some(ids) => {
                // A new id sorts last, unless the cluster has a new incarnation.
                let at = match ids.back() {
                    Some(last) if *last < id => ids.len(),
                    Some(_) | None => ids.partition_point(|other| *other < id),
                };
                ids.insert(at, id);
            }
            None => {
                self.offers_on.insert(agent, VecDeque::from([id]));
            }
        }
    }

    fn offer_off(&mut self, agent: AgentId, id: OfferId) {
        let Some(ids) = self.offers_on.get_mut(&agent) else {
            return;
        };
        let at = match ids.front() == Some(&id) {
            true => Ok(0),
            false => ids.binary_search(&id),
        };
        if let Ok(at) = at {
            ids.remove(at);
        }
        if ids.is_empty() {
            self.offers_on.remove(&agent);
        }
    }

    pub(crate) fn task_added(&mut self, key: &TaskKey, row: &TaskRow) {
        self.counted_task_added(key, row);
        if row.holds() {
            let assignment = &row.assignment;
            self.take(&key.framework, &assignment.role, &assignment.spec.resources);
        }
    }

    pub(crate) fn counted_task_added(&mut self, key: &TaskKey, row: &TaskRow) {
        let assignment = &row.assignment;
        let own = Launched::of(row);
        match self.tasks_on.get_mut(&assignment.agent) {
            Some(tasks) => {
                let at = match tasks.back() {
                    Some(last) if *last < own => Err(tasks.len()),
                    Some(_) | None => tasks.binary_search(&own),
                };
                match at {
                    Ok(at) => Arc::make_mut(tasks)[at] = own,
                    Err(at) => Arc::make_mut(tasks).insert(at, own),
                }
            }
            None => {
                let tasks = Arc::new(VecDeque::from([own]));
                self.tasks_on.insert(assignment.agent, tasks);
            }
        }
        if key.task.is_executor() {
            self.executors.insert((assignment.agent, key.clone()), ());
        } else if row.holds() {
            for name in assignment.spec.image_names() {
                let count = self.images.get(&name).map_or(1, |count| count + 1);
                self.images.insert(name, count);
            }
        }
        if !row.pending.is_empty() {
            self.waiting.insert(key.clone(), ());
        }
    }

    pub(crate) fn task_removed(&mut self, key: &TaskKey, row: &TaskRow) {
        let assignment = &row.assignment;
        if let Some(tasks) = self.tasks_on.get_mut(&assignment.agent) {
            if let Ok(at) = tasks.binary_search(&Launched::of(row)) {
                Arc::make_mut(tasks).remove(at);
            }
            if tasks.is_empty() {
                self.tasks_on.remove(&assignment.agent);
            }
        }
        if key.task.is_executor() {
            self.executors.remove(&(assignment.agent, key.clone()));
        }
        if !row.pending.is_empty() {
            self.waiting.remove(key);
        }
        if row.holds() {
            self.task_ended(key, assignment);
        }
    }

    pub(crate) fn task_ended(&mut self, key: &TaskKey, assignment: &Assignment) {
        self.give(&key.framework, &assignment.role, &assignment.spec.resources);
        for name in assignment
            .spec
            .image_names()
            .filter(|_| !key.task.is_executor())
        {
            let Some(count) = self.images.get_mut(&name) else {
                continue;
            };
            *count -= 1;
            if *count == 0 {
                self.images.remove(&name);
            }
        }
    }

    pub(crate) fn take(&mut self, framework: &FrameworkId, role: &Role, resources: &Resources) {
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

    pub(crate) fn give(&mut self, framework: &FrameworkId, role: &Role, resources: &Resources) {
        let key = (framework.clone(), role.clone());
        let usage = self
            .used
            .get_mut(&key)
            .expect("released resources were charged");
        usage.subtract(resources);
        usage.holders -= 1;
        if usage.holders == 0 {
            self.used.remove(&key);
        }
    }

    /// Accounts for an ACCEPT whose offers were left charged. `left` is their unused part, and `over` is the number of
    /// offers minus the number of launched tasks.
    pub(crate) fn settle(
        &mut self,
        framework: &FrameworkId,
        role: &Role,
        left: &Resources,
        over: i64,
    ) {
        if left.is_empty() && over == 0 {
            return;
        }
        let key = (framework.clone(), role.clone());
        let usage = self
            .used
            .get_mut(&key)
            .expect("the offers are still charged");
        usage.subtract(left);
        let holders = usage.holders.checked_add_signed(-over);
        usage.holders = holders.expect("each offer was counted");
        if usage.holders == 0 {
            self.used.remove(&key);
        }
    }
}

impl Usage {
    fn add(&mut self, resources: &Resources) {
        self.quantities.add(resources);
        if !resources.is_plain() {
            self.apart.add(&resources.filter(is_apart));
        }
    }

    fn subtract(&mut self, resources: &Resources) {
        self.quantities.subtract(resources);
        if !resources.is_plain() {
            self.apart.subtract(&resources.filter(is_apart));
        }
    }
}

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
