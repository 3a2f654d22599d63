//! Adds the likely cause of a failure, which only the shell knows, to the message of an exit.

use std::sync::Arc;

use shoal_api::task::Exit;
use shoal_api::{TaskKey, TaskState};

use crate::agent::Agent;
use crate::status::exit_message;

impl Agent {
    pub(crate) fn advise(&mut self, task: &TaskKey, advice: Arc<str>) {
        if let Some(runtime) = self.runtime.get_mut(task) {
            runtime.advice = Some(advice);
        }
    }

    pub(crate) fn describe_exit(&self, task: &TaskKey, state: TaskState, exit: Exit) -> String {
        let is_error = state == TaskState::Failed && matches!(exit, Exit::Code(_));
        match self.runtime[task].advice.as_ref().filter(|_| is_error) {
            Some(advice) => format!("{}; {advice}", exit_message::describe(exit)),
            None => exit_message::describe(exit),
        }
    }
}
