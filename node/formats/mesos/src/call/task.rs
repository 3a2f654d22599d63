//! Translates Mesos' `TaskInfo` to a task spec, or to the message of its `TASK_ERROR`.
//!
//! The checks have Mesos' order and messages. The ledger does those that need its state: duplicate
//! ids, the offer's agent and available resources. The spec lists valid but unsupported features,
//! so that the launch is rejected instead of ignoring them.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use shoal_api::call::{AgentName, Launch};
use shoal_api::isolation::{Ceiling, ResourceLimits};
use shoal_api::limits::STATUS_MESSAGE_BYTES;
use shoal_api::resource::{Amount, Resource, Resources};
use shoal_api::task::Demand;
use shoal_api::{Role, TaskId, TaskSpec};

use super::{agent_name, check, command, container, hosted, image, network, not_negative, secret};
use crate::proto::v1;
use crate::resources;

/// A launch, valid or not.
pub fn launch(mut task: v1::TaskInfo, framework: &str) -> Launch {
    check::infer_type(&mut task);
    if task.executor.is_some() && task.command.is_none() {
        return hosted::launch(task, framework);
    }
    let read = spec(&task).and_then(|spec| container::check_alone(&task).map(|()| spec));
    let (mut spec, role) = match read {
        Ok(read) => read,
        Err(why) => return invalid(&task, why),
    };
    let agent = agent(&task);
    spec.raw = shown(task);
    let spec = Arc::new(spec);
    match role {
        None => Launch::Task { agent, spec },
        Some(role) => Launch::TaskIn { role, agent, spec },
    }
}

/// Encodes the fields of a command task that listings need and its spec lacks. Storing the rest
/// would duplicate it in every master's memory and log.
pub fn shown(task: v1::TaskInfo) -> Bytes {
    let shown = v1::TaskInfo {
        labels: task.labels,
        discovery: task.discovery,
        container: task.container,
        health_check: task.health_check,
        kill_policy: task.kill_policy,
        data: task.data,
        limits: task.limits,
        ..v1::TaskInfo::default()
    };
    Bytes::from(shown.encode_to_vec())
}

/// A launch that is answered with TASK_ERROR.
pub fn invalid(task: &v1::TaskInfo, why: String) -> Launch {
    Launch::Invalid {
        task: Arc::from(task_id(task)),
        agent: agent(task),
        why: Arc::from(why),
    }
}

/// Launches that are answered with TASK_ERROR for the same reason.
pub fn all_invalid(tasks: &[v1::TaskInfo], why: &str) -> Vec<Launch> {
    let why: Arc<str> = Arc::from(cut(why));
    let refused = tasks.iter().map(|task| Launch::Invalid {
        task: Arc::from(task_id(task)),
        agent: agent(task),
        why: Arc::clone(&why),
    });
    refused.collect()
}

/// Like [`all_invalid`], for a task group.
pub fn all_of_group(tasks: &[v1::TaskInfo], why: &str) -> Vec<Launch> {
    let why: Arc<str> = Arc::from(cut(why));
    let refused = tasks.iter().map(|task| Launch::InvalidGroup {
        task: Arc::from(task_id(task)),
        agent: agent(task),
        why: Arc::clone(&why),
    });
    refused.collect()
}

/// Truncates a reason, because it can quote long input and is repeated for each task.
fn cut(why: &str) -> &str {
    &why[..why.floor_char_boundary(STATUS_MESSAGE_BYTES)]
}

/// The agent that the task names.
pub fn agent(task: &v1::TaskInfo) -> AgentName {
    match &task.agent_id {
        Some(id) => agent_name(id),
        None => AgentName::Foreign(Arc::from("")),
    }
}

/// Its id as sent.
pub fn task_id(task: &v1::TaskInfo) -> &str {
    task.task_id.as_ref().map_or("", |id| id.value())
}

