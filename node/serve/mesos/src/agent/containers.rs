//! Calls for nested containers, from operators and executors.
//!
//! The ACL object is the user of the container's task. An executor with its token needs no ACL. It
//! has full control of the containers nested in its own, provided that they have no more privileges
//! than the executor.

use std::sync::Arc;

use http::StatusCode;
use rustix::process::Signal;
use shoal_agent::TaskView;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::nested::{Container, ContainerIo, LaunchFault, ResolvedPath};
use shoal_agent_shell::runtime::tokens::Token;
use shoal_api::Exit;
use shoal_api::task::{Assignment, Demand};
use shoal_auth::authorize::{Action, Caller, List, Object, user_of};
use shoal_auth::workload::Workload;
use shoal_client::exec::Outcome;
use shoal_http::reply::{self, Reply};
use shoal_mesos::nested::talk::Form;
use shoal_mesos::nested::{self, ContainerPath};
use shoal_mesos::proto::v1::agent::Call;
use shoal_mesos::proto::v1::agent::call::Type;
use shoal_mesos::refusal::Refusal;
use shoal_serve_core::identity;
use shoal_serve_core::state::Api;

use super::{attached, stopping};
use crate::v1::{message, refused};

/// The error for a container that cannot be attached to. Clients match this string. Source: Mesos.
const NOT_HEARD: &str = "I/O switchboard server was disabled for this container";
/// The error for an executor that would gain privileges through a nested container.
const MORE: &str = "an executor can launch containers only as its own user, and without \
                    capabilities or limits of their own";
/// The status of a container whose exit status is unknown.
const KILLED: u8 = 9;

/// The caller of a container call.
pub struct By<'a> {
    pub api: &'a Arc<Api>,
    pub caller: &'a Caller,
    pub window: &'a AgentHandle,
    /// The caller's token, if it is an executor.
    pub token: Option<Token>,
}

type Outcomes<T> = Result<T, Box<Reply>>;

fn text<T>(status: StatusCode, why: impl Into<String>) -> Outcomes<T> {
    Err(Box::new(reply::text(status, why)))
}

/// Answers a call about the container with that path.
pub async fn answer(by: &By<'_>, form: Form, path: &ContainerPath, call: Call) -> Reply {
    let answered = by.answer(form, path, call).await;
    answered.unwrap_or_else(|refusal| *refusal)
}

/// The ACL that applies to a call. Its object is the task's user.
fn list(kind: Type) -> List {
    match kind {
        Type::LaunchNestedContainerSession => List::EnterTasks,
        Type::WaitNestedContainer | Type::WaitContainer => List::WaitForContainers,
        Type::KillNestedContainer | Type::KillContainer => List::KillContainers,
        Type::RemoveNestedContainer | Type::RemoveContainer => List::RemoveContainers,
        Type::AttachContainerInput => List::SpeakToContainers,
        Type::AttachContainerOutput => List::HearContainers,
        _ => List::ContainersIn,
    }
}

/// Whether a container with this user and these demands would have privileges that the executor
/// lacks. `own` is the executor's user.
fn exceeds(executor: &Assignment, own: &str, user: Option<&str>, demands: &[Demand]) -> bool {
    let is_root = matches!(own, "" | "root");
    // An image may have replaced root with another user.
    let is_free = is_root && executor.spec.image().is_none();
    let is_other = user.is_some_and(|user| !is_free && (is_root || user != own));
    let mut demands = demands.iter();
    is_other || demands.any(|one| matches!(one, Demand::Capabilities(_) | Demand::Limits(_)))
}

