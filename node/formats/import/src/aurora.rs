//! Converts Aurora jobs to native services and jobs.
//!
//! The keys and their defaults are those of Aurora's configuration reference.

mod container;
mod policy;
mod ports;
mod processes;
mod raw;
mod references;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};
use shoal_document::sparse::{merged, pruned};
use shoal_document::{Format, Node};
use shoal_spec::export::Specs;
use shoal_spec::read::table;
use shoal_workload::Workload;

use crate::Report;
use crate::field::{Field, Reader};
use crate::limits::EXPANSION_BYTES;
use ports::Ports;

/// How Aurora runs a job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Service,
    AdHoc,
    Cron,
}

/// The error for a `.aurora` file, with the commands that convert it. `None` for any other file.
pub fn python_error(file: &str, text: &str) -> Option<String> {
    let is_python = || {
        let lists_jobs = |line: &str| {
            line.strip_prefix("jobs")
                .is_some_and(|it| it.trim_start().starts_with('='))
        };
        Format::of_path(file.as_ref()).is_none()
            && (text.contains("Job(") || text.contains("Service("))
            && text.lines().any(lists_jobs)
            && Format::Toml.parse(text).is_err()
    };
    let is_named =
        file.to_ascii_lowercase().ends_with(".aurora") && !text.trim_start().starts_with('{');
    (is_named || is_python()).then(|| {
        let path = if file == "<stdin>" { "FILE".to_owned() } else { ports::word(file) };
        format!(
            "{file}: a .aurora file is a Python program; print each job as JSON with Aurora's client, and convert that:\n  \
             aurora job inspect --write-json CLUSTER/ROLE/ENVIRONMENT/NAME {path} > job.json\n  \
             shoal import aurora job.json > job.toml"
        )
    })
}

/// Whether a JSON value is an Aurora job.
pub fn is_job(node: &Node) -> bool {
    node.get("task")
        .is_some_and(|it| it.get("processes").is_some())
}

/// Adds the jobs of one file to `specs`.
pub fn convert(file: &str, text: &str, specs: &mut Specs, report: &mut Report) {
    if let Some(error) = python_error(file, text) {
        return report.errors.push(error);
    }
    let start = text.trim_start();
    if start.starts_with("JobConfiguration(") {
        let Some(json) = raw::job(text) else {
            return report.errors.push(format!("{file}: expected one job with Thermos' executorConfig; print it with --write-json, without --raw"));
        };
        report.warnings.push(format!(
            "{file}: --raw omits `update_config`, so Aurora's defaults apply; --write-json keeps it"
        ));
        return convert(
            &format!("{file} (executorConfig.data)"),
            &json,
            specs,
            report,
        );
    }
    if start.starts_with("Job level information") {
        return report.errors.push(format!(
            "{file}: this is the summary of a job; add --write-json to `aurora job inspect`"
        ));
    }
    let (reader, mut budget) = (Reader::default(), EXPANSION_BYTES);
    for document in &report.parse(file, text) {
        let list = document.get("jobs").unwrap_or(document);
        if document.get("jobs").is_some() {
            let root = reader.root(document);
            root.get("jobs").skip();
            root.report_unknown();
        }
        let jobs = list.elements().filter(|it| !it.is_empty());
        for node in jobs.unwrap_or(std::slice::from_ref(list)) {
            if node.get("task").is_none() {
                reader.root(node).error("expected an Aurora job with the key `task`, as `aurora job inspect --write-json` prints it");
            } else if let Some(node) = references::resolve(node, &mut budget) {
                let job = reader.root(&node);
                let (kind, name, native) = translate(&job);
                if !reader.has_errors() {
                    job.report_unknown();
                    add(&job, kind, name, &native, specs);
                }
            } else {
                reader
                    .root(node)
                    .error("the {{…}} references form a cycle or insert too much text");
            }
        }
    }
    reader.finish(file, report);
}

fn translate(job: &Field<'_>) -> (Kind, String, Value) {
    let kind = match (
        non_empty(&job.get("cron_schedule")),
        job.get("service").flag(),
    ) {
        (Some(_), Some(true)) => {
            job.get("service")
                .error("a service cannot have a `cron_schedule`");
            Kind::Cron
        }
        (Some(_), _) => Kind::Cron,
        (None, Some(true)) => Kind::Service,
        (None, _) => Kind::AdHoc,
    };
    let mut ports = Ports::new(job, kind);
    let container = container::convert(job);
    let processes = processes::convert(
        &job.get("task"),
        job.get("role").text(),
        &container["image"],
        &mut ports,
    );
    let policy = policy::convert(job, kind, &mut ports);
    let mut native = Value::Object(pruned(merged(merged(container, processes), policy)));
    ports.declare(job, &mut native);
    (kind, name(job, kind), native)
}

fn name(job: &Field<'_>, kind: Kind) -> String {
    job.get("cluster").skip();
    let task = job.get("task");
    let first = task
        .get("processes")
        .elements()
        .first()
        .and_then(|it| it.get("name").text());
    let task_name = task.get("name");
    let implied = non_empty(&job.get("name"))
        .or_else(|| non_empty(&task_name))
        .or(first);
    let name = implied.unwrap_or_else(|| job.get("name").required());
    let parts = [
        job.get("role").required(),
        job.get("environment").required(),
        name,
    ];
    if kind == Kind::Cron {
        return parts.join(".");
    }
    let given = parts.join("/");
    let name = given.to_ascii_lowercase().replace('_', "-");
    if name != given {
        job.get("name").warn(&format!("renamed to {name}, in the path of its serverset too: a service's name has no upper case and no `_`"));
    }
    name
}

/// Validates a definition as `shoal apply` does.
fn add(job: &Field<'_>, kind: Kind, name: String, native: &Value, specs: &mut Specs) {
    let invalid = |why: &str| job.error(&format!("cannot convert {name}: {why}"));
    let nodes = match Format::Json.parse(&native.to_string()) {
        Ok(nodes) => nodes,
        Err(error) => return invalid(&error.message),
    };
    let mut errors = Vec::new();
    let workload = match kind {
        Kind::Cron => table(&nodes[0], &mut errors).map(Workload::Job),
        Kind::Service | Kind::AdHoc => table(&nodes[0], &mut errors).map(Workload::Service),
    };
    errors.iter().for_each(|it| invalid(&it.message));
    let Some(workload) = workload else { return };
    for error in workload.validate(&name).err().unwrap_or_default() {
        invalid(&error.to_string());
    }
    let is_repeated = match workload {
        Workload::Service(it) => specs.document.service.insert(name.clone(), *it).is_some(),
        Workload::Job(it) => specs.document.job.insert(name.clone(), *it).is_some(),
        Workload::Lane(_) => unreachable!("Aurora has no lanes"),
    };
    if is_repeated {
        invalid("an earlier job has the same name; convert the jobs of each cluster separately");
    }
}

/// An optional string that must not be empty.
fn non_empty<'a>(field: &Field<'a>) -> Option<&'a str> {
    field.is_set().then(|| field.required())
}

/// An optional string that can be empty. Aurora applies a default only to an absent key.
fn string<'a>(field: &Field<'a>) -> Option<&'a str> {
    field.is_set().then(|| field.text().unwrap_or_default())
}

/// Refuses a 0 with which Aurora cannot run the job.
fn refuse_zero(field: &Field<'_>) {
    if field.number() == Some(0.0) {
        field.error("must be more than 0");
    }
}

fn duration(seconds: f64) -> Value {
    json!(format!("{}ms", (seconds * 1000.0).ceil()))
}
