//! Reads TOML. Dates, `inf` and `nan` have no JSON equivalent and become strings.

use std::collections::BTreeMap;

use serde_json::{Number, Value};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::diagnostic::{Diagnostic, Lines};
use crate::node::{Content, Node, check_depth, insert};

pub(crate) fn parse(text: &str) -> Result<Vec<Node>, Diagnostic> {
    let lines = Lines::of(text);
    let table = DeTable::parse(text).map_err(|error| {
        let span = error.span().unwrap_or_default();
        let mut message = format!("invalid TOML: {}", error.message().trim_end());
        if message.ends_with("duplicate key") {
            message += &format!(" `{}`", text.get(span.clone()).unwrap_or_default());
        }
        Diagnostic::new(lines.position(span.start), message)
    })?;
    if table.get_ref().is_empty() {
        return Ok(Vec::new());
    }
    let position = lines.position(0);
    let content = Reader { text, lines }.table(table.get_ref(), 0)?;
    Ok(vec![Node { position, content }])
}

struct Reader<'a> {
    text: &'a str,
    lines: Lines,
}

impl Reader<'_> {
    fn table(&self, table: &DeTable<'_>, depth: usize) -> Result<Content, Diagnostic> {
        let mut members = BTreeMap::new();
        for (key, value) in table {
            let position = self.lines.position(key.span().start);
            let content = self.node(value, depth + 1)?.content;
            insert(&mut members, key.get_ref().to_string(), position, content)?;
        }
        Ok(Content::Object(members))
    }

    fn node(&self, value: &Spanned<DeValue<'_>>, depth: usize) -> Result<Node, Diagnostic> {
        let position = self.lines.position(value.span().start);
        check_depth(depth, position)?;
        let literal = |read: Option<Value>| {
            let text = self.text[value.span()].replace('_', "");
            match read {
                Some(value) => Content::Literal { value, text },
                None => Content::String(text),
            }
        };
        let content = match value.get_ref() {
            DeValue::String(text) => Content::String(text.to_string()),
            DeValue::Integer(integer) => {
                let read = i64::from_str_radix(integer.as_str(), integer.radix());
                literal(read.ok().map(Value::from))
            }
            DeValue::Float(float) => {
                let read = float.as_str().parse().ok().and_then(Number::from_f64);
                literal(read.map(Value::Number))
            }
            DeValue::Boolean(flag) => literal(Some(Value::Bool(*flag))),
            DeValue::Datetime(_) => literal(None),
            DeValue::Array(elements) => {
                let elements = elements.iter().map(|value| self.node(value, depth + 1));
                Content::List(elements.collect::<Result<_, _>>()?)
            }
            DeValue::Table(table) => self.table(table, depth)?,
        };
        Ok(Node { position, content })
    }
}
