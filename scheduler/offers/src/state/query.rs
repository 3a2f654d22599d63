//! Read-only queries for other crates.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use shoal_api::notice::TaskStatus;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Capability, FrameworkId, Instant, LaunchIndex, NodeId, OfferId, StreamId, TaskId,
    TaskKey, TaskState,
};

use crate::model::{
    AgentRow, CompletedFramework, CompletedTask, Connection, FrameworkRow, GoneAgent, OfferRow,
    OrdersRow, Refusal, TaskRow, notices,
};
use crate::resources::Quantities;
use crate::state::Offers;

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

/// A task with its key.
#[derive(Clone, Copy, Debug)]
pub struct TaskRef<'a> {
    pub key: &'a TaskKey,
    pub row: &'a TaskRow,
}

impl TaskRef<'_> {
    /// False for an executor.
    pub fn is_task(&self) -> bool {
        !self.key.task.is_executor()
    }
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
        self.derived.nodes.get(&node).copied()
    }

    /// The agent's deactivation and drain; `None` if it is active.
    pub fn orders(&self, agent: AgentId) -> Option<&OrdersRow> {
        self.orders.get(&agent)
    }

    /// All deactivated agents, in order of id.
    pub fn all_orders(&self) -> impl Iterator<Item = (AgentId, &OrdersRow)> {
        self.orders.iter().map(|(id, row)| (*id, row))
    }

    /// `None` unless the agent is draining or drained.
    pub fn drain_state(&self, agent: AgentId) -> Option<DrainState> {
        self.orders.get(&agent)?.drain?;
        Some(match self.tasks_of_agent(agent).next() {
            Some(_) => DrainState::Draining,
            None => DrainState::Drained,
        })
    }

    /// Agents marked gone, in order of id.
    pub fn gone_agents(&self) -> impl Iterator<Item = (AgentId, &GoneAgent)> {
        self.gone.iter().map(|(id, row)| (*id, row))
    }

    /// Whether an agent is marked gone.
    pub fn is_gone(&self, agent: AgentId) -> bool {
        self.gone.contains(&agent)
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
        self.completed_frameworks.iter()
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
        let row = self
            .frameworks
            .get(framework)
            .ok_or(Refusal::UnknownFramework)?;
        let (own, _) = row.stream().ok_or(Refusal::NotSubscribed)?;
        if own != stream {
            return Err(Refusal::OtherStream(framework.clone()));
        }
        Ok(row)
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
        let from = (framework.clone(), first_offer());
        let own = framework.clone();
        self.derived
            .offers_of
            .range(from..)
            .take_while(move |((framework, _), ())| *framework == own)
            .map(|((_, id), ())| self.offers.get(id).expect("indexed offers exist"))
    }

    /// An agent's offers, in order of id.
    pub fn offers_on(&self, agent: AgentId) -> impl Iterator<Item = &OfferRow> {
        let ids = self.derived.offers_on.get(&agent);
        ids.into_iter()
            .flatten()
            .map(|id| self.offers.get(id).expect("indexed offers exist"))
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
            .range((Bound::Included(least_key(framework)), Bound::Unbounded))
            .take_while(move |(key, _)| key.framework == own)
            .map(|(key, row)| TaskRef { key, row })
    }

    /// The number of live tasks and the sum of their scalar resources, without reading their rows.
    pub fn live_tasks(&self) -> (u64, Quantities) {
        let (mut count, mut sum) = (0, Quantities::new());
        for (_, usage) in self.derived.used.iter() {
            count += usage.holders;
            sum.add(&usage.quantities.to_resources());
        }
        let executors = self
            .derived
            .executors
            .iter()
            .filter_map(|((_, key), ())| self.task(key));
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
        self.derived.images.iter().map(|(name, _)| &**name)
    }

    /// An agent's tasks, in the order of their launches.
    pub fn tasks_of_agent(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        self.held_on(agent).filter(TaskRef::is_task)
    }

    /// An agent's tasks and executors, in the order of their launches: each executor before its tasks.
    pub fn held_on(&self, agent: AgentId) -> impl Iterator<Item = TaskRef<'_>> {
        let tasks = self.derived.tasks_on.get(&agent);
        let launched = tasks.into_iter().flat_map(|tasks| tasks.iter());
        launched.map(|task| TaskRef {
            key: task.key(),
            row: self.tasks.get(task.key()).expect("indexed tasks exist"),
        })
    }

    /// The latest launch of a task id that has a row.
    pub fn find_task(&self, framework: &FrameworkId, task: &TaskId) -> Option<TaskRef<'_>> {
        self.uses_of(framework, task).last()
    }

    /// All rows with this task id, oldest first. Only orphans make it more than one.
    pub(crate) fn uses_of(
        &self,
        framework: &FrameworkId,
        task: &TaskId,
    ) -> impl Iterator<Item = TaskRef<'_>> + use<'_> {
        let key = |launch| TaskKey {
            framework: framework.clone(),
            task: task.clone(),
            launch: LaunchIndex(launch),
        };
        self.tasks
            .range(key(0)..=key(u64::MAX))
            .map(|(key, row)| TaskRef { key, row })
    }

    /// Completed tasks, oldest first.
    pub fn completed_tasks(&self) -> impl DoubleEndedIterator<Item = &CompletedTask> {
        let all: Vec<&CompletedTask> = self.completed_tasks.iter().map(|(_, row)| row).collect();
        all.into_iter()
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
        let unheard = is_grouped && has_executor && row.reported == TaskState::Staging;
        Some(Desired::Kill {
            task: key.clone(),
            grace: kill.grace,
            aloud: framework.is_some_and(|row| row.info.can(Capability::TaskKillingState)),
            launch: unheard.then(|| Arc::clone(row.assignment.content())),
        })
    }

    /// The first unacknowledged update of each of a framework's tasks.
    pub fn pending_updates(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = (&TaskKey, TaskStatus)> {
        let own = framework.clone();
        let row = self.frameworks.get(framework);
        self.derived
            .waiting
            .range((Bound::Included(least_key(framework)), Bound::Unbounded))
            .take_while(move |(key, ())| key.framework == own)
            .filter_map(move |(key, ())| Some((key, self.pending_update(key, row?)?)))
    }

    /// A task's first unacknowledged update.
    pub fn head_update(&self, key: &TaskKey) -> Option<TaskStatus> {
        self.pending_update(key, self.frameworks.get(&key.framework)?)
    }

    fn pending_update(&self, key: &TaskKey, framework: &FrameworkRow) -> Option<TaskStatus> {
        let row = self.tasks.get(key)?;
        let head = row.pending.first()?;
        Some(notices::update_status(&framework.info, key, row, head))
    }

    /// The failover deadlines of disconnected frameworks, earliest first.
    pub fn failover_deadlines(&self) -> impl Iterator<Item = (Instant, &FrameworkId)> {
        self.derived
            .deadlines
            .iter()
            .map(|((deadline, framework), ())| (*deadline, framework))
    }

    /// The frameworks whose streams a master holds.
    pub fn streams_of(
        &self,
        master: NodeId,
    ) -> impl Iterator<Item = (&FrameworkId, StreamId, &FrameworkRow)> {
        self.frameworks
            .iter()
            .filter_map(move |(id, row)| match row.connection {
                Connection::Connected { stream, holder } if holder == master => {
                    Some((id, stream, row))
                }
                Connection::Connected { .. } | Connection::Disconnected { .. } => None,
            })
    }
}

fn first_offer() -> OfferId {
    OfferId {
        origin: shoal_api::Origin(0),
        number: 0,
    }
}

/// A lower bound for a framework's task keys. Ids have no control characters, so none sorts before a space.
pub(crate) fn least_key(framework: &FrameworkId) -> TaskKey {
    TaskKey {
        framework: framework.clone(),
        task: TaskId::new(" ").expect("a space is an id"),
        launch: LaunchIndex(0),
    }
}

/// A lower bound for all roles.
pub(crate) fn least_role() -> shoal_api::Role {
    shoal_api::Role::new("\0").expect("roles may have control characters")
}
