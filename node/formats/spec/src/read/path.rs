//! Paths into a tree of nodes.

use shoal_document::{Content, Node};

/// One step from a table or a list to a value in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

fn child<'a>(node: &'a Node, step: &Step) -> Option<&'a Node> {
    match step {
        Step::Key(key) => node.get(key),
        Step::Index(index) => node.elements()?.get(*index),
    }
}

/// The node at a path, or else its nearest existing parent.
pub(super) fn nearest<'a>(mut node: &'a Node, path: &[Step]) -> &'a Node {
    for step in path {
        let Some(next) = child(node, step) else {
            break;
        };
        node = next;
    }
    node
}

/// The node at a path.
pub(super) fn find_mut<'a>(node: &'a mut Node, path: &[Step]) -> Option<&'a mut Node> {
    path.iter()
        .try_fold(node, |node, step| match (&mut node.content, step) {
            (Content::Object(members), Step::Key(key)) => members.get_mut(key),
            (Content::List(elements), Step::Index(index)) => elements.get_mut(*index),
            (Content::Object(_) | Content::List(_), Step::Key(_) | Step::Index(_))
            | (Content::Null | Content::String(_) | Content::Literal { .. }, _) => None,
        })
}

/// Converts the path of a translation error. It has an index even where the file gives a list's only element.
pub(super) fn of_keys(root: &Node, keys: Vec<String>) -> Vec<Step> {
    let (mut node, mut path) = (Some(root), Vec::new());
    for key in keys {
        let is_list = node.is_some_and(|node| node.elements().is_some());
        let step = match key.parse() {
            Ok(index) if is_list => Step::Index(index),
            Ok(0) if node.is_some_and(|node| node.get(&key).is_none()) => continue,
            Ok(_) | Err(_) => Step::Key(key),
        };
        node = node.and_then(|node| child(node, &step));
        path.push(step);
    }
    path
}

/// Two paths joined, as in `service."shop/web".volumes[0].size`.
pub(super) fn display(root: &[Step], path: &[Step]) -> String {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let steps = root.iter().chain(path).map(|step| match step {
        Step::Key(key) if !key.is_empty() && key.chars().all(is_bare) => format!(".{key:.200}"),
        Step::Key(key) => format!(".{:?}", String::from_iter(key.chars().take(200))),
        Step::Index(index) => format!("[{index}]"),
    });
    let text: String = steps.collect();
    text.trim_start_matches('.').to_owned()
}
