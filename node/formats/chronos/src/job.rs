//! Parses job definitions. Scalars of a wrong type are coerced as Jackson does. Source: Chronos.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value, json};
use shoal_api::job::{
    CatchUp, Clocks, Completion, Delivery, Failure, JobName, JobSpec, News, Overlap, RepeatedHour,
    Schedule, SkippedHour, Step, Switch, Trigger, UntrustedClock, Urgency,
};
use shoal_api::local;
use shoal_api::matcher::Pattern;
use shoal_api::service::{Backoff, Constraint, Field, Rule, TaskTemplate};
use shoal_api::task::{Demand, Uri};
use shoal_api::{Amount, Command, Resources, Timestamp};
use shoal_builtin::jobs::{JobRow, JobWrite, Past, WriteMode};
use shoal_workload::compile::{CompiledJob, context};

use crate::limits::{ARGUMENT_BYTES, URIS};
use crate::{container, extension, image, interval, secret};

/// The Chronos version that a client expects, which follows from the request path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Version 2, below `/scheduler`: a run that cannot start within a minute is skipped.
    Two,
    /// Version 3, below `/v1/scheduler`: missed runs are caught up with one run.
    Three,
}

/// A validated job definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// Its name.
    pub name: JobName,
    /// The parsed definition.
    pub spec: JobSpec,
    /// Its first scheduled time.
    pub next: Option<Timestamp>,
    /// Its run counters and last results, if the client sent them.
    pub past: Past,
    /// The networks and mounts of its container.
    pub demands: Vec<Demand>,
}

impl From<CompiledJob> for Job {
    fn from(job: CompiledJob) -> Job {
        let next = match &job.spec.trigger {
            Trigger::Schedule(schedule) => Some(schedule.first),
            Trigger::Parents(_) => None,
        };
        Job {
            name: job.name,
            spec: job.spec,
            next,
            past: Past::default(),
            demands: job.demands,
        }
    }
}

impl Job {
    /// The write of this definition, requested at `now`.
    pub fn into_write(self, mode: WriteMode, now: Timestamp) -> JobWrite {
        let mut write = JobWrite::new(self.name, self.spec, self.past, mode, now);
        write.demands = self.demands;
        write
    }

    /// Keeps the stored schedule if `given` repeats it as the job's listing shows it.
    ///
    /// A listing shows the next time as the start. A client that reads a job and writes it back would otherwise move
    /// a monthly job from the 31st to the 28th.
    pub fn keep_listed_schedule(&mut self, given: &Map<String, Value>, old: &JobRow) {
        if let (Trigger::Schedule(stored), Trigger::Schedule(new)) =
            (&old.spec.trigger, &mut self.spec.trigger)
            && stored.zone == new.zone
            && text(given, "schedule") == interval::show(stored, old.next, old.left)
        {
            *new = Schedule {
                clocks: new.clocks,
                ..stored.clone()
            };
        }
    }
}

pub(crate) fn text(given: &Map<String, Value>, key: &str) -> String {
    given.get(key).map(as_text).unwrap_or_default()
}

fn as_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(flag) => flag.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => String::new(),
    }
}

pub(crate) fn flag(given: &Map<String, Value>, key: &str, default: bool) -> bool {
    match given.get(key) {
        None | Some(Value::Null) => default,
        Some(Value::Bool(flag)) => *flag,
        Some(Value::Number(number)) => number.as_f64() != Some(0.0),
        Some(Value::String(text)) => text == "true",
        Some(Value::Array(_) | Value::Object(_)) => false,
    }
}

fn number(given: &Map<String, Value>, key: &str, default: f64) -> f64 {
    let read = match given.get(key) {
        Some(Value::Number(number)) => number.as_f64(),
        Some(Value::String(text)) => text.parse().ok(),
        Some(Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_)) | None => None,
    };
    // As in Chronos, a missing value and 0 both mean the default.
    read.filter(|number| number.is_finite() && *number > 0.0)
        .unwrap_or(default)
}

pub(crate) fn list<'a>(given: &'a Map<String, Value>, key: &str) -> &'a [Value] {
    let list = given.get(key).and_then(Value::as_array);
    list.map(Vec::as_slice).unwrap_or_default()
}

fn object(value: &Value) -> Map<String, Value> {
    value.as_object().cloned().unwrap_or_default()
}

