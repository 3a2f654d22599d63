//! Checks apps, pods and groups with the parser that the master uses, and finds the position of each error.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_api::ServiceId;
use shoal_document::{Checked, Diagnostic, Node, Schema, Type};
use shoal_marathon::{
    Detail, Problem, Unparsed, absolute, app_schema, key_of_label, pod_schema, read_group,
};

use super::report::Findings;
use super::{Kind, without_status};

const GROUP: [(&str, Type); 11] = [
    ("/id", Type::String),
    ("/dependencies", Type::List),
    ("/dependencies/*", Type::String),
    ("/apps", Type::List),
    ("/apps/*", Type::Object),
    ("/groups", Type::List),
    ("/groups/*", Type::Object),
    ("/pods", Type::List),
    ("/pods/*", Type::Object),
    ("/enforceRole", Type::Any),
    ("/version", Type::Any),
];

/// Checks an app or a pod of `group`, and returns it with converted values.
pub(super) fn check(kind: Kind, group: &str, node: &Node, findings: &mut Findings) -> Value {
    let Some(members) = node.members() else {
        return node.to_value();
    };
    let id = node.get("id").and_then(Node::text).unwrap_or_default();
    let id = ServiceId::new(&absolute(group, id)).unwrap_or_else(|why| {
        findings.errors.push(locate(node, "/id", &why));
        ServiceId::new("/invalid").expect("this id is valid")
    });
    // With only an id, a version asks for a rollback.
    if group.is_empty() && members.len() == 2 && members.contains_key("version") {
        return node.to_value();
    }
    let mut checked = Checked::default();
    if let Value::Object(object) = node.to_value() {
        checked.object = object;
    }
    // The parser skips some keys after a value of the wrong type. The first pass converts such
    // values, so that the second pass reaches those keys.
    for _ in 0..2 {
        let parse = || drop(kind.parse(id.clone(), &checked.object));
        let schema = match kind == Kind::Pod {
            true => pod_schema(parse),
            false => app_schema(parse),
        };
        checked = schema.check(members);
    }
    if checked.invalid.is_empty()
        && let Err(problem) = kind.parse(id, &checked.object)
    {
        checked.invalid = diagnostics(node, problem);
    }
    if !checked.invalid.is_empty() {
        // The parser may have stopped before it reached valid keys.
        checked
            .unknown
            .retain(|key| key.is_top_level || key.suggestion.is_some() && !key.is_misplaced);
    }
    collect(checked, findings)
}

/// Checks a group with all its members, and returns it with converted values.
pub(super) fn check_group(node: &Node, findings: &mut Findings) -> Value {
    let before = findings.errors.len();
    let document = group("", node, findings);
    if findings.errors.len() == before {
        let text = document.to_string();
        let outline = Unparsed::new(text.as_bytes())
            .ok()
            .and_then(Unparsed::object);
        let id = absolute("", document["id"].as_str().unwrap_or_default());
        if let Err(problem) = read_group(&id, &outline.unwrap_or_default()) {
            findings.errors.extend(diagnostics(node, problem));
        }
    }
    document
}

fn group(parent: &str, node: &Node, findings: &mut Findings) -> Value {
    let none = BTreeMap::new();
    let checked = Schema::from_iter(GROUP).check(node.members().unwrap_or(&none));
    let mut document = collect(checked, findings);
    let Some(id) = document["id"].as_str().map(|id| absolute(parent, id)) else {
        findings.errors.push(locate(node, "/id", "is required"));
        return document;
    };
    if !document["scaleBy"].is_null() {
        let problem = "cannot be combined with the members of a group";
        findings.errors.push(locate(node, "/scaleBy", problem));
    }
    for (key, kind) in Kind::MEMBERS {
        if let Some(members) = node.get(key).and_then(Node::elements) {
            let members = members.iter().map(|member| match kind == Kind::Group {
                true => group(&id, member, findings),
                false => check(kind, &id, without_status(member), findings),
            });
            document[key] = members.collect();
        }
    }
    // The key `apps`, `groups` or `pods` is what marks a top-level document as a group.
    if parent.is_empty() && Kind::of(node) != Some(Kind::Group) {
        document["groups"] = Value::Null;
    }
    document
}

fn collect(mut checked: Checked, findings: &mut Findings) -> Value {
    // An export has a version, which the API would take as a request to roll back.
    checked.object.remove("version");
    findings.errors.extend(checked.invalid);
    findings.warnings.extend(checked.ignored);
    let unknown = checked.unknown.iter();
    findings
        .warnings
        .extend(unknown.map(|key| key.diagnostic()));
    Value::Object(checked.object)
}

fn diagnostics(node: &Node, problem: Problem) -> Vec<Diagnostic> {
    match problem {
        Problem::Types(details) | Problem::Rules(details) => {
            let located = |Detail { path, error }| locate(node, &path, &error);
            details.into_iter().map(located).collect()
        }
        Problem::Syntax(_) | Problem::Shape(_) | Problem::Text(_) | Problem::TooManyItems => {
            let body = problem.to_json();
            let message = body["message"].as_str().unwrap_or_default();
            vec![Diagnostic::new(node.position, message)]
        }
    }
}

/// Places an error of Marathon's parser at its path, such as `/healthChecks(0)/port`, or at the nearest existing parent.
fn locate(root: &Node, path: &str, error: &str) -> Diagnostic {
    // The parser reports the keys of `update`, `scale` and similar objects by the labels that store them.
    let label = path.strip_prefix("/labels/");
    let is_written = |label: &&str| {
        root.get("labels")
            .is_some_and(|all| all.get(label).is_some())
    };
    let path = match label.filter(|label| !is_written(label)) {
        Some("SHOAL_KIND") => "/kind".to_owned(),
        label => match label.and_then(key_of_label) {
            Some((object, key)) => format!("/{object}/{key}"),
            None => path.to_owned(),
        },
    };
    let (mut node, mut is_found, mut key) = (root, true, String::new());
    for step in path.split(['/', '(']).filter(|step| !step.is_empty()) {
        let next = match step.strip_suffix(')').map(str::parse::<usize>) {
            Some(Ok(index)) => {
                key += &format!("[{index}]");
                node.elements().and_then(|elements| elements.get(index))
            }
            Some(Err(_)) | None => {
                key += &format!(".{step}");
                node.get(step)
            }
        };
        is_found &= next.is_some();
        node = next.filter(|_| is_found).unwrap_or(node);
    }
    let expected = |what: &str| match is_found {
        true => format!("expected {what}, found {}", node.describe()),
        false => format!("expected {what}"),
    };
    let problem = match error {
        "error.path.missing" => "is required".to_owned(),
        "error.unknown.enum.literal" if is_found && node.text().is_some() => {
            format!("unknown value {}", node.describe())
        }
        "error.unknown.enum.literal" => "is missing or has an unknown value".to_owned(),
        "error.expected.jsnumber" => expected("a whole number"),
        "error.expected.jsstring" => expected("a string"),
        "error.expected.jsboolean" => expected("true or false"),
        "error.expected.jsarray" => expected("a list"),
        "error.expected.jsobject" => expected("an object"),
        error => error.to_owned(),
    };
    Diagnostic::of_key(node.position, key.trim_start_matches('.'), &problem)
}
