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

/// What is printed for a value that is not shown.
const HIDDEN: &str = "(hidden)";
/// The keys below which even a number can be a secret.
const FREE_FORM: &str =
    "args arguments base64 cmd command content env environment headers labels parameters variables";
/// The units of sizes, durations and shares, in lower case.
const UNITS: &str = "% b k kb kib m mb mib g gb gib t tb tib ms s h d";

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
    /// Show all values, including those that can be secret [default: only numbers, sizes, durations, switches and images]
    #[arg(long, conflicts_with = "hide_values")]
    pub show_values: bool,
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
            require_values(&json!(old))?;
            compare(&one.name, "", &old.unwrap_or(json!({})), &new, &mut rows);
        }
        for one in foreign.iter().filter(|one| one.kind != Kind::Job) {
            for (id, old, new) in foreign::plan::pairs(client, one)? {
                require_values(&old)?;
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
        let field = text_at(row, "/field");
        for side in ["old", "new"] {
            let is_shown = flags.show_values || !flags.hide_values && is_public(&field, &row[side]);
            if !is_shown && !row[side].is_null() {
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

/// Whether a value cannot be a secret. A variable can be interpolated into any string, and a deployed definition does not
/// record where, so only strings of a known kind are public.
fn is_public(field: &str, value: &Value) -> bool {
    let is_free_form = |key| FREE_FORM.split(' ').any(|it| it == key);
    if field.split('.').any(is_free_form) {
        return false;
    }
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => true,
        Value::String(text) => {
            let mut keys = field.rsplit('.').skip_while(|it| *it == "name");
            keys.next() == Some("image") || is_quantity(text)
        }
        Value::Array(all) => all.iter().all(|it| is_public(field, it)),
        Value::Object(all) => all
            .iter()
            .all(|(key, it)| is_public(&format!("{field}.{key}"), it)),
    }
}

/// Whether a string is like `512MiB`, `1m30s` or `25%`.
fn is_quantity(text: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let is_unit = |unit: &str| UNITS.split(' ').any(|it| it.eq_ignore_ascii_case(unit));
    let units = text.split(|c: char| is_digit(c) || c == '.' || c == ' ');
    let units = Vec::from_iter(units.filter(|it| !it.is_empty()));
    text.starts_with(is_digit)
        && !text.ends_with(is_digit)
        && (1..=3).contains(&units.len())
        && units.into_iter().all(is_unit)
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
    require_values(&json!([&old.native, &new.native]))?;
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

/// A comparison with placeholders would miss changes, or invent them.
fn require_values(deployed: &Value) -> Result<(), Failure> {
    if deployed.to_string().contains(export::HIDDEN) {
        let why = "this token may not read the values that `shoal diff` compares";
        let hint = "use `shoal plan`, or a token that may read secrets";
        return Err(Failure::new(Exit::Usage, why, hint));
    }
    Ok(())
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
    fn only_values_that_cannot_be_secret_are_public() {
        for (field, value, expected) in [
            ("instances", json!(2), true),
            ("memory", json!("1.5GiB"), true),
            ("update.watch", json!("1m30s"), true),
            ("image", json!("web:2"), true),
            ("sidecars.log.image.name", json!("log:2"), true),
            ("volumes", json!([{ "size": "1GiB" }]), true),
            ("env.PIN", json!(1234), false),
            ("env.image", json!("5s"), false),
            ("command", json!("serve --password swordfish"), false),
            ("health.path", json!("1234"), false),
            ("health.path", json!("3b7d9b1d0b"), false),
            ("templates.conf.content", json!("5s"), false),
            ("volumes./etc/key.file.base64", json!("a2V5"), false),
            ("containers", json!([{ "env": { "PIN": 1234 } }]), false),
        ] {
            assert_eq!(is_public(field, &value), expected, "{field} {value}");
        }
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
