//! Checks `KEY_LEVELS` against the keys and enum values in each release's `shoal schema`.

use serde_json::{Value, json};
use shoal_api::FormatLevel;
use shoal_workload::model::keys_above;

use super::{Items, cli, missing};
use crate::lists;

const LIST: &str = "workload-keys.txt";

/// Adds a path for each key and enum value, such as `service.ports.*.protocol=udp`.
fn walk(root: &Value, schema: &Value, path: &str, items: &mut Items) {
    let list = |key: &str| schema[key].as_array().into_iter().flatten();
    let words = list("enum")
        .chain(schema.get("const"))
        .filter_map(Value::as_str);
    items.extend(words.map(|word| format!("{path}={word}")));
    let target = schema["$ref"]
        .as_str()
        .map(|it| root.pointer(&it[1..]).unwrap());
    let forms = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(list);
    for form in forms.chain(target).chain(schema.get("items")) {
        walk(root, form, path, items);
    }
    let keys = schema["properties"].as_object().into_iter().flatten();
    let any = schema
        .get("additionalProperties")
        .filter(|it| it.is_object());
    for (key, value) in keys
        .map(|(key, it)| (key.as_str(), it))
        .chain(any.map(|it| ("*", it)))
    {
        let path = format!("{path}.{key}");
        walk(root, value, &path, items);
        items.insert(path);
    }
}

/// The smallest table that has this path.
fn table_with(path: &str) -> Value {
    let (path, word) = path.split_once('=').unwrap_or((path, ""));
    path.rsplit('.')
        .fold(json!(word), |value, key| json!({ key: value }))
}

/// The keys that a ledger of this level accepts although its release lacks them, or refuses although it has them.
fn misjudged(current: &Items, released: &str, level: FormatLevel) -> Vec<String> {
    let released = Items::from_iter(released.lines().map(str::to_owned));
    let wrong = current.iter().filter(|item| {
        let (_kind, path) = item.split_once('.').unwrap();
        keys_above(level, &table_with(path)).is_empty() != released.contains(*item)
    });
    wrong.cloned().collect()
}

#[test]
fn a_level_accepts_exactly_the_keys_of_its_release() {
    let output = cli::shoal().arg("schema").output().unwrap();
    let root: Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut current = Items::new();
    for kind in ["Service", "Job", "Lane"] {
        walk(
            &root,
            &root["definitions"][kind],
            &kind.to_lowercase(),
            &mut current,
        );
    }
    for release in lists::releases() {
        let level = release.level();
        // Lower levels store no workloads.
        if level >= FormatLevel(3) {
            release.assert_kept(
                &missing(&release, LIST, &current, |_| false),
                "Ledgers store these keys and values, so every later release must read them.",
            );
            let released = release.list(&format!("interfaces/{LIST}"), String::new);
            release.assert_kept(
                &misjudged(&current, &released, level),
                "KEY_LEVELS in scheduler/workload/src/model.rs must list every newer key and value, and no released one.",
            );
        }
    }
}

#[test]
fn a_new_key_or_value_without_a_level_is_reported() {
    let wrong = ["job.future", "job.ipc=future", "job.pid"];
    let right = ["job.ipc", "job.dns.search", "service.sidecars.*.pid=host"];
    let current = wrong
        .iter()
        .chain(&right)
        .map(ToString::to_string)
        .collect();
    assert_eq!(
        misjudged(&current, "job.ipc\njob.pid", FormatLevel(3)),
        wrong
    );
}
