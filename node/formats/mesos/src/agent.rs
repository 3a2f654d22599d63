//! An agent's state: `/state` of the v0 API, and its parts in the v1 API.
//!
//! The runs include executors, each with a sandbox. This module separates them from the tasks.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_api::{AgentId, AgentInfo, ContainerId, FrameworkId, Role, Timestamp};

use crate::codec::Codec;
use crate::json::{Message as _, write};
use crate::listing::stream::Stream;
use crate::listing::values::{self, Sum};
use crate::listing::{Build, TaskEntry, push_build, push_empty, push_flags, push_log_dir};
use crate::master::{self, AGENT_CAPABILITIES};
use crate::operator::document::{Document, Field};
use crate::operator::show;
use crate::proto::v1;
use crate::proto::v1::agent::response::{self, Type};
use crate::proto::v1::agent::{Response, response::get_frameworks};
use crate::resources;

mod containers;
mod executors;

use executors::{Executor, executors};

pub use containers::{
    Grouped, Inner, Transfers, Usage, containers, push_containers, push_statistics,
};

/// The life cycle stage of a task on an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It has not terminated.
    Launched,
    /// It has terminated, and its framework has not acknowledged that.
    Terminated,
    /// It is kept only as history.
    Completed,
}

/// A task of an agent.
#[derive(Clone, Debug)]
pub struct Run<'a> {
    /// The task.
    pub task: TaskEntry<'a>,
    /// Its life cycle stage.
    pub stage: Stage,
    /// The name of its framework.
    pub framework_name: &'a str,
    /// The default user, if the task names none.
    pub framework_user: &'a str,
    /// Its sandbox.
    pub directory: String,
    /// The resource usage of its processes, while it has any.
    pub usage: Option<Usage>,
    /// Whether the task is hidden from the caller. Its framework is still listed.
    pub hidden: bool,
}

/// An agent at one moment.
#[derive(Clone, Debug)]
pub struct AgentState<'a> {
    /// Its id, once it has one.
    pub id: Option<AgentId>,
    /// Its description and resources.
    pub info: &'a AgentInfo,
    /// When its process started.
    pub started: Timestamp,
    /// The host of its current master, if known.
    pub master: Option<&'a str>,
    /// The node's settings, sorted by name.
    pub flags: &'a [(&'a str, String)],
    /// Its build.
    pub build: Build<'a>,
    /// Its tasks and executors, sorted by framework.
    pub runs: Vec<Run<'a>>,
}

impl Run<'_> {
    /// Whether it is a framework's executor rather than a task.
    fn is_executor(&self) -> bool {
        self.task.spec.id.is_executor()
    }

    /// The sandbox of the executor that runs it.
    fn host(&self) -> Option<ContainerId> {
        let host = self.task.spec.host()?;
        Some(ContainerId::of(self.task.agent, host.launch))
    }
}

/// A framework's tasks.
struct Group<'a> {
    id: &'a FrameworkId,
    runs: Vec<&'a Run<'a>>,
}

impl Group<'_> {
    /// Whether all its tasks are completed.
    fn is_completed(&self) -> bool {
        self.runs.iter().all(|run| run.stage == Stage::Completed)
    }
}

impl AgentState<'_> {
    fn frameworks(&self) -> Vec<Group<'_>> {
        let mut groups: BTreeMap<&FrameworkId, Vec<&Run<'_>>> = BTreeMap::new();
        for run in &self.runs {
            groups.entry(run.task.framework).or_default().push(run);
        }
        let groups = groups.into_iter();
        groups.map(|(id, runs)| Group { id, runs }).collect()
    }

    fn of_stage(&self, stage: Stage) -> impl Iterator<Item = &Run<'_>> {
        self.shown().filter(move |run| run.stage == stage)
    }

    fn shown(&self) -> impl Iterator<Item = &Run<'_>> {
        self.runs.iter().filter(|run| !run.hidden)
    }
}

/// Writes the body of an agent's `/state`, in chunks.
pub fn state(state: &AgentState<'_>, sink: &mut dyn FnMut(Bytes)) {
    let mut out = Stream::new(sink);
    out.open('{');
    push_build(&mut out, &state.build);
    write::double(out.key("start_time"), state.started.as_seconds());
    let id = state.id.map(|id| id.to_string()).unwrap_or_default();
    write::text(out.key("id"), &id);
    let pid = format!("slave(1)@{}", state.info.http);
    write::text(out.key("pid"), &pid);
    write::text(out.key("hostname"), &state.info.http.host);
    values::words(out.key("capabilities"), AGENT_CAPABILITIES);
    push_resources(&mut out, state);
    push_empty(&mut out, "resource_providers");
    values::attributes(out.key("attributes"), state.info);
    if let Some(domain) = state.info.domain() {
        master::domain(domain).put(out.key("domain"));
    }
    if let Some(master) = state.master {
        write::text(out.key("master_hostname"), master);
    }
    if !state.flags.is_empty() {
        push_log_dir(&mut out, state.flags);
        push_flags(&mut out, state.flags);
    }
    let (gone, here): (Vec<_>, Vec<_>) = state
        .frameworks()
        .into_iter()
        .partition(Group::is_completed);
    for (name, groups) in [("frameworks", here), ("completed_frameworks", gone)] {
        out.key(name);
        out.open('[');
        groups
            .iter()
            .for_each(|group| push_framework(&mut out, group));
        out.close(']');
    }
    out.close('}');
    out.finish();
}

