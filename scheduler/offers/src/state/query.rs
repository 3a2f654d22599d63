//! Read-only queries for other crates.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::call::InverseAnswer;
use shoal_api::constraint::RoleConstraints;
use shoal_api::notice::TaskStatus;
use shoal_api::operation::OperationStatus;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Amounts, Capability, FrameworkId, Instant, Machine, NodeId, OfferId, Quota, Resources,
    Role, StreamId, TaskId, TaskKey, TaskState, Timestamp, Unavailability, Weight, Window,
};

use crate::model::{
    AgentRow, ChangeRow, CompletedFramework, CompletedTask, DownAgent, FrameworkRow, GoneAgent,
    InverseRow, MachineRow, OfferRow, OperationRow, OrdersRow, Refusal, TaskRow, notices,
};
use crate::resources::{Quantities, add_all, subtract_all, subtract_counted};
use crate::state::Offers;
use crate::state::tasks::{TaskRef, min_key};

/// What an agent should do about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Desired {
    /// Run it, unless it is known to the agent.
    Run(Arc<Assignment>),
    /// Kill it. An agent that does not know the task reports it as terminal.
    Kill {
        task: TaskKey,
        /// Overrides the task's kill grace period.
        grace: Option<Duration>,
        /// Whether the framework understands TASK_KILLING.
        aloud: bool,
        /// Launch this first if the agent does not know the task. An agent can kill a whole group only after it has
        /// received every member.
        launch: Option<Arc<Assignment>>,
    },
    /// Forget it.
    Forget(TaskKey),
}

/// The progress of an agent's drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// Some tasks are still live, or have an unacknowledged terminal update.
    Draining,
    /// No tasks remain.
    Drained,
}

impl Offers {
    /// All agents, in order of id.
    pub fn agents(&self) -> impl Iterator<Item = (AgentId, &AgentRow)> {
        self.agents.iter().map(|(id, row)| (*id, row))
    }

    pub fn agent(&self, id: AgentId) -> Option<&AgentRow> {
        self.agents.get(&id)
    }

    /// The agent of a node.
    pub fn agent_of(&self, node: NodeId) -> Option<AgentId> {
        self.agents.on_node(node)
    }

    /// The agent's deactivation and drain; `None` if it is active.
    pub fn orders(&self, agent: AgentId) -> Option<&OrdersRow> {
        self.agents.orders().get(&agent)
    }

    /// All deactivated agents, in order of id.
    pub fn all_orders(&self) -> impl Iterator<Item = (AgentId, &OrdersRow)> {
        self.agents.orders().iter().map(|(id, row)| (*id, row))
    }

    /// `None` unless the agent is draining or drained.
    pub fn drain_state(&self, agent: AgentId) -> Option<DrainState> {
        self.agents.orders().get(&agent)?.drain?;
        Some(match self.tasks_of_agent(agent).next() {
            Some(_) => DrainState::Draining,
            None => DrainState::Drained,
        })
    }

    /// Agents marked gone, in order of id.
    pub fn gone_agents(&self) -> impl Iterator<Item = (AgentId, &GoneAgent)> {
        self.agents.gone().iter().map(|(id, row)| (*id, row))
    }

    /// Whether an agent is marked gone.
    pub fn is_gone(&self, agent: AgentId) -> bool {
        self.agents.gone().contains(&agent)
    }

    /// All frameworks that were not removed, in order of id.
    pub fn frameworks(&self) -> impl Iterator<Item = (&FrameworkId, &FrameworkRow)> {
        self.frameworks.iter()
    }

    pub fn framework(&self, id: &FrameworkId) -> Option<&FrameworkRow> {
        self.frameworks.get(id)
    }

    /// Removed frameworks.
    pub fn completed_frameworks(
        &self,
    ) -> impl Iterator<Item = (&FrameworkId, &CompletedFramework)> {
        self.frameworks.completed().iter()
    }

    /// Whether a framework may call on this stream.
    ///
    /// # Errors
    /// The framework is unknown, is disconnected, or has another stream.
    pub fn check_stream(
        &self,
        framework: &FrameworkId,
        stream: StreamId,
    ) -> Result<&FrameworkRow, Refusal> {
        self.frameworks.check_stream(framework, stream)
    }

