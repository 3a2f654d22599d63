//! Reads YAML with the 1.2 core schema and merge keys.
//!
//! Spellings on which YAML 1.1 and 1.2 disagree (`no`, `0755`, `12:30`) are strings. The schema decides what they mean.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, StrInput, Tag};
use serde_json::Value;

use crate::diagnostic::{Diagnostic, Position};
use crate::footprint::{self, TABLE_BYTES};
use crate::limits::{ALIAS_BYTES, COMPOSE_TREE_BYTES};
use crate::node::{Content, Node, check_depth, insert};
use crate::scalar;

pub(crate) fn parse(text: &str, limit: usize) -> Result<Vec<Node>, Diagnostic> {
    read(text, Dialect::Core, limit)
}

/// Reads YAML as Docker Compose does. `022` and `1_000` are numbers, and a value with the tag `!reset` or `!override`
/// becomes a mapping from that tag to the value.
///
/// # Errors
/// The first syntax error, duplicate key or exceeded limit.
pub fn parse_compose(text: &str) -> Result<Vec<Node>, Diagnostic> {
    footprint::check(crate::Format::Yaml, text, COMPOSE_TREE_BYTES)?;
    read(text, Dialect::Compose, COMPOSE_TREE_BYTES)
        .map_err(|error| crate::cause::explain(text, false, error))
}

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    Core,
    Compose,
}

fn read(text: &str, dialect: Dialect, limit: usize) -> Result<Vec<Node>, Diagnostic> {
    let mut reader = Reader {
        dialect,
        parser: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        copied: Copied {
            bytes: 0,
            limit: limit.min(ALIAS_BYTES),
        },
    };
    let mut documents = Vec::new();
    loop {
        match reader.next()? {
            (Event::StreamEnd, _) => break,
            (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
            (event, position) => documents.push(reader.node(event, position, 0)?),
        }
    }
    documents.retain(|node| node.content != Content::Null && !node.is_blank());
    Ok(documents)
}

fn position(marker: &Marker) -> Position {
    let (line, column) = (marker.line(), marker.col() + 1);
    Position { line, column }
}

struct Reader<'a> {
    dialect: Dialect,
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Node>,
    copied: Copied,
}

/// The memory of the copies into and out of the anchors.
struct Copied {
    bytes: usize,
    limit: usize,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Position), Diagnostic> {
        match self.parser.next() {
            Some(Ok((event, span))) => Ok((event, position(&span.start))),
            Some(Err(error)) => {
                let hint = match error.info().contains("anchor") {
                    true => "; quote a string that starts with * or &",
                    false => "",
                };
                let message = format!("invalid YAML: {}{hint}", error.info());
                Err(Diagnostic::new(position(error.marker()), message))
            }
            None => Ok((Event::StreamEnd, Position { line: 1, column: 1 })),
        }
    }

    fn node(
        &mut self,
        event: Event<'a>,
        position: Position,
        depth: usize,
    ) -> Result<Node, Diagnostic> {
        check_depth(depth, position)?;
        let (mut content, anchor, mut tag) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let content = match &tag {
                    Some(tag) if tag.suffix == "str" => Content::String(text.into_owned()),
                    Some(tag) if is_supported(tag) => resolve(text.into_owned(), self.dialect),
                    _ if style != ScalarStyle::Plain => Content::String(text.into_owned()),
                    Some(_) | None => resolve(text.into_owned(), self.dialect),
                };
                (content, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => (self.sequence(depth)?, anchor, tag),
            Event::MappingStart(anchor, tag) => (self.mapping(depth)?, anchor, tag),
            Event::Alias(anchor) => {
                let recursive =
                    || Diagnostic::new(position, "an alias cannot be inside its anchor");
                let node = self.anchors.get(&anchor).ok_or_else(recursive)?;
                charge(&mut self.copied, node, position, depth)?;
                (node.content.clone(), 0, None)
            }
            _ => return Err(Diagnostic::new(position, "invalid YAML: expected a value")),
        };
        if self.dialect == Dialect::Compose
            && let Some(tag) = tag.take_if(|it| matches!(it.suffix.as_str(), "reset" | "override"))
        {
            content =
                Content::Object([(format!("!{}", tag.suffix), Node { position, content })].into());
        }
        if let Some(tag) = tag.filter(|tag| !is_supported(tag)) {
            let message =
                format!("unsupported YAML tag `{tag}`; quote a string that starts with !");
            return Err(Diagnostic::new(position, message));
        }
        let node = Node { position, content };
        if anchor != 0 {
            charge(&mut self.copied, &node, position, depth)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn sequence(&mut self, depth: usize) -> Result<Content, Diagnostic> {
        let mut elements = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(Content::List(elements)),
                (event, position) => elements.push(self.node(event, position, depth + 1)?),
            }
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<Content, Diagnostic> {
        let (mut members, mut merged) = (BTreeMap::new(), Vec::new());
        loop {
            let (event, position) = self.next()?;
            if event == Event::MappingEnd {
                break;
            }
            let is_merge =
                matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if text == "<<");
            let key = self.node(event, position, depth + 1)?;
            let Some(key) = key.text() else {
                let message = "a key must be a string; quote a string that starts with { or [";
                return Err(Diagnostic::new(position, message));
            };
            let (event, start) = self.next()?;
            let value = self.node(event, start, depth + 1)?;
            match value.elements() {
                Some(elements) if is_merge => merged.extend_from_slice(elements),
                None if is_merge => merged.push(value),
                Some(_) | None => insert(&mut members, key.to_owned(), position, value.content)?,
            }
        }
        // The mapping's own keys win, and then those of earlier sources.
        for source in merged {
            let Content::Object(inherited) = source.content else {
                let problem = "expected a mapping or a list of mappings";
                return Err(Diagnostic::of_key(source.position, "<<", problem));
            };
            for (key, node) in inherited {
                members.entry(key).or_insert(node);
            }
        }
        Ok(Content::Object(members))
    }
}