fn push_resources(out: &mut Stream<'_>, state: &AgentState<'_>) {
    let total = Sum::from(&state.info.resources);
    values::resources(out.key("resources"), &total);
    let all = &state.info.resources;
    values::reserved(out.key("reserved_resources"), all);
    values::resources(out.key("unreserved_resources"), &values::unreserved(all));
    values::reserved_in_full(out.key("reserved_resources_full"), all);
    let full = resources::of_nobody(resources::unreserved(all));
    let put = |out: &mut Vec<u8>, resource: &v1::Resource| resource.put(out);
    write::list(out.key("unreserved_resources_full"), &full, put);
    push_allocated(out, state);
}

/// Writes the resources of the running tasks: the reserved ones by role, and the unreserved ones.
fn push_allocated(out: &mut Stream<'_>, state: &AgentState<'_>) {
    let mut reserved: BTreeMap<&Role, Sum> = BTreeMap::new();
    let mut unreserved = Sum::default();
    for run in state.of_stage(Stage::Launched) {
        let held = &run.task.spec.resources;
        unreserved.add(resources::unreserved(held));
        for (role, list) in resources::reserved(held) {
            reserved.entry(role).or_default().add(list);
        }
    }
    let mut object = write::Object::new(out.key("reserved_resources_allocated"));
    for (role, sum) in &reserved {
        values::resources(object.entry(role.as_str()), sum);
    }
    object.end();
    let rest = out.key("unreserved_resources_allocated");
    values::resources(rest, &unreserved);
}

fn push_framework(out: &mut Stream<'_>, group: &Group<'_>) {
    let first = group.runs[0];
    out.item();
    out.open('{');
    write::text(out.key("id"), group.id.as_str());
    write::text(out.key("name"), first.framework_name);
    write::text(out.key("user"), first.framework_user);
    // Every task is checkpointed, regardless of its framework's setting.
    write::boolean(out.key("checkpoint"), true);
    write::text(out.key("hostname"), "");
    let mut roles: Vec<&str> = group.runs.iter().map(|r| r.task.role.as_str()).collect();
    roles.sort_unstable();
    roles.dedup();
    write::list(out.key("roles"), &roles, |out, role| write::text(out, role));
    for (name, completed) in [("executors", false), ("completed_executors", true)] {
        out.key(name);
        out.open('[');
        for executor in executors(group.runs.iter().copied().filter(|run| !run.hidden)) {
            if (executor.own.stage == Stage::Completed) == completed {
                executor.push(out);
            }
        }
        out.close(']');
    }
    out.close('}');
}

/// A part of an agent's state in version 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// GET_STATE: all of the following.
    State,
    /// GET_TASKS.
    Tasks,
    /// GET_EXECUTORS.
    Executors,
    /// GET_FRAMEWORKS.
    Frameworks,
}

/// The response to a call for a part of an agent's state, in chunks.
pub fn part(part: Part, state: &AgentState<'_>, codec: Codec) -> Vec<Bytes> {
    let mut document = Document::new(codec);
    let (kind, field) = match part {
        Part::State => (Type::GetState, Field(9, "get_state")),
        Part::Tasks => (Type::GetTasks, Field(13, "get_tasks")),
        Part::Executors => (Type::GetExecutors, Field(12, "get_executors")),
        Part::Frameworks => (Type::GetFrameworks, Field(11, "get_frameworks")),
    };
    document.named::<Type>(Field(1, "type"), kind.into());
    document.open(field);
    match part {
        Part::State => {
            document.open(Field(1, "get_tasks"));
            tasks(&mut document, state);
            document.close();
            document.open(Field(2, "get_executors"));
            list_executors(&mut document, state);
            document.close();
            document.open(Field(3, "get_frameworks"));
            frameworks(&mut document, state);
            document.close();
        }
        Part::Tasks => tasks(&mut document, state),
        Part::Executors => list_executors(&mut document, state),
        Part::Frameworks => frameworks(&mut document, state),
    }
    document.close();
    document.finish()
}

