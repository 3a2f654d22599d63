//! Merges normalized documents, for override files and `extends`.

use std::collections::BTreeMap;

use shoal_document::{Content, Node};

use crate::tree::Tree;

/// Removes the tags `!reset` and `!override`, and collects their paths. Returns whether the node stays.
pub(super) fn take_tags(
    node: &mut Node,
    path: &mut Vec<String>,
    resets: &mut Vec<Vec<String>>,
) -> bool {
    let is_reset = node.get("!reset").is_some();
    if is_reset || node.get("!override").is_some() {
        // No key of the Compose specification is more than 8 levels deep.
        resets.extend((path.len() <= 8).then(|| path.clone()));
        node.content = node
            .take("!override")
            .map_or(Content::Null, |it| it.content);
    }
    match &mut node.content {
        Content::Object(members) => members.retain(|key, member| {
            path.push(key.clone());
            let stays = take_tags(member, path, resets);
            path.pop();
            stays
        }),
        Content::List(all) => all.retain_mut(|it| take_tags(it, &mut Vec::new(), &mut Vec::new())),
        Content::Null | Content::String(_) | Content::Literal { .. } => {}
    }
    !is_reset
}

/// Removes the paths in `resets` from `base`, which is at `prefix`.
pub(super) fn reset(base: &mut Node, resets: &[Vec<String>], prefix: &[&str]) {
    fn remove(node: &mut Node, path: &[String]) -> Option<Node> {
        node.members()?;
        match path.split_first()? {
            (key, []) => node.map().remove(key),
            (key, rest) => remove(node.map().get_mut(key)?, rest),
        }
    }
    for (start, rest) in resets
        .iter()
        .filter_map(|it| it.split_at_checked(prefix.len()))
    {
        if start == prefix {
            remove(base, rest);
        }
    }
}

/// Mappings are merged, lists are appended, and other values are replaced.
pub(super) fn merge(base: &mut Node, new: Node, path: &[&str]) {
    let replaces = match path {
        ["services", _, "command" | "entrypoint"] | ["services", _, "healthcheck", "test"] => true,
        ["services", _, "logging"] => {
            base.has("driver") && new.has("driver") && base.str("driver") != new.str("driver")
        }
        ["services", _, "x-shoal", ..] | ["x-shoal", ..] => new.elements().is_some(),
        _ => false,
    };
    match (&mut base.content, new.content) {
        (Content::Object(old), Content::Object(members)) if !replaces => {
            for (key, member) in members {
                match old.get_mut(&key) {
                    Some(old) => merge(old, member, &[path, &[key.as_str()]].concat()),
                    None => _ = old.insert(key, member),
                }
            }
        }
        (Content::List(old), Content::List(elements)) if !replaces => {
            old.extend(elements);
            // Lists of mappings are deduplicated later, once they have their defaults.
            if old.iter().all(|it| it.text().is_some()) {
                deduplicate(base, &[""]);
            }
        }
        (_, content) => {
            *base = Node {
                position: new.position,
                content,
            }
        }
    }
}

/// Of the elements that agree in `keys`, the last takes the place of the first.
pub(super) fn deduplicate(list: &mut Node, keys: &[&str]) {
    let Content::List(all) = &mut list.content else {
        return;
    };
    let mut places = BTreeMap::new();
    for element in std::mem::take(all) {
        let identity = Vec::from_iter(keys.iter().map(|key| element.value(key).to_string()));
        let place = *places.entry(identity).or_insert(all.len());
        match all.get_mut(place) {
            Some(earlier) => *earlier = element,
            None => all.push(element),
        }
    }
}
