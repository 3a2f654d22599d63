//! Replaces `${var.NAME}` in the strings and keys of a file. Any other `$` belongs to the shell.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use shoal_document::{Content, Diagnostic, Format, Node, Position, nearest};

use crate::limits::{EXPANSION_BYTES, REQUEST_EXPANSION_BYTES};

const START: &str = "${var.";

/// The values that override the defaults of the files.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    values: BTreeMap<String, Content>,
    /// The names that a file has declared or used.
    known: BTreeSet<String>,
    /// A lower limit than [`EXPANSION_BYTES`].
    limit: Option<usize>,
}

impl Variables {
    /// No values, for a file that a master reads. Its references may expand to [`REQUEST_EXPANSION_BYTES`].
    pub fn of_request() -> Variables {
        Variables {
            limit: Some(REQUEST_EXPANSION_BYTES),
            ..Variables::default()
        }
    }

    /// Sets a variable, replacing its earlier value.
    pub fn set(&mut self, name: &str, value: Content) {
        self.values.insert(name.to_owned(), value);
    }

    /// The names that the files read so far declare or use.
    pub fn known(&self) -> Vec<&str> {
        self.known.iter().map(String::as_str).collect()
    }

    /// The known names that were not set.
    pub fn unset(&self) -> Vec<&str> {
        let mut names = self.known();
        names.retain(|name| !self.values.contains_key(*name));
        names
    }

    /// The names that were set and are not known.
    pub fn unused(&self) -> impl Iterator<Item = &str> {
        let names = self.values.keys().map(String::as_str);
        names.filter(|name| !self.known.contains(*name))
    }
}

/// The variables of one file.
pub(super) struct Scope<'a> {
    given: &'a mut Variables,
    defaults: BTreeMap<String, Content>,
    /// Bytes that references have expanded to.
    expanded: usize,
    /// The positions of the strings that were only a reference.
    references: BTreeSet<Position>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(given: &'a mut Variables) -> Scope<'a> {
        Scope {
            given,
            defaults: BTreeMap::new(),
            expanded: 0,
            references: BTreeSet::new(),
        }
    }

    pub(super) fn references(&self) -> &BTreeSet<Position> {
        &self.references
    }

    /// Adds a default from the table `variables`.
    pub(super) fn declare(&mut self, name: &str, node: &Node) -> Result<(), String> {
        self.given.known.insert(name.to_owned());
        if !is_name(name) {
            return Err("a variable's name consists of letters, digits, `_` and `-`".to_owned());
        }
        if node.to_value().to_string().contains(START) {
            return Err("a default cannot refer to a variable".to_owned());
        }
        if node.content == Content::Null || node.is_blank() {
            return Ok(());
        }
        match self.defaults.insert(name.to_owned(), node.content.clone()) {
            Some(_) => Err("an earlier document of the file gives it a default".to_owned()),
            None => Ok(()),
        }
    }

    /// Replaces the references in a tree.
    pub(super) fn expand(&mut self, node: &mut Node, errors: &mut Vec<Diagnostic>) {
        let position = node.position;
        match &mut node.content {
            Content::Null | Content::Literal { .. } => {}
            Content::String(text) => {
                let name = text.strip_prefix(START).and_then(|it| it.strip_suffix('}'));
                let expanded = match name.filter(|name| is_name(name)) {
                    Some(name) => {
                        self.references.insert(position);
                        self.value(name).map(|value| placed(value, position))
                    }
                    None => self.text(text).map(Content::String),
                };
                match expanded {
                    Ok(content) => node.content = content,
                    Err(why) => errors.push(Diagnostic::new(position, why)),
                }
            }
            Content::List(elements) => {
                for element in elements {
                    self.expand(element, errors);
                }
            }
            Content::Object(members) => {
                for (key, mut member) in std::mem::take(members) {
                    self.expand(&mut member, errors);
                    match self.text(&key) {
                        Ok(key) if !members.contains_key(&key) => _ = members.insert(key, member),
                        key => {
                            let why =
                                key.map_or_else(|why| why, |it| format!("duplicate key `{it}`"));
                            errors.push(Diagnostic::new(member.position, why));
                        }
                    }
                }
            }
        }
    }

    /// Replaces the references in a string. Values are not searched for further references.
    pub(super) fn text(&mut self, mut rest: &str) -> Result<String, String> {
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once(START) {
            if let Some(before) = before.strip_suffix('$') {
                text.extend([before, START]);
                rest = after;
                continue;
            }
            let Some((name, after)) = after.split_once('}').filter(|(name, _)| is_name(name))
            else {
                let why =
                    "invalid reference: write `${var.NAME}`, or `$${var.` for the literal text";
                return Err(why.to_owned());
            };
            let (Content::String(value) | Content::Literal { text: value, .. }) =
                self.value(name)?
            else {
                return Err(format!(
                    "variable `{name}` is a list or a table, so it cannot be part of a string"
                ));
            };
            text.extend([before, &value]);
            rest = after;
        }
        Ok(text + rest)
    }

    /// Replaces the references in the name of a service or a job. An empty variable must not remove a group from it:
    /// `--var stage=$UNSET` would turn `prod/web` into another service, `web`.
    pub(super) fn name(&mut self, name: &str) -> Result<String, String> {
        let parts = name.split('/').map(|part| match self.text(part)? {
            text if text.is_empty() && !part.is_empty() => Err(format!(
                "`{part}` is empty in the name `{name}`; give the variable a value"
            )),
            text => Ok(text),
        });
        Ok(parts.collect::<Result<Vec<_>, _>>()?.join("/"))
    }

    /// The error for a variable without a value.
    fn missing(&self, name: &str) -> String {
        let declared: Vec<&str> = self.defaults.keys().map(String::as_str).collect();
        let given: Vec<&str> = self.given.values.keys().map(String::as_str).collect();
        let fix = match (nearest(name, &declared), nearest(name, &given)) {
            (Some(other), _) => format!("did you mean `{other}`?"),
            (None, Some(other)) => {
                format!("--var or --var-file sets `{other}`, so one of the two may be misspelled")
            }
            (None, None) => {
                format!("pass `--var {name}=VALUE`, or give it a default in `variables`")
            }
        };
        format!("variable `{name}` has no value; {fix}")
    }

    fn value(&mut self, name: &str) -> Result<Content, String> {
        self.given.known.insert(name.to_owned());
        let (given, default) = (self.given.values.get(name), self.defaults.get(name));
        let Some(value) = given.or(default) else {
            return Err(self.missing(name));
        };
        let limit = self.given.limit.unwrap_or(EXPANSION_BYTES);
        if self.expanded <= limit {
            self.expanded += size(value) + tables(value) * shoal_document::TABLE_BYTES;
        }
        if self.expanded > limit {
            return Err(format!(
                "variables expand to more than {limit} bytes; split the file"
            ));
        }
        // The command line can give only a string, so the default decides whether it spells a list or a table.
        if let (Content::String(text), Some(Content::List(_) | Content::Object(_))) =
            (value, default)
        {
            let parsed = Format::Yaml.parse(text).ok().and_then(|mut all| all.pop());
            let parsed = parsed.filter(|node| node.text().is_none());
            return parsed.map(|node| node.content).ok_or_else(|| {
                format!("variable `{name}` is a list or a table; write its value as JSON")
            });
        }
        Ok(value.clone())
    }
}

