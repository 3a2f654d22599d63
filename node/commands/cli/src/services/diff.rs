//! `shoal diff`: compares two versions of a service, or a file with the deployed services.

use std::path::Path;

use clap::Args;
use serde_json::{Value, json};
use shoal_api::FormatLevel;
use shoal_api::extension::Extension;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::apply::{Outcome, differing_keys};
use shoal_spec::export::{self, Specs};
use shoal_spec::model::Service;
use shoal_spec::store;
use shoal_v1::rollouts::{DEFINITIONS_PATH, StoredDefinition};
use shoal_v1::warning::Code;
use shoal_workload::compile;

use super::history::{previous, timestamp};
use super::project::Preparation;
use crate::definitions::compose::Project;
use crate::definitions::{Definition, Kind, VariableFlags};
use crate::foreign::{self, plan::stored_apps};
use crate::output::{Column, OutputForm, print_list, text_at, warn};
use crate::response::{found, parse, to_json};

/// What `--hide-values` prints for a value.
const HIDDEN: &str = "(hidden)";

/// `shoal diff`.
#[derive(Args, Clone, Debug)]
pub struct DiffFlags {
    /// A service, such as /shop/web, or a file as for `shoal apply`.
    #[arg(value_name = "SERVICE|FILE")]
    pub name: String,
    /// The old version, from `shoal history`, or a Compose override [default: the previous version].
    #[arg(value_name = "VERSION")]
    pub from: Option<String>,
    /// The new version [default: the current version].
    #[arg(value_name = "OTHER")]
    pub to: Option<String>,
    /// Exit with 1 if a field differs.
    #[arg(long)]
    pub exit_code: bool,
    /// Show which fields differ, without their values.
    #[arg(long)]
    pub hide_values: bool,
    /// The variables of the file.
    #[command(flatten)]
    pub variables: VariableFlags,
}

/// `shoal diff`.
///
/// # Errors
/// A file is invalid, or a request fails.
pub fn diff(client: &Client, form: OutputForm, flags: &DiffFlags) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let file = Path::new(&flags.name);
    if file.is_file() || flags.name == "-" {
        let paths = [&flags.name]
            .into_iter()
            .chain(&flags.from)
            .chain(&flags.to);
        let paths = Vec::from_iter(paths.map(std::path::PathBuf::from));
        if !paths[1..].iter().all(|it| it.is_file()) {
            let why = "a file can only be compared with the current version";
            return Err(Failure::new(Exit::Usage, why, "omit VERSION"));
        }
        let input = super::FileFlags {
            strict: false,
            variables: flags.variables.clone(),
            files: paths,
            file: Vec::new(),
        };
        let (definitions, planned) =
            super::project_plan::load(client, &input, Default::default(), &Default::default())?;
        Preparation::review(
            client,
            Project::of(&definitions).as_deref(),
            &definitions,
            &planned,
        )?;
        super::local_edits::preview(client, &definitions, &planned.deployed);
        let (native, foreign): (Vec<_>, Vec<_>) =
            definitions.iter().partition(|one| one.native.is_some());
        for one in native {
            let (old, new) = native_pair(client, one)?;
            compare(&one.name, "", &old.unwrap_or(json!({})), &new, &mut rows);
        }
        for one in foreign.iter().filter(|one| one.kind != Kind::Job) {
            for (id, old, new) in foreign::plan::pairs(client, one)? {
                compare(&id, "", &old, &new, &mut rows);
            }
        }
        if foreign.iter().any(|one| one.kind == Kind::Job) {
            warn(
                Code::Incomplete,
                "`shoal diff` does not compare jobs in Chronos' format; use `shoal plan`",
            );
        }
    } else {
        rows = version_rows(client, form, flags)?;
    }
    print(form, flags, rows)
}

fn print(form: OutputForm, flags: &DiffFlags, mut rows: Vec<Value>) -> Result<(), Failure> {
    for row in &mut rows {
        for side in ["old", "new"] {
            if flags.hide_values && !row[side].is_null() {
                row[side] = json!(HIDDEN);
            }
        }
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
            cell: |row| cell(row, "old"),
        },
        Column {
            heading: "NEW",
            cell: |row| cell(row, "new"),
        },
    ];
    print_list(form, &json!({ "diff": rows }), "diff", &columns)?;
    match flags.exit_code && !rows.is_empty() {
        true => Err(Failure::new(Exit::Failed, "the definitions differ", "")),
        false => Ok(()),
    }
}