/// Parses and validates a job definition.
///
/// # Errors
/// The first validation error.
pub fn read(given: &Map<String, Value>, dialect: Dialect, now: Timestamp) -> Result<Job, String> {
    let name = name(given, dialect)?;
    refuse_unsupported(given)?;
    let trigger = trigger(given, now)?;
    let next = match &trigger {
        Trigger::Schedule(schedule) => Some(schedule.first),
        Trigger::Parents(_) => None,
    };
    let lateness = lateness(given, dialect)?;
    let limit = number(given, "maxCompletionTime", 0.0);
    let mut demands = container::demands(given)?;
    let mut spec = JobSpec {
        task: task(given, &name, dialect, container::host_ports(&demands))?,
        trigger,
        retries: match given.get("retries") {
            None | Some(Value::Null) => 2,
            Some(_) => number(given, "retries", 0.0) as u32,
        },
        retry_wait: retry_wait(given)?,
        lateness,
        catch_up: one_of(given, "catchUp", &CATCH_UPS)?.unwrap_or(match lateness {
            // Source: Chronos, each version's rule.
            Some(_) => CatchUp::All,
            None => CatchUp::Last,
        }),
        overlap: one_of(given, "overlap", &OVERLAPS)?.unwrap_or(
            match flag(given, "concurrent", false) {
                true => Overlap::Allow,
                false => Overlap::Skip,
            },
        ),
        delivery: one_of(given, "delivery", &DELIVERIES)?.unwrap_or(Delivery::Once),
        limit: (limit > 0.0).then(|| Duration::from_secs(limit as u64)),
        failure: match flag(given, "softError", false) {
            true => Failure::Soft,
            false => Failure::Hard,
        },
        urgency: match flag(given, "highPriority", false) {
            true => Urgency::High,
            false => Urgency::Normal,
        },
        switch: match flag(given, "disabled", false) {
            true => Switch::Off,
            false => Switch::On,
        },
        news: news(given)?,
        definition: Bytes::from(kept(given, dialect).to_string()),
        decoded: Default::default(),
        completion: match flag(given, "async", false) {
            true => Completion::Call,
            false => Completion::Task,
        },
        kept_uris: kept_uris(given),
        secrets: secret::secrets(given)?,
        untrusted_clock: one_of(given, "untrustedClock", &UNTRUSTED_CLOCKS)?.unwrap_or_default(),
    };
    extension::apply(given, &mut spec, &mut demands)?;
    if spec.delivery == Delivery::Local {
        local::check(&spec)?;
    }
    Ok(Job {
        name,
        spec,
        next,
        past: past(given),
        demands,
    })
}

/// How late a run may start.
fn lateness(given: &Map<String, Value>, dialect: Dialect) -> Result<Option<Duration>, String> {
    Ok(match (duration(given, "epsilon")?, dialect) {
        (None, Dialect::Three) => None,
        (None, Dialect::Two) => Some(Duration::from_secs(60)),
        // No run can start in zero time.
        (Some(Duration::ZERO), _) => Some(Duration::from_secs(1)),
        (epsilon, _) => epsilon,
    })
}

