//! Converts a task's status to Mesos' `TaskStatus`.
//!
//! A task's container is its sandbox, with the process in it.

use std::net::IpAddr;
use std::time::Duration;

use prost::Message as _;
use shoal_api::call::AgentName;
use shoal_api::check::Found;
use shoal_api::network::Joined;
use shoal_api::notice::TaskStatus;
use shoal_api::task::Exit;
use shoal_api::usage::Used;
use shoal_api::{ContainerId, Range, Reason, Source, TaskState, Value};

use super::{Surroundings, network};
use crate::proto::v1;
use crate::proto::v1::check_info::Type as CheckType;
use crate::proto::v1::task_status::{Reason as WireReason, Source as WireSource};
use crate::resources;

/// The message of a status.
///
/// A command task is its own executor, so its updates have its id as the executor id. Updates that
/// a master generates have none.
pub fn status(status: &TaskStatus, around: &dyn Surroundings) -> v1::TaskStatus {
    let address = match &status.agent {
        Some(AgentName::Id(agent)) => around.address_of(agent),
        Some(AgentName::Foreign(_)) | None => None,
    };
    status_at(status, address)
}

/// The message of a status of a task on an agent with that address.
pub fn status_at(status: &TaskStatus, address: Option<IpAddr>) -> v1::TaskStatus {
    let told = match &status.source.without_pid() {
        Source::Told(told) => v1::TaskStatus::decode(&*told.raw).unwrap_or_default(),
        Source::Master
        | Source::Agent
        | Source::Executor
        | Source::Checked(_)
        | Source::Attached(_)
        | Source::Ran(_)
        | Source::Measured(_)
        | Source::Process(_) => v1::TaskStatus::default(),
    };
    let message = message(status);
    let container = container(status, address);
    v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some(status.task.to_string()),
        }),
        state: Some(state(status.state).into()),
        message: told
            .message
            .or_else(|| (!message.is_empty()).then_some(message)),
        source: Some(source(&status.source).into()),
        reason: told.reason.or(status.reason.map(|r| reason(r).into())),
        agent_id: status.agent.as_ref().map(agent_id),
        executor_id: told.executor_id.or_else(|| executor_id(status)),
        timestamp: Some(status.timestamp.as_seconds()),
        uuid: status.update.map(|update| update.0.to_be_bytes().to_vec()),
        healthy: status.findings.healthy,
        check_status: told
            .check_status
            .or_else(|| status.findings.check.map(check_status)),
        container_status: merged(told.container_status, container),
        unreachable_time: status.unreachable_since.map(|since| v1::TimeInfo {
            nanoseconds: Some(since.as_nanos()),
        }),
        limitation: told
            .limitation
            .or_else(|| status.reason.and_then(limitation)),
        data: told.data,
        labels: told.labels,
    }
}

/// The executor id for an update from an agent. A custom executor sets or omits it in its own
/// updates.
fn executor_id(status: &TaskStatus) -> Option<v1::ExecutorId> {
    let name = match status.source.without_pid() {
        Source::Master | Source::Told(_) => return None,
        Source::Agent
        | Source::Executor
        | Source::Checked(_)
        | Source::Attached(_)
        | Source::Ran(_)
        | Source::Measured(_)
        | Source::Process(_) => {
            let within = status.within.as_ref();
            within.map_or_else(
                || status.task.to_string(),
                |within| within.executor.to_string(),
            )
        }
    };
    Some(v1::ExecutorId { value: Some(name) })
}

/// Merges two container statuses. The executor's fields take precedence, and the agent's fill the
/// gaps.
fn merged(
    told: Option<v1::ContainerStatus>,
    known: Option<v1::ContainerStatus>,
) -> Option<v1::ContainerStatus> {
    let (Some(mut told), Some(known)) = (told.clone(), known.clone()) else {
        return told.or(known);
    };
    told.container_id = told.container_id.or(known.container_id);
    told.executor_pid = told.executor_pid.or(known.executor_pid);
    if told.network_infos.is_empty() {
        told.network_infos = known.network_infos;
    }
    Some(told)
}

/// The limit that a task has violated: its memory usage, its disk quota, or the port that it bound.
fn limitation(reason: Reason) -> Option<v1::TaskResourceLimitation> {
    let (name, value) = if let Reason::ContainerLimitationMemory(used) = reason {
        ("mem", Value::Scalar(used))
    } else if let Reason::ContainerLimitationDisk(quota) = reason {
        ("disk", Value::Scalar(quota))
    } else if let Reason::ContainerLimitationPort(port) = reason {
        let (begin, end) = (u64::from(port), u64::from(port));
        ("ports", Value::Ranges(vec![Range { begin, end }]))
    } else {
        return None;
    };
    Some(v1::TaskResourceLimitation {
        resources: vec![resources::valued(name, &value)],
    })
}

