//! The process ids that status updates report as Mesos' `executor_pid`.
//!
//! They are added when an update is sent or shown, and never written to the checkpoint log, which release 0.1.0
//! must still be able to open.

use std::collections::BTreeMap;

use shoal_agent::{Agent, AgentView, ConnectionId};
use shoal_api::session::AgentMessage;
use shoal_api::{Protocol, StatusUpdate, TaskKey};

use super::drive::Driver;

/// The first process of each task and executor. An entry outlives its process, for the terminal update.
#[derive(Debug, Default)]
pub struct ExecutorPids {
    pids: BTreeMap<TaskKey, u32>,
    /// Entries of tasks that the agent has forgotten are removed at this size: twice what the last removal left.
    prune_at: usize,
}

impl ExecutorPids {
    /// Records a process that has started.
    pub fn insert(&mut self, agent: &Agent, task: TaskKey, pid: u32) {
        if self.pids.len() >= self.prune_at {
            self.pids.retain(|task, _| agent.process_of(task).is_some());
            self.prune_at = 2 * self.pids.len();
        }
        self.pids.insert(task, pid);
    }

    /// Adds the pid to an update, if the process of its task has started.
    fn add_to(&self, agent: &Agent, update: &mut StatusUpdate) {
        let process = agent.process_of(&update.task);
        if let Some(pid) = process.and_then(|process| self.pids.get(&process)) {
            update.source = update.source.with_pid(*pid);
        }
    }
}

impl Driver {
    /// Sends a message, in a form that the master can decode. An update gains its pid.
    pub(super) fn send(&mut self, connection: ConnectionId, mut message: AgentMessage) {
        let protocol = self.masters.protocol(connection);
        let is_too_new = protocol < Some(message.protocol());
        if let AgentMessage::Updates(updates) = &mut message {
            if is_too_new {
                for update in std::mem::take(updates) {
                    self.send(connection, AgentMessage::Update(update));
                }
                return;
            }
            for update in updates {
                self.executor_pids.add_to(&self.agent, update);
            }
        } else if let AgentMessage::Update(update) = &mut message
            && protocol > Some(Protocol::FIRST)
        {
            self.executor_pids.add_to(&self.agent, update);
        }
        if let Some(broken) = self.masters.send(connection, &message) {
            self.take(broken);
        }
    }

    /// What the agent's API shows, with pids in the updates.
    pub(super) fn view(&self) -> AgentView {
        let mut view = self.agent.view();
        for update in view.tasks.iter_mut().flat_map(|task| &mut task.updates) {
            self.executor_pids.add_to(&self.agent, update);
        }
        view
    }
}
