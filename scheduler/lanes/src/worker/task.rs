//! Builds a lane task from its pin and the caller's work.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::lane::{LanePin, LaneTask};
use shoal_api::secret::SecretPlace;
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::task::{Assignment, Command, Demand};
use shoal_api::{LaunchIndex, Resources, TaskId, TaskKey, TaskSpec};

use crate::message::{Attempt, Work};

/// Marks a launch by an agent. The ledger's launch indices never reach this bit.
const OWN_LAUNCH: u64 = 1 << 63;
/// The environment variable with the caller's name.
const CALLER: &str = "SHOAL_CALLER";

/// Whether the key belongs to a lane task.
pub fn is_lane_task(task: &TaskKey) -> bool {
    task.launch.0 & OWN_LAUNCH != 0 && task.framework.as_str() == PINS_FRAMEWORK
}

/// The lane and caller of a stream. Attempts are only visible within one scope.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope {
    pub lane: Arc<str>,
    pub caller: Arc<str>,
}

/// The scope and attempt of a task that [`assign`] built.
pub(super) fn identify(spec: &TaskSpec) -> Option<(Scope, Attempt)> {
    let task = spec.lane_task()?;
    let caller = spec.environment.get(CALLER)?;
    let scope = Scope {
        lane: Arc::clone(&spec.name),
        caller: Arc::from(caller),
    };
    let attempt = Attempt {
        batch: task.batch.into(),
        index: task.index,
        number: task.attempt,
    };
    Some((scope, attempt))
}

/// The task of an attempt. It has no resources of its own, because the pin holds them.
///
/// # Errors
/// The lane does not allow the work.
pub(super) fn assign(
    pin: &Assignment,
    caller: &str,
    attempt: Attempt,
    work: &Work,
    random: u64,
) -> Result<Assignment, String> {
    let lane = pin.spec.lane_pin().expect("the task is a pin");
    work.validate()?;
    let Attempt {
        batch,
        index,
        number,
    } = attempt;
    let id = format!("{}.{batch}.{index}.{number}", lane.lane.replace('/', "_"));
    let id = TaskId::new(&id).map_err(|error| error.to_string())?;
    let mut spec = TaskSpec {
        id: id.clone(),
        name: Arc::clone(&lane.lane),
        resources: Resources::new(),
        command: Some(command(&pin.spec, lane, work)?),
        ..TaskSpec::clone(&pin.spec)
    };
    let own = [
        ("SHOAL_LANE", lane.lane.to_string()),
        ("SHOAL_BATCH", batch.to_string()),
        ("SHOAL_TASK_INDEX", index.to_string()),
        ("SHOAL_TASK_ATTEMPT", number.to_string()),
        (CALLER, caller.to_owned()),
    ];
    let own = own.map(|(name, value)| (Arc::from(name), Arc::from(value)));
    spec.environment.extend(own);
    for (name, value) in &work.environment {
        check_variable(&spec, lane, name)?;
        spec.environment
            .extend([(Arc::from(&**name), Arc::from(&**value))]);
    }
    let timeout = work.timeout_ms.map_or(Duration::MAX, Duration::from_millis);
    spec.demands.retain(|demand| {
        !matches!(
            demand,
            Demand::Lane(_) | Demand::CompletionTime(_) | Demand::Restart(_)
        )
    });
    spec.demands
        .push(Demand::CompletionTime(timeout.min(lane.timeout)));
    spec.demands.push(Demand::LaneTask(Arc::new(LaneTask {
        pin: pin.key.clone(),
        batch: batch.into(),
        index,
        attempt: number,
    })));
    Ok(Assignment {
        key: TaskKey {
            framework: pin.key.framework.clone(),
            task: id,
            launch: LaunchIndex(OWN_LAUNCH | random),
        },
        spec: Arc::new(spec),
        ..pin.clone()
    })
}

fn check_variable(spec: &TaskSpec, lane: &LanePin, name: &str) -> Result<(), String> {
    // LD_PRELOAD or PATH would replace the command.
    if lane.is_command_fixed {
        return Err(format!(
            "lane {} has a fixed command and accepts no environment variables; pass arguments instead",
            lane.lane
        ));
    }
    let is_secret =
        |place: &SecretPlace| matches!(place, SecretPlace::Variable(other) if **other == *name);
    if spec.environment.get(name).is_some() || spec.secrets().any(|secret| is_secret(&secret.place))
    {
        return Err(format!(
            "lane {} sets the environment variable {name}; use another name",
            lane.lane
        ));
    }
    Ok(())
}

fn command(pin: &TaskSpec, lane: &LanePin, work: &Work) -> Result<Command, String> {
    let given = work.arguments.iter().map(|one| Arc::from(&**one));
    let own = pin.command.clone();
    match (own, work.arguments.first()) {
        (Some(own), _) if lane.is_command_fixed => Ok(append(own, given.collect())),
        (Some(own @ Command::Image { .. }), None) => Ok(own),
        (_, None) => Err(format!(
            "lane {} has no command of its own; pass one",
            lane.lane
        )),
        (_, Some(_)) if work.is_shell => Ok(Command::Shell(work.arguments.join(" ").into())),
        (_, Some(program)) => Ok(Command::Exec {
            program: Arc::from(&**program),
            arguments: given.collect(),
        }),
    }
}

/// Appends arguments to a command. A shell receives them as positional parameters, and never parses them.
fn append(command: Command, more: Vec<Arc<str>>) -> Command {
    match command {
        command if more.is_empty() => command,
        Command::Shell(script) => {
            let script = script.trim_end_matches(|c: char| c == ';' || c.is_whitespace());
            let script = match uses_parameters(script) || script.ends_with(['&', '|']) {
                true => script.to_owned(),
                false => format!("{script} \"$@\""),
            };
            let shell = ["sh", "-c", &script, "sh"].map(Arc::from);
            Command::Exec {
                program: Arc::from("/bin/sh"),
                arguments: shell.into_iter().chain(more).collect(),
            }
        }
        Command::Exec {
            program,
            mut arguments,
        } => {
            if arguments.is_empty() {
                arguments.push(Arc::clone(&program));
            }
            arguments.extend(more);
            Command::Exec { program, arguments }
        }
        Command::Image { mut arguments } => {
            arguments.extend(more);
            Command::Image { arguments }
        }
    }
}

/// Whether a script mentions `$@`, `$*` or `$1` to `$9` outside of single quotes.
fn uses_parameters(script: &str) -> bool {
    let unquoted = script.split('\'').step_by(2);
    let mut expansions = unquoted.flat_map(|part| part.split('$').skip(1));
    expansions.any(|rest| {
        let name = rest.strip_prefix('{').unwrap_or(rest);
        name.starts_with(|first| matches!(first, '@' | '*' | '1'..='9'))
    })
}