impl By<'_> {
    /// Whether authentication is required, and the caller has presented only an executor token.
    pub fn is_stranger(&self) -> bool {
        let is_guarded = self.api.credentials.get().is_some() || self.api.requires_tokens();
        self.token.is_some() && is_guarded
    }

    /// Whether the caller is the executor of this task.
    fn is_executor(&self, task: &TaskView) -> bool {
        let token = self.token.as_ref();
        token.is_some_and(|token| self.window.is_executor(task, token))
    }

    /// Checks that the caller may perform the action of `list` on this task's containers.
    fn may(&self, task: &TaskView, list: List) -> Outcomes<()> {
        if self.is_executor(task) {
            return Ok(());
        }
        if self.is_stranger() {
            return Err(Box::new(identity::stranger()));
        }
        let task = &task.assignment;
        self.may_run(&Workload::of_task(&task.spec, &task.framework_user))?;
        self.ask(list, Object::Named(user_of(task)))
    }

    fn may_run(&self, workload: &Workload<'_>) -> Outcomes<()> {
        let asked = self.caller.may_run(workload);
        asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
    }

    /// Checks that the caller may run a container with this user (by default the task's) and these
    /// demands.
    fn may_as(
        &self,
        task: &TaskView,
        list: List,
        user: Option<&str>,
        demands: &[Demand],
    ) -> Outcomes<()> {
        let is_executor = self.is_executor(task);
        let own = self.window.user_of(&task.assignment);
        let wanted = Workload {
            demands,
            ..Workload::of_user(user.unwrap_or(own))
        };
        let gains_root = self.api.requires_tokens()
            && Workload::of_user(own).privilege().is_none()
            && wanted.privilege().is_some();
        if is_executor && !gains_root && !exceeds(&task.assignment, own, user, demands) {
            return Ok(());
        }
        if self.is_stranger() {
            return match is_executor {
                true => text(StatusCode::FORBIDDEN, MORE),
                false => Err(Box::new(identity::stranger())),
            };
        }
        self.may_run(&wanted)?;
        let user = user.unwrap_or(user_of(&task.assignment));
        self.ask(list, Object::Named(user))
    }

    fn ask(&self, list: List, object: Object<'_>) -> Outcomes<()> {
        let asked = (self.api.policy).authorize(self.caller, Action::Ruled(list), object);
        asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
    }

    /// Resolves a container path, and authorizes the action of `list` on it. Returns `None` if it
    /// does not exist.
    async fn find(&self, path: &ContainerPath, list: List) -> Outcomes<Option<ResolvedPath>> {
        if self.token.is_none() {
            self.ask(list, Object::Something)?;
        }
        // Read this before the snapshot: if the keeper has reported, the snapshot includes its
        // processes.
        let knows_processes = self.window.status.borrow().keeper;
        let seen = self.window.snapshot().await;
        let seen = seen.ok_or_else(|| Box::new(stopping()))?;
        self.window.containers.prune(&seen);
        let resolved = ResolvedPath::of(&seen, path);
        match &resolved {
            Some(ResolvedPath { task, .. }) => self.may(task, list)?,
            None if self.is_stranger() => return Err(Box::new(identity::stranger())),
            None if !knows_processes => {
                let why = "Agent has not finished recovery";
                return text(StatusCode::SERVICE_UNAVAILABLE, why);
            }
            None => {}
        }
        Ok(resolved)
    }

    async fn answer(&self, form: Form, path: &ContainerPath, call: Call) -> Outcomes<Reply> {
        let kind = call.r#type();
        let name = kind.as_str_name();
        let streams = [
            Type::LaunchNestedContainerSession,
            Type::AttachContainerOutput,
        ];
        if kind == Type::AttachContainerInput {
            let why =
                format!("Expecting 'Content-Type' to be application/recordio for {name} call");
            return text(StatusCode::UNSUPPORTED_MEDIA_TYPE, why);
        }
        if form.records && !streams.contains(&kind) {
            let why = format!("Streaming response is not supported for {name} call");
            return text(StatusCode::NOT_ACCEPTABLE, why);
        }
        if kind == Type::AttachContainerOutput {
            let container = self.heard(path, list(kind)).await?;
            return Ok(attached::streamed(
                form,
                attachable(&container)?.attach_output(),
            ));
        }
        let Some(resolved) = self.find(path, list(kind)).await? else {
            return unknown(kind, path);
        };
        let launches = [
            Type::LaunchNestedContainer,
            Type::LaunchNestedContainerSession,
            Type::LaunchContainer,
        ];
        if launches.contains(&kind) {
            return self.launch(form, resolved, call).await;
        }
        if resolved.is_task() {
            let why = format!("Call '{name}' is not supported for the container of a task");
            return Err(Box::new(refused(&Refusal::NotImplemented(why))));
        }
        let known = self.window.containers.get(&resolved.path);
        if let Type::RemoveNestedContainer | Type::RemoveContainer = kind {
            return self.remove(&resolved, known.as_deref()).await;
        }
        let Some(container) = known else {
            return unknown(kind, path);
        };
        if let Type::WaitNestedContainer | Type::WaitContainer = kind {
            let (exit, why) = match container.ended().await {
                Outcome::Code(code) => (Exit::Code(code), None),
                Outcome::Signal(signal) => (Exit::Signal(signal), None),
                Outcome::Failed(why) => (Exit::Signal(KILLED), Some(why)),
            };
            return Ok(message(form.codec, &nested::waited(kind, exit, why)));
        }
        let number = nested::signal_of(&call);
        let Some(signal) = Signal::from_named_raw(number) else {
            return text(
                StatusCode::BAD_REQUEST,
                format!("signal {number} does not exist"),
            );
        };
        match container.signal(signal) {
            true => Ok(reply::empty(StatusCode::OK)),
            false => unknown(kind, path),
        }
    }

    async fn launch(&self, form: Form, resolved: ResolvedPath, call: Call) -> Outcomes<Reply> {
        let wanted = nested::launch(call).map_err(|refusal| Box::new(refused(&refusal)))?;
        let containers = &self.window.containers;
        let around = resolved
            .path
            .around()
            .and_then(|path| containers.get(&path));
        let around = around.and_then(|container| container.user.clone());
        let user = wanted.user.clone().or(around);
        let list = match wanted.session {
            true => List::EnterTasksAs,
            false => List::ContainersAs,
        };
        self.may_as(&resolved.task, list, user.as_deref(), &wanted.demands)?;
        let (task, path) = (
            resolved.task.assignment.key.clone(),
            wanted.path.to_string(),
        );
        let who = self.caller.principal.as_ref().map(ToString::to_string);
        match containers.launch(self.window, resolved, wanted).await {
            Ok(started) => {
                tracing::info!(task = %task.task, framework = %task.framework, path, who, "launched a nested container");
                Ok(match started.output {
                    Some(output) => attached::streamed(form, output),
                    None => reply::empty(StatusCode::OK),
                })
            }
            Err(LaunchFault::Runs) => Ok(reply::empty(StatusCode::ACCEPTED)),
            Err(fault @ LaunchFault::Full) => {
                text(StatusCode::SERVICE_UNAVAILABLE, fault.to_string())
            }
            Err(
                fault @ (LaunchFault::Ended | LaunchFault::NoParent(_) | LaunchFault::Failed(_)),
            ) => text(StatusCode::BAD_REQUEST, fault.to_string()),
        }
    }

    async fn remove(&self, resolved: &ResolvedPath, known: Option<&Container>) -> Outcomes<Reply> {
        if known.is_some_and(|container| !container.has_ended()) {
            let why = "Nested container has not terminated yet";
            return text(StatusCode::INTERNAL_SERVER_ERROR, why);
        }
        let sandbox = self.window.directory(&resolved.task).into();
        let removed = self.window.containers.remove(sandbox, &resolved.path).await;
        match removed {
            Ok(()) => Ok(reply::empty(StatusCode::OK)),
            Err(error) => {
                let why = format!("Failed to remove the sandbox directory: {error}");
                text(StatusCode::INTERNAL_SERVER_ERROR, why)
            }
        }
    }

    /// Finds a running container that can be attached to.
    pub async fn heard(&self, path: &ContainerPath, list: List) -> Outcomes<Arc<Container>> {
        let Some(resolved) = self.find(path, list).await? else {
            let why = format!("Container {path} cannot be found");
            return text(StatusCode::NOT_FOUND, why);
        };
        if resolved.is_task() {
            return text(StatusCode::INTERNAL_SERVER_ERROR, NOT_HEARD);
        }
        let known = self.window.containers.get(&resolved.path);
        let Some(container) = known.filter(|container| !container.has_ended()) else {
            // Clients interpret this status as a container that has exited.
            let why = format!("Unknown container {path}");
            return text(StatusCode::INTERNAL_SERVER_ERROR, why);
        };
        if self.is_executor(&resolved.task) || self.caller.is_confined() {
            // An operator may have started it as another user.
            self.may_as(&resolved.task, list, container.user.as_deref(), &[])?;
        }
        Ok(container)
    }
}

