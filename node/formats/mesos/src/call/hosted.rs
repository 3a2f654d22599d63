//! Translates launches with a framework's executor: Mesos' `ExecutorInfo`, for one task or a group.
//!
//! Source: Mesos. The ledger does the checks that need its state: whether the executor runs, and as
//! which user.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::call::Launch;
use shoal_api::executor::Hosted;
use shoal_api::linux::Ipc;
use shoal_api::resource::{Amount, Resources};
use shoal_api::task::Demand;
use shoal_api::{Role, TaskSpec};

use super::{command, container, image, network, not_negative, task};
use crate::limits;
use crate::proto::v1;
use crate::proto::v1::container_info::Type as ContainerType;
use crate::proto::v1::executor_info::Type;
use crate::proto::v1::health_check::Type as HealthType;

/// The minimum resources of a group's executor, with their names in error messages. Source: Mesos.
const LEAST: [(&str, &str, &str, Amount); 2] = [
    ("cpus", "CPUs", "", Amount(10)),
    ("mem", "memory", "MB", Amount(32_000)),
];

/// A task with an executor, valid or not.
pub fn launch(mut info: v1::TaskInfo, framework: &str) -> Launch {
    if let Some(executor) = &mut info.executor {
        complete(executor, framework);
    }
    match alone(&info, framework) {
        Ok(hosted) => Launch::Hosted(Box::new(hosted)),
        Err(why) => task::invalid(&info, why),
    }
}

fn alone(info: &v1::TaskInfo, framework: &str) -> Result<Hosted, String> {
    let (mut spec, role) = task::spec(info)?;
    spec.raw = Bytes::from(info.encode_to_vec());
    let given = info.executor.as_ref();
    let given = given.ok_or("the task has no executor")?;
    let (executor, own) = to_spec(given, framework)?;
    if given.r#type.is_some() && given.r#type() != Type::Custom {
        return Err("'ExecutorInfo.type' must be 'CUSTOM'".to_owned());
    }
    if given.command.is_none() {
        return Err("'ExecutorInfo.command' must be set".to_owned());
    }
    check_shared(&executor.resources)?;
    container::check_executor(given.container.as_ref())?;
    container::check_alone(info)?;
    let held = [&executor.resources, &spec.resources];
    network::check_ports(&executor, held.into_iter())?;
    Ok(Hosted {
        agent: task::agent(info),
        role: one_role(role, own)?,
        executor: Arc::new(executor),
        tasks: vec![Arc::new(spec)],
        grouped: false,
        denied: None,
    })
}

/// A group, or the refusal of each of its tasks.
pub fn group(launch: v1::offer::operation::LaunchGroup, framework: &str) -> Vec<Launch> {
    let mut executor = launch.executor.unwrap_or_default();
    complete(&mut executor, framework);
    let mut tasks = launch.task_group.unwrap_or_default().tasks;
    for task in &mut tasks {
        super::check::infer_type(task);
        if let Some(own) = &mut task.executor {
            complete(own, framework);
        }
    }
    match together(&executor, &tasks, framework) {
        Ok(hosted) => vec![Launch::Hosted(Box::new(hosted))],
        Err(why) => task::all_of_group(&tasks, &why),
    }
}

