//! `shoal job show`, and the last output of a job's runs.

use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_spec::export::{self, Specs};
use shoal_spec::model::{Command, Job};
use shoal_v1::jobs::{JobAgent, JobHistory, JobRun};

use crate::foreign;
use crate::output::{OutputForm, calendar, optional, print_json, print_text, printable};
use crate::response::read;

/// `shoal job show`.
///
/// # Errors
/// The API refuses.
pub fn show(client: &Client, form: OutputForm, job: &str) -> Result<(), Failure> {
    let mut document = client.get(&format!("/shoal/v1/jobs/{}/runs?count=1", encode(job)))?;
    if form == OutputForm::Json {
        document["definition"] = foreign::jobs::definition(client, job)?;
        return print_json(&document);
    }
    let history: JobHistory = read(&document)?;
    let (definition, details) = match history.job.details.clone() {
        Some(details) => {
            let mut specs: Specs =
                read(&client.get(&format!("{}/{}", export::PATH, encode(job)))?)?;
            (specs.document.job.remove(job).unwrap_or_default(), details)
        }
        None => foreign::jobs::outline(client, job)?,
    };
    print_text(&describe(
        &history,
        &definition,
        details.remaining.as_deref(),
    ))
}

fn describe(history: &JobHistory, definition: &Job, schedule: Option<&str>) -> String {
    let (job, durations) = (&history.job, &history.histogram);
    let command = definition.command.as_ref().map(|command| match command {
        Command::Shell(line) => line.clone(),
        Command::Exec(words) => words.join(" "),
    });
    let runs = match job.parents.is_empty() {
        true => optional(schedule),
        false => format!("after {}", job.parents.join(" and ")),
    };
    let takes = match durations.count {
        0 => String::new(),
        _ => format!("p50 {:.1}s, p95 {:.1}s", durations.median, durations.p95),
    };
    let agents: Vec<String> = history.agents.iter().map(on_agent).collect();
    let on = match (job.enabled, history.paused) {
        (true, true) => "yes, but all jobs are paused until `shoal job resume`",
        (true, false) => "yes",
        (false, _) => "no",
    };
    let mut text = format!("job {}\n", printable(&job.name));
    for (label, value) in [
        ("command", optional(command)),
        ("description", optional(definition.description.as_ref())),
        ("owner", optional(definition.owner.as_ref())),
        ("runs", runs),
        (
            "zone",
            optional(job.schedule.as_ref().map(|it| &it.time_zone)),
        ),
        ("on", on.to_owned()),
        ("next", calendar(history.upcoming.first().copied())),
        ("succeeded", job.successes.to_string()),
        ("failed", job.errors.to_string()),
        ("last", job.last.as_deref().unwrap_or("none").to_owned()),
        ("takes", takes),
        ("site", optional(job.site.as_ref())),
        ("agents", agents.join(", ")),
    ] {
        if !value.is_empty() {
            text += &format!("  {label:<12}{}\n", printable(&value));
        }
    }
    text
}

/// Describes an agent that schedules a job locally, and its problems.
fn on_agent(agent: &JobAgent) -> String {
    let name = agent.host.as_ref().unwrap_or(&agent.agent);
    match (agent.state.as_str(), &agent.problem) {
        ("TASK_RUNNING", _) => name.clone(),
        (_, Some(problem)) => format!("{name} ({problem})"),
        ("TASK_UNREACHABLE", None) => format!("{name} (unreachable, runs the job locally)"),
        (state, None) => format!("{name} ({state})"),
    }
}

/// The last output of each run, with the command that prints all of it.
pub fn wrote(runs: &[JobRun]) -> String {
    let mut text = String::new();
    for run in runs {
        let (Some(task), Some(Some(output))) = (&run.task, &run.output) else {
            continue;
        };
        for (file, tail) in [("stdout", &output.stdout), ("stderr", &output.stderr)] {
            let Some(tail) = tail.as_ref().filter(|tail| !tail.end.is_empty()) else {
                continue;
            };
            let size = tail.size;
            text += &format!("\n{} to {file}, {size} bytes; full log: ", printable(task));
            let flag = if file == "stderr" { "--stderr " } else { "" };
            text += &format!("shoal logs {flag}'{}'\n", printable(task));
            for line in tail.end.lines() {
                // An empty line gets no indentation.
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
    use shoal_v1::jobs::JobDurations;

    use super::*;

    #[test]
    fn a_job_and_what_it_wrote_are_told() {
        let output = json!({
            "stdout": { "size": 0, "end": "" },
            "stderr": { "size": 2000, "end": "no \u{1b}disk\n\nbye\n" },
            "agent": "", "sandbox": "",
        });
        let run = JobRun {
            task: Some("ct:1:0:a:1.1".to_owned()),
            output: Some(read(&output).ok()),
            ..JobRun::default()
        };
        let agent = |host, state| json!({ "agent": "", "host": host, "state": state });
        let mut history: JobHistory = read(&json!({
            "name": "a", "enabled": true, "parents": [], "upcoming": [0.0], "successes": 2, "errors": 0,
            "last": "succeeded", "running": 0, "paused": false, "runs": [],
            "histogram": JobDurations { count: 2, median: 0.5, p95: 1.5, ..JobDurations::default() },
            "agents": [agent("a1", "TASK_RUNNING"), agent("a2", "TASK_UNREACHABLE")],
        }))
        .unwrap();
        let definition = read(&json!({ "command": "echo" })).unwrap();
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
        assert_eq!(
            describe(&history, &definition, Some("R//P1D"))
                .lines()
                .collect::<Vec<_>>(),
            lines
        );
        let lines = [
            "",
            "ct:1:0:a:1.1 to stderr, 2000 bytes; full log: shoal logs --stderr 'ct:1:0:a:1.1'",
            "  no ?disk",
            "",
            "  bye",
        ];
        assert_eq!(
            wrote(&[run, JobRun::default()]).lines().collect::<Vec<_>>(),
            lines
        );
        history.paused = true;
        assert!(describe(&history, &definition, Some("R//P1D")).contains("all jobs are paused"));
    }
}