/// Version 3 rejects spaces, `#` and non-ASCII letters. Source: Chronos.
fn name(given: &Map<String, Value>, dialect: Dialect) -> Result<JobName, String> {
    let name = JobName::new(&text(given, "name"));
    if dialect == Dialect::Two {
        return name;
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let name = name.ok().filter(|name| name.as_str().chars().all(is_plain));
    name.ok_or_else(|| {
        let most = JobName::BYTES;
        format!("the job's name is invalid. Allowed names: '[\\w\\.-]+', at most {most} bytes")
    })
}

/// The string fields that are stored only if the client sent them.
pub(crate) const AS_WRITTEN: [&str; 10] = [
    "epsilon",
    "catchUp",
    "overlap",
    "delivery",
    "retryWait",
    "retryFactor",
    "retryWaitMax",
    "skippedHour",
    "repeatedHour",
    "untrustedClock",
];

/// The values of the settings that Shoal adds to Chronos' format.
const CATCH_UPS: [(&str, CatchUp); 3] = [
    ("none", CatchUp::None),
    ("last", CatchUp::Last),
    ("all", CatchUp::All),
];
const OVERLAPS: [(&str, Overlap); 4] = [
    ("skip", Overlap::Skip),
    ("queue", Overlap::Queue),
    ("replace", Overlap::Replace),
    ("allow", Overlap::Allow),
];
const DELIVERIES: [(&str, Delivery); 4] = [
    ("once", Delivery::Once),
    ("at-most-once", Delivery::AtMostOnce),
    ("at-least-once", Delivery::AtLeastOnce),
    ("local", Delivery::Local),
];
const UNTRUSTED_CLOCKS: [(&str, UntrustedClock); 2] =
    [("run", UntrustedClock::Run), ("hold", UntrustedClock::Hold)];
const SKIPPED_HOURS: [(&str, SkippedHour); 2] =
    [("run", SkippedHour::Run), ("skip", SkippedHour::Skip)];
const REPEATED_HOURS: [(&str, RepeatedHour); 2] =
    [("once", RepeatedHour::Once), ("twice", RepeatedHour::Twice)];

/// Parses an optional enumeration, in any letter case.
fn one_of<T: Copy>(
    given: &Map<String, Value>,
    key: &str,
    known: &[(&str, T)],
) -> Result<Option<T>, String> {
    let word = text(given, key);
    if word.is_empty() {
        return Ok(None);
    }
    let found = known
        .iter()
        .find(|(own, _)| own.eq_ignore_ascii_case(&word));
    let words = || known.iter().map(|(own, _)| *own).collect::<Vec<_>>();
    match found {
        Some((_, value)) => Ok(Some(*value)),
        None => Err(format!(
            "{key} '{word}' must be one of {}",
            words().join(", ")
        )),
    }
}

/// The events that cause a notification.
fn news(given: &Map<String, Value>) -> Result<Vec<News>, String> {
    let words: Vec<&str> = match given.get("notify") {
        None | Some(Value::Null) => return Ok(News::USUAL.to_vec()),
        Some(Value::String(words)) => words
            .split([',', ' '])
            .filter(|word| !word.is_empty())
            .collect(),
        Some(Value::Array(words)) if words.iter().all(Value::is_string) => {
            words.iter().filter_map(Value::as_str).collect()
        }
        Some(other) => return Err(format!("notify {other} must be a list of strings")),
    };
    let read = words.into_iter().map(|word| {
        let found = News::ALL.into_iter().find(|news| news.as_str() == word);
        found.ok_or_else(|| {
            let all = News::ALL.map(News::as_str).join(", ");
            format!("notify '{word}' must be one of {all}")
        })
    });
    read.collect()
}

/// Parses an ISO 8601 period of fixed length: months are rejected, and a day has 24 hours.
fn duration(given: &Map<String, Value>, key: &str) -> Result<Option<Duration>, String> {
    let text = text(given, key);
    match (text.as_str(), interval::period(&text)) {
        ("", _) => Ok(None),
        (
            _,
            Some(Step::Period {
                months: 0,
                days,
                nanos,
            }),
        ) => {
            let days = Duration::from_secs(u64::from(days) * 86_400);
            Ok(Some(Duration::from_nanos(nanos) + days))
        }
        (_, Some(_) | None) => Err(format!("{key} '{text}' must be a period such as PT1M")),
    }
}

/// The backoff between retries. Chronos has a constant delay. Source: Chronos, `failure_retry`.
fn retry_wait(given: &Map<String, Value>) -> Result<Backoff, String> {
    let first = duration(given, "retryWait")?.unwrap_or(Duration::from_secs(60));
    let factor = number(given, "retryFactor", 1.0).clamp(1.0, 100.0);
    let most = duration(given, "retryWaitMax")?.unwrap_or(Duration::from_secs(3600));
    Ok(Backoff {
        first,
        factor: (factor * 1000.0) as u32,
        most: most.max(first),
    })
}

/// The counters that a client sends back, for example to restore a listed job. Source: Chronos.
fn past(given: &Map<String, Value>) -> Past {
    let count = |key| number(given, key, 0.0) as u32;
    let time = |key| text(given, key).parse().ok();
    Past {
        successes: count("successCount"),
        errors: count("errorCount"),
        errors_since: count("errorsSinceLastSuccess"),
        last_success: time("lastSuccess"),
        last_error: time("lastError"),
    }
}

fn refuse_unsupported(given: &Map<String, Value>) -> Result<(), String> {
    if !text(given, "executor").is_empty() {
        return Err("custom executors are not supported".to_owned());
    }
    Ok(())
}

/// The fields decide whether a job is scheduled or dependent, regardless of the route. Source:
/// Chronos.
fn trigger(given: &Map<String, Value>, now: Timestamp) -> Result<Trigger, String> {
    let parents = list(given, "parents").iter().map(as_text);
    let parents = parents.map(|parent| JobName::new(&parent));
    let parents: Vec<JobName> = parents.collect::<Result<_, _>>()?;
    if !parents.is_empty() {
        return Ok(Trigger::Parents(parents));
    }
    let clocks = Clocks {
        skipped: one_of(given, "skippedHour", &SKIPPED_HOURS)?.unwrap_or_default(),
        repeated: one_of(given, "repeatedHour", &REPEATED_HOURS)?.unwrap_or_default(),
    };
    let zone = text(given, "scheduleTimeZone");
    let schedule = match text(given, "schedule").as_str() {
        "" => interval::parse("R1//PT24H", "", clocks, now),
        schedule => interval::parse(schedule, &zone, clocks, now),
    };
    schedule.map(Trigger::Schedule)
}

/// Checks that the command and the variables can be passed to `exec`, which would otherwise fail
/// only at run time.
fn check_texts(command: &Command, variables: &[(Arc<str>, Arc<str>)]) -> Result<(), String> {
    let texts: Vec<&Arc<str>> = match command {
        Command::Shell(line) => vec![line],
        Command::Exec { program, arguments } => std::iter::once(program).chain(arguments).collect(),
        Command::Image { arguments } => arguments.iter().collect(),
    };
    if let Some(long) = texts.iter().find(|text| text.len() >= ARGUMENT_BYTES) {
        let (have, most) = (long.len(), ARGUMENT_BYTES - 1);
        return Err(format!(
            "the command has {have} bytes, and the kernel's limit is {most}; download a script with `fetch` and run \
             that"
        ));
    }
    if texts.iter().any(|text| text.contains('\0')) {
        return Err("the command must not contain a NUL character".to_owned());
    }
    for (name, value) in variables {
        if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
            return Err(format!("environment variable '{name}' is invalid"));
        }
        if name.len() + value.len() + 2 > ARGUMENT_BYTES {
            let most = ARGUMENT_BYTES - 2;
            return Err(format!(
                "environment variable '{name}' has more than {most} bytes"
            ));
        }
    }
    Ok(())
}