fn together(
    executor: &v1::ExecutorInfo,
    tasks: &[v1::TaskInfo],
    framework: &str,
) -> Result<Hosted, String> {
    let first = tasks.first().ok_or("the group has no tasks")?;
    let custom = executor.r#type() == Type::Custom;
    if custom {
        check_length(executor, tasks)?;
    }
    let invalid = |task: &v1::TaskInfo, why: String| {
        format!("Task '{}' is invalid: {why}", task::task_id(task))
    };
    let mut members = Vec::with_capacity(tasks.len());
    for task in tasks {
        let read = one_agent(first, task).and_then(|()| member(task, custom));
        members.push(read.map_err(|why| invalid(task, why))?);
    }
    let (spec, mut role) = to_spec(executor, framework)?;
    check_group(executor, &spec.resources, tasks)?;
    container::check_executor(executor.container.as_ref())?;
    container::check_together(tasks)?;
    let mut specs = Vec::with_capacity(tasks.len());
    for (task, (mut member, own)) in tasks.iter().zip(members) {
        if !custom {
            network::share(&spec, &mut member).map_err(|why| invalid(task, why))?;
            Ipc::inherit(&mut member.demands, spec.ipc());
            check_folders(&member, &spec.resources).map_err(|why| invalid(task, why))?;
        }
        role = one_role(role, own)?;
        specs.push(Arc::new(member));
    }
    let held = specs.iter().map(|member| &member.resources);
    network::check_ports(&spec, held.chain([&spec.resources]))?;
    Ok(Hosted {
        agent: task::agent(first),
        role,
        executor: Arc::new(spec),
        tasks: specs,
        grouped: true,
        denied: None,
    })
}

/// Checks that a task is for the same agent as the first of its group. The ledger compares that
/// agent with the offers'.
fn one_agent(first: &v1::TaskInfo, task: &v1::TaskInfo) -> Result<(), String> {
    if task.agent_id == first.agent_id {
        return Ok(());
    }
    let agent = |task: &v1::TaskInfo| {
        let id = task.agent_id.as_ref().map_or("", |id| id.value());
        id.to_owned()
    };
    Err(format!(
        "Task uses invalid agent {} while agent {} is expected",
        agent(task),
        agent(first)
    ))
}

/// Validates the executor of a group.
fn check_group(
    executor: &v1::ExecutorInfo,
    held: &Resources,
    tasks: &[v1::TaskInfo],
) -> Result<(), String> {
    if executor.r#type.is_none() {
        return Err("'ExecutorInfo.type' must be set".to_owned());
    }
    if executor.r#type() == Type::Unknown {
        return Err("Unknown executor type".to_owned());
    }
    let container = executor.container.as_ref();
    if container.is_some_and(|info| info.r#type() == ContainerType::Docker) {
        return Err("Docker ContainerInfo is not supported on the executor".to_owned());
    }
    let id = executor.executor_id.as_ref().map_or("", |id| id.value());
    let differs = |task: &&v1::TaskInfo| task.executor.as_ref().is_some_and(|own| own != executor);
    if let Some(other) = tasks.iter().find(differs) {
        return Err(format!(
            "The `ExecutorInfo` of task '{}' is different from executor '{id}'",
            task::task_id(other)
        ));
    }
    for (name, word, unit, least) in LEAST {
        let have = held.scalar(name);
        if have < least {
            let have = match have == Amount::ZERO {
                true => "None".to_owned(),
                false => format!("{have}{unit}"),
            };
            return Err(format!(
                "Executor '{id}' uses less {word} ({have}) than the minimum required ({least}{unit})"
            ));
        }
    }
    if held.scalar("disk") == Amount::ZERO {
        return Err(format!("Executor '{id}' uses no disk"));
    }
    check_shared(held)
}

fn check_shared(held: &Resources) -> Result<(), String> {
    let mut terms = held.iter().filter_map(|resource| resource.terms.as_ref());
    match terms.any(|terms| terms.shared) {
        true => Err(format!(
            "Executor resources {held} should not contain any shared resources"
        )),
        false => Ok(()),
    }
}

/// Tasks own the content of a shared directory, so creating a subdirectory there is unsafe. Only a
/// volume may have a nested path.
fn check_folders(member: &TaskSpec, held: &Resources) -> Result<(), String> {
    let is_volume = |path: &str| {
        let mut terms = held.iter().filter_map(|resource| resource.terms.as_ref());
        terms.any(|terms| {
            let volume = terms.volume();
            volume.is_some_and(|volume| &*volume.container_path == path)
        })
    };
    let mut paths = member.shared().iter().map(|shared| &*shared.path);
    match paths.find(|&path| path.contains('/') && !is_volume(path)) {
        Some(path) => Err(format!(
            "'{path}' is neither the name of a shared directory nor a volume of the executor"
        )),
        None => Ok(()),
    }
}

