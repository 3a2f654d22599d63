//! `shoal stats` and `shoal top`: the resource usage of tasks.

use std::io::{self, IsTerminal as _};

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::tasks::{TaskUsage, UsageList};

use crate::names::{self, Need};
use crate::output::{ColumnOf, OutputForm, print_json, print_text, say, table};
use crate::response::parse;
use crate::task_log::task_path;
use crate::tasks::flags::{SortBy, StatsFlags, TopFlags};

/// Clears the screen, and moves the cursor to the top left. Source: ECMA-48.
const CLEAR: &str = "\x1b[H\x1b[2J\x1b[3J";

/// Formats a number of bytes with a unit.
pub(crate) fn size(bytes: Option<f64>) -> String {
    let Some(bytes) = bytes else {
        return String::new();
    };
    let units = ["B", "KB", "MB", "GB", "TB"];
    let (mut amount, mut unit) = (bytes, 0);
    while amount >= 1024.0 && unit + 1 < units.len() {
        amount /= 1024.0;
        unit += 1;
    }
    match unit {
        0 => format!("{amount:.0} B"),
        _ => format!("{amount:.1} {}", units[unit]),
    }
}

fn memory(row: &TaskUsage) -> String {
    size(Some(row.measured.memory_bytes as f64))
}

fn allocated_memory(row: &TaskUsage) -> String {
    size(Some(row.has.mem * 1_048_576.0))
}

/// `shoal stats`.
///
/// # Errors
/// Any error of the API.
pub fn stats(client: &Client, form: OutputForm, flags: &StatsFlags) -> Result<(), Failure> {
    let document = names::with_task(client, &flags.target, Need::Running, |task| {
        client.get(&task_path(task).replacen('?', "/usage?", 1))
    })?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let list: UsageList = parse(document)?;
    let Some(row) = list.tasks.first() else {
        let why = format!("the agent of {} is not responding", flags.target.name);
        let hint = "check its status with `shoal agents`";
        return Err(Failure::new(Exit::Failed, why, hint));
    };
    let bytes = |bytes: Option<u64>| size(bytes.map(|bytes| bytes as f64));
    let seconds = |seconds: f64| format!("{seconds:.2} s");
    let used = &row.measured;
    let throttled = used.throttled_seconds.map(seconds);
    let lines = [
        ("agent", row.agent_name.clone().unwrap_or_default()),
        ("process", used.pid.to_string()),
        ("cpus", format!("{:.2} of {:?}", used.cpus, row.has.cpus)),
        ("cpu time", seconds(used.cpu_seconds)),
        ("throttled", throttled.unwrap_or_default()),
        (
            "memory",
            format!("{} of {}", memory(row), allocated_memory(row)),
        ),
        ("cache", bytes(used.cache_bytes)),
        ("swap", bytes(used.swap_bytes)),
    ];
    // What the agent cannot measure is not shown.
    let known = lines.iter().filter(|(_, value)| !value.is_empty());
    let lines = known.map(|(name, value)| format!("{name:<10} {value}\n"));
    print_text(&lines.collect::<String>())
}

/// `shoal top`.
///
/// # Errors
/// The first request fails. A later failure is printed, and the request is repeated.
pub fn top(client: &Client, form: OutputForm, flags: &TopFlags) -> Result<(), Failure> {
    let live = io::stdout().is_terminal() && !flags.once && form == OutputForm::Table;
    let document = client.get("/shoal/v1/usage")?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let mut list = parse(document)?;
    loop {
        let text = shown(&mut list, flags.sort);
        if !live {
            return print_text(&text);
        }
        let rows = crate::output::terminal::size().map_or(24, |(_, rows)| rows);
        let fitting = text.lines().take(usize::from(rows).saturating_sub(1));
        let fitting: Vec<&str> = fitting.collect();
        print_text(&format!("{CLEAR}{}\n", fitting.join("\n")))?;
        std::thread::sleep(flags.every);
        match client.get("/shoal/v1/usage").and_then(parse) {
            Ok(next) => list = next,
            Err(failure) => say(format_args!("shoal: {failure}")),
        }
    }
}

fn shown(list: &mut UsageList, by: SortBy) -> String {
    let key = |row: &TaskUsage| match by {
        SortBy::Cpu => row.measured.cpus,
        SortBy::Mem => row.measured.memory_bytes as f64,
    };
    (list.tasks).sort_by(|one, other| key(other).total_cmp(&key(one)));
    let column = |heading, cell| ColumnOf::<TaskUsage> { heading, cell };
    let columns = [
        column("TASK", |row| row.measured.task.clone()),
        column("CPUS", |row| format!("{:.2}", row.measured.cpus)),
        column("OF", |row| format!("{:?}", row.has.cpus)),
        column("MEM", memory),
        column("OF", allocated_memory),
        column("AGENT", |row| row.agent_name.clone().unwrap_or_default()),
    ];
    let mut text = table(&list.tasks, &columns);
    if !list.missing.is_empty() {
        text += &format!("agents not responding: {}\n", list.missing.len());
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn who_uses_most_comes_first() {
        let row = |task: &str, cpus: f64, mem: u64| {
            json!({"task": task, "cpus": cpus, "memory_bytes": mem, "agent_name": "a",
                "framework": "f", "agent": "S0", "pid": 1, "cpu_seconds": 1.0,
                "has": {"cpus": 1.0, "mem": 32.0, "disk": 0.0}})
        };
        let rows = [row("a", 0.1, 3 << 20), row("b", 0.5, 100)];
        let mut document = parse(json!({ "tasks": rows, "missing": ["x"] })).unwrap();
        let text = shown(&mut document, SortBy::Cpu);
        let lines: Vec<&str> = text.lines().collect();
        assert!(
            lines[1].starts_with("b  ") && lines[2].starts_with("a  "),
            "{text}"
        );
        assert_eq!(lines[3], "agents not responding: 1");
        assert!(lines[2].contains("3.0 MB") && lines[2].contains("32.0 MB"));
        let text = shown(&mut document, SortBy::Mem);
        assert!(text.lines().nth(1).unwrap().starts_with("a  "), "{text}");
    }
}
