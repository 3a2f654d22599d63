//! The record that binds a prefix to its roles, its highest priority, its NFS exports and its share of the key-value store.

use std::collections::BTreeSet;

use shoal_kv::{Share, Write, path};
use shoal_ledger::records::{Record, Records};

pub use shoal_kv::limits::SHARE_DEPTH;

/// The limits of a team. The name of the record is its prefix, such as `/shop`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TeamRecord {
    /// Its roles. Each includes the roles below it.
    #[prost(string, repeated, tag = "1")]
    pub roles: Vec<String>,
    /// The highest priority of its services.
    #[prost(uint32, tag = "2")]
    pub max_priority: u32,
    /// The size limit of its subtree in the store, in bytes.
    #[prost(uint64, optional, tag = "3")]
    pub kv_quota: Option<u64>,
    /// The NFS exports that its services and jobs may mount, in normal form.
    #[prost(string, repeated, tag = "89")]
    pub nfs_exports: Vec<String>,
}

impl Record for TeamRecord {
    const KIND: u32 = 22;
}

impl TeamRecord {
    /// The team with the longest prefix that covers a path.
    pub fn of(records: &Records, path: &str) -> Option<TeamRecord> {
        path::prefixes(path).filter_map(|it| records.get(it)).last()
    }

    /// The prefixes that allow the workload at a path to mount an export. An export does not include its subdirectories:
    /// a task could replace one with a symbolic link, which a mount follows.
    pub fn allowing<'a>(records: &Records, path: &'a str, export: &str) -> Vec<&'a str> {
        let allows = |team: TeamRecord| team.nfs_exports.iter().any(|it| it == export);
        path::prefixes(path)
            .filter(|it| records.get::<TeamRecord>(it).is_some_and(allows))
            .collect()
    }

    /// Whether a role is one of its roles, or below one.
    pub fn has_role(&self, role: &str) -> bool {
        let mut rests = self.roles.iter().filter_map(|own| role.strip_prefix(own));
        rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// The size limits that apply to a write.
pub(crate) fn shares(records: &Records, write: &Write) -> Vec<Share> {
    if records.list::<TeamRecord>().next().is_none() {
        return Vec::new();
    }
    let operations = write.transactions.iter().flat_map(|it| &it.operations);
    let prefixes: BTreeSet<&str> = operations.flat_map(|it| path::prefixes(&it.path)).collect();
    let share = |path: &str| {
        Some(Share {
            quota: records.get::<TeamRecord>(path)?.kv_quota?,
            path: path.to_owned(),
        })
    };
    prefixes.into_iter().filter_map(share).collect()
}
