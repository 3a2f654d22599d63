//! `shoal stats` and `shoal top`: the resource usage of tasks.

use std::io::{self, IsTerminal as _};

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};

use crate::inside_flags::{SortBy, StatsFlags, TopFlags};
use crate::names::{self, Need};
use crate::output::{Column, OutputForm, print_json, print_text, say, table, text_at};
use crate::tasks::task_path;

/// To the top left of an empty screen. Source: ECMA-48.
const CLEAR: &str = "\x1b[H\x1b[2J\x1b[3J";

/// Bytes as people read them.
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

fn memory(row: &Value) -> f64 {
    row["memory_bytes"].as_f64().unwrap_or(0.0)
}

fn cpus(row: &Value) -> f64 {
    row["cpus"].as_f64().unwrap_or(0.0)
}

const COLUMNS: [Column; 6] = [
    Column {
        heading: "TASK",
        cell: |row| text_at(row, "/task"),
    },
    Column {
        heading: "CPUS",
        cell: |row| format!("{:.2}", cpus(row)),
    },
    Column {
        heading: "OF",
        cell: |row| text_at(row, "/has/cpus"),
    },
    Column {
        heading: "MEM",
        cell: |row| size(row["memory_bytes"].as_f64()),
    },
    Column {
        heading: "OF",
        cell: |row| size(row["has"]["mem"].as_f64().map(|mem| mem * 1_048_576.0)),
    },
    Column {
        heading: "AGENT",
        cell: |row| text_at(row, "/agent_name"),
    },
];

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
    let Some(row) = document["tasks"].get(0) else {
        let why = format!("the agent of {} is not responding", flags.target.name);
        let hint = "check its status with `shoal agents`";
        return Err(Failure::new(Exit::Failed, why, hint));
    };
    let bytes = |name: &str| size(row[name].as_f64());
    let seconds = |name: &str| row[name].as_f64().map(|seconds| format!("{seconds:.2} s"));
    let held = size(row["has"]["mem"].as_f64().map(|mem| mem * 1_048_576.0));
    let lines = [
        ("agent", text_at(row, "/agent_name")),
        ("process", text_at(row, "/pid")),
        (
            "cpus",
            format!("{:.2} of {}", cpus(row), text_at(row, "/has/cpus")),
        ),
        ("cpu time", seconds("cpu_seconds").unwrap_or_default()),
        (
            "throttled",
            seconds("throttled_seconds").unwrap_or_default(),
        ),
        ("memory", format!("{} of {held}", bytes("memory_bytes"))),
        ("cache", bytes("cache_bytes")),
        ("swap", bytes("swap_bytes")),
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
    let mut document = client.get("/shoal/v1/usage")?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    loop {
        let text = shown(&mut document, flags.sort);
        if !live {
            return print_text(&text);
        }
        let rows = rustix::termios::tcgetwinsize(io::stdout()).map_or(24, |size| size.ws_row);
        let fitting = text.lines().take(usize::from(rows).saturating_sub(1));
        let fitting: Vec<&str> = fitting.collect();
        print_text(&format!("{CLEAR}{}\n", fitting.join("\n")))?;
        std::thread::sleep(flags.every);
        match client.get("/shoal/v1/usage") {
            Ok(next) => document = next,
            Err(failure) => say(format_args!("shoal: {failure}")),
        }
    }
}

fn shown(document: &mut Value, by: SortBy) -> String {
    let mut rows = match document["tasks"].take() {
        Value::Array(rows) => rows,
        _ => Vec::new(),
    };
    let key = match by {
        SortBy::Cpu => cpus,
        SortBy::Mem => memory,
    };
    rows.sort_by(|one, other| key(other).total_cmp(&key(one)));
    let missing = document["missing"].as_array().map_or(0, Vec::len);
    let mut text = table(&rows, &COLUMNS);
    if missing > 0 {
        text += &format!("agents not responding: {missing}\n");
    }
    document["tasks"] = Value::Array(rows);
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
                "has": {"cpus": 1.0, "mem": 32.0}})
        };
        let mut document =
            json!({ "tasks": [row("a", 0.1, 3 << 20), row("b", 0.5, 100)], "missing": ["x"] });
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
