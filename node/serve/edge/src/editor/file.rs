//! Reads the text of a file with the reader of `shoal apply`.
//!
//! The text is the only input: it cannot refer to the master's files or environment.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_compose::Context;
use shoal_document::{Diagnostic, Format, Position};
use shoal_marathon::absolute;
use shoal_spec::read::{self, Object, Variables};
use shoal_v1::preparation::Translated;
use shoal_workload::Workload;

use crate::limits::{EDITOR_DEFINITIONS, EDITOR_LIST_ENTRIES, EDITOR_TREE_BYTES};

/// The definitions of a file, each service under its absolute id, and its Compose project without the services.
pub(super) fn read(
    text: &str,
    context: &Context,
    warnings: &mut Vec<Diagnostic>,
) -> Result<(Vec<Object>, Option<Translated>), Vec<Diagnostic>> {
    let mut project = None;
    let documents = match shoal_compose::is_compose(text) {
        true => {
            let own = super::compose::translate(text, context, warnings)?;
            project = Some(Translated {
                services: Vec::new(),
                name: own.name,
                disabled: own.disabled,
                outline: own.outline,
            });
            vec![own.document]
        }
        false => Format::Toml
            .parse_within(text, EDITOR_TREE_BYTES)
            .map_err(|error| vec![error])?,
    };
    let source = |_: &str| Err("only `shoal apply` can read a file; use `content`".to_owned());
    let mut errors = Vec::new();
    let mut objects = read::read(
        documents,
        &mut Variables::of_request(),
        &source,
        &mut errors,
    );
    let mut lines = BTreeMap::new();
    for object in &mut objects {
        if matches!(object.spec, Workload::Service(_)) {
            object.name = absolute("", &object.name);
        }
        let (kind, name) = (kind(object), &object.name);
        if let Some(line) = lines.insert((kind, name.clone()), object.position.line) {
            let message = format!("{kind} {name} is already defined on line {line}");
            errors.push(Diagnostic::new(object.position, message));
        }
    }
    if let Some(extra) = objects.get(EDITOR_DEFINITIONS) {
        let message =
            format!("the file has more than {EDITOR_DEFINITIONS} definitions; use `shoal apply`");
        errors.push(Diagnostic::new(extra.position, message));
    }
    errors.extend(check_lists(&objects));
    if objects.is_empty() && errors.is_empty() {
        let message =
            "the file defines nothing; add `[service.NAME]`, `[job.NAME]` or `[lane.NAME]`";
        errors.push(Diagnostic::new(Position { line: 1, column: 1 }, message));
    }
    errors
        .is_empty()
        .then_some((objects, project))
        .ok_or(errors)
}

fn check_lists(objects: &[Object]) -> Option<Diagnostic> {
    let mut total = 0;
    let extra = objects.iter().find(|it| {
        total += list_entries(&serde_json::to_value(&it.spec).unwrap_or_default());
        total > EDITOR_LIST_ENTRIES
    })?;
    let message =
        format!("the file's lists have more than {EDITOR_LIST_ENTRIES} entries; split the file");
    Some(Diagnostic::new(extra.position, message))
}

fn list_entries(value: &Value) -> usize {
    match value {
        Value::Array(all) => all.len() + all.iter().map(list_entries).sum::<usize>(),
        Value::Object(all) => all.values().map(list_entries).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

/// The table that a definition is in.
pub(super) fn kind(object: &Object) -> &'static str {
    match object.spec {
        Workload::Service(_) => "service",
        Workload::Job(_) => "job",
        Workload::Lane(_) => "lane",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_has_its_line_and_nothing_is_read_from_the_master() {
        let list = |count: usize| format!("\n[service.a]\ncommand = [{}]", "'a',".repeat(count));
        let (long, huge) = (list(EDITOR_LIST_ENTRIES + 1), list(1_000_000));
        for (text, line, expected) in [
            (long.as_str(), 2, "lists have more than"),
            (huge.as_str(), 1, "too many keys and values"),
            ("\n[service.a", 2, "]"),
            ("services:\n  a:\n    image: ${PATH:?unset}", 3, "PATH"),
            (
                "services:\n  a:\n    image: a\n    env_file: /etc/passwd",
                4,
                "shoal apply",
            ),
            (
                "services:\n  a:\n    image: a\n    volumes: ['./a.conf:/a.conf']",
                4,
                "shoal apply",
            ),
            ("# empty", 1, "defines nothing"),
            ("[job.a]\ncommand = 'x'\ncron = '* * * * *'", 3, "`cron`"),
            ("[service.a]\ncommand = '${var.PATH}'", 2, "has no value"),
            (
                "[service.a]\ncommand = 'x'\ntemplates.t.source = 'Cargo.toml'",
                3,
                "use `content`",
            ),
            (
                "[service.a]\ncommand = 'x'\n[service.'/a']\ncommand = 'y'",
                3,
                "service /a is already defined on line 1",
            ),
        ] {
            let error = read(text, &Context::default(), &mut Vec::new())
                .err()
                .unwrap()
                .remove(0);
            assert_eq!(error.position.line, line, "{text}: {error}");
            assert!(error.message.contains(expected), "{text}: {error}");
        }
    }
}
