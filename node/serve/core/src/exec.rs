//! Starts a command in a task of this node's agent. The caller of this module has authorized the request.

use http::StatusCode;
use shoal_agent_shell::exec::attend;
use shoal_agent_shell::exec::enter::Entry;
use shoal_agent_shell::runtime::Window;
use shoal_api::TaskKey;
use shoal_client::exec::{Size, Wanted};
use shoal_http::reply::{self, Reply};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;

use crate::state::Api;

/// A command that can be started.
pub struct Session {
    entry: Entry,
    size: Option<Size>,
    _slot: OwnedSemaphorePermit,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Session")
    }
}

fn refused(status: StatusCode, why: impl Into<String>) -> Box<Reply> {
    Box::new(reply::problem(status, why, "", ""))
}

impl Session {
    /// Checks the command in a request's `body`, and finds the task's process.
    ///
    /// # Errors
    /// The response: the body is invalid, the task is not running, or too many sessions are open.
    pub async fn prepare(
        api: &Api,
        window: &Window,
        key: &TaskKey,
        body: &[u8],
    ) -> Result<Session, Box<Reply>> {
        let wanted = match serde_json::from_slice::<Wanted>(body) {
            Ok(wanted) if !wanted.command.is_empty() => wanted,
            Ok(_) => return Err(refused(StatusCode::BAD_REQUEST, "a command is required")),
            Err(error) => return Err(refused(StatusCode::BAD_REQUEST, error.to_string())),
        };
        let unavailable = |why| refused(StatusCode::SERVICE_UNAVAILABLE, why);
        let seen = window.look().await;
        let seen = seen.ok_or_else(|| unavailable("the agent is stopping"))?;
        let mut tasks = seen.view.tasks.iter();
        let task = tasks.find(|task| task.assignment.key == *key);
        let (Some(task), Some(pid)) = (task, seen.pids.get(key)) else {
            let why = format!("task {} is not running", key.task.executor());
            return Err(refused(StatusCode::CONFLICT, why));
        };
        let slot = api.exec_sessions.clone().try_acquire_owned();
        let slot =
            slot.map_err(|_| unavailable("too many exec sessions are open on this agent"))?;
        let size = wanted.terminal.as_ref().map(|terminal| terminal.size);
        let (window, task, pid) = (window.clone(), task.clone(), *pid);
        let entry =
            tokio::task::spawn_blocking(move || window.exec_entry(&task, pid, wanted)).await;
        let entry = entry.unwrap_or_else(|error| Err(error.to_string()));
        let entry = entry.map_err(|why| refused(StatusCode::CONFLICT, why))?;
        tracing::info!(task = %key.task, framework = %key.framework, program = entry.command[0], "started an exec session");
        Ok(Session {
            entry,
            size,
            _slot: slot,
        })
    }

    /// Runs the command until it ends or `stream` closes.
    pub async fn run(self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let program = shoal_program::path();
        attend::attend(&program, self.entry, self.size, stream).await;
    }
}