    /// All outstanding offers, in order of id.
    pub fn offers(&self) -> impl Iterator<Item = &OfferRow> {
        self.offers.iter().map(|(_, row)| row)
    }

    pub fn offer(&self, id: OfferId) -> Option<&OfferRow> {
        self.offers.get(&id)
    }

    /// A framework's offers, in order of id.
    pub fn offers_of(&self, framework: &FrameworkId) -> impl Iterator<Item = &OfferRow> {
        self.offers.of_framework(framework)
    }

    /// An agent's offers, in order of id.
    pub fn offers_on(&self, agent: AgentId) -> impl Iterator<Item = &OfferRow> {
        self.offers.on_agent(agent)
    }

    /// All tasks that have a row, in order of framework and id.
    pub fn tasks(&self) -> impl Iterator<Item = TaskRef<'_>> {
        let all = self.tasks.iter().map(|(key, row)| TaskRef { key, row });
        all.filter(TaskRef::is_task)
    }

    pub fn task(&self, key: &TaskKey) -> Option<&TaskRow> {
        self.tasks.get(key)
    }

    /// A framework's tasks, in order of id.
    pub fn tasks_of_framework(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = TaskRef<'_>> + use<'_> {
        self.held_by(framework).filter(TaskRef::is_task)
    }

    /// A framework's tasks and executors, in order of id.
    pub fn held_by(&self, framework: &FrameworkId) -> impl Iterator<Item = TaskRef<'_>> + use<'_> {
        let own = framework.clone();
        self.tasks
            .range((Bound::Included(min_key(framework)), Bound::Unbounded))
            .take_while(move |(key, _)| key.framework == own)
            .map(|(key, row)| TaskRef { key, row })
    }

    /// The number of live tasks and the sum of their scalar resources, without reading their rows.
    pub fn live_tasks(&self) -> (u64, Quantities) {
        let (mut count, mut sum) = (0, Quantities::new());
        for (_, usage) in self.allocations.used().iter() {
            count += usage.holders;
            sum.add(&usage.quantities.to_resources());
        }
        let executors = self.executors().map(|executor| executor.row);
        let executors = executors
            .filter(|row| row.holds())
            .map(|row| &row.assignment.spec.resources);
        for resources in self
            .offers()
            .map(|row| &row.offer.resources)
            .chain(executors)
        {
            count -= 1;
            sum.subtract(resources);
        }
        (count, sum)
    }

    /// The distinct images of live tasks.
    pub fn images(&self) -> impl Iterator<Item = &str> {
        self.tasks.images()
    }

    /// An agent's tasks, in the order of their launches.
    pub fn tasks_of_agent(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        self.held_on(agent).filter(TaskRef::is_task)
    }

    /// An agent's tasks and executors, in the order of their launches: each executor before its tasks.
    pub fn held_on(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        self.tasks.on_agent(agent)
    }

    /// The resources of each of an agent's live tasks and offers.
    pub(crate) fn held_resources(&self, agent: AgentId) -> impl Iterator<Item = &Resources> {
        let tasks = self.tasks.live_on(agent);
        let tasks = tasks.map(|task| &task.row.assignment.spec.resources);
        tasks.chain(self.offers_on(agent).map(|row| &row.offer.resources))
    }

    /// The latest launch of a task id that has a row.
    pub fn find_task(&self, framework: &FrameworkId, task: &TaskId) -> Option<TaskRef<'_>> {
        self.tasks.with_id(framework, task).last()
    }

    /// Completed tasks, oldest first.
    pub fn completed_tasks(&self) -> impl DoubleEndedIterator<Item = &CompletedTask> {
        let rows = self.tasks.completed().iter();
        rows.map(|(_, row)| row).collect::<Vec<_>>().into_iter()
    }

    /// The desired state of all live tasks on an agent.
    pub fn desired(&self, agent: AgentId) -> impl Iterator<Item = Desired> {
        self.held_on(agent)
            .filter_map(|task| self.desired_by(task.key, task.row))
    }

    /// The desired state of one task; `None` while its terminal update is unacknowledged.
    pub fn desired_of(&self, agent: AgentId, key: &TaskKey) -> Option<Desired> {
        match self.tasks.get(key) {
            Some(row) if row.assignment.agent == agent => self.desired_by(key, row),
            Some(_) | None => Some(Desired::Forget(key.clone())),
        }
    }

    fn desired_by(&self, key: &TaskKey, row: &TaskRow) -> Option<Desired> {
        if !row.holds() {
            return None;
        }
        let Some(kill) = row.kill_order() else {
            return Some(Desired::Run(Arc::clone(row.assignment.content())));
        };
        let framework = self.frameworks.get(&key.framework);
        let host = row.assignment.spec.host();
        let is_grouped = host.is_some_and(|host| host.group.is_some());
        // Without its executor, the agent would reject the launch and not report the task as killed.
        let executor = row.assignment.host().and_then(|key| self.tasks.get(&key));
        let has_executor = executor.is_some_and(|row| row.holds() && row.kill.is_none());
        let is_undelivered = is_grouped && has_executor && row.reported == TaskState::Staging;
        Some(Desired::Kill {
            task: key.clone(),
            grace: kill.grace,
            aloud: framework.is_some_and(|row| row.info.can(Capability::TaskKillingState)),
            launch: is_undelivered.then(|| Arc::clone(row.assignment.content())),
        })
    }

    /// The first unacknowledged update of each of a framework's tasks.
    pub fn pending_updates(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = (&TaskKey, TaskStatus)> {
        let keys = self.tasks.unacknowledged(framework);
        keys.filter_map(|key| Some((key, self.head_update(key)?)))
    }

    /// A task's first unacknowledged update.
    pub fn head_update(&self, key: &TaskKey) -> Option<TaskStatus> {
        let (framework, row) = (self.frameworks.get(&key.framework)?, self.tasks.get(key)?);
        let head = row.pending.first()?;
        Some(notices::update_status(&framework.info, key, row, head))
    }

    /// The failover deadlines of disconnected frameworks, earliest first.
    pub fn failover_deadlines(&self) -> impl Iterator<Item = (Instant, &FrameworkId)> {
        self.frameworks.failover_deadlines()
    }

    /// The frameworks whose streams a master holds.
    pub fn streams_of(
        &self,
        master: NodeId,
    ) -> impl Iterator<Item = (&FrameworkId, StreamId, &FrameworkRow)> {
        self.frameworks.iter().filter_map(move |(id, row)| {
            let (stream, holder) = row.stream()?;
            (holder == master).then_some((id, stream, row))
        })
    }

    /// All live executors, in order of agent.
    pub fn executors(&self) -> impl Iterator<Item = TaskRef<'_>> {
        self.tasks.executors()
    }

    /// A framework's offer constraints. Empty means that it accepts every agent.
    pub fn constraints_of(&self, framework: &FrameworkId) -> &[RoleConstraints] {
        let row = self.frameworks.constraints().get(framework);
        row.map_or(&[][..], |row| &row.constraints)
    }

    /// An agent's oversubscribed resources. Its tasks may hold more.
    pub fn oversubscribed(&self, agent: AgentId) -> Option<&Resources> {
        self.agents.lent().get(&agent).map(|row| &row.resources)
    }

    /// The weights that operators have set, in order of role.
    pub fn weights(&self) -> impl Iterator<Item = (&Role, Weight)> {
        self.weights.iter().map(|(role, row)| (role, row.weight))
    }

    /// All quotas, in order of role.
    pub fn quotas(&self) -> impl Iterator<Item = (&Role, &Quota)> {
        self.quotas.iter().map(|(role, row)| (role, &row.quota))
    }

    /// The consumption of each role with a quota, including offers.
    pub fn consumption(&self) -> BTreeMap<Role, Amounts> {
        let with_quota = self.quotas.iter().map(|(role, _)| role.clone());
        self.consumption_of(with_quota)
    }

    fn consumption_of(&self, roles: impl Iterator<Item = Role>) -> BTreeMap<Role, Amounts> {
        let mut all: BTreeMap<Role, Amounts> = BTreeMap::new();
        for role in roles {
            let reserved = self.agents.reserved_for(&role);
            all.insert(role, reserved);
        }
        if all.is_empty() {
            return all;
        }
        for ((_, role), usage) in self.allocations.used().iter() {
            if let Some(consumed) = all.get_mut(&role.top()) {
                add_all(consumed, &usage.quantities);
                subtract_all(consumed, &usage.uncharged);
            }
        }
        all
    }

    /// The consumption of a top-level role, excluding offers.
    pub fn consumed(&self, role: &Role) -> Amounts {
        let mut all = self.consumption_of(std::iter::once(role.clone()));
        let mut consumed = all.remove(role).unwrap_or_default();
        for (_, row) in self.offers.iter() {
            if row.offer.role.top() == *role {
                subtract_counted(&mut consumed, &row.offer.resources);
            }
        }
        consumed
    }

    /// A framework's unacknowledged operation statuses.
    pub fn pending_operations(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = OperationStatus> {
        self.operations.of_framework(framework)
    }

    /// The status of one operation, if it is not acknowledged.
    pub fn pending_operation(
        &self,
        framework: &FrameworkId,
        id: &Arc<str>,
    ) -> Option<OperationStatus> {
        let row = self.operations.get(&(framework.clone(), Arc::clone(id)))?;
        Some(row.status(id))
    }

    /// All operations whose status is not acknowledged, with what they changed where that is known.
    pub fn operations(
        &self,
    ) -> impl Iterator<Item = (&FrameworkId, &Arc<str>, &OperationRow, Option<&ChangeRow>)> {
        let rows = self.operations.iter();
        rows.map(|(key, row)| (&key.0, &key.1, row, self.operations.changes().get(key)))
    }

    /// The schedule, in its order.
    pub fn windows(&self) -> Vec<Window> {
        self.machines.windows_without(&[])
    }

    /// The machines of the schedule.
    pub fn machines(&self) -> impl Iterator<Item = &MachineRow> {
        self.machines.iter().map(|(_, row)| row)
    }

    /// Agents that were removed with their machine and have not come back, in order of id.
    pub fn down_agents(&self) -> impl Iterator<Item = (AgentId, &DownAgent)> {
        self.agents.down().iter().map(|(id, row)| (*id, row))
    }

    /// Whether an agent was removed for maintenance. Its reservations are retained.
    pub fn is_down(&self, agent: AgentId) -> bool {
        self.agents.down().contains(&agent)
    }

    /// The scheduled maintenance of an agent's machine.
    pub fn unavailability(&self, agent: AgentId) -> Option<Unavailability> {
        Some(self.machine_of(agent)?.unavailability)
    }

    pub(crate) fn machine_of(&self, agent: AgentId) -> Option<&MachineRow> {
        if self.machines.is_empty() {
            return None;
        }
        let row = self.agents.get(&agent)?;
        self.machines.get(&row.info.machine().canonical())
    }

    /// The agents on a machine, in order of id.
    pub fn agents_at(&self, machine: &Machine) -> impl Iterator<Item = AgentId> {
        self.agents.on_machine(machine)
    }

    /// The inverse offer state of every agent and framework that has any.
    pub fn inverse_offers(&self) -> impl Iterator<Item = (AgentId, &FrameworkId, &InverseRow)> {
        self.inverse
            .iter()
            .map(|((agent, framework), row)| (*agent, framework, row))
    }

    /// The frameworks' latest responses to inverse offers for an agent.
    pub fn inverse_responses(
        &self,
        agent: AgentId,
    ) -> impl Iterator<Item = (&FrameworkId, InverseAnswer, Timestamp)> {
        let rows = self.inverse_offers().filter(move |(on, _, _)| *on == agent);
        rows.filter_map(|(_, framework, row)| {
            let (answer, at) = row.answer?;
            Some((framework, answer, at))
        })
    }
}
