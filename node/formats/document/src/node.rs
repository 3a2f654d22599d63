//! The tree that all formats are read into.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::diagnostic::{Diagnostic, Position};
use crate::limits::{DEPTH, QUOTED_CHARACTERS};

/// A value and its position. The position of an object's member is that of its key.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// Where it starts.
    pub position: Position,
    /// The value.
    pub content: Content,
}

/// The value of a [`Node`].
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// An explicit null.
    Null,
    /// A string, without quotes and escapes.
    String(String),
    /// A number, a boolean, or the null of a YAML key without a value. It keeps its spelling, so that
    /// `1.10` is still `1.10` where a string is expected.
    Literal {
        /// The value.
        value: Value,
        /// As written.
        text: String,
    },
    /// A list.
    List(Vec<Node>),
    /// An object, table or mapping.
    Object(BTreeMap<String, Node>),
}

impl Node {
    /// The member with this key, even if it is null.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.members()?.get(key)
    }

    /// The members, if this is an object.
    pub fn members(&self) -> Option<&BTreeMap<String, Node>> {
        match &self.content {
            Content::Object(members) => Some(members),
            Content::Null | Content::String(_) | Content::Literal { .. } | Content::List(_) => None,
        }
    }

    /// The elements, if this is a list.
    pub fn elements(&self) -> Option<&[Node]> {
        match &self.content {
            Content::List(elements) => Some(elements),
            Content::Null | Content::String(_) | Content::Literal { .. } | Content::Object(_) => {
                None
            }
        }
    }

    /// The spelling of a string, number or boolean.
    pub fn text(&self) -> Option<&str> {
        match &self.content {
            Content::String(text) | Content::Literal { text, .. } => Some(text),
            Content::Null | Content::List(_) | Content::Object(_) => None,
        }
    }

    /// Whether this is the missing value of a YAML key such as `mem:`.
    pub fn is_blank(&self) -> bool {
        matches!(&self.content, Content::Literal { value, .. } if value.is_null())
    }

    /// The same value as JSON.
    pub fn to_value(&self) -> Value {
        match &self.content {
            Content::Null => Value::Null,
            Content::String(text) => Value::from(text.as_str()),
            Content::Literal { value, .. } => value.clone(),
            Content::List(elements) => elements.iter().map(Node::to_value).collect(),
            Content::Object(members) => {
                let members = members.iter();
                members.map(|(key, node)| (key, node.to_value())).collect()
            }
        }
    }

    /// The value as an error message names it.
    pub fn describe(&self) -> String {
        let cut = |text: &str| match text.char_indices().nth(QUOTED_CHARACTERS) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text.to_owned(),
        };
        match &self.content {
            Content::Null => "null".to_owned(),
            Content::Literal { .. } if self.is_blank() => "no value".to_owned(),
            Content::String(text) => format!("{:?}", cut(text)),
            Content::Literal { text, .. } => cut(text),
            Content::List(_) => "a list".to_owned(),
            Content::Object(_) => "an object".to_owned(),
        }
    }
}

/// Adds a member whose key is at `position`. A key may be repeated only with the same value.
pub(crate) fn insert(
    members: &mut BTreeMap<String, Node>,
    key: String,
    position: Position,
    content: Content,
) -> Result<(), Diagnostic> {
    let node = Node { position, content };
    if let Some(first) = members.get(&key)
        && first.to_value() != node.to_value()
    {
        let line = first.position.line;
        let message = format!("duplicate key `{key}`; line {line} gives it another value");
        return Err(Diagnostic::new(position, message));
    }
    members.insert(key, node);
    Ok(())
}

pub(crate) fn check_depth(depth: usize, position: Position) -> Result<(), Diagnostic> {
    match depth <= DEPTH {
        true => Ok(()),
        false => {
            let message = format!("values are nested more than {DEPTH} levels deep");
            Err(Diagnostic::new(position, message))
        }
    }
}
