//! Reads and edits a [`Node`]. A path has a dot between its keys, so a name from a file is never part of one.

use std::collections::BTreeMap;

use serde_json::Value;
use shoal_document::{Content, Node, Position};

/// A value whose parts all have one position. Null members are omitted.
pub(crate) fn placed(value: impl Into<Value>, position: Position) -> Node {
    let content = match value.into() {
        Value::Null => Content::Null,
        Value::String(text) => Content::String(text),
        Value::Array(all) => {
            Content::List(all.into_iter().map(|it| placed(it, position)).collect())
        }
        Value::Object(all) => {
            let set = all.into_iter().filter(|(_, it)| !it.is_null());
            Content::Object(set.map(|(key, it)| (key, placed(it, position))).collect())
        }
        value => Content::Literal {
            text: value.to_string(),
            value,
        },
    };
    Node { position, content }
}

/// An empty mapping.
pub(crate) fn table(position: Position) -> Node {
    Node {
        position,
        content: Content::Object(BTreeMap::new()),
    }
}

/// A path that is missing reads as an empty value. The empty path is the node itself.
pub(crate) trait Tree {
    fn at(&self, path: &str) -> Option<&Node>;
    fn at_mut(&mut self, path: &str) -> Option<&mut Node>;
    /// Its members. Any other value becomes an empty mapping first.
    fn map(&mut self) -> &mut BTreeMap<String, Node>;
    /// The value at a path, which is created as an empty mapping if it is missing.
    fn make(&mut self, path: &str) -> &mut Node;
    /// An estimate of its memory.
    fn bytes(&self) -> usize;

    fn has(&self, path: &str) -> bool {
        self.at(path)
            .is_some_and(|it| it.content != Content::Null && !it.is_blank())
    }

    fn str(&self, path: &str) -> &str {
        self.at(path).and_then(Node::text).unwrap_or_default()
    }

    fn value(&self, path: &str) -> Value {
        self.at(path).map(Node::to_value).unwrap_or_default()
    }

    fn is(&self, path: &str) -> bool {
        self.str(path) == "true"
    }

    fn list(&self, path: &str) -> &[Node] {
        self.at(path).and_then(Node::elements).unwrap_or_default()
    }

    fn entries(&self, path: &str) -> std::collections::btree_map::Iter<'_, String, Node> {
        self.at(path)
            .and_then(Node::members)
            .map(BTreeMap::iter)
            .unwrap_or_default()
    }

    /// The elements of a list, or the values of a mapping.
    fn children(&mut self, path: &str) -> Vec<&mut Node> {
        match self.at_mut(path).map(|it| &mut it.content) {
            Some(Content::List(all)) => all.iter_mut().collect(),
            Some(Content::Object(all)) => all.values_mut().collect(),
            Some(Content::Null | Content::String(_) | Content::Literal { .. }) | None => Vec::new(),
        }
    }

    /// Removes a value, and returns it unless it is null.
    fn take(&mut self, path: &str) -> Option<Node> {
        let (parent, key) = path.rsplit_once('.').unwrap_or(("", path));
        let parent = self.at_mut(parent).filter(|it| it.members().is_some())?;
        parent.map().remove(key).filter(|it| it.has(""))
    }

    fn take_if(&mut self, path: &str, holds: impl Fn(&str) -> bool) -> Option<Node> {
        holds(self.str(path)).then(|| self.take(path))?
    }

    fn take_list(&mut self, path: &str) -> Vec<Node> {
        let Some(Content::List(all)) = self.take(path).map(|it| it.content) else {
            return Vec::new();
        };
        all
    }

    fn take_map(&mut self, path: &str) -> BTreeMap<String, Node> {
        self.take(path)
            .map(|mut it| std::mem::take(it.map()))
            .unwrap_or_default()
    }

    fn set(&mut self, path: &str, node: Node) {
        *self.make(path) = node;
    }

    /// Sets a value, at the position of the value that it replaces or else of its parent.
    fn put(&mut self, path: &str, value: impl Into<Value>) {
        let node = self.make(path);
        *node = placed(value, node.position);
    }

    fn put_default(&mut self, path: &str, value: impl Into<Value>) {
        if !self.has(path) {
            self.put(path, value);
        }
    }

    fn push(&mut self, path: &str, node: Node) {
        let list = self.make(path);
        if let Content::List(all) = &mut list.content {
            all.push(node);
        } else {
            *list = Node {
                position: node.position,
                content: Content::List(vec![node]),
            };
        }
    }
}

impl Tree for Node {
    fn at(&self, path: &str) -> Option<&Node> {
        path.split_terminator('.').try_fold(self, Node::get)
    }

    fn at_mut(&mut self, path: &str) -> Option<&mut Node> {
        self.at(path)?;
        Some(self.make(path))
    }

    fn map(&mut self) -> &mut BTreeMap<String, Node> {
        if self.members().is_none() {
            *self = table(self.position);
        }
        let Content::Object(members) = &mut self.content else {
            unreachable!("it has members")
        };
        members
    }

    fn make(&mut self, path: &str) -> &mut Node {
        path.split_terminator('.').fold(self, |node, key| {
            let empty = table(node.position);
            node.map().entry(key.to_owned()).or_insert(empty)
        })
    }

    fn bytes(&self) -> usize {
        // A B-tree allocates room for eleven members at a time.
        let own = size_of::<Node>() * self.members().map_or(1, |_| 12) + self.str("").len();
        let members = self.entries("").map(|(key, it)| key.len() + it.bytes());
        own + members
            .chain(self.list("").iter().map(Tree::bytes))
            .sum::<usize>()
    }
}
