//! An agent's executor API: the calls of executors, and the events for them.
//!
//! Source: Mesos. The agent authenticates an executor and decides what its calls may do.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::executor::{ExecutorUpdate, Told};
use shoal_api::limits::{EXECUTOR_UPDATE_BYTES, STATUS_MESSAGE_BYTES, WORDS_BYTES};
use shoal_api::task::Assignment;
use shoal_api::{
    AgentInfo, ExecutorId, FrameworkId, Role, TaskId, TaskSpec, TaskState, Timestamp, UpdateId,
};

use crate::call::Head;
use crate::codec::Codec;
use crate::event::container_id;
use crate::limits;
use crate::negotiate;
use crate::operator::show;
use crate::proto::v1;
use crate::proto::v1::executor::call::Type as CallType;
use crate::proto::v1::executor::event::Type;
use crate::proto::v1::executor::{self as wire, event};
use crate::record_io;
use crate::refusal::Refusal;

/// Between two heartbeats of a stream. Source: Mesos.
pub const HEARTBEAT: Duration = Duration::from_secs(30 * 60);

/// A call that has passed stateless validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Asked {
    /// The executor's framework.
    pub framework: FrameworkId,
    /// The calling executor.
    pub executor: ExecutorId,
    /// The content of the call.
    pub call: Call,
}

/// The call of an executor.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// Opens the stream of events.
    Subscribe {
        /// The encoding of the events.
        codec: Codec,
        /// The tasks without an acknowledged update.
        tasks: BTreeSet<TaskId>,
        /// The unacknowledged updates.
        updates: Vec<ExecutorUpdate>,
    },
    /// Reports a task's status.
    Update(ExecutorUpdate),
    /// Sends a message to its framework.
    Message(Bytes),
    /// Keeps the connection alive.
    Heartbeat,
}

fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::InvalidOperation {
        api: "Executor",
        why: why.into(),
    }
}

/// Reads and validates a call.
///
/// # Errors
/// The first failed check, in Mesos' order: method, content type, body, call, accepted type.
pub fn receive(head: &Head<'_>, body: &[u8]) -> Result<Asked, Refusal> {
    if head.method != "POST" {
        return Err(Refusal::Method {
            method: head.method.chars().take(limits::QUOTED_BYTES).collect(),
        });
    }
    let call: wire::Call = negotiate::of_body(head.content_type)?.decode(body)?;
    let (framework, executor) = (&call.framework_id, &call.executor_id);
    let framework = framework.as_ref().map_or("", |id| id.value()).to_owned();
    let executor = executor.as_ref().map_or("", |id| id.value()).to_owned();
    let call = wanted(call, &executor, head)?;
    Ok(Asked {
        framework: FrameworkId::new(&framework).map_err(|_| Refusal::UnknownFramework)?,
        executor: ExecutorId::new(&executor).map_err(|_| Refusal::UnknownExecutor)?,
        call,
    })
}

fn wanted(call: wire::Call, executor: &str, head: &Head<'_>) -> Result<Call, Refusal> {
    let absent = |name: &str| invalid(format!("Expecting '{name}' to be present"));
    let kind = call
        .r#type
        .and_then(|number| CallType::try_from(number).ok());
    match kind.ok_or_else(|| absent("type"))? {
        CallType::Subscribe => {
            let subscribe = call.subscribe.ok_or_else(|| absent("subscribe"))?;
            let updates = subscribe.unacknowledged_updates.into_iter();
            let updates: Result<_, Refusal> = updates.map(|sent| update(sent, executor)).collect();
            let tasks = subscribe.unacknowledged_tasks.iter();
            let ids = tasks.filter_map(|task| TaskId::new(task.task_id.as_ref()?.value()).ok());
            Ok(Call::Subscribe {
                updates: updates?,
                tasks: ids.collect(),
                codec: negotiate::of_answer(head.accept)?,
            })
        }
        CallType::Update => {
            let sent = call.update.ok_or_else(|| absent("update"))?;
            update(sent, executor).map(Call::Update)
        }
        CallType::Message => {
            let message = call.message.ok_or_else(|| absent("message"))?;
            let data = message.data.unwrap_or_default();
            if data.len() > WORDS_BYTES {
                return Err(invalid(format!(
                    "'message.data' has more than {WORDS_BYTES} bytes"
                )));
            }
            Ok(Call::Message(Bytes::from(data)))
        }
        CallType::Heartbeat => Ok(Call::Heartbeat),
        CallType::Unknown => {
            let why = "Call 'UNKNOWN' is not supported";
            Err(Refusal::NotImplemented(why.to_owned()))
        }
    }
}

