//! `shoal diff`: compares two versions of a service, or a file with the deployed services.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_chronos::Dialect;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_marathon::{stored, with_defaults};
use shoal_spec::export::{self, Specs};
use shoal_v1::rollouts::{DEFINITIONS_PATH, StoredDefinition};

use super::history::timestamp;
use super::plan::{apps_of, removed_by};
use super::stored::found;
use super::{older, pods};
use crate::definitions::{Definition, Kind, VariableFlags, Warnings, load};
use crate::output::{Column, OutputForm, print_list, say, text_at};
use crate::response::parse;

/// `shoal diff`.
#[derive(Args, Clone, Debug)]
pub struct DiffFlags {
    /// A service, such as /shop/web, or a file as for `shoal apply`.
    #[arg(value_name = "SERVICE|FILE")]
    pub name: String,
    /// The old version, from `shoal history` [default: the previous version].
    #[arg(value_name = "VERSION")]
    pub from: Option<String>,
    /// The new version [default: the current version].
    #[arg(value_name = "OTHER")]
    pub to: Option<String>,
    /// The variables of the file.
    #[command(flatten)]
    pub variables: VariableFlags,
}

/// The fields of an app that are not part of its definition.
const RUNTIME: &[&str] = &[
    "deployments",
    "id",
    "lastTaskFailure",
    "readinessCheckResults",
    "taskStats",
    "tasks",
    "tasksHealthy",
    "tasksRunning",
    "tasksStaged",
    "tasksUnhealthy",
    "version",
    "versionInfo",
];

/// `shoal diff`.
///
/// # Errors
/// A file is invalid, or a request fails.
pub fn diff(client: &Client, form: OutputForm, flags: &DiffFlags) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let file = Path::new(&flags.name);
    if file.is_file() || flags.name == "-" {
        if flags.from.is_some() {
            let why = "a file can only be compared with the current version";
            return Err(Failure::new(Exit::Usage, why, "omit VERSION"));
        }
        let definitions = load(&[file.to_owned()], &flags.variables, Warnings::Print)?;
        let (native, foreign): (Vec<_>, Vec<_>) =
            definitions.iter().partition(|one| one.native.is_some());
        for one in native {
            rows.extend(native_rows(client, one)?);
        }
        for one in foreign.iter().filter(|one| one.kind != Kind::Job) {
            for (app, now) in apps_of(client, one)? {
                let mut wanted = with_defaults(stored(&app.spec));
                wanted.insert("instances".to_owned(), json!(app.spec.instances));
                let old = now.unwrap_or_else(|| json!({}));
                compare(app.id.as_str(), "", &old, &Value::Object(wanted), &mut rows);
            }
            for app in removed_by(client, &one.document)? {
                let old = Value::Object(definition(&app));
                compare(&text_at(&app, "/id"), "", &old, &json!({}), &mut rows);
            }
        }
        if foreign.iter().any(|one| one.kind == Kind::Job) {
            say("warning: `shoal diff` does not compare jobs in Chronos' format; use `shoal plan`");
        }
    } else {
        rows = version_rows(client, flags)?;
    }
    let columns = [
        Column {
            heading: "SERVICE",
            cell: |row| text_at(row, "/service"),
        },
        Column {
            heading: "FIELD",
            cell: |row| text_at(row, "/field"),
        },
        Column {
            heading: "OLD",
            cell: |row| shown(&row["old"]),
        },
        Column {
            heading: "NEW",
            cell: |row| shown(&row["new"]),
        },
    ];
    print_list(form, &json!({ "diff": rows }), "diff", &columns)
}

/// The differences between two versions: Marathon's fields, then the keys that only the native format has.
fn version_rows(client: &Client, flags: &DiffFlags) -> Result<Vec<Value>, Failure> {
    let name = &flags.name;
    let from = match &flags.from {
        Some(version) => timestamp(client, name, version)?,
        None => older(client, name)?,
    };
    let to = flags.to.as_ref().map(|to| timestamp(client, name, to));
    let fetch = |version: Option<&str>| -> Result<(Value, Value), Failure> {
        let shown = definition(&pods::version(client, name, version)?);
        let query = version.map(|version| format!("?version={}", encode(version)));
        let path = format!(
            "{DEFINITIONS_PATH}/{}{}",
            encode(name),
            query.unwrap_or_default()
        );
        // A master of release 0.1 has neither this route nor such keys.
        let stored = found(client.get(&path))?
            .map(parse::<StoredDefinition>)
            .transpose()?;
        let extension = stored.and_then(|mut stored| stored.definition.remove(Extension::KEY));
        Ok((Value::Object(shown), native_only(extension)?))
    };
    let (old, new) = (fetch(Some(&from))?, fetch(to.transpose()?.as_deref())?);
    let mut rows = Vec::new();
    compare(name, "", &old.0, &new.0, &mut rows);
    compare(name, "", &old.1, &new.1, &mut rows);
    Ok(rows)
}

/// A stored extension, spelled as in a native file.
fn native_only(extension: Option<Value>) -> Result<Value, Failure> {
    let extension = extension.map(parse::<Extension>).transpose()?;
    Ok(json!(export::native_only(&extension.unwrap_or_default())))
}

