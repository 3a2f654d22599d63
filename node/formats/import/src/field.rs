//! Typed access to a JSON tree. It records which keys were read, so that no key is dropped silently.
//!
//! Type errors do not quote the value, which can be a secret.

use std::cell::RefCell;
use std::collections::BTreeSet;

use shoal_document::{Content, Diagnostic, Node, Position};

use crate::Report;
use crate::limits::QUOTED_CHARACTERS;

/// What has been read of one file, and the problems found in it.
#[derive(Default)]
pub(crate) struct Reader {
    visited: RefCell<BTreeSet<Position>>,
    skipped: RefCell<BTreeSet<Position>>,
    errors: RefCell<BTreeSet<Diagnostic>>,
    warnings: RefCell<BTreeSet<Diagnostic>>,
}

impl Reader {
    pub(crate) fn root<'a>(&'a self, node: &'a Node) -> Field<'a> {
        Field {
            reader: self,
            node: Some(node),
            position: node.position,
            path: String::new(),
        }
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.borrow().is_empty()
    }

    pub(crate) fn finish(self, file: &str, report: &mut Report) {
        let line = |it: Diagnostic| format!("{file}:{it}");
        report
            .errors
            .extend(self.errors.take().into_iter().map(line));
        report
            .warnings
            .extend(self.warnings.take().into_iter().map(line));
    }
}

/// A value, or the place of an absent one. Null counts as absent.
#[derive(Clone)]
pub(crate) struct Field<'a> {
    reader: &'a Reader,
    node: Option<&'a Node>,
    position: Position,
    path: String,
}

impl<'a> Field<'a> {
    pub(crate) fn get(&self, key: &str) -> Field<'a> {
        let node = self
            .typed("an object", Node::members)
            .and_then(|it| it.get(key));
        self.reader
            .visited
            .borrow_mut()
            .extend(node.map(|it| it.position));
        self.member(key, node)
    }

    pub(crate) fn members(&self) -> Vec<(&'a str, Field<'a>)> {
        let members = self.typed("an object", Node::members).into_iter().flatten();
        members
            .map(|(key, _)| (key.as_str(), self.get(key)))
            .collect()
    }

    pub(crate) fn elements(&self) -> Vec<Field<'a>> {
        let elements = self
            .typed("a list", Node::elements)
            .into_iter()
            .flatten()
            .enumerate();
        elements
            .map(|(index, node)| self.child(format!("{}[{index}]", self.path), Some(node)))
            .collect()
    }

    pub(crate) fn is_set(&self) -> bool {
        self.node.is_some()
    }

    pub(crate) fn is_object(&self) -> bool {
        self.node.and_then(Node::members).is_some()
    }

    /// A string that is not empty.
    pub(crate) fn text(&self) -> Option<&'a str> {
        self.typed("a string", Node::text)
            .filter(|it| !it.is_empty())
    }

    pub(crate) fn required(&self) -> &'a str {
        if self.node.is_none_or(|it| it.text() == Some("")) {
            self.error("a value is required");
        }
        self.text().unwrap_or_default()
    }

    pub(crate) fn number(&self) -> Option<f64> {
        self.typed("a number, at least 0", number)
    }

    pub(crate) fn count(&self) -> Option<u64> {
        let whole = |node| number(node).filter(|it| it.fract() == 0.0);
        self.typed("a whole number, at least 0", whole)
            .map(|it| it as u64)
    }

    pub(crate) fn flag(&self) -> Option<bool> {
        self.typed("true or false", |node| {
            match node.text()?.to_ascii_lowercase().as_str() {
                "true" | "1" => Some(true),
                "false" | "0" => Some(false),
                _ => None,
            }
        })
    }

    pub(crate) fn error(&self, problem: &str) {
        self.reader.errors.borrow_mut().insert(Diagnostic::of_key(
            self.position,
            &self.path,
            problem,
        ));
    }

    pub(crate) fn warn(&self, problem: &str) {
        self.reader.warnings.borrow_mut().insert(Diagnostic::of_key(
            self.position,
            &self.path,
            problem,
        ));
    }

    /// Treats everything below this value as read.
    pub(crate) fn skip(&self) {
        self.reader
            .skipped
            .borrow_mut()
            .extend(self.node.map(|it| it.position));
    }

    /// Reports a value that has no equivalent, unless it is false, zero or empty.
    pub(crate) fn unsupported(&self, why: &str) {
        self.skip();
        let is_off = |node: &Node| {
            matches!(node.text(), Some("" | "0" | "false"))
                || node.members().is_some_and(|it| it.is_empty())
        };
        if !self.node.is_none_or(is_off) {
            self.warn(&format!("not converted: {why}"));
        }
    }

    /// Reports the keys below this value that were not read.
    pub(crate) fn report_unknown(&self) {
        let Some(node) = self
            .node
            .filter(|it| !self.reader.skipped.borrow().contains(&it.position))
        else {
            return;
        };
        if node.elements().is_some() {
            self.elements().iter().for_each(Field::report_unknown);
        }
        for (key, inner) in node.members().into_iter().flatten() {
            let field = self.member(key, Some(inner));
            let is_known = self.reader.visited.borrow().contains(&inner.position);
            match is_known {
                true => field.report_unknown(),
                false => field.warn("not converted: unknown key"),
            }
        }
    }

    fn typed<T>(&self, expected: &str, read: impl FnOnce(&'a Node) -> Option<T>) -> Option<T> {
        let value = read(self.node?);
        if value.is_none() {
            self.error(&format!("expected {expected}"));
        }
        value
    }

    fn member(&self, key: &str, node: Option<&'a Node>) -> Field<'a> {
        let key: String = key.chars().take(QUOTED_CHARACTERS).collect();
        let dot = if self.path.is_empty() { "" } else { "." };
        self.child(format!("{}{dot}{key}", self.path), node)
    }

    fn child(&self, path: String, node: Option<&'a Node>) -> Field<'a> {
        Field {
            reader: self.reader,
            node: node.filter(|it| it.content != Content::Null),
            position: node.map_or(self.position, |it| it.position),
            path,
        }
    }
}

/// The bound keeps whole numbers exact, and sums of them from overflowing.
fn number(node: &Node) -> Option<f64> {
    node.text()?
        .parse()
        .ok()
        .filter(|it| (0.0..1e15).contains(it))
}
