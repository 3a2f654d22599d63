//! Reads JSON. `serde_json` reports no positions, so each value is taken as a slice of the text, one level at a time.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Error, Value};

use crate::diagnostic::{Diagnostic, Lines, Position};
use crate::node::{Content, Node, check_depth, insert};

pub(crate) fn parse(text: &str) -> Result<Vec<Node>, Diagnostic> {
    let lines = Lines::of(text);
    let reader = Reader { text, lines };
    let documents = Deserializer::from_str(text).into_iter::<&RawValue>();
    let documents = documents.map(|raw| {
        let raw = raw.map_err(|error| {
            let (line, column) = (error.line().max(1), error.column().max(1));
            invalid(Position { line, column }, &error)
        })?;
        reader.node(raw, 0)
    });
    documents.collect()
}

fn invalid(position: Position, error: &Error) -> Diagnostic {
    let message = error.to_string();
    let problem = message.split(" at line ").next().unwrap_or_default();
    Diagnostic::new(position, format!("invalid JSON: {problem}"))
}

struct Reader<'a> {
    text: &'a str,
    lines: Lines,
}

impl Reader<'_> {
    fn position(&self, raw: &RawValue) -> Position {
        let offset = raw.get().as_ptr().addr() - self.text.as_ptr().addr();
        self.lines.position(offset)
    }

    fn node(&self, raw: &RawValue, depth: usize) -> Result<Node, Diagnostic> {
        let (text, position) = (raw.get(), self.position(raw));
        let failed = |error: Error| invalid(position, &error);
        check_depth(depth, position)?;
        let content = if text.starts_with('{') {
            let mut members = BTreeMap::new();
            let pairs = Deserializer::from_str(text).deserialize_map(Pairs);
            for (key, value) in pairs.map_err(failed)? {
                let name = serde_json::from_str(key.get()).map_err(failed)?;
                let content = self.node(value, depth + 1)?.content;
                insert(&mut members, name, self.position(key), content)?;
            }
            Content::Object(members)
        } else if text.starts_with('[') {
            let elements: Vec<&RawValue> = serde_json::from_str(text).map_err(failed)?;
            let elements = elements.into_iter().map(|raw| self.node(raw, depth + 1));
            Content::List(elements.collect::<Result<_, _>>()?)
        } else {
            match serde_json::from_str(text).map_err(failed)? {
                Value::Null => Content::Null,
                Value::String(text) => Content::String(text),
                value => {
                    let text = text.to_owned();
                    Content::Literal { value, text }
                }
            }
        };
        Ok(Node { position, content })
    }
}

/// Collects the members of an object, including duplicates.
struct Pairs;

impl<'a> Visitor<'a> for Pairs {
    type Value = Vec<(&'a RawValue, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
