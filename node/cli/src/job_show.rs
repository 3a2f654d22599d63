//! `shoal job show`, and what runs of a job wrote last.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;

use crate::output::{OutputForm, calendar, print_json, print_text, printable, text_at};

/// `shoal job show`.
///
/// # Errors
/// What the API says.
pub fn show(client: &Client, form: OutputForm, job: &str) -> Result<(), Failure> {
    let mut document = client.get(&format!("/shoal/v1/jobs/{}/runs?count=1", encode(job)))?;
    document["definition"] = client.get(&format!("/v1/scheduler/job/{}", encode(job)))?;
    match form {
        OutputForm::Json => print_json(&document),
        OutputForm::Table => print_text(&tell(&document)),
    }
}

fn tell(document: &Value) -> String {
    let at = |pointer: &str| text_at(document, pointer);
    let parents = document["parents"].as_array().into_iter().flatten();
    let parents: Vec<&str> = parents.filter_map(Value::as_str).collect();
    let runs = match parents.is_empty() {
        true => at("/definition/schedule"),
        false => format!("after {}", parents.join(" and ")),
    };
    let next = document["upcoming"][0].as_f64();
    let histogram = &document["histogram"];
    let seconds = |key: &str| histogram[key].as_f64().unwrap_or_default();
    let takes = match histogram["count"].as_u64() {
        None | Some(0) => String::new(),
        Some(_) => format!(
            "p50 {:.1}s, p95 {:.1}s",
            seconds("median"),
            seconds("95thPercentile")
        ),
    };
    let last = match at("/last") {
        last if last.is_empty() => "none".to_owned(),
        last => last,
    };
    let agents = document["agents"].as_array().into_iter().flatten();
    let agents: Vec<String> = agents.map(on_agent).collect();
    let on = match (document["enabled"] == true, document["paused"] == true) {
        (true, true) => "yes, but all jobs are paused until `shoal job resume`",
        (true, false) => "yes",
        (false, _) => "no",
    };
    let mut text = format!("job {}\n", printable(&at("/name")));
    for (label, value) in [
        ("command", at("/definition/command")),
        ("description", at("/definition/description")),
        ("owner", at("/definition/owner")),
        ("runs", runs),
        ("zone", at("/definition/scheduleTimeZone")),
        ("on", on.to_owned()),
        ("next", calendar(next)),
        ("succeeded", at("/successes")),
        ("failed", at("/errors")),
        ("last", last),
        ("takes", takes),
        ("site", at("/site")),
        ("agents", agents.join(", ")),
    ] {
        if !value.is_empty() {
            text += &format!("  {label:<12}{}\n", printable(&value));
        }
    }
    text
}

/// An agent that runs a job by itself, and what is wrong with that.
fn on_agent(agent: &Value) -> String {
    let name = match agent["host"].as_str() {
        Some(host) => host.to_owned(),
        None => text_at(agent, "/agent"),
    };
    match (agent["state"].as_str(), agent["problem"].as_str()) {
        (Some("TASK_RUNNING"), _) => name,
        (_, Some(problem)) => format!("{name} ({problem})"),
        (Some("TASK_UNREACHABLE"), None) => {
            format!("{name} (unreachable, runs the job locally)")
        }
        (state, None) => format!("{name} ({})", state.unwrap_or_default()),
    }
}

/// What runs wrote last, each with how to see all of it.
pub fn wrote(document: &Value) -> String {
    let mut text = String::new();
    for run in document["runs"].as_array().into_iter().flatten() {
        let task = text_at(run, "/task");
        for file in ["stdout", "stderr"] {
            let tail = &run["output"][file];
            let Some(end) = tail["end"].as_str().filter(|end| !end.is_empty()) else {
                continue;
            };
            let size = tail["size"].as_u64().unwrap_or_default();
            text += &format!("\n{} to {file}, {size} bytes; full log: ", printable(&task));
            let flag = if file == "stderr" { "--stderr " } else { "" };
            text += &format!("shoal logs {flag}'{}'\n", printable(&task));
            for line in end.lines() {
                // An empty line stays one.
                if !line.is_empty() {
                    text += &format!("  {}", printable(line));
                }
                text.push('\n');
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_job_and_what_it_wrote_are_told() {
        let run = json!({ "task": "ct:1:0:a:1.1", "output": {
            "stdout": { "size": 0, "end": "" },
            "stderr": { "size": 2000, "end": "no \u{1b}disk\n\nbye\n" },
        }});
        let mut document = json!({
            "name": "a", "enabled": true, "parents": [], "upcoming": [0.0], "successes": 2, "errors": 0,
            "last": "succeeded", "histogram": { "count": 2, "median": 0.5, "95thPercentile": 1.5 },
            "definition": { "command": "echo", "schedule": "R//P1D" }, "runs": [run, { "output": null }],
            "agents": [{ "host": "a1", "state": "TASK_RUNNING" }, { "host": "a2", "state": "TASK_UNREACHABLE" }],
        });
        let lines = [
            "job a",
            "  command     echo",
            "  runs        R//P1D",
            "  on          yes",
            "  next        1970-01-01T00:00:00.000Z",
            "  succeeded   2",
            "  failed      0",
            "  last        succeeded",
            "  takes       p50 0.5s, p95 1.5s",
            "  agents      a1, a2 (unreachable, runs the job locally)",
        ];
        assert_eq!(tell(&document).lines().collect::<Vec<_>>(), lines);
        let lines = [
            "",
            "ct:1:0:a:1.1 to stderr, 2000 bytes; full log: shoal logs --stderr 'ct:1:0:a:1.1'",
            "  no ?disk",
            "",
            "  bye",
        ];
        assert_eq!(wrote(&document).lines().collect::<Vec<_>>(), lines);
        document["paused"] = json!(true);
        assert!(tell(&document).contains("all jobs are paused"));
    }
}
