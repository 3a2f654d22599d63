//! The paths of nodes. Source: ZooKeeper, `PathUtils`.

use crate::limits;

/// The path of the root.
pub const ROOT: &str = "/";
/// The subtree that ZooKeeper reserves. Every client may read it.
pub const RESERVED: &str = "/zookeeper";
/// The nodes that always exist, parents first.
pub const BUILT_IN: [&str; 4] = [ROOT, RESERVED, "/zookeeper/config", "/zookeeper/quota"];

/// Whether a node can have this path.
pub fn is_valid(path: &str) -> bool {
    let is_forbidden =
        |c: char| c.is_control() || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(is_forbidden);
    let names = path.strip_prefix('/');
    path.len() <= limits::PATH_BYTES
        && names.is_some_and(|it| it.is_empty() || it.split('/').all(is_name))
}

/// The path before the last slash. The root is its own parent.
pub fn parent(path: &str) -> Option<&str> {
    let (parent, _) = path.rsplit_once('/')?;
    Some(if parent.is_empty() { ROOT } else { parent })
}

/// A path and its ancestors below the root, shortest first, down to [`crate::limits::SHARE_DEPTH`].
pub fn prefixes(path: &str) -> impl Iterator<Item = &str> {
    let ancestors = path.match_indices('/').skip(1).map(|(end, _)| &path[..end]);
    ancestors.chain([path]).take(crate::limits::SHARE_DEPTH)
}

/// The part after the last slash.
pub fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The path of a child.
pub fn join(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Whether `path` is `top` or below it.
pub fn is_within(path: &str, top: &str) -> bool {
    let rest = path.strip_prefix(top);
    top == ROOT || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The path and its ancestors, the root last.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| parent(path).filter(|_| *path != ROOT))
}

/// The number of names in a valid path.
pub(crate) fn depth(path: &str) -> u32 {
    match path {
        ROOT => 0,
        _ => path.bytes().filter(|byte| *byte == b'/').count() as u32,
    }
}
