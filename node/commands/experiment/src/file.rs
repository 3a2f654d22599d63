//! The file of an experiment: TOML, YAML or JSON.

use std::path::Path;

use serde::Deserialize;
use shoal_document::{Diagnostic, Format, Node, Position};
use shoal_host::failure::{Exit, Failure};
use shoal_spec::model::{Command, Duration, Percent};
use shoal_v1::chaos::FaultSpec;

use crate::limits;

/// An experiment.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
pub struct Experiment {
    /// The default is the file's name.
    pub title: String,
    /// The time between two samples of a probe.
    pub interval: Option<Duration>,
    /// How long the steady state may take to return in full after the last step.
    pub recover_within: Option<Duration>,
    /// Must hold before, during and after the steps.
    pub steady_state: Vec<Probe>,
    /// The first failure of one of these stops the experiment.
    pub abort: Vec<Probe>,
    /// Run in order.
    pub step: Vec<Step>,
    /// Commands that run after the faults have ended, whatever happened.
    pub rollback: Vec<Rollback>,
    /// Only a built-in experiment has them.
    #[serde(skip)]
    pub clients: Option<Clients>,
}

/// The requests by which a built-in experiment measures what clients see.
#[derive(Clone, Debug)]
pub enum Clients {
    /// Those to the published ports and routes of a service.
    Service {
        /// Its name.
        name: String,
        /// The share of them that may fail. The default is any.
        max_failed: Option<Percent>,
    },
    /// The samples of its `http` probe.
    Url,
    /// The user wants none.
    Disabled,
}

/// A condition. Exactly one of `service`, `http`, `prometheus`, `command`, `job` and `invariants` is set.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
pub struct Probe {
    /// Its name in the report.
    pub name: Option<String>,
    /// The share of the time in which it must hold. The default is 100%.
    pub min_availability: Option<Percent>,
    /// The time limit of one sample.
    pub timeout: Option<Duration>,
    /// Holds while the service has `min_healthy` instances, and has recovered once it has all.
    pub service: Option<String>,
    /// The default is 1.
    pub min_healthy: Option<u32>,
    /// Holds while a GET of this URL answers `status`, with `contains` in its body.
    pub http: Option<String>,
    /// The default is any 2xx.
    pub status: Option<u16>,
    /// Text that the body must have.
    pub contains: Option<String>,
    /// Holds while this query gives one number from `min` to `max` at `server`.
    pub prometheus: Option<String>,
    /// The URL of Prometheus.
    pub server: Option<String>,
    /// The lowest value that holds.
    pub min: Option<f64>,
    /// The highest value that holds.
    pub max: Option<f64>,
    /// Holds while this local command exits with 0.
    pub command: Option<Command>,
    /// Holds while each run of this job starts within `max_lateness`.
    pub job: Option<String>,
    /// The default is 30 seconds.
    pub max_lateness: Option<Duration>,
    /// Holds while the ledger's invariants do, and has recovered once a leader and all nodes are back.
    pub invariants: bool,
}

/// A step. Exactly one of `fault`, `wait`, `recover` and `command` is set.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table")]
pub struct Step {
    /// Injects this fault, and waits for its end.
    pub fault: Option<FaultSpec>,
    /// Starts the next step while the fault is active.
    pub background: bool,
    /// Waits.
    pub wait: Option<Duration>,
    /// Waits up to `recover_within` for the full steady state.
    pub recover: bool,
    /// Runs a local command, which must succeed.
    pub command: Option<Command>,
}

/// A command that undoes the command of a step.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct Rollback {
    /// A local command.
    pub command: Command,
}

/// Reads and validates a file.
///
/// # Errors
/// [`Exit::Usage`], with the line and column of each problem.
pub fn read(path: &Path) -> Result<Experiment, Failure> {
    let usage = |error: String| Failure::new(Exit::Usage, error, "");
    let shown = path.display();
    let text = read_text(path).map_err(|error| usage(format!("cannot read {shown}: {error}")))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let format = Format::of_path(path).unwrap_or_else(|| Format::of_text(text));
    let mut experiment = parse(format, text).map_err(|errors| {
        let lines = errors
            .iter()
            .map(|it| format!("{shown}:{}: {}", it.position, it.message));
        usage(lines.collect::<Vec<_>>().join("\n"))
    })?;
    if experiment.title.is_empty() {
        experiment.title = path.file_stem().unwrap_or_default().display().to_string();
    }
    Ok(experiment)
}

fn read_text(path: &Path) -> std::io::Result<String> {
    let file = std::io::Read::take(std::fs::File::open(path)?, limits::FILE_BYTES + 1);
    let text = std::io::read_to_string(file)?;
    match text.len() as u64 > limits::FILE_BYTES {
        true => Err(std::io::Error::other("it is larger than 1 MiB")),
        false => Ok(text),
    }
}

fn parse(format: Format, text: &str) -> Result<Experiment, Vec<Diagnostic>> {
    let documents = format.parse(text).map_err(|error| vec![error])?;
    let [document] = &documents[..] else {
        let position = documents
            .get(1)
            .map_or(Position { line: 1, column: 1 }, |it| it.position);
        return Err(vec![Diagnostic::new(
            position,
            "a file has exactly one experiment",
        )]);
    };
    let mut errors = Vec::new();
    match shoal_spec::read::table::<Experiment>(document, &mut errors) {
        Some(experiment) => {
            experiment.validate(document, &mut errors);
            errors.is_empty().then_some(experiment).ok_or(errors)
        }
        None => Err(errors),
    }
}

