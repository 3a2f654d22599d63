//! Finds everything that would stop `shoal import zookeeper`, without writing.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use shoal_api::Feature;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::bounds::Bounds;
use shoal_kv::limits::{ACL_ENTRIES, LARGE_VALUE_BYTES, PATH_BYTES, VALUE_BYTES};
use shoal_kv::{Acl, Node, path};
use shoal_v1::kv::{KvImport, KvNode, KvStore};
use shoal_v1::teams::{self, Team, TeamList};
use shoal_v1::tokens::{self, TokenInfo};

use crate::kv::api::Query;
use crate::response::{read, to_json};

const UPGRADE: &str = "upgrade the masters and run `shoal upgrade finalize`";

/// The results of the checks.
#[derive(Debug, Default, Serialize)]
pub(super) struct Findings {
    pub problems: BTreeSet<Problem>,
    pub not_checked: BTreeSet<String>,
}

/// A reason why a node or a subtree cannot be imported.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Problem {
    pub path: String,
    pub error: String,
}

impl Findings {
    pub fn add(&mut self, path: &str, error: impl Into<String>) {
        let (path, error) = (path.to_owned(), error.into());
        self.problems.insert(Problem { path, error });
    }

    pub fn skip(&mut self, what: impl Into<String>) {
        self.not_checked.insert(what.into());
    }

    /// Checks what no cluster accepts.
    pub fn check_node(&mut self, node: &KvNode) {
        let mut add = |error: String| self.add(&node.path, error);
        let (length, size, entries) = (node.path.len(), node.size as usize, node.acl.len());
        if length > PATH_BYTES {
            add(format!(
                "its path has {length} bytes; the limit is {PATH_BYTES}"
            ));
        } else if !path::is_valid(&node.path) {
            add("its path has a forbidden name or character".to_owned());
        }
        if size > LARGE_VALUE_BYTES {
            add(format!(
                "its value has {size} bytes; the limit is {LARGE_VALUE_BYTES}"
            ));
        } else if quota_bytes(node) > VALUE_BYTES as u64 {
            let request = KvImport {
                zxid: i64::MAX,
                nodes: vec![node.clone()],
            };
            if to_json(&request).to_string().len() > Bounds::DOCUMENT.bytes {
                add("its value and its ACL together exceed the size of a request".to_owned());
            }
        }
        if !(1..=ACL_ENTRIES).contains(&entries) {
            add(format!(
                "its ACL has {entries} entries; it must have 1 to {ACL_ENTRIES}"
            ));
        }
        for entry in acl(node) {
            let Acl { scheme, id, .. } = &entry;
            if scheme == "digest" && id.ends_with(":x") {
                add("its ACL is masked; add its admin or a super user to --auth-file".to_owned());
            } else if !entry.is_valid() {
                add(format!(
                    "its ACL entry `{scheme}:{id:.80}` is unsupported; use world, digest, ip or sasl"
                ));
            }
        }
    }

    /// Checks the caller's role, the format level, the existing nodes and the quotas.
    pub fn check_cluster(
        &mut self,
        client: &Client,
        top: &str,
        nodes: &[KvNode],
    ) -> Result<(), Failure> {
        let store = Query::node(path::RESERVED).list(client, None)?.store;
        if store.is_none() {
            let token = client
                .get(tokens::SELF_PATH)
                .and_then(|it| read::<TokenInfo>(&it));
            if let Some(TokenInfo { name, .. }) = token.ok().filter(|it| !it.is_cluster_admin()) {
                self.add(
                    top,
                    format!("token `{name}` may not import; use an admin token without a prefix"),
                );
                self.skip("the format level, quotas and existing nodes: they need an admin");
                return Ok(());
            }
            self.skip("`kv_quota`: a master of 0.2.0 does not report it");
        }
        let level = store.map_or(2, |store| store.format_level);
        self.check_level(level, nodes);
        let existing = existing(client, top)?;
        let mut new = Vec::new();
        for node in nodes.iter().filter(|node| node.path != path::ROOT) {
            match existing.get(&node.path).map(|own| difference(own, node)) {
                None => new.push(node),
                Some(None) => {}
                Some(Some(how)) => self.add(
                    &node.path,
                    format!("it exists in Shoal {how}; remove it with `shoal kv delete`"),
                ),
            }
        }
        if let Some(store) = store {
            let teams = read::<TeamList>(&client.get(teams::LIST_PATH)?)?.teams;
            self.check_quotas(store, &teams, &new);
        }
        Ok(())
    }

