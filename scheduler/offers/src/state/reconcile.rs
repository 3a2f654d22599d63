//! Reconciliation of tasks and operations, as in Mesos.
//!
//! There are no "recovered" agents, because the ledger survives a failover.

use std::sync::Arc;

use shoal_api::call::{AgentName, ReconcileTask};
use shoal_api::notice::TaskStatus;
use shoal_api::operation::{OperationState, OperationStatus, ReconcileOperation};
use shoal_api::{Capability, FrameworkId, FrameworkInfo, Reason, TaskId, TaskState, Timestamp};

use crate::model::{AgentRow, Presence, notices};
use crate::state::Offers;
use crate::state::tasks::TaskRef;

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
        let gone = matches!(&asked.agent, Some(AgentName::Id(id)) if self.is_gone(*id));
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
        let (task, named) = (Arc::clone(&asked.task), asked.agent.clone());
        let reason = Reason::Reconciliation;
        let mut status = notices::master_status(task, named, state, reason, message.into(), wall);
        if let Some(Presence::Unreachable { since }) = agent.map(|row| row.presence) {
            status.unreachable_since = Some(since);
        }
        notices::seen_by(info, status)
    }

    /// Explicit reconciliation of `asked`, or implicit reconciliation of all known operations if it is empty.
    pub fn reconcile_operations(
        &self,
        framework: &FrameworkId,
        asked: &[ReconcileOperation],
    ) -> Vec<OperationStatus> {
        let unconfirmed = |status| OperationStatus {
            update: None,
            ..status
        };
        if asked.is_empty() {
            return self
                .pending_operations(framework)
                .map(unconfirmed)
                .collect();
        }
        let one = |asked: &ReconcileOperation| {
            if let Some(status) = self.pending_operation(framework, &asked.operation) {
                return unconfirmed(status);
            }
            let id = match &asked.agent {
                Some(AgentName::Id(id)) => Some(id),
                Some(AgentName::Foreign(_)) | None => None,
            };
            let agent = id.and_then(|id| self.agents.get(id));
            let gone = id.is_some_and(|id| self.agents.gone().contains(id));
            let (state, message) = if gone {
                let state = OperationState::GoneByOperator;
                (state, "Reconciliation: Agent marked gone by operator")
            } else if agent.is_some_and(AgentRow::is_unreachable) {
                let state = OperationState::Unreachable;
                (state, "Reconciliation: Agent is unreachable")
            } else {
                let state = OperationState::Unknown;
                (state, "Reconciliation: Operation is unknown")
            };
            OperationStatus {
                operation: Arc::clone(&asked.operation),
                state,
                message: Arc::from(message),
                agent: asked.agent.clone(),
                update: None,
            }
        };
        asked.iter().map(one).collect()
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
    let status = notices::row_status(row, state, Reason::Reconciliation, message, wall);
    notices::seen_by(info, status)
}