/// The IO streams of a container, if it can be attached to.
pub fn attachable(container: &Container) -> Outcomes<&ContainerIo> {
    let attachable = container.attachable.as_ref();
    attachable.map_or_else(|| text(StatusCode::INTERNAL_SERVER_ERROR, NOT_HEARD), Ok)
}

/// The response to a call for a container that does not exist.
fn unknown(kind: Type, path: &ContainerPath) -> Outcomes<Reply> {
    match (kind, path.around()) {
        (Type::KillNestedContainer | Type::KillContainer, _) => text(
            StatusCode::NOT_FOUND,
            format!("Container '{path}' cannot be found (or is already killed)"),
        ),
        (Type::RemoveNestedContainer, _) => {
            text(StatusCode::INTERNAL_SERVER_ERROR, "Unknown root container")
        }
        (Type::LaunchContainer, None) => {
            let why = "Containers outside of tasks are not supported: run a task";
            Err(Box::new(refused(&Refusal::NotImplemented(why.to_owned()))))
        }
        (
            Type::LaunchContainer
            | Type::LaunchNestedContainer
            | Type::LaunchNestedContainerSession,
            Some(around),
        ) => text(
            StatusCode::BAD_REQUEST,
            format!("Parent container {around} does not exist"),
        ),
        _ => text(
            StatusCode::NOT_FOUND,
            format!("Container {path} cannot be found"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::isolation::Capabilities;

    use super::*;
    use shoal_agent_shell::runtime::sample;

    #[test]
    fn an_executor_gets_no_more_than_it_has() {
        let executor = sample::assignment(None, &[]);
        let more = [Demand::Capabilities(Capabilities::default())];
        for (own, user, is_more) in [
            ("www", None, false),
            ("www", Some("www"), false),
            ("www", Some("root"), true),
            ("root", Some("www"), false),
            ("", Some("root"), false),
        ] {
            assert_eq!(
                exceeds(&executor, own, user, &[]),
                is_more,
                "{own}: {user:?}"
            );
            assert!(exceeds(&executor, own, user, &more));
        }
    }
}