/// The spec of a task without its raw message, and the allocation role of its resources, if set.
///
/// # Errors
/// The first validation error, as the message of its `TASK_ERROR`.
pub fn spec(task: &v1::TaskInfo) -> Result<(TaskSpec, Option<Role>), String> {
    let id = id(task_id(task))?;
    let kill_grace = kill_grace(task)?;
    if nanoseconds(task.max_completion_time.as_ref()).is_some_and(|n| n < 0) {
        return Err("Task's `max_completion_time` must be non-negative".to_owned());
    }
    if let Some(info) = &task.check {
        check::check(info).map_err(|why| format!("Task uses invalid check: {why}"))?;
    }
    if let Some(info) = &task.health_check {
        check::health_check(info)
            .map_err(|why| format!("Task uses invalid health check: {why}"))?;
    }
    let (resources, role) = task_resources(&task.resources)?;
    if let Some(info) = &task.command {
        command::environment(info)
            .map_err(|why| format!("Task's `CommandInfo` is invalid: {why}"))?;
    }
    if let Some(info) = &task.container {
        container::check(info)
            .map_err(|why| format!("Task's `ContainerInfo` is invalid: {why}"))?;
    }
    let limits = limits(task, &resources)?;
    if task.command.is_some() == task.executor.is_some() {
        return Err(
            "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present"
                .to_owned(),
        );
    }
    let info = task.command.as_ref();
    let (rest, secrets) = secret::split(task)?;
    let mut spec = TaskSpec {
        id,
        name: Arc::from(task.name()),
        resources,
        command: info
            .map(|info| image::command(info, task.container.as_ref()))
            .transpose()?,
        environment: info.map(command::variables).unwrap_or_default().into(),
        user: info.and_then(command::user),
        kill_grace,
        unsupported: unsupported_text(&rest),
        raw: Bytes::new(),
        demands: demands(task, limits)?.into(),
    };
    if !secrets.is_empty() {
        spec.demands.push(Demand::Secrets(secrets));
    }
    network::check_ports(&spec, std::iter::once(&spec.resources))?;
    Ok((spec, role))
}

/// The demands of a task, except its command.
fn demands(task: &v1::TaskInfo, limits: ResourceLimits) -> Result<Vec<Demand>, String> {
    let mut found = Vec::new();
    if limits != ResourceLimits::default() {
        found.push(Demand::ResourceLimits(limits));
    }
    if task.executor.is_some() {
        // The task's custom executor implements its other settings, such as checks.
        return Ok(found);
    }
    if let Some(info) = &task.health_check {
        let check = check::to_health_check(info);
        let check = check.map_err(|why| format!("Task uses invalid health check: {why}"))?;
        found.push(Demand::HealthCheck(check));
    }
    if let Some(info) = &task.check {
        let check = check::to_check(info);
        let check = check.map_err(|why| format!("Task uses invalid check: {why}"))?;
        found.push(Demand::Check(check));
    }
    if let Some(most) = nanoseconds(task.max_completion_time.as_ref()) {
        found.push(Demand::CompletionTime(not_negative(most)));
    }
    if let Some(info) = task.command.as_ref().filter(|info| !info.uris.is_empty()) {
        let uris = command::uris(info);
        let uris = uris.map_err(|why| format!("Task's `CommandInfo` is invalid: {why}"))?;
        found.push(Demand::Uris(uris));
        let kept = command::kept(info);
        if !kept.is_empty() {
            found.push(Demand::Kept(kept));
        }
    }
    if let Some(info) = &task.container {
        let demands = container::demands(info);
        found.extend(demands.map_err(|why| format!("Task's `ContainerInfo` is invalid: {why}"))?);
    }
    Ok(found)
}

/// Validates an id that a client has chosen.
///
/// # Errors
/// Mesos' message for an invalid id.
pub fn id(text: &str) -> Result<TaskId, String> {
    TaskId::new(text).map_err(|_| {
        let limit = shoal_api::limits::ID_BYTES;
        if text.is_empty() {
            "ID must not be empty".to_owned()
        } else if text.len() > limit {
            format!("ID must not be greater than {limit} characters")
        } else if text == "." || text == ".." {
            format!("'{text}' is disallowed")
        } else {
            format!("'{text}' contains invalid characters")
        }
    })
}

fn kill_grace(task: &v1::TaskInfo) -> Result<Option<std::time::Duration>, String> {
    let period = task
        .kill_policy
        .as_ref()
        .and_then(|p| p.grace_period.as_ref());
    match nanoseconds(period) {
        None => Ok(None),
        Some(n) if n < 0 => {
            Err("Task's 'kill_policy.grace_period' must be non-negative".to_owned())
        }
        Some(n) => Ok(Some(not_negative(n))),
    }
}

fn nanoseconds(duration: Option<&v1::DurationInfo>) -> Option<i64> {
    duration.map(v1::DurationInfo::nanoseconds)
}

