//! Reads and validates the [`Extension`] of a definition, and derives what it asks of an agent.
//!
//! The readers of apps, pods and jobs share this module. Agents render the templates.

mod files;
pub mod parameters;
pub mod protection;
pub mod site;
pub mod template;

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use shoal_api::Command;
use shoal_api::extension::{Exposure, Extension, Step};
use shoal_api::lifecycle::Lifecycle;
use shoal_api::secret::Secret;
use shoal_api::service::ServicePort;
use shoal_api::task::Demand;

use crate::limits::{HOOK_BYTES, HOOK_WAIT, INIT_STEPS, PRE_STOP_TIMEOUT, SHUTDOWN_DELAY};

/// One problem of an extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    /// The key, with its parts separated by slashes: `templates/app.conf`.
    pub key: String,
    /// The problem and its fix.
    pub message: String,
}

impl Invalid {
    /// A problem with `key`.
    pub fn new(key: impl Into<String>, message: impl Into<String>) -> Invalid {
        let (key, message) = (key.into(), message.into());
        Invalid { key, message }
    }
}

/// The task that templates and hooks belong to.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The ports of its service, or `None` for a job.
    pub ports: Option<&'a [ServicePort]>,
    /// Its environment variables.
    pub environment: &'a [(Arc<str>, Arc<str>)],
    /// Its other secrets.
    pub secrets: &'a [Secret],
}

/// What an extension adds to a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Additions {
    /// Its templates and hooks, if it has any.
    pub demand: Option<Demand>,
    /// The secrets that its templates refer to.
    pub secrets: Vec<Secret>,
}

/// How a stored definition starts if it is a workload, and not Marathon's or Chronos' JSON.
pub const WORKLOAD_PREFIX: &str = r#"{"workload":"#;

/// The extension in Marathon's or Chronos' JSON. Use `shoal_workload::extension_of`, which also reads workloads.
pub fn of_definition(definition: &[u8]) -> Option<Extension> {
    #[derive(Deserialize)]
    struct Definition {
        shoal: Option<Extension>,
    }
    serde_json::from_slice::<Definition>(definition).ok()?.shoal
}

/// Parses the value under [`Extension::KEY`].
///
/// # Errors
/// A value has the wrong type.
pub fn parse(value: &Value) -> Result<Extension, Invalid> {
    Extension::deserialize(value).map_err(|error| Invalid::new("", error.to_string()))
}

/// Validates an extension, and returns what it adds to its task.
///
/// # Errors
/// Every problem that was found.
pub fn additions(extension: &Extension, subject: Subject<'_>) -> Result<Additions, Vec<Invalid>> {
    let mut problems = check_ports(extension, subject);
    problems.extend(parameters::check(extension, subject));
    problems.extend(check_hooks(extension));
    let (templates, secrets) = files::read(extension, subject, &mut problems);
    if !problems.is_empty() {
        return Err(problems);
    }
    let delay = shutdown_delay(extension);
    let timeout = extension.pre_stop_timeout_ms.map(Duration::from_millis);
    let lifecycle = Lifecycle {
        templates,
        init: extension.init.iter().filter_map(command).collect(),
        shutdown_delay: delay.unwrap_or_default(),
        pre_stop: extension.pre_stop.as_ref().and_then(command),
        pre_stop_timeout: timeout.unwrap_or(PRE_STOP_TIMEOUT),
    };
    let is_needed = delay.is_some() || has_steps(extension);
    let demand = is_needed.then(|| Demand::Lifecycle(Arc::new(lifecycle)));
    Ok(Additions { demand, secrets })
}

/// Whether it has templates, init steps or a pre-stop hook.
pub fn has_steps(extension: &Extension) -> bool {
    !extension.templates.is_empty() || !extension.init.is_empty() || extension.pre_stop.is_some()
}

