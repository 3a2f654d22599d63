//! Checks a job. Chronos' API accepts a job without a command, and runs one without a schedule at once, so a mistake in
//! either is an error here.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use shoal_builtin::jobs::calendar;
use shoal_chronos::Dialect;
use shoal_document::{Diagnostic, Node, UnknownKey};

use super::report::Findings;

type Job = Map<String, Value>;

/// Checks a job, and returns it with converted values.
pub(super) fn check(node: &Node, findings: &mut Findings) -> Value {
    let (schema, none) = (shoal_chronos::schema(), BTreeMap::new());
    let checked = schema.check(node.members().unwrap_or(&none));
    let job = checked.object;
    let at = |key: &str, problem: &str| {
        Diagnostic::of_key(node.get(key).unwrap_or(node).position, key, problem)
    };
    let before = findings.errors.len();
    findings.errors.extend(checked.invalid);
    for key in &checked.unknown {
        let mut diagnostic = key.diagnostic();
        match loss(&job, key) {
            Some(loss) => {
                diagnostic.message += &format!(" (without it, {loss})");
                findings.errors.push(diagnostic);
            }
            None => findings.warnings.push(diagnostic),
        }
    }
    if findings.errors.len() > before {
        return Value::Object(job);
    }
    let mut known = job.clone();
    known.retain(|key, _| schema.has_key(key));
    let now = shoal_host::clock::calendar();
    let error_of = |job: &Job| shoal_chronos::read(job, Dialect::Three, now).err();
    if let Some(error) = error_of(&known) {
        let key = cause(&known, |job| error_of(job).as_ref() == Some(&error));
        findings.errors.push(at(key, &error));
    }
    for (key, problem) in misreadings(&known) {
        findings.errors.push(at(key, &problem));
    }
    known.remove("scheduleTimeZone");
    for note in shoal_chronos::idle(&known) {
        let key = cause(&known, |job| shoal_chronos::idle(job).contains(&note));
        let position = node.get(key).unwrap_or(node).position;
        findings.warnings.push(Diagnostic::new(position, note));
    }
    Value::Object(job)
}

/// Whether a value is present and not blank.
fn is_set(value: Option<&Value>) -> bool {
    match value {
        None | Some(Value::Null) => false,
        Some(Value::String(text)) => !text.trim().is_empty(),
        Some(Value::Array(list)) => !list.is_empty(),
        Some(Value::Bool(_) | Value::Number(_) | Value::Object(_)) => true,
    }
}

fn has_image(job: &Job) -> bool {
    is_set(job.get("container").and_then(|one| one.get("image")))
}

fn has_trigger(job: &Job) -> bool {
    is_set(job.get("schedule")) || is_set(job.get("parents"))
}

/// What the job loses by an unknown key, if that is its command, its image or its schedule.
fn loss(job: &Job, key: &UnknownKey) -> Option<&'static str> {
    let has_command = is_set(job.get("command"));
    // A key that resembles no known key can be anything, unless it is marked as a comment.
    let is_comment = key.key.starts_with(['_', '#', '/', '$']) || key.key == "comment";
    let may_be = |keys: &[&str]| match &key.suggestion {
        Some(suggestion) => keys.contains(&suggestion.as_str()),
        None => key.is_top_level && !is_comment,
    };
    if !has_command && key.suggestion.as_deref() == Some("command") {
        return Some("the job has no command");
    }
    if !has_image(job) && key.suggestion.as_deref() == Some("image") {
        return Some("the job has no image and would run on the host");
    }
    let loses_trigger = !has_trigger(job) && may_be(&["schedule", "parents"]);
    loses_trigger.then_some("the job has no `schedule` or `parents` and would run at once")
}

/// Values that Chronos' API would replace with something else, by key.
fn misreadings(job: &Job) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    if !is_set(job.get("command")) && !has_image(job) {
        found.push((
            "command",
            "is required, unless `container` names an image".to_owned(),
        ));
    }
    for key in ["schedule", "parents"] {
        let is_blank = job.get(key).is_some_and(|value| !value.is_array());
        if is_blank && !has_trigger(job) {
            found.push((
                key,
                "is empty; remove the key to run the job once, now".to_owned(),
            ));
        }
    }
    let zone = job.get("scheduleTimeZone").and_then(Value::as_str);
    if let Some(zone) = zone.filter(|zone| calendar::zone(zone).is_none())
        && !is_set(job.get("parents"))
    {
        let problem = format!("unknown time zone '{zone}'; use a name such as Europe/Berlin");
        found.push(("scheduleTimeZone", problem));
    }
    let number = |key: &str| job.get(key).and_then(Value::as_f64);
    if number("retryFactor").is_some_and(|factor| !(1.0..=100.0).contains(&factor)) {
        found.push(("retryFactor", "must be from 1 to 100".to_owned()));
    }
    if number("maxCompletionTime").is_some_and(|limit| limit.fract() != 0.0) {
        found.push(("maxCompletionTime", "must be whole seconds".to_owned()));
    }
    found
}

/// The key that causes a problem. Chronos' messages name no key, so this looks for one that has the problem by itself,
/// and then for one without which the problem disappears.
fn cause(job: &Job, has_problem: impl Fn(&Job) -> bool) -> &str {
    let with = |keep: &dyn Fn(&str) -> bool| {
        let mut part = job.clone();
        part.retain(|key, _| key == "name" || keep(key));
        has_problem(&part)
    };
    let keys = || job.keys().map(String::as_str);
    let mut candidates = ["name"].into_iter().chain(keys());
    let alone = candidates.find(|key| with(&|own| own == *key));
    let needed = || keys().find(|key| !with(&|own| own != *key));
    alone.or_else(needed).unwrap_or_default()
}