/// The differences between two versions, by native key. Marathon's field names remain for a version that needs them,
/// and in the released JSON output, as long as they can show every difference.
fn version_rows(
    client: &Client,
    form: OutputForm,
    flags: &DiffFlags,
) -> Result<Vec<Value>, Failure> {
    let name = &flags.name;
    let from = match &flags.from {
        Some(version) => timestamp(client, name, version)?,
        None => previous(client, name)?,
    };
    let to = flags
        .to
        .as_ref()
        .map(|to| timestamp(client, name, to))
        .transpose()?;
    let versions = [Some(&*from), to.as_deref()];
    let [old, new] = versions.map(|version| Stored::fetch(client, name, version));
    let (old, new, mut rows) = (old?, new?, Vec::new());
    let is_native = form == OutputForm::Table && old.complete && new.complete;
    let is_stored_at = |it, level| store::service("a", it, level).is_ok();
    let is_lossy = |it| {
        is_stored_at(it, FormatLevel::NEWEST) && !is_stored_at(it, crate::foreign::plan::LEGACY)
    };
    if let (Some(before), Some(after)) = (&old.native, &new.native)
        && (is_native || before.is_pod() != after.is_pod() || is_lossy(before) || is_lossy(after))
    {
        let (mut before, mut after) = (json!(before), json!(after));
        for (keys, count) in [(&mut before, old.instances), (&mut after, new.instances)] {
            // An export omits a count that is the default, or that the autoscaler chose.
            if is_native && keys["instances"].is_null() {
                keys["instances"] = json!(count);
            }
        }
        compare(name, "", &before, &after, &mut rows);
        return Ok(rows);
    }
    let [before, after] = versions.map(|version| foreign::services::fields(client, name, version));
    compare(name, "", &before?, &after?, &mut rows);
    let (before, after) = (native_only(old.extension)?, native_only(new.extension)?);
    compare(name, "", &before, &after, &mut rows);
    Ok(rows)
}

/// What the master stores of one version. A master of release 0.1 shows none of it.
#[derive(Default)]
struct Stored {
    native: Option<Service>,
    complete: bool,
    extension: Option<Value>,
    instances: u32,
}

impl Stored {
    fn fetch(client: &Client, name: &str, version: Option<&str>) -> Result<Stored, Failure> {
        let query = version.map(|version| format!("?version={}", encode(version)));
        let path = format!(
            "{DEFINITIONS_PATH}/{}{}",
            encode(name),
            query.unwrap_or_default()
        );
        let Some(response) = found(client.get(&path))? else {
            return Ok(Stored::default());
        };
        let mut stored: StoredDefinition = parse(response)?;
        Ok(Stored {
            native: stored.native,
            complete: stored.native_complete,
            extension: stored.definition.remove(Extension::KEY),
            instances: stored.instances,
        })
    }
}

/// A stored extension, spelled as in a native file.
fn native_only(extension: Option<Value>) -> Result<Value, Failure> {
    let extension = extension.map(parse::<Extension>).transpose()?;
    Ok(json!(export::native_only(&extension.unwrap_or_default())))
}

/// What is deployed under the name of a native definition, and that definition. Both are exported, so spelling and
/// written-out defaults do not count.
pub(super) fn native_pair(
    client: &Client,
    one: &Definition,
) -> Result<(Option<Value>, Value), Failure> {
    if let Some(new) = &one.sites {
        let old = crate::site_rollouts::find_exact(client, new.kind, &new.name)?;
        let old = old.map(|it| json!(it.wanted.definition));
        return Ok((old, json!(new.definition)));
    }
    let name = one.name.trim_start_matches('/');
    let specs = found(client.get(&format!("{}/{}", export::PATH, encode(name))))?;
    let specs = specs.map(parse::<Specs>).transpose()?;
    let specs = specs.unwrap_or_default();
    let deployed = specs.document;
    if let Some(new) = one.lane() {
        let old = deployed.lane.get(name);
        let same = old.filter(|old| compile::lane(name, old) == compile::lane(name, new));
        return Ok((old.map(to_json), json!(same.unwrap_or(new))));
    }
    if one.kind == Kind::Job {
        let job = one.job(FormatLevel::NEWEST, shoal_host::clock::calendar())?;
        let mut new = export::job(&job.spec).native;
        new.disabled |= specs.switched_off.iter().any(|it| it == name);
        return Ok((deployed.job.get(name).map(to_json), json!(new)));
    }
    let mut new = export::service(&stored_apps(one, FormatLevel::NEWEST)?[0].spec).native;
    new.digests.clear();
    Ok((deployed.service.get(name).map(to_json), json!(new)))
}

/// Whether a native definition differs from what is deployed, and in which top-level keys.
pub(super) fn changed_keys(
    client: &Client,
    one: &Definition,
) -> Result<(Outcome, Vec<String>), Failure> {
    let (Some(old), new) = native_pair(client, one)? else {
        return Ok((Outcome::Created, Vec::new()));
    };
    Ok((Outcome::of(Some(old == new)), differing_keys(&old, &new)))
}

/// Adds a row for each value that differs. Objects are compared key by key.
fn compare(service: &str, field: &str, old: &Value, new: &Value, rows: &mut Vec<Value>) {
    if old == new {
        return;
    }
    let has_files = |list: &Value| {
        list.as_array()
            .into_iter()
            .flatten()
            .any(|it| it.get("file").or(it.get("files")).is_some())
    };
    if has_files(old) || has_files(new) {
        return compare(service, field, &by_path(old), &by_path(new), rows);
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

/// A list of volumes as an object, so that each of their files gets its own row.
fn by_path(volumes: &Value) -> Value {
    let all = volumes.as_array().into_iter().flatten();
    all.map(|it| (text_at(it, "/path"), it.clone())).collect()
}

/// The cell of one side. The content of a volume's file is too long for a table.
fn cell(row: &Value, side: &str) -> String {
    let field = text_at(row, "/field");
    let is_file = field.contains("volumes.")
        && matches!(field.rsplit('.').next(), Some("content" | "base64"));
    match row[side].as_str().filter(|text| is_file && *text != HIDDEN) {
        Some(text) => format!("({} characters)", text.chars().count()),
        None => shown(&row[side]),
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
