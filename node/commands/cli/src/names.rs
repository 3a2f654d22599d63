//! Turns the name on a command line into a service, a job or one task.
//!
//! A master resolves the name. This module chooses among the tasks that the master returns.

use serde_json::Value;
use shoal_api::framework::SERVICES_FRAMEWORK;
use shoal_client::client::Client;
use shoal_client::resolve::{self, Phase};
pub use shoal_client::resolve::{Kind, Resolved, ResolvedTask};
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_http::query::encode;

use crate::flags::TaskName;
use crate::output::say;

/// The container of a pod that commands use by default, if the pod has one of this name.
const MAIN_CONTAINER: &str = "main";

/// Which tasks a command can work with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Only a task that has a process.
    Running,
    /// A running task if there is one, and otherwise the last one that failed or ended.
    Any,
}

/// Resolves a service, a job, `NAME:INDEX`, a task id or a unique prefix of one.
///
/// Returns `None` if the master is of release 0.1.0, which resolves no names.
///
/// # Errors
/// [`Exit::NotFound`] for an unknown name, [`Exit::Failed`] for an ambiguous one, or any other error of the API.
pub fn resolve(client: &Client, name: &str) -> Result<Option<Resolved>, Failure> {
    match client.get(&format!("{}?name={}", resolve::PATH, encode(name))) {
        Ok(document) => parse(document).map(Some),
        Err(it) if it.code == ErrorCode::NoRoute => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Like [`resolve()`], for a command that cannot work without name resolution.
///
/// # Errors
/// Also if the master is of release 0.1.0.
pub fn require(client: &Client, name: &str) -> Result<Resolved, Failure> {
    resolve(client, name)?.ok_or_else(|| {
        let error = "this master cannot resolve names: it runs release 0.1.0";
        Failure::new(Exit::Failed, error, "upgrade the masters")
    })
}

fn parse(document: Value) -> Result<Resolved, Failure> {
    serde_json::from_value(document).map_err(|error| {
        let error = format!("cannot read the response of {}: {error}", resolve::PATH);
        Failure::new(Exit::Failed, error, "")
    })
}

/// Resolves a name and runs `command` with the result.
///
/// A name that does not resolve is still tried as a task id. The task routes accept tasks that the resolver does not
/// return: one that only the event history remembers, or one whose sandbox the caller may read without seeing the task.
///
/// # Errors
/// The command's error, or the resolver's if the name is no task id either.
pub fn with<T>(
    client: &Client,
    name: &str,
    command: impl FnOnce(&Resolved) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let literal = Resolved {
        kind: Kind::Task,
        name: name.to_owned(),
        index: None,
        containers: Vec::new(),
        tasks: Vec::new(),
    };
    match resolve(client, name) {
        Ok(Some(resolved)) => {
            if resolved.kind == Kind::Task && resolved.name != name {
                say(format_args!("shoal: using task {}", resolved.name));
            }
            command(&resolved)
        }
        Ok(None) => command(&literal),
        Err(failure) if failure.exit == Exit::NoMaster => Err(failure),
        Err(unresolved) => command(&literal).map_err(|failure| {
            match matches!(failure.exit, Exit::NotFound | Exit::Usage) {
                true => unresolved,
                false => failure,
            }
        }),
    }
}

/// Runs `command` with one task of a name, as a task id or `FRAMEWORK/TASK`. Reports a choice on standard error.
///
/// # Errors
/// As [`with`] and [`choose`].
pub fn with_task<T>(
    client: &Client,
    target: &TaskName,
    need: Need,
    command: impl FnOnce(&str) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let container = target.container.as_deref();
    with(client, &target.name, |resolved| {
        if resolved.kind == Kind::Task {
            container_of(resolved, container)?;
            return command(&resolved.name);
        }
        let task = choose(resolved, container, need)?;
        if let Some(notice) = notice(resolved, task) {
            say(format_args!("shoal: {notice}"));
        }
        command(&task.reference())
    })
}

/// The running instance with the lowest index of a service, or the latest run of a job.
///
/// # Errors
/// There is no such container, or no task that meets the need.
pub fn choose<'a>(
    resolved: &'a Resolved,
    container: Option<&str>,
    need: Need,
) -> Result<&'a ResolvedTask, Failure> {
    let tasks = tasks_of(resolved, container)?;
    let in_phase = |phase| {
        let found = tasks.iter().copied().filter(|task| task.phase == phase);
        match resolved.kind {
            Kind::Job => found.max_by_key(|task| task.number),
            Kind::Service | Kind::Task => found.min_by_key(|task| (task.index, task.number)),
        }
    };
    let chosen = match (resolved.kind, need) {
        (Kind::Job, Need::Any) => tasks.last().copied(),
        (_, Need::Running) => in_phase(Phase::Running).or_else(|| in_phase(Phase::Stopping)),
        (Kind::Service | Kind::Task, Need::Any) => in_phase(Phase::Running)
            .or_else(|| last_failed(resolved, container))
            .or(tasks.last().copied()),
    };
    chosen.ok_or_else(|| no_task(resolved, need))
}

