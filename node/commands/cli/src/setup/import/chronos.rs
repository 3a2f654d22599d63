//! `shoal import chronos`: imports Chronos jobs, and reports the result for each.

use clap::Args;
use serde_json::{Map, Value, json};
use shoal_chronos::Dialect;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::output::{Column, OutputForm, text_at};
use crate::setup::import::{report, source};

/// `shoal import chronos`.
#[derive(Args, Clone, Debug)]
pub struct ChronosFlags {
    /// Print the result for each job without importing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Overwrite existing jobs.
    #[arg(long)]
    pub replace: bool,
    /// A file with the response of Chronos' `jobs` endpoint, or the URL of Chronos: http://HOST:PORT.
    #[arg(value_name = "FILE|URL")]
    pub source: String,
}

/// Runs the import.
///
/// The source cannot be read, or a job was refused. The report names the refused jobs.
pub fn import(client: &Client, form: OutputForm, flags: &ChronosFlags) -> Result<(), Failure> {
    let mut open = read(&flags.source)?;
    let mut done: Vec<Value> = Vec::new();
    // Parents are imported before the jobs that depend on them.
    while !open.is_empty() {
        let names: Vec<String> = open.iter().map(|job| text_at(job, "/name")).collect();
        let waits = |job: &Value| {
            let parents = job["parents"].as_array().into_iter().flatten();
            parents
                .filter_map(Value::as_str)
                .any(|parent| names.iter().any(|name| name == parent))
        };
        let (later, ready): (Vec<Value>, Vec<Value>) = open.into_iter().partition(waits);
        if ready.is_empty() {
            let why = "it is part of a dependency cycle";
            let later = later.iter();
            done.extend(later.map(|job| row(job, "refused", vec![why.to_owned()])));
            break;
        }
        for job in ready {
            done.push(take(client, flags, &job)?);
        }
        open = later;
    }
    let name = Column {
        heading: "JOB",
        cell: |row| text_at(row, "/job"),
    };
    report(form, "jobs", name, &done)
}

fn row(job: &Value, result: &str, notes: Vec<String>) -> Value {
    json!({ "job": text_at(job, "/name"), "result": result, "notes": notes })
}

/// Reads the jobs from a file or from a running Chronos.
fn read(from: &str) -> Result<Vec<Value>, Failure> {
    let jobs = match source(from, &["/v1/scheduler/jobs", "/scheduler/jobs"])? {
        Value::Array(jobs) => jobs,
        Value::Object(mut one) => match one.remove("jobs") {
            Some(Value::Array(jobs)) => jobs,
            _ => vec![Value::Object(one)],
        },
        _ => Vec::new(),
    };
    match jobs.iter().all(|job| job.get("name").is_some()) && !jobs.is_empty() {
        true => Ok(jobs),
        false => {
            let why = format!("{from}: found no list of Chronos jobs");
            Err(Failure::new(Exit::Usage, why, ""))
        }
    }
}

/// Imports one job, and returns its row of the report.
fn take(client: &Client, flags: &ChronosFlags, job: &Value) -> Result<Value, Failure> {
    let name = text_at(job, "/name");
    let refused = |why: String| Ok(row(job, "refused", vec![why]));
    let mut given = job.as_object().cloned().unwrap_or_default();
    let changes = adapt(&mut given);
    // Chronos 2 always has this key, and Chronos 3 never does.
    let (dialect, path) = match given.contains_key("epsilon") {
        true => (Dialect::Two, "/scheduler/iso8601"),
        false => (Dialect::Three, "/v1/scheduler/iso8601"),
    };
    if let Err(why) = shoal_chronos::read(&given, dialect, shoal_host::clock::calendar()) {
        return refused(why);
    }
    let is_there = match client.get(&format!("/shoal/v1/jobs/{}/runs?count=1", encode(&name))) {
        Ok(_) => true,
        Err(failure) if failure.exit == Exit::NotFound => false,
        Err(failure) => return Err(failure),
    };
    if is_there && !flags.replace {
        return refused("a job with this name exists: pass --replace to overwrite it".to_owned());
    }
    if !flags.dry_run
        && let Err(failure) = client.post(path, &Value::Object(given.clone()))
    {
        return match failure.exit {
            Exit::NoMaster => Err(failure),
            _ => refused(failure.error),
        };
    }
    let result = if changes.is_empty() {
        "taken"
    } else {
        "changed"
    };
    let notes = changes.into_iter().chain(shoal_chronos::idle(&given));
    Ok(row(job, result, notes.collect()))
}

/// Rewrites a job so that it behaves as it did in Chronos. Returns a note for each change.
fn adapt(job: &mut Map<String, Value>) -> Vec<String> {
    let mut notes = Vec::new();
    let known = |rule: &Value| {
        let operator = rule.get(1).and_then(Value::as_str).unwrap_or_default();
        ["EQUALS", "LIKE", "UNLIKE"].contains(&operator.to_ascii_uppercase().as_str())
    };
    if let Some(rules) = job.get_mut("constraints").and_then(Value::as_array_mut) {
        let before = rules.len();
        rules.retain(known);
        if rules.len() < before {
            notes.push("constraints that Chronos ignores are omitted".to_owned());
        }
    }
    let command = job
        .get("command")
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned();
    let is_url = ["http:", "https:", "ftp:"]
        .iter()
        .any(|scheme| command.starts_with(scheme));
    if is_url {
        let (url, rest) = command.split_once(' ').unwrap_or((&command, ""));
        let plain = url.split(['?', '#']).next().unwrap_or_default();
        let file = plain.rsplit('/').next().unwrap_or_default();
        let fetched = json!({ "uri": url, "executable": true, "extract": false });
        match job.get_mut("fetch").and_then(Value::as_array_mut) {
            Some(all) => all.push(fetched),
            None => drop(job.insert("fetch".to_owned(), json!([fetched]))),
        }
        job.insert(
            "command".to_owned(),
            json!(format!("./{file} {rest}").trim_end()),
        );
        notes.push("its command is a URL: it is fetched, then run".to_owned());
    }
    // Chronos lists the same downloads under both `uris` and `fetch`.
    let has = |job: &Map<String, Value>, key: &str| {
        job.get(key)
            .and_then(Value::as_array)
            .is_some_and(|all| !all.is_empty())
    };
    if has(job, "uris") && has(job, "fetch") {
        job.remove("uris");
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_chronos_did_unasked_is_written_down() {
        let mut job = json!({
            "name": "a",
            "command": "http://example.org/run.sh?x=1 fast",
            "constraints": [["rack", "LIKE", "a"], ["rack", "NEAR", "b"]],
            "uris": ["http://example.org/b"],
            "fetch": [{ "uri": "http://example.org/b" }],
        });
        let job = job.as_object_mut().unwrap();
        assert_eq!(adapt(job).len(), 2);
        assert_eq!(job["command"], "./run.sh fast");
        assert_eq!(job["constraints"].as_array().unwrap().len(), 1);
        assert_eq!(job["fetch"].as_array().unwrap().len(), 2);
        assert!(!job.contains_key("uris"));
        assert!(adapt(job).is_empty());
    }
}
