//! Checks a document against the schema, and gives each value its long form and its type.

use serde_json::{Value, json};
use shoal_document::{Content, Node, nearest};

use super::schema::Shape;
use super::short;
use crate::report::Report;
use crate::tree::{Tree, placed, table};

pub(super) fn normalize(node: &mut Node, shape: &Shape, key: &str, report: &mut Report) {
    if report.charge(node.position, size_of::<Node>()).is_some()
        && let Err(expected) = convert(node, shape, key, report)
    {
        let found = node.describe().replace("an object", "a mapping");
        report.error(
            node.position,
            key,
            &format!("expected {expected}, found {found}"),
        );
    }
}

/// The error is a description of the expected value.
fn convert(node: &mut Node, shape: &Shape, key: &str, report: &mut Report) -> Result<(), String> {
    let text = node.text().map(str::to_owned);
    match (shape, text) {
        (Shape::Any, _) => {}
        (Shape::Text, Some(text)) => node.put("", text),
        (Shape::Word(words), Some(text)) => {
            let word = words.split(' ').find(|it| it.eq_ignore_ascii_case(&text));
            node.put(
                "",
                word.ok_or_else(|| format!("one of {}", words.replace(' ', ", ")))?,
            );
        }
        (Shape::Scalar(parse), Some(text)) => node.put("", parse(text.trim())?),
        (Shape::Text | Shape::Word(_) | Shape::Scalar(_), None) => {
            return Err("a single value".to_owned());
        }
        (Shape::Command, Some(text)) => {
            let (words, operator) = short::words(&text)?;
            if let Some(operator) = operator {
                let why = format!(
                    "ends before `{operator}`, as in Compose, because no shell runs it; write `sh -c '...'`"
                );
                report.warn(node.position, key, &why);
            }
            report.charge(node.position, words.len() * size_of::<Node>());
            node.put("", words);
        }
        (Shape::Command, None) => list(node, &Shape::Text, key, report),
        (Shape::Pairs, _) => pairs(node, key, report)?,
        (Shape::Hosts, _) => hosts(node)?,
        (Shape::List(inner), _) => list(node, inner, key, report),
        (Shape::Names(inner), _) => {
            if let Some(names) = node.elements() {
                let members = names
                    .iter()
                    .map(|it| Some((it.text()?.to_owned(), table(it.position))));
                node.content = Content::Object(members.collect::<Option<_>>().ok_or("names")?);
            }
            convert(node, &Shape::Map(inner), key, report).or(Err("a list or a mapping"))?;
        }
        (Shape::Map(_) | Shape::Table(_), _) if node.has("") && node.members().is_none() => {
            return Err("a mapping".to_owned());
        }
        (Shape::Map(inner), _) => {
            for (name, member) in node.map() {
                normalize(member, inner, &format!("{key}.{name}"), report);
            }
        }
        (Shape::Table(keys), _) => members(node, keys, key, report),
        (Shape::Short(parse, _), Some(text)) => {
            node.put("", parse(&text)?);
            report.charge(node.position, node.bytes());
        }
        (Shape::Or(name, inner), Some(text)) => {
            node.put("", json!({ *name: text }));
            report.charge(node.position, node.bytes());
            convert(node, inner, key, report)?;
        }
        (Shape::Short(_, inner) | Shape::Or(_, inner), None) => convert(node, inner, key, report)?,
    }
    Ok(())
}

fn list(node: &mut Node, shape: &Shape, key: &str, report: &mut Report) {
    let mut all = Vec::new();
    for mut element in node
        .elements()
        .unwrap_or(std::slice::from_ref(node))
        .iter()
        .cloned()
    {
        normalize(&mut element, shape, key, report);
        // A range of ports expands to several elements.
        if let Content::List(several) = element.content {
            all.extend(several);
        } else {
            all.push(element);
        }
    }
    node.content = Content::List(all);
}