fn task(
    given: &Map<String, Value>,
    name: &JobName,
    dialect: Dialect,
    mut resources: Resources,
) -> Result<TaskTemplate, String> {
    let (line, shell) = (text(given, "command"), flag(given, "shell", true));
    let command = match shell {
        true => Command::Shell(Arc::from(line)),
        false => {
            let arguments = list(given, "arguments").iter().map(as_text);
            let arguments = std::iter::once(line.clone()).chain(arguments);
            Command::Exec {
                program: Arc::from(line.as_str()),
                arguments: arguments.map(Arc::from).collect(),
            }
        }
    };
    let image = image::image(given)?;
    let command = image::command(command, image.as_ref());
    for (key, default) in [("cpus", 0.1), ("mem", 128.0), ("disk", 256.0)] {
        let amount = Amount::from_f64(number(given, key, default));
        let amount = amount.filter(|amount| amount.0 > 0);
        let amount = amount.ok_or_else(|| format!("{key} is out of range"))?;
        // The names are distinct, so this cannot fail.
        let _ = resources.add(&Resources::scalar_of(key, amount));
    }
    let variables = list(given, "environmentVariables").iter();
    let variables = variables.filter(|one| !secret::is_secret(one));
    let variables = variables.map(object).map(|one| {
        (
            Arc::from(text(&one, "name")),
            Arc::from(text(&one, "value")),
        )
    });
    let variables: Vec<(Arc<str>, Arc<str>)> = variables.collect();
    check_texts(&command, &variables)?;
    let user = text(given, "runAsUser");
    Ok(TaskTemplate {
        command,
        context: context::of_job(&text(given, "owner"), &resources),
        environment: variables,
        user: (!user.is_empty()).then(|| Arc::from(user)),
        resources,
        uris: uris(given, name, dialect)?,
        constraints: constraints(given)?,
        kill_grace: None,
        image,
    })
}