/// The tasks of a name. For a pod, only those of the given or the default container.
///
/// # Errors
/// There is no such container.
pub fn tasks_of<'a>(
    resolved: &'a Resolved,
    container: Option<&str>,
) -> Result<Vec<&'a ResolvedTask>, Failure> {
    let container = container_of(resolved, container)?;
    // An update may have added the first sidecar or removed the last.
    let container = container.or((resolved.kind == Kind::Service).then_some(MAIN_CONTAINER));
    let is_it = |task: &&ResolvedTask| {
        container.is_none() || task.container.is_none() || task.container.as_deref() == container
    };
    Ok(resolved.tasks.iter().filter(is_it).collect())
}

/// The task that failed last. Without `container`, that may be any container of a pod.
pub fn last_failed<'a>(
    resolved: &'a Resolved,
    container: Option<&str>,
) -> Option<&'a ResolvedTask> {
    let mut tasks = resolved.tasks.iter();
    let failed = tasks.rfind(|task| task.phase == Phase::Failed)?;
    let is_it = |task: &&ResolvedTask| {
        task.number == failed.number && task.container.as_deref() == container
    };
    container.map_or(Some(failed), |_| resolved.tasks.iter().find(is_it))
}

fn container_of<'a>(
    resolved: &'a Resolved,
    wanted: Option<&str>,
) -> Result<Option<&'a str>, Failure> {
    let all = &resolved.containers;
    let named = |name: &str| all.iter().find(|own| *own == name).map(String::as_str);
    let Some(wanted) = wanted else {
        return Ok(named(MAIN_CONTAINER).or(all.first().map(String::as_str)));
    };
    if named(wanted).is_some() || (all.is_empty() && wanted == MAIN_CONTAINER) {
        return Ok(named(wanted));
    }
    let hint = match all.is_empty() {
        true => {
            "--container applies to the name of a service with sidecars, or of a pod".to_owned()
        }
        false => format!("its containers are {}", all.join(", ")),
    };
    let error = format!("{} has no container '{wanted}'", subject(resolved));
    Err(Failure::new(Exit::NotFound, error, hint))
}

/// A short name of a task: `shop/web:0` for an instance, `backup#7` for a run.
pub fn label(resolved: &Resolved, task: &ResolvedTask) -> String {
    let name = resolved.name.trim_start_matches('/');
    match (resolved.kind, task.index, task.number) {
        (Kind::Task, ..) | (_, None, None) => task.id.clone(),
        (_, Some(index), _) => format!("{name}:{index}"),
        (_, None, Some(number)) => format!("{name}#{number}"),
    }
}

/// The object of a name, with its kind: `service /shop/web`.
pub fn subject(resolved: &Resolved) -> String {
    match resolved.kind {
        Kind::Task => format!("task {}", resolved.name),
        Kind::Service => format!("service {}", resolved.name),
        Kind::Job => format!("job {}", resolved.name),
    }
}

/// What to report about a choice, unless it was the only candidate.
pub fn notice(resolved: &Resolved, task: &ResolvedTask) -> Option<String> {
    let peers = resolved.tasks.iter();
    let peers = peers.filter(|other| other.container == task.container);
    let running = peers.filter(|other| other.phase == Phase::Running).count();
    let label = match &task.container {
        Some(container) => format!("container {container} of {}", label(resolved, task)),
        None => label(resolved, task),
    };
    let id = &task.id;
    match (resolved.kind, task.phase) {
        (Kind::Task, _) => None,
        (Kind::Job, _) => (resolved.tasks.len() > 1).then(|| format!("using the latest run, {id}")),
        (Kind::Service, Phase::Running) => (running > 1).then(|| {
            format!("using {label}, one of {running} running instances; NAME:INDEX selects another")
        }),
        (Kind::Service, Phase::Failed) => Some(format!(
            "no instance is running; using the last one that failed, {label} ({id})"
        )),
        (
            Kind::Service,
            Phase::Starting | Phase::Stopping | Phase::Unreachable | Phase::Stopped,
        ) => Some(format!("no instance is running; using {label} ({id})")),
    }
}