    fn check_level(&mut self, level: u32, nodes: &[KvNode]) {
        let supports = |feature: Feature| level >= feature.level().0.into();
        if !supports(Feature::CoordinationStore) {
            self.add(
                path::ROOT,
                format!("the store needs format level 2; {UPGRADE}"),
            );
        }
        for node in nodes.iter().filter(|_| !supports(Feature::SaslUsers)) {
            let mut add = |what| {
                self.add(
                    &node.path,
                    format!("{what} needs format level 3; {UPGRADE}"),
                )
            };
            if (VALUE_BYTES + 1..=LARGE_VALUE_BYTES).contains(&(node.size as usize)) {
                add("a value above 1 MiB");
            }
            if node.acl.iter().any(|entry| entry.scheme == "sasl") {
                add("the ACL scheme `sasl`");
            }
        }
    }

    fn check_quotas(&mut self, store: KvStore, teams: &[Team], new: &[&KvNode]) {
        let mut check = |top: &str, used: u64, quota: u64, setting: &str| {
            let within = new.iter().filter(|node| path::is_within(&node.path, top));
            let added: u64 = within.map(|node| quota_bytes(node)).sum();
            let (free, enough) = (quota.saturating_sub(used), (used + added).div_ceil(1 << 20));
            if added > free {
                self.add(top, format!("the new nodes need {added} bytes, and {free} are free; raise {setting} to {enough}MB or more"));
            }
        };
        // The first write to a store also creates the built-in nodes.
        let built_in = Node {
            acl: Acl::world(Acl::ALL),
            ..Node::default()
        };
        let used = match store.bytes {
            0 => path::BUILT_IN.iter().map(|path| built_in.size(path)).sum(),
            bytes => bytes,
        };
        check(
            path::ROOT,
            used,
            store.quota_bytes,
            "`kv_quota` on every master",
        );
        for team in teams {
            if let Some(quota) = team.kv_quota_bytes {
                let setting = format!(
                    "the team's share (`shoal team set {} --kv-quota`)",
                    team.prefix
                );
                check(&team.prefix, team.kv_bytes, quota, &setting);
            }
        }
    }
}

fn acl(node: &KvNode) -> impl Iterator<Item = Acl> {
    node.acl.iter().map(|entry| Acl {
        permissions: entry.permissions,
        scheme: entry.scheme.clone(),
        id: entry.id.clone(),
    })
}

/// What a node counts for in a quota.
pub(super) fn quota_bytes(node: &KvNode) -> u64 {
    let empty = Node {
        acl: acl(node).collect(),
        ..Node::default()
    };
    empty.size(&node.path) + node.size as u64
}

/// The cluster's copies of `top`, its ancestors and its descendants, by path.
pub(super) fn existing(client: &Client, top: &str) -> Result<BTreeMap<String, KvNode>, Failure> {
    let mut nodes = BTreeMap::new();
    for path in path::ancestors(top) {
        let depth = if path == top { u32::MAX } else { 0 };
        let list = Query {
            depth,
            ..Query::node(path)
        }
        .list(client, None)?;
        nodes.extend(list.nodes.into_iter().map(|node| (node.path.clone(), node)));
    }
    Ok(nodes)
}

/// Why the cluster's node is not a copy of the ensemble's.
pub(super) fn difference(own: &KvNode, source: &KvNode) -> Option<&'static str> {
    let differences = [
        (own.session.is_some(), "as an ephemeral node"),
        (own.value != source.value, "with another value"),
        (own.acl != source.acl, "with another ACL"),
        (own.version != source.version, "with another version"),
    ];
    differences
        .into_iter()
        .find_map(|(differs, how)| differs.then_some(how))
}

#[cfg(test)]
mod tests {
    use shoal_v1::kv::KvAcl;

    use super::*;

    fn node(path: &str, size: usize, scheme: &str) -> KvNode {
        let entry = KvAcl {
            permissions: Acl::ALL,
            scheme: scheme.to_owned(),
            id: "anyone".to_owned(),
        };
        KvNode {
            path: path.to_owned(),
            size: size as i32,
            acl: vec![entry],
            ..KvNode::default()
        }
    }

    #[test]
    fn every_problem_of_a_node_is_reported() {
        let mut findings = Findings::default();
        findings.check_node(&node("/valid", LARGE_VALUE_BYTES, "sasl"));
        findings.check_node(&node("/a/..", LARGE_VALUE_BYTES + 1, "x509"));
        let paths = Vec::from_iter(findings.problems.iter().map(|it| it.path.as_str()));
        assert_eq!(paths, ["/a/.."; 3]);
    }

    #[test]
    fn sasl_and_large_values_need_level_3() {
        let nodes = [
            node("/a", VALUE_BYTES, "sasl"),
            node("/b", VALUE_BYTES + 1, "world"),
        ];
        for (level, problems) in [(1, 3), (2, 2), (3, 0)] {
            let mut findings = Findings::default();
            findings.check_level(level, &nodes);
            assert_eq!(findings.problems.len(), problems, "{findings:?}");
        }
    }
}
