//! Task reconciliation, as in Mesos. There are no "recovered" agents, because the ledger survives a failover.

use std::sync::Arc;

use shoal_api::call::{AgentName, ReconcileTask};
use shoal_api::check::Findings;
use shoal_api::notice::TaskStatus;
use shoal_api::{Capability, FrameworkId, FrameworkInfo, Reason, TaskId, TaskState, Timestamp};

use crate::model::{Presence, Word};
use crate::state::Offers;
use crate::state::query::TaskRef;

impl Offers {
    /// Explicit reconciliation of `tasks`, or implicit reconciliation of all reachable tasks if it is empty.
    pub fn reconcile(
        &self,
        framework: &FrameworkId,
        tasks: &[ReconcileTask],
        wall: Timestamp,
    ) -> Vec<TaskStatus> {
        let Some(row) = self.frameworks.get(framework) else {
            return Vec::new();
        };
        if tasks.is_empty() {
            return self
                .tasks_of_framework(framework)
                .filter(|task| task.row.unreachable_since.is_none())
                .map(|task| known(&row.info, task, wall))
                .collect();
        }
        tasks
            .iter()
            .map(|asked| self.reconcile_one(&row.info, framework, asked, wall))
            .collect()
    }

    pub(crate) fn reconcile_one(
        &self,
        info: &FrameworkInfo,
        framework: &FrameworkId,
        asked: &ReconcileTask,
        wall: Timestamp,
    ) -> TaskStatus {
        let task = TaskId::new(&asked.task)
            .ok()
            .and_then(|id| self.find_task(framework, &id));
        if let Some(task) = task {
            return known(info, task, wall);
        }
        let agent = match &asked.agent {
            Some(AgentName::Id(id)) => self.agents.get(id),
            Some(AgentName::Foreign(_)) | None => None,
        };
        let gone = matches!(&asked.agent, Some(AgentName::Id(id)) if self.gone.contains(id));
        let (state, message) = match agent {
            None if gone => (TaskState::GoneByOperator, "Reconciliation: Task is gone"),
            Some(row) if row.is_unreachable() => (
                TaskState::Unreachable,
                "Reconciliation: Task is unreachable",
            ),
            Some(_) => (
                TaskState::Gone,
                "Reconciliation: Task is unknown to the agent",
            ),
            None => (TaskState::Unknown, "Reconciliation: Task is unknown"),
        };
        let unreachable_since = agent.and_then(|row| match row.presence {
            Presence::Unreachable { since } => Some(since),
            Presence::Connected { .. }
            | Presence::Full { .. }
            | Presence::ReadOnly { .. }
            | Presence::ShuttingDown { .. }
            | Presence::Disconnected { .. } => None,
        });
        Word {
            task: Arc::clone(&asked.task),
            agent: asked.agent.clone(),
            state,
            reason: Reason::Reconciliation,
            message: Arc::from(message),
            wall,
            unreachable_since,
            container: None,
            findings: Findings::default(),
            within: None,
            networks: Vec::new(),
        }
        .status(info)
    }
}

/// The state that was last sent to the framework: that of the first unacknowledged update, if there is one.
fn known(info: &FrameworkInfo, task: TaskRef<'_>, wall: Timestamp) -> TaskStatus {
    let row = task.row;
    let sent = match row.pending.first() {
        Some(out) => out.state,
        None if row.reported == TaskState::Killing && !info.can(Capability::TaskKillingState) => {
            TaskState::Running
        }
        None => row.reported,
    };
    let (state, message) = if row.unreachable_since.is_some() {
        (
            TaskState::Unreachable,
            "Reconciliation: Task is unreachable",
        )
    } else {
        (sent, "Reconciliation: Latest task state")
    };
    Word {
        task: Arc::from(task.key.task.as_str()),
        agent: Some(AgentName::Id(row.assignment.agent)),
        state,
        reason: Reason::Reconciliation,
        message: Arc::from(message),
        wall,
        unreachable_since: row.unreachable_since,
        container: Some(row.assignment.container()),
        findings: row.findings(),
        within: row.assignment.within(),
        networks: row.networks().to_vec(),
    }
    .status(info)
}
