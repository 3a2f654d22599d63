//! Resolves references to a job's own keys, such as `{{role}}`. Only files for `--read-json` have them.

use shoal_document::{Content, Node};

use crate::limits::REFERENCE_DEPTH;

/// Splits a string at its first `{{…}}`: the text before it, the reference, and the text after it.
pub(super) fn split(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('{').find_map(|(start, _)| {
        let inner = text[start..].strip_prefix("{{")?;
        let (reference, rest) = inner.split_at(inner.find(['{', '}'])?);
        Some((&text[..start], reference, rest.strip_prefix("}}")?))
    })
}

/// Returns `None` if a limit is exceeded. Unknown references stay as they are.
pub(super) fn resolve(job: &Node, budget: &mut usize) -> Option<Node> {
    copy(job, &[], budget)
}

/// `scopes` are the objects around the node, innermost first.
fn copy(node: &Node, scopes: &[&Node], budget: &mut usize) -> Option<Node> {
    let content = match &node.content {
        Content::String(text) => Content::String(expand(text, scopes, 0, budget)?),
        Content::List(all) => Content::List(
            all.iter()
                .map(|it| copy(it, scopes, budget))
                .collect::<Option<_>>()?,
        ),
        Content::Object(members) => {
            let scopes = [&[node], scopes].concat();
            let members = members
                .iter()
                .map(|(key, it)| Some((key.clone(), copy(it, &scopes, budget)?)));
            Content::Object(members.collect::<Option<_>>()?)
        }
        Content::Null | Content::Literal { .. } => node.content.clone(),
    };
    Some(Node {
        position: node.position,
        content,
    })
}

fn expand(mut text: &str, scopes: &[&Node], depth: usize, budget: &mut usize) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, reference, after)) = split(text) {
        expanded += before;
        match scopes.iter().find_map(|it| find(it, reference)) {
            Some(_) if depth == REFERENCE_DEPTH => return None,
            Some((parent, value)) => {
                *budget = budget.checked_sub(value.len())?;
                expanded += &expand(value, &[&[parent], scopes].concat(), depth + 1, budget)?;
            }
            None => expanded.extend(["{{", reference, "}}"]),
        }
        text = after;
    }
    Some(expanded + text)
}

/// The value at a path such as `task.processes[0].name`, after the object that holds it.
fn find<'a>(scope: &'a Node, reference: &str) -> Option<(&'a Node, &'a str)> {
    let path = match reference {
        "mesos.role" | "thermos.user" => "role",
        "mesos.cluster" => "cluster",
        other => other,
    };
    let (mut parent, mut node) = (scope, scope);
    for step in path.split(['.', '[']).map(|it| it.trim_end_matches(']')) {
        parent = node;
        node = parent
            .get(step)
            .or_else(|| parent.elements()?.get(step.parse::<usize>().ok()?))?;
    }
    Some((parent, node.text()?))
}