/// The result of a check. Without a result, it has only the type and an empty part.
fn check_status(found: Found) -> v1::CheckStatusInfo {
    use v1::check_status_info::{Command, Http, Tcp};
    let mut info = v1::CheckStatusInfo::default();
    match found {
        Found::Command(exit_code) => {
            info.set_type(CheckType::Command);
            info.command = Some(Command { exit_code });
        }
        Found::Http(status) => {
            info.set_type(CheckType::Http);
            info.http = Some(Http {
                status_code: status.map(u32::from),
            });
        }
        Found::Tcp(succeeded) => {
            info.set_type(CheckType::Tcp);
            info.tcp = Some(Tcp { succeeded });
        }
    }
    info
}

fn agent_id(agent: &AgentName) -> v1::AgentId {
    v1::AgentId {
        value: Some(match agent {
            AgentName::Id(id) => id.to_string(),
            AgentName::Foreign(text) => text.to_string(),
        }),
    }
}

/// The message of a status, or else a description of the process' exit.
fn message(status: &TaskStatus) -> String {
    match status.exit {
        Some(exit) if status.message.is_empty() => ended(exit),
        Some(_) | None => status.message.to_string(),
    }
}

/// Describes the exit of a process with Mesos' message.
pub fn ended(exit: Exit) -> String {
    match exit {
        Exit::Code(code) => format!("Command exited with status {code}"),
        Exit::Signal(number) => format!("Command terminated with signal {}", signal(number)),
    }
}

/// The name of a signal as `strsignal` of Linux gives it.
fn signal(number: u8) -> String {
    let name = match number {
        1 => "Hangup",
        2 => "Interrupt",
        3 => "Quit",
        4 => "Illegal instruction",
        5 => "Trace/breakpoint trap",
        6 => "Aborted",
        7 => "Bus error",
        8 => "Floating point exception",
        9 => "Killed",
        10 => "User defined signal 1",
        11 => "Segmentation fault",
        12 => "User defined signal 2",
        13 => "Broken pipe",
        14 => "Alarm clock",
        15 => "Terminated",
        24 => "CPU time limit exceeded",
        25 => "File size limit exceeded",
        31 => "Bad system call",
        _ => return format!("Unknown signal {number}"),
    };
    name.to_owned()
}

/// The container, and where it can be reached, of a task that is or was on its agent.
fn container(status: &TaskStatus, address: Option<IpAddr>) -> Option<v1::ContainerStatus> {
    let lives = has_container(status.state, &status.source);
    let container = status.container.filter(|_| lives)?;
    let executor = status.within.as_ref().map(|within| within.container);
    let networks = &status.networks;
    Some(v1::ContainerStatus {
        usage: status.source.used().map(usage),
        executor_pid: status.source.pid(),
        ..container_status(container, executor, networks, address)
    })
}

/// A task's resource usage. Mesos has no such field.
pub fn usage(used: &Used) -> v1::container_status::Usage {
    let seconds = |time: Option<Duration>| time.as_ref().map(Duration::as_secs_f64);
    v1::container_status::Usage {
        cpus_user_time_secs: Some(used.user.as_secs_f64()),
        cpus_system_time_secs: Some(used.system.as_secs_f64()),
        cpus_throttled_time_secs: seconds(used.throttled),
        mem_peak_bytes: Some(used.peak_bytes),
        io_read_bytes: Some(used.read_bytes),
        io_written_bytes: Some(used.written_bytes),
        cpus_stalled_time_secs: seconds(used.cpu_stalled),
        mem_stalled_time_secs: seconds(used.memory_stalled),
        io_stalled_time_secs: seconds(used.io_stalled),
    }
}

/// Whether an update with this state and source includes a container status.
pub fn has_container(state: TaskState, source: &Source) -> bool {
    match state {
        TaskState::Starting | TaskState::Running | TaskState::Killing => true,
        TaskState::Finished | TaskState::Failed | TaskState::Killed => {
            matches!(
                source,
                Source::Executor
                    | Source::Checked(_)
                    | Source::Told(_)
                    | Source::Attached(_)
                    | Source::Measured(_)
                    | Source::Process(_)
            )
        }
        TaskState::Staging
        | TaskState::Error
        | TaskState::Lost
        | TaskState::Dropped
        | TaskState::Unreachable
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => false,
    }
}

