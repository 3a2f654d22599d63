//! Nested containers: the calls of an agent's operator API for them, and the responses.
//!
//! [`talk`] has their input and output streams. The agent tracks the containers and authorizes the
//! calls.

pub mod talk;

use std::fmt;
use std::sync::Arc;

use shoal_api::task::Demand;
use shoal_api::{Command, Exit};

use crate::call::{command, container};
use crate::event::wait_status;
use crate::limits::{CONTAINER_DEPTH, CONTAINER_NAME_BYTES, QUOTED_BYTES};
use crate::proto::v1;
use crate::proto::v1::agent::call::Type;
use crate::proto::v1::agent::response::{self, Type as ResponseType};
use crate::proto::v1::agent::{Call, Response};
use crate::proto::v1::container_info::Type as ContainerType;
use crate::refusal::Refusal;
use talk::Window;

/// The names of a container's ancestors and of itself, the outermost first. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerPath(Vec<Arc<str>>);

impl ContainerPath {
    /// Creates a path. `None` if `names` is empty.
    pub fn new(names: Vec<Arc<str>>) -> Option<ContainerPath> {
        (!names.is_empty()).then_some(ContainerPath(names))
    }

    /// Converts a container id from a request.
    pub fn of(id: &v1::ContainerId) -> ContainerPath {
        let mut names: Vec<Arc<str>> = outwards(id).map(|id| Arc::from(id.value())).collect();
        names.reverse();
        ContainerPath(names)
    }

    /// All names.
    pub fn names(&self) -> &[Arc<str>] {
        &self.0
    }

    /// The parent container, if there is one.
    pub fn around(&self) -> Option<ContainerPath> {
        let (_, around) = self.0.split_last()?;
        ContainerPath::new(around.to_vec())
    }

    /// Its `ContainerID` message.
    pub fn id(&self) -> v1::ContainerId {
        let inner = |around: Option<v1::ContainerId>, name: &Arc<str>| {
            Some(v1::ContainerId {
                value: Some(name.to_string()),
                parent: around.map(Box::new),
            })
        };
        self.0.iter().fold(None, inner).unwrap_or_default()
    }
}

/// Mesos' format, truncated because the caller chooses the names.
impl fmt::Display for ContainerPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.0.join(".");
        let shown: String = path.chars().take(QUOTED_BYTES).collect();
        f.write_str(&shown)
    }
}

/// A container and its ancestors, from the inside out.
fn outwards(id: &v1::ContainerId) -> impl Iterator<Item = &v1::ContainerId> {
    std::iter::successors(Some(id), |id| id.parent.as_deref())
}

/// Validates a call about containers. Any other call passes.
///
/// # Errors
/// The first validation error.
pub fn check(call: &Call) -> Result<(), String> {
    let Some((name, id)) = named(call) else {
        return Ok(());
    };
    let id = id.ok_or_else(|| format!("Expecting '{name}' to be present"))?;
    check_id(id).map_err(|why| format!("'{name}.container_id' is invalid: {why}"))?;
    match name.contains("nested") && id.parent.is_none() {
        true => Err(format!(
            "Expecting '{name}.container_id.parent' to be present"
        )),
        false => Ok(()),
    }
}

/// The name of a call's container field, and its container id. The id is present whenever the field
/// is.
fn named(call: &Call) -> Option<(&'static str, Option<&v1::ContainerId>)> {
    macro_rules! part {
        ($part:ident) => {
            (
                stringify!($part),
                (call.$part.as_ref()).and_then(|part| part.container_id.as_ref()),
            )
        };
    }
    Some(match call.r#type() {
        Type::LaunchNestedContainer => part!(launch_nested_container),
        Type::LaunchNestedContainerSession => part!(launch_nested_container_session),
        Type::LaunchContainer => part!(launch_container),
        Type::WaitNestedContainer => part!(wait_nested_container),
        Type::WaitContainer => part!(wait_container),
        Type::KillNestedContainer => part!(kill_nested_container),
        Type::KillContainer => part!(kill_container),
        Type::RemoveNestedContainer => part!(remove_nested_container),
        Type::RemoveContainer => part!(remove_container),
        Type::AttachContainerInput => part!(attach_container_input),
        Type::AttachContainerOutput => part!(attach_container_output),
        _ => return None,
    })
}

/// The container that a call is about, if it is about one.
pub fn container_of(call: &Call) -> Option<ContainerPath> {
    let (_, id) = named(call)?;
    id.map(ContainerPath::of)
}

/// Validates a container id as Mesos does, and also limits its depth.
fn check_id(id: &v1::ContainerId) -> Result<(), String> {
    for name in outwards(id).map(|id| id.value()) {
        let shown: String = name.chars().take(QUOTED_BYTES).collect();
        if name.is_empty() {
            return Err("ID must not be empty".to_owned());
        }
        if name.len() > CONTAINER_NAME_BYTES {
            return Err(format!(
                "'ContainerID.value' '{shown}' exceeds the maximum length ({CONTAINER_NAME_BYTES})"
            ));
        }
        let is_bad = |c: char| c.is_control() || matches!(c, '/' | '\\' | '.' | ' ');
        if name.chars().any(is_bad) {
            return Err(format!(
                "'ContainerID.value' '{shown}' contains invalid characters"
            ));
        }
    }
    match outwards(id).count() > CONTAINER_DEPTH {
        true => Err(format!(
            "containers are nested more than {CONTAINER_DEPTH} deep"
        )),
        false => Ok(()),
    }
}