/// The error for a name that has no task that meets the need.
pub fn no_task(resolved: &Resolved, need: Need) -> Failure {
    let (subject, name) = (subject(resolved), &resolved.name);
    let running = match need {
        Need::Running => "running ",
        Need::Any => "",
    };
    let (error, hint) = match (resolved.kind, resolved.index, need) {
        (Kind::Service, Some(index), _) => (
            format!("{subject} has no {running}instance with index {index}"),
            format!("`shoal ps {name}` lists its instances"),
        ),
        (Kind::Service, None, _) => (
            format!("{subject} has no {running}instance"),
            format!("`shoal why {name}` shows the reason"),
        ),
        (Kind::Job, _, Need::Any) => (
            format!("{subject} has not run yet"),
            format!("`shoal job run {name}` starts a run"),
        ),
        (Kind::Job, _, Need::Running) => (
            format!("{subject} is not running"),
            format!("`shoal job show {name}` lists its runs"),
        ),
        (Kind::Task, ..) => (
            format!("{subject} is not running"),
            format!("`shoal explain {name}` shows its history"),
        ),
    };
    Failure::new(Exit::NotFound, error, hint)
}

/// A framework's name in text output. Those of services and jobs appear by id, because their names exist for Mesos' clients.
pub(crate) fn framework_label(id: &str, name: &str) -> String {
    let is_alias = [SERVICES_FRAMEWORK, shoal_api::job::FRAMEWORK_ID].contains(&id);
    if is_alias { id } else { name }.to_owned()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The service /shop/web with these tasks: index, phase, and container or "". Ids are `t0`, `t1` and so on.
    pub(crate) fn service(tasks: &[(u32, Phase, &str)]) -> Resolved {
        let task =
            |(position, (index, phase, container)): (usize, &(u32, Phase, &str))| ResolvedTask {
                id: format!("t{position}"),
                framework: "f".to_owned(),
                phase: *phase,
                index: Some(*index),
                number: Some(u64::from(*index)),
                container: Some((*container).to_owned()).filter(|name| !name.is_empty()),
                ports: Vec::new(),
            };
        let tasks: Vec<ResolvedTask> = tasks.iter().enumerate().map(task).collect();
        Resolved {
            kind: Kind::Service,
            name: "/shop/web".to_owned(),
            index: None,
            containers: tasks.iter().filter_map(|it| it.container.clone()).collect(),
            tasks,
        }
    }

    fn chosen(resolved: &Resolved, container: Option<&str>, need: Need) -> String {
        choose(resolved, container, need).map_or_else(|it| it.error, |task| task.id.clone())
    }

    #[test]
    fn the_lowest_running_index_is_chosen_and_reported() {
        let web = service(&[
            (0, Phase::Failed, ""),
            (2, Phase::Running, ""),
            (1, Phase::Running, ""),
            (0, Phase::Starting, ""),
        ]);
        assert_eq!(chosen(&web, None, Need::Running), "t2");
        assert_eq!(chosen(&web, None, Need::Any), "t2");
        let notice = notice(&web, &web.tasks[2]).unwrap();
        assert!(notice.starts_with("using shop/web:1, one of 2"), "{notice}");
    }

    #[test]
    fn without_a_running_instance_the_last_failure_is_chosen() {
        let mut web = service(&[
            (0, Phase::Failed, ""),
            (1, Phase::Failed, ""),
            (2, Phase::Stopped, ""),
        ]);
        assert_eq!(chosen(&web, None, Need::Any), "t1");
        let error = chosen(&web, None, Need::Running);
        assert_eq!(error, "service /shop/web has no running instance");
        web.kind = Kind::Job;
        assert_eq!(chosen(&web, None, Need::Any), "t2");
    }

    #[test]
    fn a_pod_defaults_to_its_main_container_or_its_first() {
        let pod = |second| service(&[(0, Phase::Running, "log"), (0, Phase::Running, second)]);
        assert_eq!(chosen(&pod("main"), None, Need::Running), "t1");
        assert_eq!(chosen(&pod("app"), None, Need::Running), "t0");
        assert_eq!(chosen(&pod("app"), Some("app"), Need::Running), "t1");
        let error = chosen(&pod("app"), Some("db"), Need::Running);
        assert_eq!(error, "service /shop/web has no container 'db'");
        let crashed = service(&[(0, Phase::Failed, "log"), (0, Phase::Stopped, "main")]);
        assert_eq!(chosen(&crashed, None, Need::Any), "t0");
        assert_eq!(chosen(&crashed, Some("main"), Need::Any), "t1");
    }
}