/// The status of a container in these networks, or else at its agent's address. Its parent is the
/// executor's container, unless they are the same.
pub fn container_status(
    id: ContainerId,
    executor: Option<ContainerId>,
    networks: &[Joined],
    agent: Option<IpAddr>,
) -> v1::ContainerStatus {
    let parent = executor.filter(|executor| *executor != id);
    v1::ContainerStatus {
        container_id: Some(v1::ContainerId {
            parent: parent.map(|parent| Box::new(container_id(parent))),
            ..container_id(id)
        }),
        network_infos: network::networks(networks, agent),
        ..v1::ContainerStatus::default()
    }
}

/// A container's id.
pub fn container_id(id: ContainerId) -> v1::ContainerId {
    v1::ContainerId {
        value: Some(id.to_string()),
        ..v1::ContainerId::default()
    }
}

/// A state on the wire.
pub fn state(state: TaskState) -> v1::TaskState {
    match state {
        TaskState::Staging => v1::TaskState::TaskStaging,
        TaskState::Starting => v1::TaskState::TaskStarting,
        TaskState::Running => v1::TaskState::TaskRunning,
        TaskState::Killing => v1::TaskState::TaskKilling,
        TaskState::Finished => v1::TaskState::TaskFinished,
        TaskState::Failed => v1::TaskState::TaskFailed,
        TaskState::Killed => v1::TaskState::TaskKilled,
        TaskState::Error => v1::TaskState::TaskError,
        TaskState::Lost => v1::TaskState::TaskLost,
        TaskState::Dropped => v1::TaskState::TaskDropped,
        TaskState::Unreachable => v1::TaskState::TaskUnreachable,
        TaskState::Gone => v1::TaskState::TaskGone,
        TaskState::GoneByOperator => v1::TaskState::TaskGoneByOperator,
        TaskState::Unknown => v1::TaskState::TaskUnknown,
    }
}

fn source(source: &Source) -> WireSource {
    match source {
        Source::Master => WireSource::Master,
        Source::Agent | Source::Ran(_) => WireSource::Agent,
        Source::Measured(measured) if measured.executor.is_none() => WireSource::Agent,
        Source::Executor
        | Source::Checked(_)
        | Source::Told(_)
        | Source::Attached(_)
        | Source::Measured(_)
        | Source::Process(_) => WireSource::Executor,
    }
}

/// Mesos has no reason for "not supported": such a task is an invalid one.
fn reason(reason: Reason) -> WireReason {
    match reason {
        Reason::TaskInvalid | Reason::Unsupported => WireReason::TaskInvalid,
        Reason::TaskGroupInvalid => WireReason::TaskGroupInvalid,
        Reason::TaskUnauthorized => WireReason::TaskUnauthorized,
        Reason::InvalidOffers => WireReason::InvalidOffers,
        Reason::AgentRemoved => WireReason::AgentRemoved,
        Reason::AgentDisconnected => WireReason::AgentDisconnected,
        Reason::Reconciliation => WireReason::Reconciliation,
        Reason::AgentReregistered => WireReason::AgentReregistered,
        Reason::FrameworkRemoved => WireReason::FrameworkRemoved,
        Reason::ContainerLaunchFailed => WireReason::ContainerLaunchFailed,
        Reason::ExecutorTerminated => WireReason::ExecutorTerminated,
        Reason::AgentRestarted => WireReason::AgentRestarted,
        Reason::ResourcesUnknown => WireReason::ResourcesUnknown,
        Reason::TaskKilledDuringLaunch => WireReason::TaskKilledDuringLaunch,
        Reason::AgentRemovedByOperator => WireReason::AgentRemovedByOperator,
        Reason::AgentDraining => WireReason::AgentDraining,
        Reason::HealthCheckStatusUpdated => WireReason::TaskHealthCheckStatusUpdated,
        Reason::CheckStatusUpdated => WireReason::TaskCheckStatusUpdated,
        Reason::MaxCompletionTimeReached => WireReason::MaxCompletionTimeReached,
        Reason::ContainerLimitationMemory(_) => WireReason::ContainerLimitationMemory,
        Reason::ContainerPreempted => WireReason::ContainerPreempted,
        Reason::TaskGroupUnauthorized => WireReason::TaskGroupUnauthorized,
        Reason::ExecutorRegistrationTimeout => WireReason::ExecutorRegistrationTimeout,
        Reason::ExecutorReregistrationTimeout => WireReason::ExecutorReregistrationTimeout,
        Reason::ContainerLimitationDisk(_) => WireReason::ContainerLimitationDisk,
        Reason::ContainerLimitationPort(_) => WireReason::ContainerLimitation,
    }
}