fn tasks(document: &mut Document, state: &AgentState<'_>) {
    let none = std::iter::empty::<v1::Task>;
    document.list(Field(1, "pending_tasks"), none());
    document.list(Field(2, "queued_tasks"), none());
    for (field, stage) in [
        (Field(3, "launched_tasks"), Stage::Launched),
        (Field(4, "terminated_tasks"), Stage::Terminated),
        (Field(5, "completed_tasks"), Stage::Completed),
    ] {
        let runs = state.of_stage(stage).filter(|run| !run.is_executor());
        document.list(field, runs.map(|run| show::task(&run.task)));
    }
}

fn list_executors(document: &mut Document, state: &AgentState<'_>) {
    let all = executors(state.shown());
    let completed = |executor: &&Executor<'_>| executor.own.stage == Stage::Completed;
    let live = all.iter().filter(|executor| !completed(executor));
    document.list(Field(1, "executors"), live.map(Executor::message));
    let gone = all.iter().filter(completed);
    document.list(Field(2, "completed_executors"), gone.map(Executor::message));
}

fn frameworks(document: &mut Document, state: &AgentState<'_>) {
    let groups = state.frameworks();
    for (field, completed) in [
        (Field(1, "frameworks"), false),
        (Field(2, "completed_frameworks"), true),
    ] {
        let groups = groups.iter().filter(|g| g.is_completed() == completed);
        document.list(field, groups.map(framework));
    }
}

/// The agent's view of a framework.
fn framework(group: &Group<'_>) -> get_frameworks::Framework {
    let first = group.runs[0];
    let mut roles: Vec<String> = group
        .runs
        .iter()
        .map(|run| run.task.role.as_str().to_owned())
        .collect();
    roles.sort_unstable();
    roles.dedup();
    get_frameworks::Framework {
        framework_info: Some(v1::FrameworkInfo {
            user: Some(first.framework_user.to_owned()),
            name: Some(first.framework_name.to_owned()),
            id: Some(show::framework_id(group.id)),
            checkpoint: Some(true),
            roles,
            ..v1::FrameworkInfo::default()
        }),
    }
}

/// An agent's small responses.
pub mod answers {
    use super::{AgentState, Build, Response, Type, response, show, v1};

    fn of(kind: Type) -> Response {
        Response {
            r#type: Some(kind.into()),
            ..Response::default()
        }
    }

    /// `GET_HEALTH`: an agent that responds is healthy.
    pub fn health() -> Response {
        Response {
            get_health: Some(response::GetHealth {
                healthy: Some(true),
            }),
            ..of(Type::GetHealth)
        }
    }

    /// GET_FLAGS.
    pub fn flags(flags: &[(&str, String)]) -> Response {
        Response {
            get_flags: Some(response::GetFlags {
                flags: show::flags(flags),
            }),
            ..of(Type::GetFlags)
        }
    }

    /// GET_VERSION.
    pub fn version(build: &Build<'_>) -> Response {
        Response {
            get_version: Some(response::GetVersion {
                version_info: Some(show::version(build)),
            }),
            ..of(Type::GetVersion)
        }
    }

    /// GET_METRICS.
    pub fn metrics(metrics: &[(String, f64)]) -> Response {
        Response {
            get_metrics: Some(response::GetMetrics {
                metrics: show::metrics(metrics),
            }),
            ..of(Type::GetMetrics)
        }
    }

    /// GET_LOGGING_LEVEL.
    pub fn logging_level(level: u32) -> Response {
        Response {
            get_logging_level: Some(response::GetLoggingLevel { level: Some(level) }),
            ..of(Type::GetLoggingLevel)
        }
    }

    /// `GET_OPERATIONS`: always empty.
    pub fn operations() -> Response {
        Response {
            get_operations: Some(response::GetOperations::default()),
            ..of(Type::GetOperations)
        }
    }

    /// `GET_RESOURCE_PROVIDERS`: always empty.
    pub fn resource_providers() -> Response {
        Response {
            get_resource_providers: Some(response::GetResourceProviders::default()),
            ..of(Type::GetResourceProviders)
        }
    }

    /// `GET_AGENT`. It omits the id if the agent has none yet.
    pub fn agent(state: &AgentState<'_>) -> Response {
        let info = state.id.map(|id| show::agent_info(id, state.info));
        Response {
            get_agent: Some(response::GetAgent {
                agent_info: info,
                ..response::GetAgent::default()
            }),
            ..of(Type::GetAgent)
        }
    }

    /// LIST_FILES.
    pub fn files(file_infos: Vec<v1::FileInfo>) -> Response {
        Response {
            list_files: Some(response::ListFiles { file_infos }),
            ..of(Type::ListFiles)
        }
    }

    /// `READ_FILE`: the size of the whole file, and the requested range.
    pub fn read(size: u64, data: Vec<u8>) -> Response {
        Response {
            read_file: Some(response::ReadFile {
                size: Some(size),
                data: Some(data),
            }),
            ..of(Type::ReadFile)
        }
    }
}
