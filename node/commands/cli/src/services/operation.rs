//! Starts an operation on a project, and follows its stages. The master continues it if this process ends.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shoal_api::service::DeploymentId;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::project_operations::{
    Kind, OPERATIONS_PATH, PATH, ProjectChange, ProjectOperation, ProjectStage, StartedOperation,
    State, Verb,
};
use shoal_v1::warning::Code;

use super::{ChangeFlags, Lines, await_deployment, report};
use crate::foreign::old_master::lacks_route;
use crate::limits::{OPERATION_GRACE, OPERATION_POLL, OPERATION_VERDICT};
use crate::output::{OutputForm, note};
use crate::response::{parse, to_json};

/// Sends the request. `None` if the cluster needs an upgrade for it, in which case nothing has changed.
pub(super) fn start(
    client: &Client,
    project: &str,
    verb: Verb,
    request: &impl Serialize,
) -> Result<Option<StartedOperation>, Failure> {
    send(client, &path(project, verb), request)
}

/// The path of an operation.
pub(super) fn path(project: &str, verb: Verb) -> String {
    format!(
        "{PATH}/{}/{}",
        encode(project.trim_start_matches('/')),
        verb.as_str()
    )
}

/// As [`start`], to any path.
pub(super) fn send<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    request: &impl Serialize,
) -> Result<Option<T>, Failure> {
    match client.post(path, &to_json(request)) {
        Err(failure) if lacks_route(&failure) || failure.code == ErrorCode::NeedsFinalize => {
            Ok(None)
        }
        response => parse(response?).map(Some),
    }
}

/// The JSON output for a service. A pruned deployment has the id 0, as in the responses of other routes.
pub(super) fn output(change: &ProjectChange) -> Value {
    let deployment = change
        .deployment
        .clone()
        .unwrap_or_else(|| DeploymentId(0).to_string());
    json!({ "deploymentId": deployment, "version": change.version, "unchanged": change.unchanged })
}

/// An operation, and the time that the command has for it.
pub(super) struct Follower<'a> {
    client: &'a Client,
    flags: ChangeFlags,
    began: Instant,
    /// Its state at the last poll.
    pub operation: ProjectOperation,
}

impl<'a> Follower<'a> {
    pub fn new(client: &'a Client, flags: ChangeFlags, operation: ProjectOperation) -> Self {
        Follower {
            client,
            flags,
            began: Instant::now(),
            operation,
        }
    }

    /// The options for waiting within the remaining time. `must_wait` overrides a missing `--wait`.
    pub fn flags(&self, must_wait: bool) -> ChangeFlags {
        ChangeFlags {
            wait: self.flags.wait || must_wait,
            timeout: self.flags.timeout.saturating_sub(self.began.elapsed()),
            ..self.flags
        }
    }

    /// Waits until a stage has started, and returns it.
    pub fn stage(&mut self, position: usize) -> Result<ProjectStage, Failure> {
        self.poll(
            |it| it.stages[position].started,
            self.flags(true).timeout + OPERATION_GRACE,
        )?;
        match &self.operation.stages[position] {
            stage if stage.started => Ok(stage.clone()),
            _ => Err(self.failure()),
        }
    }

    /// Waits until the master has made all changes, or has given up.
    pub fn finish(&mut self) -> Result<(), Failure> {
        self.poll(|_| false, self.flags(true).timeout + OPERATION_GRACE)?;
        match self.operation.state {
            State::Finished => Ok(()),
            State::Running | State::Failed | State::Superseded => Err(self.failure()),
        }
    }

    /// Waits for the deployment of a change if `flags` say so, and prints its state.
    pub fn report(
        &self,
        form: OutputForm,
        flags: ChangeFlags,
        change: &ProjectChange,
        lines: Lines,
    ) -> Result<(), Failure> {
        let made = output(change);
        if change.deployment.is_some() {
            await_deployment(self.client, flags, &made, Some(&change.name))?;
        }
        report(form, flags, &made, lines)
    }

    /// After a failure, names the services whose stages have not started.
    pub fn report_remaining(&mut self) {
        // The master reaches the same verdict a moment later.
        let _unknown = self.poll(|_| false, OPERATION_VERDICT);
        let waiting = self
            .operation
            .stages
            .iter()
            .filter(|it| !it.started)
            .flat_map(|it| &it.changes);
        let names = Vec::from_iter(
            waiting
                .filter(|it| it.kind != Kind::Volume && !it.unchanged)
                .map(|it| it.name.as_str()),
        )
        .join(", ");
        match self.operation.state {
            _ if names.is_empty() => {}
            State::Running => note(
                Code::Unchanged,
                format!(
                    "not changed yet: {names}; the master continues if the current stage succeeds"
                ),
            ),
            State::Finished | State::Failed | State::Superseded => {
                note(Code::Unchanged, format!("not changed: {names}"))
            }
        }
    }

    /// Polls until `is_reached` holds, the operation has ended, or `limit` has passed.
    fn poll(
        &mut self,
        is_reached: impl Fn(&ProjectOperation) -> bool,
        limit: Duration,
    ) -> Result<(), Failure> {
        let began = Instant::now();
        while let Some(id) = self
            .operation
            .id
            .filter(|_| self.operation.state == State::Running && !is_reached(&self.operation))
        {
            let is_late = began.elapsed() >= limit;
            match self.client.get(&format!("{OPERATIONS_PATH}/{id}")) {
                // The next leader continues the operation.
                Err(failure) if failure.exit == Exit::NoMaster && !is_late => {}
                response => self.operation = parse(response?)?,
            }
            if is_late || is_reached(&self.operation) {
                break;
            }
            sleep(OPERATION_POLL);
        }
        Ok(())
    }

    fn failure(&self) -> Failure {
        let ProjectOperation {
            project,
            verb,
            error,
            ..
        } = &self.operation;
        let subject = format!("the {} of {project}", verb.noun());
        let why = match (error, self.operation.state) {
            (Some(error), _) => format!("{subject} failed: {error}"),
            (None, State::Running) => format!("timed out waiting for {subject}, which continues"),
            (None, State::Finished | State::Failed | State::Superseded) => {
                format!("{subject} was superseded by a later operation")
            }
        };
        Failure::new(
            Exit::Failed,
            why,
            format!("`shoal status {project}` shows its services"),
        )
    }
}