/// Chronos lists downloads under both `uris` and `fetch`, but accepts only one of them. Source:
/// Chronos. Shoal accepts both if they agree, so that a listed job can be written back.
fn uris(given: &Map<String, Value>, name: &JobName, dialect: Dialect) -> Result<Vec<Uri>, String> {
    let (old, new) = (list(given, "uris"), list(given, "fetch"));
    if old.len() > URIS {
        return Err(format!("a job has at most {URIS} uris"));
    }
    let fetched: HashSet<&Value> = new.iter().filter_map(|one| one.get("uri")).collect();
    let is_said = |uri: &Value| fetched.contains(uri);
    if !new.is_empty() && !old.iter().all(is_said) {
        let why = "Tried to add both uri (deprecated) and fetch parameters on";
        return Err(format!("{why} {name}"));
    }
    let old = old.iter().filter(|_| new.is_empty());
    let old = old.map(|uri| object(&json!({ "uri": uri, "extract": true })));
    let all: Vec<Map<String, Value>> = old.chain(new.iter().map(object)).collect();
    if all.iter().any(|one| text(one, "uri").is_empty()) {
        return Err("each fetch entry must have a uri".to_owned());
    }
    let uris = all.into_iter().map(|one| {
        let (value, file) = (text(&one, "uri"), text(&one, "output_file"));
        let plain = value.split(['?', '#']).next().unwrap_or_default();
        let last = plain.rsplit('/').next().unwrap_or_default().to_owned();
        let executable = flag(&one, "executable", false);
        Uri {
            value: Arc::from(value.as_str()),
            file: Arc::from(if file.is_empty() { last } else { file }),
            executable,
            extract: flag(&one, "extract", dialect == Dialect::Three) && !executable,
        }
    });
    Ok(uris.collect())
}

fn kept_uris(given: &Map<String, Value>) -> Vec<Arc<str>> {
    let all = list(given, "fetch").iter().map(object);
    let kept = all.filter(|one| flag(one, "cache", false));
    kept.map(|one| {
        let uri = text(&one, "uri");
        // Agents identify cached URIs without their digests.
        Arc::from(uri.split("#sha256=").next().unwrap_or_default())
    })
    .collect()
}

/// Chronos drops unknown operators; Shoal rejects them.
fn constraints(given: &Map<String, Value>) -> Result<Vec<Constraint>, String> {
    let list = list(given, "constraints").iter();
    let read = list.map(|value| {
        let words = value.as_array().map(Vec::as_slice).unwrap_or_default();
        let words: Vec<String> = words.iter().map(as_text).collect();
        let [field, operator, value] = &words[..] else {
            return Err("a constraint must be [attribute, operator, value]".to_owned());
        };
        let rule = match operator.to_ascii_uppercase().as_str() {
            "EQUALS" => Rule::Is(Arc::from(value.as_str())),
            "LIKE" => Rule::Like(Arc::from(value.as_str())),
            "UNLIKE" => Rule::Unlike(Arc::from(value.as_str())),
            _ => {
                return Err(format!(
                    "constraints are EQUALS, LIKE or UNLIKE, not {operator}"
                ));
            }
        };
        if matches!(rule, Rule::Like(_) | Rule::Unlike(_)) {
            Pattern::new(value)?;
        }
        let field = Field::named(field);
        Ok(Constraint { field, rule })
    });
    read.collect()
}