/// What it adds to the other containers of a pod: only the shutdown delay.
pub fn sidecar_demand(extension: &Extension) -> Option<Demand> {
    Some(Demand::Lifecycle(Arc::new(Lifecycle {
        shutdown_delay: shutdown_delay(extension)?,
        ..Lifecycle::default()
    })))
}

fn shutdown_delay(extension: &Extension) -> Option<Duration> {
    let implied = extension.ports.values().any(Exposure::is_routed);
    let given = extension.shutdown_delay_ms.map(Duration::from_millis);
    given.or(implied.then_some(SHUTDOWN_DELAY))
}

fn command(step: &Step) -> Option<Command> {
    Some(match step {
        Step::Shell(line) => Command::Shell(Arc::from(line.as_str())),
        Step::Exec(words) => Command::Exec {
            program: Arc::from(words.first()?.as_str()),
            arguments: words.iter().map(|word| Arc::from(word.as_str())).collect(),
        },
    })
}

fn check_ports(extension: &Extension, subject: Subject<'_>) -> Vec<Invalid> {
    let mut problems = Vec::new();
    for (name, exposure) in &extension.ports {
        let key = format!("ports/{name}");
        if let Err(why) = subject.port(name) {
            problems.push(Invalid::new(key, why));
        } else if exposure.publish == Some(0) {
            let why = "a published port must be between 1 and 65535";
            problems.push(Invalid::new(format!("{key}/publish"), why));
        }
    }
    problems
}

fn check_hooks(extension: &Extension) -> Vec<Invalid> {
    let mut problems = Vec::new();
    if extension.init.len() > INIT_STEPS {
        let why = format!("a task has at most {INIT_STEPS} init steps");
        problems.push(Invalid::new("init", why));
    }
    let hooks = [
        ("init", extension.init.as_slice()),
        ("pre_stop", extension.pre_stop.as_slice()),
    ];
    for (key, steps) in hooks {
        let why = check_steps(steps).err();
        problems.extend(why.map(|why| Invalid::new(key, why)));
    }
    let waits = [
        ("shutdown_delay", extension.shutdown_delay_ms),
        ("pre_stop_timeout", extension.pre_stop_timeout_ms),
    ];
    for (key, wait) in waits {
        if wait.is_some_and(|wait| Duration::from_millis(wait) > HOOK_WAIT) {
            let why = format!("must be at most {}s", HOOK_WAIT.as_secs());
            problems.push(Invalid::new(key, why));
        }
    }
    if extension.pre_stop_timeout_ms == Some(0) {
        problems.push(Invalid::new("pre_stop_timeout", "must be more than 0"));
    }
    problems
}

fn check_steps(steps: &[Step]) -> Result<(), String> {
    let mut bytes = 0;
    for step in steps {
        let words = match step {
            Step::Shell(line) => std::slice::from_ref(line),
            Step::Exec(words) => words.as_slice(),
        };
        if words.first().is_none_or(|word| word.trim().is_empty()) {
            return Err("a command must not be empty".to_owned());
        }
        if words.iter().any(|word| word.contains('\0')) {
            return Err("a command must not contain a NUL character".to_owned());
        }
        bytes += words.iter().map(|word| word.len() + 1).sum::<usize>();
    }
    match bytes > HOOK_BYTES {
        true => Err(format!(
            "the commands exceed {HOOK_BYTES} bytes; move the script into a template, and run that"
        )),
        false => Ok(()),
    }
}

impl<'a> Subject<'a> {
    fn port(self, name: &str) -> Result<&'a ServicePort, String> {
        let ports = self.ports.ok_or("a job has no ports")?;
        let mut all = ports.iter();
        let found = all.find(|port| port.name.as_deref() == Some(name));
        found.ok_or_else(|| {
            let names = ports.iter().filter_map(|port| port.name.as_deref());
            match names.collect::<Vec<_>>().join(", ").as_str() {
                "" => format!("the service has no port `{name}`; add it to `ports`"),
                names => format!("the service has no port `{name}`; its ports are: {names}"),
            }
        })
    }
}