impl Experiment {
    fn validate(&self, document: &Node, errors: &mut Vec<Diagnostic>) {
        let mut report = |key: &str, index: usize, problem: Result<(), String>| {
            let list = document.get(key);
            let node = list.and_then(|list| list.elements()?.get(index)).or(list);
            let position = node.unwrap_or(document).position;
            errors.extend(
                problem
                    .err()
                    .map(|why| Diagnostic::of_key(position, key, &why)),
            );
        };
        for (key, count, least) in [
            ("steady_state", self.steady_state.len(), 1),
            ("abort", self.abort.len(), 0),
            ("step", self.step.len(), 1),
        ] {
            let most = if key == "step" {
                limits::STEPS
            } else {
                limits::PROBES
            };
            let why = || format!("an experiment needs {least} to {most} of them, and has {count}");
            report(key, 0, require((least..=most).contains(&count), why));
        }
        let is_too_short = self.interval.is_some_and(|it| it.0 < 50);
        report(
            "interval",
            0,
            require(!is_too_short, || "the minimum is 50ms".to_owned()),
        );
        for (key, probes) in [("steady_state", &self.steady_state), ("abort", &self.abort)] {
            for (index, probe) in probes.iter().enumerate() {
                report(key, index, probe.validate());
                let is_lenient = key == "abort" && probe.min_availability.is_some();
                let why = || "the first failure aborts; remove `min_availability`".to_owned();
                report(key, index, require(!is_lenient, why));
            }
        }
        for (index, step) in self.step.iter().enumerate() {
            report("step", index, step.validate());
        }
    }
}

fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(why)
}

impl Probe {
    /// Checks that its keys fit together.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let kinds = [
            self.service.is_some(),
            self.http.is_some(),
            self.prometheus.is_some(),
            self.command.is_some(),
            self.job.is_some(),
            self.invariants,
        ];
        require(kinds.iter().filter(|it| **it).count() == 1, || {
            "set exactly one of `service`, `http`, `prometheus`, `command`, `job` and `invariants`"
                .to_owned()
        })?;
        let [service, http, prometheus, _, job, _] = kinds;
        for (key, is_set, kind, applies) in [
            (
                "min_healthy",
                self.min_healthy.is_some(),
                "service",
                service,
            ),
            ("status", self.status.is_some(), "http", http),
            ("contains", self.contains.is_some(), "http", http),
            ("server", self.server.is_some(), "prometheus", prometheus),
            ("min", self.min.is_some(), "prometheus", prometheus),
            ("max", self.max.is_some(), "prometheus", prometheus),
            ("max_lateness", self.max_lateness.is_some(), "job", job),
        ] {
            require(applies || !is_set, || {
                format!("`{key}` applies only to `{kind}`")
            })?;
        }
        let is_bounded = self.server.is_some() && self.min.or(self.max).is_some();
        require(is_bounded || !prometheus, || {
            "`prometheus` needs `server`, and `min` or `max`".to_owned()
        })?;
        let is_share = self.min_availability.is_none_or(|it| it.0 <= 100.0);
        require(is_share, || "`min_availability` is at most 100%".to_owned())?;
        require(self.timeout.is_none_or(|it| it.0 > 0), || {
            "`timeout` must be more than 0".to_owned()
        })?;
        let mut urls = self.http.iter().chain(&self.server);
        urls.try_for_each(|url| {
            shoal_http::client::url(url)
                .map(drop)
                .map_err(|why| why.to_string())
        })
    }
}

impl Step {
    fn validate(&self) -> Result<(), String> {
        let kinds = [
            self.fault.is_some(),
            self.wait.is_some(),
            self.recover,
            self.command.is_some(),
        ];
        require(kinds.iter().filter(|it| **it).count() == 1, || {
            "set exactly one of `fault`, `wait`, `recover` and `command`".to_owned()
        })?;
        require(self.fault.is_some() || !self.background, || {
            "`background` applies only to `fault`".to_owned()
        })?;
        self.fault.as_ref().map_or(Ok(()), FaultSpec::validate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "[[steady_state]]\nservice = 'web'\n\n[[step]]\nfault = { action = 'pause', target = 'tasks' }\n";

    fn error(text: &str) -> String {
        let errors = parse(Format::Toml, text).unwrap_err();
        format!("{} {}", errors[0].position.line, errors[0].message)
    }

    #[test]
    fn each_format_gives_the_same_experiment() {
        let yaml =
            "steady_state:\n- service: web\nstep:\n- fault: {action: pause, target: tasks}\n";
        let json = r#"{"steady_state": [{"service": "web"}], "step": [{"fault": {"action": "pause", "target": "tasks"}}]}"#;
        let read = |format, text| format!("{:?}", parse(format, text).unwrap());
        assert_eq!(read(Format::Yaml, yaml), read(Format::Toml, VALID));
        assert_eq!(read(Format::Json, json), read(Format::Toml, VALID));
    }

    #[test]
    fn errors_name_the_line_and_the_fix() {
        for (old, new, line, part) in [
            ("service =", "servise =", "2 ", "did you mean `service`?"),
            (
                "'web'",
                "'web'\nstatus = 200",
                "1 ",
                "`status` applies only to `http`",
            ),
            ("'web'", "'web'\njob = 'a'", "1 ", "exactly one of"),
            ("'pause'", "'outage'", "4 ", "cannot hit tasks"),
            ("'tasks'", "'tasks', duration = '2h'", "4 ", "from 1s to 1h"),
        ] {
            let error = error(&VALID.replace(old, new));
            assert!(error.starts_with(line) && error.contains(part), "{error}");
        }
        assert!(error("title = 'a'").contains("needs 1 to"));
    }
}