fn is_supported(tag: &Tag) -> bool {
    let core = ["str", "int", "float", "bool", "null", "seq", "map"];
    tag.is_yaml_core_schema() && core.contains(&tag.suffix.as_str())
}

/// The type of an unquoted scalar.
fn resolve(text: String, dialect: Dialect) -> Content {
    let value = match text.as_str() {
        "" => Some(Value::Null),
        "~" | "null" | "Null" | "NULL" => return Content::Null,
        "true" | "True" | "TRUE" => Some(Value::Bool(true)),
        "false" | "False" | "FALSE" => Some(Value::Bool(false)),
        text if dialect == Dialect::Compose => scalar::go_number(text),
        text => scalar::number(text),
    };
    match value {
        Some(value) => Content::Literal { value, text },
        None => Content::String(text),
    }
}

/// Counts a copy of `node` at `depth` towards the limits, before the copy is made.
fn charge(
    copied: &mut Copied,
    node: &Node,
    position: Position,
    depth: usize,
) -> Result<(), Diagnostic> {
    check_depth(depth, position)?;
    copied.bytes += node.members().map_or(size_of::<Node>(), |_| TABLE_BYTES);
    copied.bytes += node.text().map_or(0, str::len);
    for element in node.elements().unwrap_or_default() {
        charge(copied, element, position, depth + 1)?;
    }
    for (key, member) in node.members().into_iter().flatten() {
        copied.bytes += size_of::<String>() + key.len();
        charge(copied, member, position, depth + 1)?;
    }
    match copied.bytes <= copied.limit {
        true => Ok(()),
        false => {
            let message = format!("YAML aliases expand to more than {} bytes", copied.limit);
            Err(Diagnostic::new(position, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Vec<Node>, Diagnostic> {
        super::parse(text, ALIAS_BYTES)
    }

    fn value(text: &str) -> Value {
        parse(text).unwrap()[0].to_value()
    }

    #[test]
    fn ambiguous_scalars_stay_strings() {
        let read = value("[no, 0755, 12:30, .inf, '1', !!str 2, 1e3, 0x10, True, ~]");
        let expected = json!([
            "no", "0755", "12:30", ".inf", "1", "2", 1000.0, 16, true, null
        ]);
        assert_eq!(read, expected);
    }

    #[test]
    fn lenient_syntax_of_released_versions_is_accepted() {
        assert_eq!(value("c:\n  - 'a\n  b'"), json!({ "c": ["a b"] }));
        assert_eq!(value("[a, >, |, b]"), json!(["a", ">", "|", "b"]));
        assert_eq!(value("'\u{1b}[0m'"), json!("\u{1b}[0m"));
    }

    #[test]
    fn own_keys_and_earlier_sources_win_a_merge() {
        let text = "- &a {x: 1, y: 1}\n- &b {y: 2, z: 2}\n- {x: 3, <<: [*a, *b], '<<': 4}";
        assert_eq!(value(text)[2], json!({ "x": 3, "y": 1, "z": 2, "<<": 4 }));
    }

    #[test]
    fn alias_expansion_is_bounded() {
        let mut text = format!("a0: &a0 {}\n", "x".repeat(100_000));
        for level in 1..30 {
            let alias = format!("*a{}", level - 1);
            text += &format!("a{level}: &a{level} [{alias}, {alias}]\n");
        }
        assert!(parse(&text).unwrap_err().message.contains("expand"));
        assert!(parse("&a [*a]").unwrap_err().message.contains("its anchor"));
    }

    #[test]
    fn values_that_would_lose_a_part_are_refused() {
        for text in ["a: !secret b", "a: ! true", "a: {{ b }}", "<<: 1"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