pub(super) fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    !name.is_empty() && name.chars().all(is_allowed)
}

fn tables(content: &Content) -> usize {
    let below = |node: &Node| tables(&node.content);
    match content {
        Content::Null | Content::String(_) | Content::Literal { .. } => 0,
        Content::List(elements) => elements.iter().map(below).sum(),
        Content::Object(members) => 1 + members.values().map(below).sum::<usize>(),
    }
}

pub(super) fn size(content: &Content) -> usize {
    let node = |node: &Node| size_of::<Node>() + size(&node.content);
    match content {
        Content::Null => 0,
        Content::String(text) | Content::Literal { text, .. } => text.len(),
        Content::List(elements) => elements.iter().map(node).sum(),
        Content::Object(members) => members.iter().map(|(key, it)| key.len() + node(it)).sum(),
    }
}

/// A variable's value at the position of its reference. A string that spells a number or a boolean becomes a literal,
/// which is read as either.
pub(super) fn placed(content: Content, position: Position) -> Content {
    let node = |node: Node| {
        let content = placed(node.content, position);
        Node { position, content }
    };
    match content {
        Content::String(text) => match serde_json::from_str(&text) {
            Ok(value @ (Value::Number(_) | Value::Bool(_))) => Content::Literal { value, text },
            Ok(_) | Err(_) => Content::String(text),
        },
        Content::List(elements) => Content::List(elements.into_iter().map(node).collect()),
        Content::Object(members) => {
            let members = members.into_iter().map(|(key, it)| (key, node(it)));
            Content::Object(members.collect())
        }
        Content::Null | Content::Literal { .. } => content,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str, variable: &str, value: &str) -> Result<String, String> {
        let mut given = Variables::default();
        given.set(variable, Content::String(value.to_owned()));
        Scope::new(&mut given).name(text)
    }

    #[test]
    fn a_master_expands_less_than_the_command_line() {
        let text = "${var.a}".repeat(7);
        for (mut given, fits) in [
            (Variables::default(), true),
            (Variables::of_request(), false),
        ] {
            given.set("a", Content::String("x".repeat(1 << 20)));
            assert_eq!(Scope::new(&mut given).name(&text).is_ok(), fits);
        }
    }

    #[test]
    fn an_empty_variable_cannot_remove_a_group_from_a_name() {
        assert_eq!(name("/${var.a}/web", "a", "x/y").unwrap(), "/x/y/web");
        assert_eq!(name("web${var.a}", "a", "").unwrap(), "web");
        assert_eq!(
            name("${var.a}/web", "a", "").unwrap_err(),
            "`${var.a}` is empty in the name `${var.a}/web`; give the variable a value"
        );
    }

    #[test]
    fn a_misspelled_flag_is_not_suggested_as_the_correct_name() {
        assert_eq!(
            name("${var.stage}", "stag", "prod").unwrap_err(),
            "variable `stage` has no value; --var or --var-file sets `stag`, so one of the two may be misspelled"
        );
    }
}
