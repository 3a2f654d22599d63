//! Executors and their tasks. A command task is listed as the only task of an executor with the
//! same name, because tools look for its sandbox there.

use std::collections::BTreeMap;

use shoal_api::{Command, ContainerId, TaskSpec};

use super::{Run, Stage};
use crate::json::write;
use crate::listing::entry;
use crate::listing::stream::Stream;
use crate::listing::values::{self, Sum};
use crate::operator::show;
use crate::proto::v1;
use crate::proto::v1::agent::response::get_executors;

/// How many characters of a command an executor's name shows. Source: Mesos.
const COMMAND_SHOWN: usize = 12;

/// An executor.
pub(super) struct Executor<'a> {
    /// The executor's own run.
    pub own: &'a Run<'a>,
    /// Its current and past tasks.
    tasks: Vec<&'a Run<'a>>,
}

/// Groups runs into executors, each with its tasks.
pub(super) fn executors<'a>(runs: impl Iterator<Item = &'a Run<'a>>) -> Vec<Executor<'a>> {
    let mut found: Vec<Executor<'a>> = Vec::new();
    let mut places: BTreeMap<ContainerId, usize> = BTreeMap::new();
    let mut hosted = Vec::new();
    for run in runs {
        if run.task.spec.host().is_some() {
            hosted.push(run);
            continue;
        }
        places.insert(run.task.container, found.len());
        let tasks = match run.is_executor() {
            true => Vec::new(),
            false => vec![run],
        };
        found.push(Executor { own: run, tasks });
    }
    for run in hosted {
        let host = run.host().and_then(|container| places.get(&container));
        match host.and_then(|at| found.get_mut(*at)) {
            Some(executor) => executor.tasks.push(run),
            // The agent has already forgotten this task's executor, so list the task alone.
            None => found.push(Executor {
                own: run,
                tasks: vec![run],
            }),
        }
    }
    found
}

impl Executor<'_> {
    /// The resources of the executor and its running tasks, each counted once.
    fn held(&self) -> Sum {
        let mut sum = Sum::default();
        let mut add = |run: &Run<'_>| {
            if run.stage == Stage::Launched {
                sum.add_sum(&Sum::from(&run.task.spec.resources));
            }
        };
        self.tasks.iter().for_each(|run| add(run));
        if self.own.is_executor() {
            add(self.own);
        }
        sum
    }

    /// Writes it as an item of a v0 listing.
    pub fn push(&self, out: &mut Stream<'_>) {
        let own = self.own;
        out.item();
        out.open('{');
        write::text(out.key("id"), own.task.spec.id.executor().as_str());
        write::text(out.key("name"), &name(own));
        write::text(out.key("source"), source(own.task.spec));
        write::text(out.key("container"), &own.task.container.to_string());
        write::text(out.key("directory"), &own.directory);
        values::resources(out.key("resources"), &self.held());
        write::text(out.key("role"), own.task.role.as_str());
        if own.is_executor() {
            write::word(out.key("type"), kind(own.task.spec).as_str_name());
        }
        for (name, launched) in [
            ("tasks", Some(true)),
            ("queued_tasks", None),
            ("completed_tasks", Some(false)),
        ] {
            out.key(name);
            out.open('[');
            for run in &self.tasks {
                if launched == Some(run.stage == Stage::Launched) {
                    entry::task(out, &run.task);
                }
            }
            out.close(']');
        }
        out.close('}');
    }

    /// Its v1 message.
    pub fn message(&self) -> get_executors::Executor {
        let (own, spec) = (self.own, self.own.task.spec);
        if own.is_executor() {
            return get_executors::Executor {
                executor_info: Some(own.task.executor_info()),
            };
        }
        let task = show::task(&own.task);
        get_executors::Executor {
            executor_info: Some(v1::ExecutorInfo {
                executor_id: Some(v1::ExecutorId {
                    value: Some(spec.id.to_string()),
                }),
                framework_id: task.framework_id,
                resources: task.resources,
                name: Some(name(own)),
                source: Some(spec.id.to_string()),
                labels: task.labels,
                ..v1::ExecutorInfo::default()
            }),
        }
    }
}

fn kind(spec: &TaskSpec) -> v1::executor_info::Type {
    match spec.command {
        Some(_) => v1::executor_info::Type::Custom,
        None => v1::executor_info::Type::Default,
    }
}

/// The `source` field, by which older tools identify an executor.
pub(super) fn source(spec: &TaskSpec) -> &str {
    match spec.id.is_executor() {
        true => "",
        false => spec.id.as_str(),
    }
}

/// The name that the framework gave an executor, or Mesos' name for a command executor.
pub(super) fn name(run: &Run<'_>) -> String {
    let spec = run.task.spec;
    if run.is_executor() {
        return spec.name.to_string();
    }
    let (start, command, end) = match spec.command.as_ref().filter(|_| !run.task.hides_values) {
        Some(Command::Shell(text)) => ("sh -c '", text.to_string(), "'"),
        Some(Command::Exec { program, .. }) => ("", program.to_string(), ""),
        Some(Command::Image { arguments }) => ("", arguments.join(" "), ""),
        None => ("", String::new(), ""),
    };
    let mut shown: String = command.chars().take(COMMAND_SHOWN).collect();
    if shown.len() < command.len() {
        shown.push_str("...");
    }
    format!(
        "Command Executor (Task: {}) (Command: {start}{shown}{end})",
        spec.id
    )
}