/// Limits the size of the event that delivers a group, which repeats the executor for each task.
fn check_length(executor: &v1::ExecutorInfo, tasks: &[v1::TaskInfo]) -> Result<(), String> {
    let own = executor.encoded_len();
    let all: usize = tasks.iter().map(|task| task.encoded_len() + own).sum();
    if all <= limits::CALL_BYTES {
        return Ok(());
    }
    Err(format!(
        "its tasks have more than {} bytes, each with the executor",
        limits::CALL_BYTES
    ))
}

/// Translates one task of a group. A custom executor interprets its command; otherwise the agent
/// runs it.
fn member(info: &v1::TaskInfo, custom: bool) -> Result<(TaskSpec, Option<Role>), String> {
    // The executor is stored once for the group, not with each task.
    let told = v1::TaskInfo {
        executor: None,
        ..info.clone()
    };
    let mut read = told.clone();
    if custom {
        read.command = None;
        read.executor = Some(v1::ExecutorInfo::default());
    }
    let container = read.container.as_mut().filter(|_| !custom);
    let shared = container.map_or_else(|| Ok(Vec::new()), container::take_shared)?;
    let (mut spec, role) = task::spec(&read)?;
    check_member(info)?;
    if !shared.is_empty() {
        spec.demands.push(Demand::Shared(shared));
    }
    if !container::shares_groups(info) {
        spec.demands.push(Demand::Apart);
    }
    spec.raw = match custom {
        true => Bytes::from(told.encode_to_vec()),
        false => task::shown(told),
    };
    Ok((spec, role))
}

/// Rejects the fields that a task in a group must not set.
fn check_member(info: &v1::TaskInfo) -> Result<(), String> {
    if let Some(container) = &info.container {
        let check = info.health_check.as_ref().map(v1::HealthCheck::r#type);
        let by_network = matches!(check, Some(HealthType::Http | HealthType::Tcp));
        if by_network && !container.network_infos.is_empty() {
            return Err(
                "HTTP and TCP health checks are not supported for nested containers not joining \
                 parent's network"
                    .to_owned(),
            );
        }
        if container.r#type() == ContainerType::Docker {
            return Err("Docker ContainerInfo is not supported on the task".to_owned());
        }
    }
    container::check_limits(info)
}

/// Fills in an executor's optional framework id, so that equal executors compare equal.
fn complete(executor: &mut v1::ExecutorInfo, framework: &str) {
    let id = executor.framework_id.get_or_insert_default();
    id.value.get_or_insert_with(|| framework.to_owned());
}

fn one_role(one: Option<Role>, other: Option<Role>) -> Result<Option<Role>, String> {
    match (one, other) {
        (Some(one), Some(other)) if one != other => Err(format!(
            "Task and its executor are allocated to several roles, '{one}' and '{other}'"
        )),
        (one, other) => Ok(one.or(other)),
    }
}