/// The stored form of an update. Fields that are stored separately are removed from the executor's
/// message.
fn update(sent: wire::call::Update, executor: &str) -> Result<ExecutorUpdate, Refusal> {
    let mut status = sent.status.unwrap_or_default();
    let Some(uuid) = status.uuid.take() else {
        return Err(invalid("Expecting 'uuid' to be present"));
    };
    let uuid: [u8; 16] = uuid.try_into().map_err(|_| invalid("Not a valid UUID"))?;
    if let Some(own) = status
        .executor_id
        .as_ref()
        .filter(|own| own.value() != executor)
    {
        return Err(invalid(format!(
            "ExecutorID in Call: {executor} does not match ExecutorID in TaskStatus: {}",
            own.value()
        )));
    }
    if status.source() != v1::task_status::Source::Executor {
        return Err(invalid("Expecting 'source' to be SOURCE_EXECUTOR"));
    }
    let state = reported(status.state())?;
    let task = status.task_id.take().unwrap_or_default();
    let task = TaskId::new(task.value()).map_err(|why| invalid(why.to_string()))?;
    let timestamp = status.timestamp.take().map(Timestamp::from_seconds);
    let message: Arc<str> = Arc::from(status.message());
    if message.len() <= STATUS_MESSAGE_BYTES {
        status.message = None;
    }
    (status.state, status.agent_id) = (None, None);
    let raw = Bytes::from(status.encode_to_vec());
    if raw.len() > EXECUTOR_UPDATE_BYTES {
        return Err(invalid(format!(
            "The status of task '{task}' has more than {EXECUTOR_UPDATE_BYTES} bytes: write large data to a file, \
             or send it in a MESSAGE call"
        )));
    }
    Ok(ExecutorUpdate {
        task,
        id: UpdateId(u128::from_be_bytes(uuid)),
        state,
        message,
        timestamp,
        told: Arc::new(Told {
            healthy: status.healthy,
            raw,
        }),
    })
}

/// Converts the state in an update. It rejects states that an executor cannot report.
fn reported(state: v1::TaskState) -> Result<TaskState, Refusal> {
    Ok(match state {
        v1::TaskState::TaskStarting => TaskState::Starting,
        v1::TaskState::TaskRunning => TaskState::Running,
        v1::TaskState::TaskKilling => TaskState::Killing,
        v1::TaskState::TaskFinished => TaskState::Finished,
        v1::TaskState::TaskFailed => TaskState::Failed,
        v1::TaskState::TaskKilled => TaskState::Killed,
        v1::TaskState::TaskError => TaskState::Error,
        v1::TaskState::TaskLost => TaskState::Lost,
        v1::TaskState::TaskDropped => TaskState::Dropped,
        v1::TaskState::TaskGone => TaskState::Gone,
        v1::TaskState::TaskStaging
        | v1::TaskState::TaskUnreachable
        | v1::TaskState::TaskGoneByOperator
        | v1::TaskState::TaskUnknown => {
            let name = state.as_str_name();
            return Err(invalid(format!("An executor cannot report {name}")));
        }
    })
}

/// An event as a record, with its length in front.
pub fn record(event: &wire::Event, codec: Codec) -> Bytes {
    record_io::frame(&codec.encode(event))
}

fn of(kind: Type) -> wire::Event {
    wire::Event {
        r#type: Some(kind.into()),
        ..wire::Event::default()
    }
}

fn task_id(task: &TaskId) -> v1::TaskId {
    v1::TaskId {
        value: Some(task.to_string()),
    }
}

