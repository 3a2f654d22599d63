//! `shoal tasks`.

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_v1::tasks::{TaskExit, TaskList, TaskSummary};

use crate::flags::TasksFlags;
use crate::group::Group;
use crate::list::filtered;
use crate::output::{ColumnOf, OutputForm, print_rows, sums};
use crate::response::read;

/// `shoal tasks`.
///
/// # Errors
/// Any error of the API.
pub fn tasks(client: &Client, form: OutputForm, flags: &TasksFlags) -> Result<(), Failure> {
    // A master of release 0.1.0 would ignore the filter.
    let document = if let Some(name) = &flags.name
        && let Err(failure) = crate::names::require(client, name)
    {
        let mut tasks = Vec::new();
        for member in Group::instead(client, name, failure)?.members() {
            let own = fetch(client, flags, Some(member.to_owned()))?;
            tasks.extend(own["tasks"].as_array().into_iter().flatten().cloned());
        }
        json!({ "tasks": tasks, "total": tasks.len() })
    } else {
        fetch(client, flags, flags.name.clone())?
    };
    let TaskList { tasks, .. } = read(&document)?;
    print_rows(form, &document, &tasks, &columns(&tasks))
}

fn fetch(client: &Client, flags: &TasksFlags, name: Option<String>) -> Result<Value, Failure> {
    let all = flags.all.then(|| "true".to_owned());
    let path = filtered(
        "/shoal/v1/tasks",
        &[
            ("name", &name),
            ("all", &all),
            ("framework", &flags.framework),
            ("agent", &flags.agent),
            ("state", &flags.state),
        ],
    );
    client.get(&path)
}

fn columns(tasks: &[TaskSummary]) -> Vec<ColumnOf<TaskSummary>> {
    let column = |heading, cell| ColumnOf::<TaskSummary> { heading, cell };
    let mut columns = vec![
        column("TASK", |task| task.id.clone()),
        column("STATE", |task| {
            match task.active.is_some_and(|active| active.orphan) {
                true => format!("{} (orphan)", task.state),
                false => task.state.clone(),
            }
        }),
        column("EXIT", |task| {
            match task.launched.as_ref().and_then(|launched| launched.exit) {
                Some(TaskExit::Code(code)) => code.to_string(),
                Some(TaskExit::Signal(signal)) => format!("signal {signal}"),
                None => String::new(),
            }
        }),
        column("AGENT", |task| {
            let name = task.launched.as_ref().and_then(|it| it.agent_name.clone());
            name.unwrap_or_default()
        }),
        column("FRAMEWORK", |task| {
            crate::names::framework_label(&task.framework, &task.framework_name)
        }),
        column("RESOURCES", |task| sums(&task.resources)),
    ];
    if tasks.iter().any(|task| index(task).is_some()) {
        columns.push(column("INDEX", |task| index(task).unwrap_or_default()));
    }
    columns
}

fn index(task: &TaskSummary) -> Option<String> {
    Some(task.active?.index?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::table;

    #[test]
    fn the_rows_of_an_old_master_are_read() {
        let document = json!({ "tasks": [
            { "id": "a", "name": "a", "framework": "f", "framework_name": "runs", "state": "WAITING",
              "terminal": false, "resources": "cpus:1" },
            { "id": "b", "name": "b", "framework": "f", "framework_name": "runs", "state": "TASK_KILLED",
              "terminal": true, "resources": "cpus:1", "agent": "S0", "agent_name": "a1", "launch": "7",
              "exit": { "signal": 9 }, "healthy": null, "message": "", "killed": true, "orphan": true },
        ]});
        let TaskList { tasks, .. } = read(&document).unwrap();
        let text = table(&tasks, &columns(&tasks));
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = text.lines().skip(1).map(words).collect();
        assert!(lines[0].starts_with("a WAITING - - runs "), "{text}");
        let killed = "b TASK_KILLED (orphan) signal 9 a1 runs ";
        assert!(lines[1].starts_with(killed), "{text}");
    }
}
