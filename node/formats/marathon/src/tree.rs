//! Renders groups for Marathon clients: trees of apps and pods. Source: Marathon.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};
use shoal_api::{ServiceId, Timestamp};

/// The content of one group.
#[derive(Clone, Debug)]
struct Group {
    id: ServiceId,
    dependencies: Vec<Arc<str>>,
    version: Timestamp,
}

/// Collects apps, pods and groups by their parent group. The root's path is empty.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    apps: BTreeMap<String, Vec<Value>>,
    pods: BTreeMap<String, Vec<Value>>,
    groups: BTreeMap<String, Vec<Group>>,
}

fn parent(id: &ServiceId) -> String {
    let group = id.parent();
    group.map_or(String::new(), |group| group.to_string())
}

impl Tree {
    /// Adds a rendered app.
    pub fn add_app(&mut self, id: &ServiceId, shown: Value) {
        self.apps.entry(parent(id)).or_default().push(shown);
    }

    /// Adds a rendered pod.
    pub fn add_pod(&mut self, id: &ServiceId, shown: Value) {
        self.pods.entry(parent(id)).or_default().push(shown);
    }

    /// Adds a group that was last changed at `version`.
    pub fn add_group(&mut self, id: &ServiceId, dependencies: &[Arc<str>], version: Timestamp) {
        let group = Group {
            id: id.clone(),
            dependencies: dependencies.to_vec(),
            version,
        };
        self.groups.entry(parent(id)).or_default().push(group);
    }

    /// Renders the group at `path`, with everything below it.
    pub fn show(mut self, path: &str, dependencies: &[Arc<str>], version: Timestamp) -> Value {
        self.take(path.trim_end_matches('/'), dependencies, version)
    }

    fn take(&mut self, path: &str, dependencies: &[Arc<str>], version: Timestamp) -> Value {
        let below = self.groups.remove(path).unwrap_or_default();
        let below = below.iter();
        let below: Vec<Value> = below
            .map(|group| self.take(group.id.as_str(), &group.dependencies, group.version))
            .collect();
        let needs: Vec<&str> = dependencies.iter().map(|path| &**path).collect();
        json!({
            "id": if path.is_empty() { "/" } else { path },
            "apps": self.apps.remove(path).unwrap_or_default(),
            "groups": below,
            "pods": self.pods.remove(path).unwrap_or_default(),
            "dependencies": needs,
            "version": version.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_stands_in_its_group() {
        let id = |path| ServiceId::new(path).unwrap();
        let mut tree = Tree::default();
        let version = Timestamp::default();
        for path in ["/a", "/a/b", "/empty"] {
            tree.add_group(&id(path), &[Arc::from("/x")], version);
        }
        for path in ["/top", "/a/b/one", "/a/b/two", "/a/three"] {
            tree.add_app(&id(path), json!(path));
        }
        tree.add_pod(&id("/a/pod"), json!("/a/pod"));
        let root = tree.clone().show("/", &[], version);
        assert_eq!(
            (&root["id"], &root["apps"]),
            (&json!("/"), &json!(["/top"]))
        );
        assert_eq!(root["groups"][0]["dependencies"], json!(["/x"]));
        let inner = &root["groups"][0]["groups"][0];
        assert_eq!(inner["apps"], json!(["/a/b/one", "/a/b/two"]));
        assert_eq!(root["groups"][0]["pods"], json!(["/a/pod"]));
        assert_eq!(root["groups"][1]["id"], "/empty");
        assert_eq!(&tree.show("/a/b", &[Arc::from("/x")], version), inner);
    }
}