/// The differences between a native definition and what is deployed, by native key. Both sides are exported, so
/// spelling and written-out defaults do not count.
fn native_rows(client: &Client, one: &Definition) -> Result<Vec<Value>, Failure> {
    if let Some(new) = &one.sites {
        let old = crate::site_rollouts::find_exact(client, new.kind, &new.name)?;
        let (old, mut rows) = (old.map(|it| it.wanted.definition), Vec::new());
        compare(
            &one.name,
            "",
            &json!(old.unwrap_or_default()),
            &json!(new.definition),
            &mut rows,
        );
        return Ok(rows);
    }
    if let Some(new) = one.lane() {
        let (old, mut rows) = (crate::lanes::deployed(client, &one.name)?, Vec::new());
        compare(
            &one.name,
            "",
            &json!(old.unwrap_or_default()),
            &json!(new),
            &mut rows,
        );
        return Ok(rows);
    }
    let name = one.name.trim_start_matches('/');
    let specs = found(client.get(&format!("{}/{}", export::PATH, encode(name))))?;
    let deployed = specs
        .map(parse::<Specs>)
        .transpose()?
        .unwrap_or_default()
        .document;
    let (old, new) = match one.document.as_object().filter(|_| one.kind == Kind::Job) {
        Some(job) => {
            let job = shoal_chronos::read(job, Dialect::Three, shoal_host::clock::calendar());
            let job = job.map_err(|why| Failure::new(Exit::Usage, why, ""))?;
            let old = deployed.job.get(name).cloned().unwrap_or_default();
            (json!(old), json!(export::job(&job.spec).native))
        }
        None => {
            let (app, _) = apps_of(client, one)?.remove(0);
            let old = deployed.service.get(name).cloned().unwrap_or_default();
            (json!(old), json!(export::service(&app.spec).native))
        }
    };
    let mut rows = Vec::new();
    compare(&one.name, "", &old, &new, &mut rows);
    Ok(rows)
}

/// Restates the `changes` in the plan of an existing service or job in the terms of its native definition.
pub(super) fn restate(client: &Client, one: &Definition, plan: &mut Value) -> Result<(), Failure> {
    if one.native.is_none() || plan["changes"] == "new" {
        return Ok(());
    }
    let rows = native_rows(client, one)?;
    let fields = rows.iter().filter_map(|row| row["field"].as_str());
    let keys: BTreeSet<&str> = fields.filter_map(|field| field.split('.').next()).collect();
    match (one.kind == Kind::Job, keys.is_empty()) {
        (true, true) => plan["changes"] = json!("none"),
        (true, false) => plan["changes"] = json!("written anew"),
        (false, true) => {}
        (false, false) => plan["changes"] = json!(Vec::from_iter(keys).join(" ")),
    }
    Ok(())
}

pub(super) fn definition(app: &Value) -> Map<String, Value> {
    let mut definition = app.as_object().cloned().unwrap_or_default();
    definition.retain(|key, _| !RUNTIME.contains(&key.as_str()));
    with_defaults(definition)
}

/// Adds a row for each value that differs. Objects are compared key by key.
fn compare(service: &str, field: &str, old: &Value, new: &Value, rows: &mut Vec<Value>) {
    if old == new {
        return;
    }
    let (Value::Object(a), Value::Object(b)) = (old, new) else {
        rows.push(json!({ "service": service, "field": field, "old": old, "new": new }));
        return;
    };
    let mut keys: Vec<&String> = a.keys().chain(b.keys()).collect();
    keys.sort_unstable();
    keys.dedup();
    for key in keys {
        let field = match field {
            "" => key.clone(),
            field => format!("{field}.{key}"),
        };
        let empty = match a.get(key).or(b.get(key)) {
            // Each of its members gets its own row.
            Some(Value::Object(_)) => json!({}),
            _ => Value::Null,
        };
        let (old, new) = (a.get(key).unwrap_or(&empty), b.get(key).unwrap_or(&empty));
        compare(service, &field, old, new, rows);
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn native_only_keys_are_compared_in_native_spelling() {
        let stored = json!({
            "init": ["migrate"], "shutdown_delay_ms": 5000, "ports": { "http": { "publish": 80 } },
            "templates": { "conf": { "content": "a", "mode": 0o600 } },
        });
        let (old, new) = (
            native_only(None).unwrap(),
            native_only(Some(stored)).unwrap(),
        );
        let mut rows = Vec::new();
        compare("/a", "", &old, &new, &mut rows);
        let line = |row: &Value| format!("{} {}", text_at(row, "/field"), shown(&row["new"]));
        let expected = [
            r#"init ["migrate"]"#,
            "ports.http.publish 80",
            "shutdown_delay 5s",
            "templates.conf.content a",
            "templates.conf.mode 0600",
        ];
        assert_eq!(Vec::from_iter(rows.iter().map(line)), expected);
    }

    #[test]
    fn each_value_that_differs_has_a_row() {
        let old = json!({ "cmd": "a", "env": { "A": "1", "B": "2" }, "cpus": 1, "ports": [1] });
        let new = json!({ "cmd": "b", "env": { "A": "1", "C": "3" }, "cpus": 1, "ports": [1, 2],
                          "labels": { "x": "y" } });
        let mut rows = Vec::new();
        compare("/a", "", &old, &new, &mut rows);
        let lines: Vec<String> = rows
            .iter()
            .map(|row| {
                let (old, new) = (shown(&row["old"]), shown(&row["new"]));
                format!("{} {old} {new}", text_at(row, "/field"))
            })
            .collect();
        let expected = [
            "cmd a b",
            "env.B 2 ",
            "env.C  3",
            "labels.x  y",
            "ports [1] [1,2]",
        ];
        assert_eq!(lines, expected);
    }
}