fn task_resources(list: &[v1::Resource]) -> Result<(Resources, Option<Role>), String> {
    let (resources, role) = held("Task", list)?;
    if resources.is_empty() {
        return Err("Task uses no resources".to_owned());
    }
    if resources.scalar("gpus").0 % 1000 != 0 {
        return Err(
            "Task uses invalid resources: Invalid 'gpus' resource: The 'gpus' resource must be an \
             unsigned integer"
                .to_owned(),
        );
    }
    mixes("Task", &resources)?;
    Ok((resources, role))
}

/// The resources of a task or an executor, and their allocation role, if set.
///
/// # Errors
/// The resources are invalid. The message starts with `whose`.
pub fn held(whose: &str, list: &[v1::Resource]) -> Result<(Resources, Option<Role>), String> {
    let invalid = |why: String| match resources::allocation_role(list) {
        Err(why) => format!("Invalid {} resources: {why}", whose.to_lowercase()),
        Ok(_) => format!("{whose} uses invalid resources: {why}"),
    };
    let (resources, role) = resources::from_wire(list).map_err(invalid)?;
    let role = role.map(Role::new).transpose();
    Ok((resources, role.map_err(|why| invalid(why.to_string()))?))
}

/// Checks that a task or an executor uses each volume id once, and does not mix revocable and
/// non-revocable resources of one name.
///
/// # Errors
/// The conflict. The message starts with `whose`.
pub fn mixes(whose: &str, resources: &Resources) -> Result<(), String> {
    if resources.is_plain() {
        return Ok(());
    }
    let terms = |resource: &Resource| resource.terms.clone().unwrap_or_default();
    let mut volumes: Vec<(Option<Role>, Arc<str>)> = Vec::new();
    for resource in resources {
        let terms = terms(resource);
        if let Some(volume) = terms.volume() {
            volumes.push((terms.role().cloned(), Arc::clone(&volume.id)));
        }
    }
    volumes.sort_unstable();
    if let Some(twice) = volumes.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(format!(
            "{whose} uses duplicate persistence ID: Persistence ID '{}' is not unique",
            twice[0].1
        ));
    }
    for resource in resources {
        let revocable = terms(resource).revocable;
        let mut same = resources.named(&resource.name);
        if same.any(|other| terms(other).revocable != revocable) {
            return Err(format!(
                "{whose} mixes revocable and non-revocable resources: Cannot use both revocable and \
                 non-revocable '{}' at the same time",
                resource.name
            ));
        }
    }
    Ok(())
}

/// A limit needs a request of the same name and is not below it.
fn limits(task: &v1::TaskInfo, resources: &Resources) -> Result<ResourceLimits, String> {
    let mut found = ResourceLimits::default();
    if task
        .limits
        .keys()
        .any(|name| name != "cpus" && name != "mem")
    {
        let why = "Only cpus and mem may be included in a task's resource limits";
        return Err(why.to_owned());
    }
    for (name, upper, lower) in [("cpus", "CPU", "cpu"), ("mem", "memory", "memory")] {
        let Some(limit) = task.limits.get(name) else {
            continue;
        };
        let request = resources.scalar(name);
        if request == Amount::ZERO {
            return Err(format!(
                "When a {upper} limit is specified, a {upper} request must also be specified"
            ));
        }
        let value = limit.value();
        if value.is_nan() || value < request.as_f64() {
            return Err(format!(
                "The {lower} limit must be greater than or equal to the {lower} request"
            ));
        }
        // A limit beyond the range of amounts counts as infinite.
        let most = Amount::from_f64(value).map_or(Ceiling::Infinite, Ceiling::Amount);
        match name == "cpus" {
            true => found.cpus = Some(most),
            false => found.mem = Some(most),
        }
    }
    Ok(found)
}

/// Describes the unsupported features that the task requests.
fn unsupported_text(task: &v1::TaskInfo) -> Option<Arc<String>> {
    if task.executor.is_some() {
        return None;
    }
    let mut found: Vec<&str> = Vec::new();
    if let Some(info) = &task.command {
        found.extend(command::unsupported(info));
    }
    if let Some(info) = &task.container {
        found.extend(container::unsupported(info));
    }
    let own = |info: &v1::CommandInfo| {
        info.user.is_some() || !info.uris.is_empty() || command::has_secrets(info)
    };
    let others = [(
        check::commands(task).any(own),
        "a check's command with a user, URIs or secrets of its own",
    )];
    found.extend(
        others
            .iter()
            .filter(|(asked, _)| *asked)
            .map(|(_, what)| what),
    );
    if found.is_empty() {
        return None;
    }
    let list = found.join(", ");
    Some(Arc::new(format!(
        "Task asks for what is not supported yet: {list}"
    )))
}
