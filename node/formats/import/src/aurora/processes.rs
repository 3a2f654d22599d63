//! Converts the processes of a task and their order.
//!
//! A plain sequence becomes `init` and `command`. Anything else runs under `processes.sh`. Sidecars would not do:
//! Thermos' processes share one sandbox and one memory limit, and a scheduled job has no sidecars.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::duration;
use super::ports::{Ports, word};
use crate::field::Field;
use crate::limits::TASK_ENTRIES;

const SUPERVISOR: &str = include_str!("processes.sh");
/// The seconds by which `kill_timeout` exceeds the supervisor's own deadline.
const KILL_MARGIN: u64 = 5;
/// The seconds that Thermos gives a killed task, whatever its `finalization_wait`. `processes.sh` has the same number.
const STOP_WAIT: u64 = 60;
/// Starts Bash in the sandbox. `env` cannot set `HOME`, because its values are not expanded.
pub(super) const BASH: &str = r#"export HOME="$MESOS_SANDBOX" && cd && exec bash"#;

struct Process<'a> {
    name: &'a str,
    command: String,
    /// The supervisor's arguments, for the settings that differ from the default.
    options: Vec<String>,
    after: BTreeSet<&'a str>,
}

impl<'a> Process<'a> {
    fn read(field: &Field<'a>, ports: &mut Ports<'a>) -> Process<'a> {
        field
            .get("logger")
            .unsupported("all processes write to the task's logs, which the agent rotates");
        field
            .get("resources")
            .unsupported("the processes share the task's resources, as in Thermos");
        let flags = ["daemon", "ephemeral", "final"].into_iter();
        let mut options = Vec::from_iter(
            flags
                .filter(|it| field.get(it).flag() == Some(true))
                .map(str::to_owned),
        );
        options.extend(option(field, "max_failures", 1));
        let pause = option(field, "min_duration", 5).filter(|_| !options.is_empty());
        options.extend(pause);
        Process {
            name: field.get("name").required(),
            command: ports.command(&field.get("cmdline")),
            options,
            after: BTreeSet::new(),
        }
    }

    fn is(&self, flag: &str) -> bool {
        self.options.iter().any(|it| it == flag)
    }

    fn arguments(&self) -> String {
        let mut words = vec![format!("process={}", word(self.name))];
        words.extend(self.after.iter().map(|it| format!("after={}", word(it))));
        words.extend(self.options.iter().cloned());
        format!("{} run={}", words.join(" "), self.command)
    }
}

fn option(parent: &Field<'_>, key: &str, default: u64) -> Option<String> {
    parent
        .get(key)
        .count()
        .filter(|it| *it != default)
        .map(|it| format!("{key}={it}"))
}

pub(super) fn convert<'a>(
    task: &Field<'a>,
    role: Option<&str>,
    image: &Value,
    ports: &mut Ports<'a>,
) -> Value {
    let list = task.get("processes");
    let fields = list.elements();
    if fields.len() > TASK_ENTRIES || fields.is_empty() && image.is_null() {
        list.error(&format!("expected 1 to {TASK_ENTRIES} processes"));
        return json!({});
    }
    if fields.is_empty() {
        list.warn("there is no process, so the task runs the image's command as the image's user");
    }
    let mut all = Vec::from_iter(fields.iter().map(|it| Process::read(it, ports)));
    if BTreeSet::from_iter(all.iter().map(|it| it.name)).len() < all.len() {
        list.error("two processes have the same name");
    }
    let constraints = task.get("constraints");
    constraints
        .elements()
        .iter()
        .for_each(|it| order(&it.get("order"), &mut all));
    let Some(all) = sorted(all) else {
        constraints.error("the order of the processes has a cycle");
        return json!({});
    };
    let wait = task.get("finalization_wait").count().unwrap_or(30);
    let (failures, concurrency) = (
        option(task, "max_failures", 1),
        option(task, "max_concurrency", 0),
    );
    let grace = wait.max(STOP_WAIT);
    let user = role.filter(|_| !all.is_empty());
    // Even a single process needs the profile, because it can write one for its next run.
    let profile = (!all.is_empty()).then_some("$MESOS_SANDBOX/.thermos_profile");
    let env = json!({ "BASH_ENV": profile, "USER": user, "LOGNAME": user });
    let is_sequence = all
        .windows(2)
        .all(|pair| pair[1].after.contains(pair[0].name));
    if is_sequence && failures.is_none() && all.iter().all(|it| it.options.is_empty()) {
        let mut steps = Vec::from_iter(all.iter().map(|it| format!("{BASH} -c {}", it.command)));
        let command = steps.pop();
        return json!({ "command": command, "init": steps, "env": env, "kill_timeout": duration(grace as f64) });
    }
    let mut lines = vec![format!("{BASH} .processes.sh finalization_wait={wait}")];
    lines.extend(
        failures
            .map(|it| format!("task_{it}"))
            .into_iter()
            .chain(concurrency),
    );
    lines.extend(all.iter().map(Process::arguments));
    json!({
        "command": lines.join(" \\\n  "),
        "env": env,
        "kill_timeout": duration((grace + KILL_MARGIN) as f64),
        "templates": { ".processes.sh": { "content": SUPERVISOR, "verbatim": true } },
    })
}

/// Applies one constraint, and refuses what Thermos refuses.
fn order(names: &Field<'_>, all: &mut [Process<'_>]) {
    let mut previous: Option<usize> = None;
    for field in names.elements() {
        let name = field.required();
        let Some(index) = all.iter().position(|it| it.name == name) else {
            return field.error(&format!("no process is named `{name}`"));
        };
        if let Some(earlier) = previous.replace(index) {
            let (first, second) = (&all[earlier], &all[index]);
            if first.is("daemon") {
                field.error("a process cannot follow a daemon");
            } else if first.is("ephemeral") && !second.is("ephemeral") {
                field.error("only an ephemeral process can follow an ephemeral one");
            } else if first.is("final") != second.is("final") {
                field.error("an order cannot mix final and other processes");
            }
            let first = first.name;
            all[index].after.insert(first);
        }
    }
}

/// Puts each process after those that it waits for. `None` if there is a cycle.
fn sorted(mut waiting: Vec<Process<'_>>) -> Option<Vec<Process<'_>>> {
    let (mut sorted, mut names) = (Vec::new(), BTreeSet::new());
    while !waiting.is_empty() {
        let next = waiting.remove(waiting.iter().position(|it| it.after.is_subset(&names))?);
        names.insert(next.name);
        sorted.push(next);
    }
    Some(sorted)
}