/// SUBSCRIBED, with the executor as it was launched, its framework and its agent.
pub fn subscribed(executor: &Assignment, agent: &AgentInfo) -> wire::Event {
    let framework = executor.spec.framework();
    let framework = framework.and_then(|raw| v1::FrameworkInfo::decode(&**raw).ok());
    let framework = framework.unwrap_or_default();
    wire::Event {
        subscribed: Some(event::Subscribed {
            executor_info: Some(info(&executor.spec, &executor.role)),
            framework_info: Some(v1::FrameworkInfo {
                id: Some(show::framework_id(&executor.key.framework)),
                ..framework
            }),
            agent_info: Some(show::agent_info(executor.agent, agent)),
            container_id: Some(container_id(executor.container())),
        }),
        ..of(Type::Subscribed)
    }
}

/// An executor as its framework described it.
pub fn info(executor: &TaskSpec, role: &Role) -> v1::ExecutorInfo {
    let mut info = v1::ExecutorInfo::decode(&*executor.raw).unwrap_or_default();
    allocate(&mut info.resources, role);
    info
}

/// Sets the allocation role of resources. Like Mesos, it overwrites the framework's value.
fn allocate(resources: &mut [v1::Resource], role: &Role) {
    for resource in resources {
        resource.allocation_info = Some(v1::resource::AllocationInfo {
            role: Some(role.to_string()),
        });
    }
}

/// A task with its executor, if it was launched alone.
fn task_info(task: &Assignment) -> v1::TaskInfo {
    let mut info = v1::TaskInfo::decode(&*task.spec.raw).unwrap_or_default();
    allocate(&mut info.resources, &task.role);
    if let Some(executor) = &mut info.executor {
        allocate(&mut executor.resources, &task.role);
    }
    info
}

/// LAUNCH.
pub fn launch(task: &Assignment) -> wire::Event {
    wire::Event {
        launch: Some(event::Launch {
            task: Some(task_info(task)),
        }),
        ..of(Type::Launch)
    }
}

/// `LAUNCH_GROUP`. As in Mesos, each task repeats the executor.
pub fn launch_group(executor: &Assignment, tasks: &[Arc<Assignment>]) -> wire::Event {
    let executor = info(&executor.spec, &executor.role);
    let tasks = tasks.iter().map(|task| v1::TaskInfo {
        executor: Some(executor.clone()),
        ..task_info(task)
    });
    wire::Event {
        launch_group: Some(event::LaunchGroup {
            task_group: Some(v1::TaskGroupInfo {
                tasks: tasks.collect(),
            }),
        }),
        ..of(Type::LaunchGroup)
    }
}

/// KILL, with the policy of the call if it had one.
pub fn kill(task: &TaskId, grace: Option<Duration>) -> wire::Event {
    let nanoseconds = |grace: Duration| i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX);
    wire::Event {
        kill: Some(event::Kill {
            task_id: Some(task_id(task)),
            kill_policy: grace.map(|grace| v1::KillPolicy {
                grace_period: Some(v1::DurationInfo {
                    nanoseconds: Some(nanoseconds(grace)),
                }),
            }),
        }),
        ..of(Type::Kill)
    }
}

/// ACKNOWLEDGED.
pub fn acknowledged(task: &TaskId, update: UpdateId) -> wire::Event {
    wire::Event {
        acknowledged: Some(event::Acknowledged {
            task_id: Some(task_id(task)),
            uuid: Some(update.0.to_be_bytes().to_vec()),
        }),
        ..of(Type::Acknowledged)
    }
}

/// MESSAGE.
pub fn message(data: &[u8]) -> wire::Event {
    wire::Event {
        message: Some(event::Message {
            data: Some(data.to_vec()),
        }),
        ..of(Type::Message)
    }
}

/// SHUTDOWN.
pub fn shutdown() -> wire::Event {
    of(Type::Shutdown)
}

/// HEARTBEAT.
pub fn heartbeat() -> wire::Event {
    of(Type::Heartbeat)
}