fn members(node: &mut Node, keys: &[(&str, Shape)], parent: &str, report: &mut Report) {
    node.map().retain(|name, member| {
        let key = format!("{parent}.{name}");
        let key = key.trim_start_matches('.');
        let Some((_, shape)) = keys.iter().find(|it| it.0.split(' ').any(|it| it == name)) else {
            if !name.starts_with("x-") {
                let known = Vec::from_iter(keys.iter().flat_map(|it| it.0.split(' ')));
                let hint = nearest(name, &known).map(|it| format!("did you mean `{it}`?"));
                let hint = hint
                    .as_deref()
                    .unwrap_or("check its indentation, or put a native key under `x-shoal`");
                report.error(member.position, "", &format!("unknown key `{key}`; {hint}"));
            }
            return true;
        };
        // Keep a null command, which restores the image's command in an override file. An empty
        // command also differs from an absent one.
        let is_command = matches!(shape, Shape::Command);
        if !member.has("") || member.text() == Some("") && !is_command && name != "content" {
            member.content = Content::Null;
            return is_command;
        }
        normalize(member, shape, key, report);
        true
    });
}

fn pairs(node: &mut Node, key: &str, report: &mut Report) -> Result<(), String> {
    const EXPECTED: &str = "a mapping of strings, or a list of NAME=VALUE";
    if let Some(items) = node.elements() {
        let mut all = table(node.position);
        for item in items.iter().filter(|it| it.text() != Some("")) {
            let Some(text) = item.text() else {
                report.error(
                    item.position,
                    key,
                    "expected NAME=VALUE; quote an item that contains `: `",
                );
                continue;
            };
            let (name, value) = text.split_once('=').unzip();
            all.map().insert(
                name.unwrap_or(text).to_owned(),
                placed(value, item.position),
            );
        }
        *node = all;
    }
    node.members().ok_or(EXPECTED)?;
    for (name, member) in node.map() {
        match &member.content {
            Content::Null | Content::String(_) => {}
            Content::Literal {
                value: Value::Null, ..
            } => member.content = Content::Null,
            Content::Literal { value, text } => {
                let printed = print(value);
                if !printed.eq_ignore_ascii_case(text) {
                    let why = format!(
                        "the number {text} becomes {printed}, as in Compose; quote it to keep its spelling"
                    );
                    report.warn(member.position, &format!("{key}.{name}"), &why);
                }
                member.put("", printed);
            }
            Content::List(_) | Content::Object(_) => report.error(
                member.position,
                &format!("{key}.{name}"),
                "expected a string; quote a value that starts with `[` or `{`",
            ),
        }
    }
    Ok(())
}

/// A number or a boolean as Go prints it.
fn print(value: &Value) -> String {
    let Some(number) = value.as_f64().filter(|_| value.is_f64()) else {
        return value.to_string();
    };
    let scientific = format!("{number:e}");
    match scientific
        .split_once('e')
        .map(|(digits, power)| (digits, power.parse::<i32>()))
    {
        Some((digits, Ok(power))) if !(-4..6).contains(&power) => format!("{digits}e{power:+03}"),
        _ => number.to_string(),
    }
}

/// The result maps each host to a list of addresses.
fn hosts(node: &mut Node) -> Result<(), String> {
    const EXPECTED: &str = "items such as \"db=10.0.0.5\"";
    let mut all = table(node.position);
    let mut add = |host: &str, addresses: &str, at| {
        let list = all.map().entry(host.trim().to_owned()).or_insert(table(at));
        for address in addresses.split(',') {
            list.push("", placed(address.trim_matches(['[', ']', ' ']), at));
        }
    };
    for item in node.list("").iter().chain(node.text().map(|_| &*node)) {
        let text = item.str("");
        let (host, addresses) = text
            .split_once('=')
            .or(text.split_once(':'))
            .ok_or(EXPECTED)?;
        add(host, addresses, item.position);
    }
    for (host, value) in node.entries("") {
        for item in value.elements().unwrap_or(std::slice::from_ref(value)) {
            add(host, item.text().ok_or(EXPECTED)?, item.position);
        }
    }
    *node = all;
    Ok(())
}