/// Translates an executor to a task spec, and returns the allocation role of its resources, if set.
fn to_spec(info: &v1::ExecutorInfo, framework: &str) -> Result<(TaskSpec, Option<Role>), String> {
    check_type(info)?;
    let id = info.executor_id.as_ref().map_or("", |id| id.value());
    let id = task::id(id)?;
    let grace = info.shutdown_grace_period.as_ref();
    let grace = grace.map(v1::DurationInfo::nanoseconds);
    if grace.is_some_and(|grace| grace < 0) {
        return Err("ExecutorInfo's 'shutdown_grace_period' must be non-negative".to_owned());
    }
    if let Some(command) = &info.command {
        command::environment(command).map_err(of_command)?;
    }
    let container = info.container.as_ref();
    container
        .map_or(Ok(()), container::check)
        .map_err(of_container)?;
    let own = info.framework_id.as_ref().map_or("", |id| id.value());
    if own != framework {
        return Err(format!(
            "ExecutorInfo has an invalid FrameworkID (Actual: {own} vs Expected: {framework})"
        ));
    }
    let (resources, role) = resources(&info.resources)?;
    let command = info.command.as_ref();
    let spec = TaskSpec {
        id,
        name: Arc::from(info.name()),
        resources,
        command: command
            .map(|command| image::command(command, container))
            .transpose()
            .map_err(of_command)?,
        environment: command.map(command::variables).unwrap_or_default().into(),
        user: command.and_then(command::user),
        kill_grace: grace.map(not_negative),
        unsupported: unsupported(info),
        raw: raw(info),
        demands: demands(info)?.into(),
    };
    Ok((spec, role))
}

fn of_command(why: String) -> String {
    format!("Executor's `CommandInfo` is invalid: {why}")
}

fn of_container(why: String) -> String {
    format!("Executor's `ContainerInfo` is invalid: {why}")
}

/// Validates an executor against its type. One without a type always passes.
fn check_type(info: &v1::ExecutorInfo) -> Result<(), String> {
    let container = info.container.as_ref();
    let why = match info.r#type() {
        Type::Default if info.command.is_some() => {
            "'ExecutorInfo.command' must not be set for 'DEFAULT' executor"
        }
        Type::Default if container.is_some_and(|own| own.r#type() != ContainerType::Mesos) => {
            "'ExecutorInfo.container.type' must be 'MESOS' for 'DEFAULT' executor"
        }
        Type::Default if container.is_some_and(has_image) => {
            "'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor"
        }
        Type::Custom if info.command.is_none() => {
            "'ExecutorInfo.command' must be set for 'CUSTOM' executor"
        }
        Type::Default | Type::Custom | Type::Unknown => return Ok(()),
    };
    Err(why.to_owned())
}

fn has_image(container: &v1::ContainerInfo) -> bool {
    let mesos = container.mesos.as_ref();
    mesos.is_some_and(|mesos| mesos.image.is_some())
}

fn resources(list: &[v1::Resource]) -> Result<(Resources, Option<Role>), String> {
    let (resources, role) = task::held("Executor", list)?;
    task::mixes("Executor", &resources)?;
    Ok((resources, role))
}

/// The encoded `ExecutorInfo` without `allocation_info`. Frameworks set that inconsistently for the
/// same executor.
fn raw(info: &v1::ExecutorInfo) -> Bytes {
    let mut info = info.clone();
    for resource in &mut info.resources {
        resource.allocation_info = None;
    }
    Bytes::from(info.encode_to_vec())
}

fn demands(info: &v1::ExecutorInfo) -> Result<Vec<Demand>, String> {
    let mut found = Vec::new();
    if let Some(command) = info.command.as_ref().filter(|info| !info.uris.is_empty()) {
        found.push(Demand::Uris(command::uris(command).map_err(of_command)?));
        let kept = command::kept(command);
        if !kept.is_empty() {
            found.push(Demand::Kept(kept));
        }
    }
    let demands = info.container.as_ref().map(container::demands);
    let demands = demands.transpose().map_err(of_container)?;
    found.extend(demands.unwrap_or_default());
    Ok(found)
}

fn unsupported(info: &v1::ExecutorInfo) -> Option<Arc<String>> {
    let mut found: Vec<&str> = Vec::new();
    found.extend(info.command.iter().flat_map(command::unsupported));
    found.extend(info.container.iter().flat_map(container::unsupported));
    if found.is_empty() {
        return None;
    }
    let list = found.join(", ");
    Some(Arc::new(format!(
        "Executor asks for what is not supported yet: {list}"
    )))
}