/// A request to launch a nested container.
#[derive(Clone, Debug, PartialEq)]
pub struct Launch {
    /// The path of the new container.
    pub path: ContainerPath,
    /// Whether it is a session: its output goes to the caller, and it stops when the caller
    /// disconnects.
    pub session: bool,
    /// What it runs.
    pub command: Command,
    /// Its user. The default is its parent's.
    pub user: Option<Arc<str>>,
    /// Its own variables, in order; a later name wins.
    pub environment: Vec<(Arc<str>, Arc<str>)>,
    /// Its isolation, in addition to the task's.
    pub demands: Vec<Demand>,
    /// The size of its terminal, if it has one.
    pub terminal: Option<Window>,
}

/// Parses a validated call to launch a container.
///
/// # Errors
/// The call is invalid, or requests a feature that nested containers lack.
pub fn launch(call: Call) -> Result<Launch, Refusal> {
    let path = container_of(&call);
    let session = call.r#type() == Type::LaunchNestedContainerSession;
    let (name, command, container) = match call.r#type() {
        Type::LaunchContainer => {
            let launch = call.launch_container.unwrap_or_default();
            // As in Mesos, a container without its own cgroups shares the task's resources.
            if !launch.limits.is_empty() {
                return Err(unsupported("call", &["limits of its own"]));
            }
            ("launch_container", launch.command, launch.container)
        }
        Type::LaunchNestedContainerSession => {
            let launch = call.launch_nested_container_session.unwrap_or_default();
            let name = "launch_nested_container_session";
            (name, launch.command, launch.container)
        }
        _ => {
            let launch = call.launch_nested_container.unwrap_or_default();
            ("launch_nested_container", launch.command, launch.container)
        }
    };
    let invalid = |part: &str, why: String| Refusal::InvalidOperation {
        api: "agent",
        why: format!("'{name}.{part}' is invalid: {why}"),
    };
    let path = path.ok_or_else(|| invalid("container_id", "it is absent".to_owned()))?;
    let command = command.unwrap_or_default();
    let of_command = |why| invalid("command", why);
    command::environment(&command).map_err(of_command)?;
    let (mut demands, mut terminal) = (Vec::new(), None);
    if let Some(mut info) = container {
        let of_container = |why| invalid("container", why);
        container::check(&info).map_err(of_container)?;
        terminal = info.tty_info.take().map(|tty| Window::of(&tty));
        let beyond = beyond(&info);
        if !beyond.is_empty() {
            return Err(unsupported("ContainerInfo", &beyond));
        }
        demands = container::demands(&info).map_err(of_container)?;
    }
    let beyond = match command.uris.is_empty() {
        true => command::unsupported(&command),
        false => vec!["URIs to fetch"],
    };
    if !beyond.is_empty() {
        return Err(unsupported("CommandInfo", &beyond));
    }
    Ok(Launch {
        path,
        session,
        user: command::user(&command),
        environment: command::variables(&command),
        command: command::command(&command).map_err(of_command)?,
        demands,
        terminal,
    })
}

/// The requested features that a nested container cannot have, because it shares its task's
/// namespaces.
fn beyond(info: &v1::ContainerInfo) -> Vec<&'static str> {
    let image = info
        .mesos
        .as_ref()
        .is_some_and(|mesos| mesos.image.is_some());
    let linux = info.linux_info.as_ref();
    let apart = linux.and_then(|linux| linux.share_cgroups) == Some(false);
    let asked = [
        (info.r#type() == ContainerType::Docker, "the type DOCKER"),
        (image, "an image of its own"),
        (!info.volumes.is_empty(), "volumes of its own"),
        (!info.network_infos.is_empty(), "a network of its own"),
        (apart, "control groups of its own"),
        (
            linux.is_some_and(|linux| linux.ipc_mode.is_some() || linux.shm_size.is_some()),
            "shared memory of its own",
        ),
    ];
    let own = asked.into_iter().filter(|(asked, _)| *asked);
    let mut found: Vec<&'static str> = own.map(|(_, what)| what).collect();
    if found.is_empty() {
        found = container::unsupported(info);
    }
    found
}

fn unsupported(part: &str, asked: &[&str]) -> Refusal {
    Refusal::Bad(format!(
        "The provided {part} is not supported: a container within a task cannot have {}",
        asked.join(", ")
    ))
}

/// The signal of a call to kill a container. The default is KILL.
pub fn signal_of(call: &Call) -> i32 {
    const KILL: i32 = 9;
    let nested = call.kill_nested_container.as_ref();
    let plain = call.kill_container.as_ref();
    let signal = nested.and_then(|kill| kill.signal);
    signal
        .or(plain.and_then(|kill| kill.signal))
        .unwrap_or(KILL)
}

/// The response to a wait call of type `kind`, with the container's exit and an optional message.
pub fn waited(kind: Type, exit: Exit, message: Option<String>) -> Response {
    let exit_status = Some(wait_status(exit));
    if kind == Type::WaitNestedContainer {
        return Response {
            r#type: Some(ResponseType::WaitNestedContainer.into()),
            wait_nested_container: Some(response::WaitNestedContainer {
                exit_status,
                message,
                ..response::WaitNestedContainer::default()
            }),
            ..Response::default()
        };
    }
    Response {
        r#type: Some(ResponseType::WaitContainer.into()),
        wait_container: Some(response::WaitContainer {
            exit_status,
            message,
            ..response::WaitContainer::default()
        }),
        ..Response::default()
    }
}