/// The stored fields, with the client's values or their defaults. Source: Chronos.
pub(crate) fn kept(given: &Map<String, Value>, dialect: Dialect) -> Value {
    let mut kept = Map::new();
    for key in [
        "command",
        "executor",
        "executorFlags",
        "taskInfoData",
        "owner",
        "ownerName",
        "description",
        "runAsUser",
        "scheduleTimeZone",
    ] {
        kept.insert(key.to_owned(), json!(text(given, key)));
    }
    for (key, default) in [
        ("shell", true),
        ("softError", false),
        ("dataProcessingJobType", false),
        ("highPriority", false),
        ("concurrent", false),
    ] {
        kept.insert(key.to_owned(), json!(flag(given, key, default)));
    }
    for (key, default) in [("cpus", 0.1), ("disk", 256.0), ("mem", 128.0)] {
        kept.insert(key.to_owned(), json!(number(given, key, default)));
    }
    for key in [
        "fetch",
        "uris",
        "environmentVariables",
        "arguments",
        "constraints",
    ] {
        kept.insert(key.to_owned(), json!(list(given, key)));
    }
    for key in ["container", "notify"] {
        if let Some(value) = given.get(key).filter(|value| !value.is_null()) {
            kept.insert(key.to_owned(), value.clone());
        }
    }
    if let Some(secrets) = secret::kept(given) {
        kept.insert("secrets".to_owned(), secrets);
    }
    if dialect == Dialect::Two {
        // Store this default, so that it survives a read and a write through version 3.
        kept.insert("epsilon".to_owned(), json!("PT60S"));
    }
    if dialect == Dialect::Two || given.contains_key("async") {
        kept.insert("async".to_owned(), json!(flag(given, "async", false)));
    }
    let limit = number(given, "maxCompletionTime", 0.0);
    kept.insert("maxCompletionTime".to_owned(), json!(limit as u64));
    for key in AS_WRITTEN {
        if given.contains_key(key) {
            kept.insert(key.to_owned(), json!(text(given, key)));
        }
    }
    Value::Object(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(value: Value, dialect: Dialect) -> Result<Job, String> {
        read(
            value.as_object().unwrap(),
            dialect,
            Timestamp::from_nanos(1_700_000_000_000_000_000),
        )
    }

    #[test]
    fn jobs_are_read_as_leniently_as_ever() {
        let posted = json!({
            "name": 7, "command": "true", "schedule": "R/2014-03-08T20:00:00Z/PT2M", "retries": 0,
            "cpus": "0.5", "mem": 0, "disabled": "true", "owner": null,
        });
        let read = job(posted.clone(), Dialect::Two).unwrap();
        assert_eq!(read.name.as_str(), "7");
        assert_eq!((read.spec.retries, read.spec.switch), (0, Switch::Off));
        assert_eq!(read.spec.lateness, Some(Duration::from_secs(60)));
        assert_eq!(
            read.spec.task.resources.to_string(),
            "cpus:0.5; disk:256; mem:128"
        );
        assert_eq!(read.spec.catch_up, CatchUp::All);
        let read = job(posted, Dialect::Three).unwrap();
        assert_eq!(
            (read.spec.lateness, read.spec.catch_up),
            (None, CatchUp::Last)
        );
        let more = json!({
            "name": "b", "overlap": "queue", "catchUp": "none", "delivery": "at-most-once",
            "retryWait": "PT5S", "retryFactor": 2, "retryWaitMax": "PT1M",
        });
        let read = job(more, Dialect::Three).unwrap().spec;
        let words = (read.overlap, read.catch_up, read.delivery);
        assert_eq!(words, (Overlap::Queue, CatchUp::None, Delivery::AtMostOnce));
        assert_eq!(
            (read.retry_wait.first.as_secs(), read.retry_wait.factor),
            (5, 2000)
        );
        let told = |notify: Value| {
            let given = json!({ "name": "b", "command": "x", "notify": notify });
            job(given, Dialect::Three).map(|job| job.spec.news)
        };
        let both = Ok(vec![News::Failure, News::Recovery]);
        assert_eq!(told(json!("failure, recovery")), both);
        assert_eq!(told(json!(["failure", "recovery"])), both);
        assert!(told(json!({ "failure": true })).is_err());
        let child = json!({ "name": "c", "command": "x", "parents": ["7"] });
        assert!(matches!(
            job(child, Dialect::Three).unwrap().spec.trigger,
            Trigger::Parents(_)
        ));
        let spaced = json!({ "name": "a b#1", "command": "x" });
        assert_eq!(
            job(spaced.clone(), Dialect::Two).unwrap().name.as_str(),
            "a b#1"
        );
        for bad in [
            spaced,
            json!({ "command": "x" }),
            json!({ "name": "a/b" }),
            json!({ "name": "a", "schedule": "often" }),
            json!({ "name": "a", "schedule": "R/9999-01-01T00:00:00Z/P1D" }),
            json!({ "name": "a", "command": "x".repeat(131_072) }),
            json!({ "name": "a", "command": "a\0b" }),
            json!({ "name": "a", "environmentVariables": [{ "name": "A=B", "value": "" }] }),
            json!({ "name": "a", "overlap": "perhaps" }),
            json!({ "name": "a", "skippedHour": "perhaps" }),
            json!({ "name": "a", "fetch": ["http://a/b"] }),
            json!({ "name": "a", "notify": ["rain"] }),
            json!({ "name": "a", "epsilon": "P1M" }),
            json!({ "name": "a", "container": { "image": "x", "network": "MESH" } }),
            json!({ "name": "a", "uris": ["x"], "fetch": [{ "uri": "y" }] }),
            json!({ "name": "a", "constraints": [["a", "NEAR", "b"]] }),
        ] {
            assert!(job(bad.clone(), Dialect::Three).is_err(), "{bad}");
        }
    }

    #[test]
    fn constraints_can_name_the_region_and_the_zone() {
        let all = [["@region", "EQUALS", "a"], ["@zone", "LIKE", "b"]];
        let read = constraints(json!({ "constraints": all }).as_object().unwrap()).unwrap();
        let fields: Vec<Field> = read.into_iter().map(|one| one.field).collect();
        assert_eq!(fields, [Field::Region, Field::Zone]);
    }

    #[test]
    fn a_listed_job_that_is_written_back_keeps_its_day() {
        let monthly = |schedule: &str| json!({ "name": "a", "command": "x", "schedule": schedule });
        let stored = job(monthly("R/2026-01-31T00:00:00Z/P1M"), Dialect::Three).unwrap();
        let row = JobRow {
            number: 1,
            spec: Arc::new(stored.spec),
            written: Timestamp::default(),
            next: "2026-02-28T00:00:00Z".parse().ok(),
            left: None,
            successes: 0,
            errors: 0,
            errors_since: 0,
            last_success: None,
            last_error: None,
            taken: None,
            beginning: Default::default(),
        };
        let keeps_schedule = |given: Value| {
            let mut read = job(given.clone(), Dialect::Three).unwrap();
            read.keep_listed_schedule(given.as_object().unwrap(), &row);
            read.spec.trigger == row.spec.trigger
        };
        assert!(keeps_schedule(crate::show::job(&stored.name, &row)));
        assert!(!keeps_schedule(monthly("R/2026-02-28T00:00:00Z/P1M")));
    }

    #[test]
    fn agents_run_by_themselves_what_they_can() {
        let local = |key: &str, value: Value| {
            let mut given = json!({ "name": "a", "command": "x", "delivery": "local" });
            given[key] = value;
            job(given, Dialect::Three).map(|job| job.spec.delivery)
        };
        assert_eq!(local("overlap", json!("Queue")), Ok(Delivery::Local));
        assert!(local("concurrent", json!(true)).is_err());
        assert!(local("parents", json!(["b"])).is_err());
        assert!(local("async", json!(true)).is_err());
    }

    #[test]
    fn what_is_ours_and_what_is_of_one_version_only_is_read() {
        let nights = json!({
            "name": "n", "command": "x", "schedule": "30 2 * * *", "skippedHour": "skip",
            "repeatedHour": "twice", "async": true,
            "uris": ["http://a/b"], "fetch": [{ "uri": "http://a/b", "cache": true }],
        });
        let read = job(nights, Dialect::Two).unwrap().spec;
        let Trigger::Schedule(schedule) = &read.trigger else {
            panic!("{read:?}");
        };
        let clocks = (schedule.clocks.skipped, schedule.clocks.repeated);
        assert_eq!(clocks, (SkippedHour::Skip, RepeatedHour::Twice));
        assert_eq!(read.completion, Completion::Call);
        assert_eq!(&*read.kept_uris[0], "http://a/b");
        assert_eq!(read.task.uris.len(), 1);
        assert!(
            !read.task.uris[0].extract,
            "version 2 unpacks nothing unasked"
        );
        let child = json!({ "name": "c", "command": "x", "parents": [7] });
        let seven = JobName::new("7").unwrap();
        let parents = job(child, Dialect::Two).unwrap().spec.trigger;
        assert_eq!(parents, Trigger::Parents(vec![seven]));
    }
}
