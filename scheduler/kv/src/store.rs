//! The tables of the store, their indexes, and reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use shoal_api::Timestamp;
use shoal_ledger::{
    Module, ModuleNumber, Proto, SectionId, Snapshot, SnapshotError, Sorted, StateHash, Table,
    TableNumber, Violation, Writer,
};

use crate::{Acl, Caller, Error, Permission, Stat, limits, path};

const VERSION: u16 = 1;
const NODES: SectionId = section(1);
const SESSIONS: SectionId = section(2);
const COUNTERS: SectionId = section(3);

const fn section(table: u16) -> SectionId {
    SectionId {
        module: Kv::NUMBER,
        table: TableNumber(table),
    }
}

/// The depth comes first, so that the children of a node are adjacent.
type Key = (u32, Arc<str>);

fn key(path: &str) -> Key {
    (path::depth(path), Arc::from(path))
}

/// A node of the tree.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Node {
    /// Its value.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub data: Option<Bytes>,
    /// Its access control list.
    #[prost(message, repeated, tag = "2")]
    pub acl: Vec<Acl>,
    /// Its counters.
    #[prost(message, required, tag = "3")]
    pub stat: Stat,
    /// Whether it is deleted after its last child.
    #[prost(bool, tag = "4")]
    pub is_container: bool,
    /// How long it stays without children and without a change.
    #[prost(int64, optional, tag = "5")]
    pub ttl_ms: Option<i64>,
    /// The children that were ever created, which is the suffix of the next sequential one.
    #[prost(int32, tag = "6")]
    pub sequence: i32,
}

impl Node {
    /// What it counts for in the quota.
    pub fn size(&self, path: &str) -> u64 {
        let acl = self
            .acl
            .iter()
            .map(|it| size_of::<Acl>() + it.scheme.len() + it.id.len());
        let data = self.data.as_ref().map_or(0, Bytes::len);
        (limits::NODE_OVERHEAD_BYTES + path.len() + data + acl.sum::<usize>()) as u64
    }

    /// From when a sweep removes it, in milliseconds since 1970.
    fn expires(&self) -> Option<i64> {
        let of_container = (self.is_container && self.sequence != 0).then_some(i64::MIN);
        let of_ttl = self.ttl_ms.map(|ttl| self.stat.mtime.saturating_add(ttl));
        of_container.or(of_ttl).filter(|_| self.stat.children == 0)
    }
}

/// A client's session. Its id is the zxid that opened it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Session {
    /// How long the client may be silent.
    #[prost(uint32, tag = "1")]
    pub timeout_ms: u32,
    /// The secret that resumes it.
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    /// The address that opened it.
    #[prost(string, tag = "3")]
    pub address: String,
    /// The number of its newest connection.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
}

impl Session {
    /// How long the client may be silent.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Counters {
    #[prost(int64, tag = "1")]
    zxid: i64,
}

/// What is derived from the tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Indexes {
    by_owner: Sorted<(i64, Arc<str>), ()>,
    by_expiry: Sorted<(i64, Arc<str>), ()>,
    by_address: Sorted<(Arc<str>, i64), ()>,
    bytes: u64,
    /// The sizes of the subtrees that a write has limited. It is a cache, so replicas may track different ones.
    subtrees: Sorted<Arc<str>, u64>,
}

impl Indexes {
    fn resize(&mut self, path: &str, change: impl Fn(u64) -> u64) {
        self.bytes = change(self.bytes);
        if self.subtrees.is_empty() {
            return;
        }
        for top in path::prefixes(path) {
            if let Some(bytes) = self.subtrees.get_mut(&Arc::from(top)) {
                *bytes = change(*bytes);
            }
        }
    }

    fn add(&mut self, path: &Arc<str>, node: &Node) {
        self.resize(path, |bytes| bytes + node.size(path));
        if node.stat.owner != 0 {
            self.by_owner
                .insert((node.stat.owner, Arc::clone(path)), ());
        }
        if let Some(at) = node.expires() {
            self.by_expiry.insert((at, Arc::clone(path)), ());
        }
    }

    fn remove(&mut self, path: &Arc<str>, node: &Node) {
        self.resize(path, |bytes| bytes - node.size(path));
        if node.stat.owner != 0 {
            self.by_owner.remove(&(node.stat.owner, Arc::clone(path)));
        }
        if let Some(at) = node.expires() {
            self.by_expiry.remove(&(at, Arc::clone(path)));
        }
    }
}

/// The coordination store. A clone is cheap, and never changes.
///
/// # Invariants
/// - all tables are empty until the first command, which creates [`path::BUILT_IN`];
/// - every node has a parent, which counts it and is not ephemeral;
/// - the owner of an ephemeral node is an open session;
/// - every change raises the zxid.
#[derive(Clone, Debug)]
pub struct Kv {
    nodes: Table<Key, Proto<Node>>,
    sessions: Table<i64, Proto<Session>>,
    counters: Table<u8, Proto<Counters>>,
    indexes: Indexes,
}

impl Default for Kv {
    fn default() -> Kv {
        Kv {
            nodes: Table::new(NODES),
            sessions: Table::new(SESSIONS),
            counters: Table::new(COUNTERS),
            indexes: Indexes::default(),
        }
    }
}

impl Kv {
    /// The id of the latest change.
    pub fn zxid(&self) -> i64 {
        self.counters.get(&0).map_or(0, |row| row.0.zxid)
    }

    /// The size that the quota limits.
    pub fn bytes(&self) -> u64 {
        self.indexes.bytes
    }

    /// The size of a node and its descendants.
    pub fn subtree_bytes(&self, top: &str) -> u64 {
        let tracked = self.indexes.subtrees.get(&Arc::from(top)).copied();
        tracked.unwrap_or_else(|| {
            let below = self.descendants(top).map(|(path, node)| node.size(path));
            below.chain(self.node(top).map(|node| node.size(top))).sum()
        })
    }

    /// Keeps the size of a subtree up to date from now on, so that a write need not add it up.
    pub(crate) fn track(&mut self, top: &str) {
        if top != path::ROOT && path::prefixes(top).last() == Some(top) {
            self.indexes
                .subtrees
                .insert(Arc::from(top), self.subtree_bytes(top));
        }
    }

    /// The number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The number of sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// A node, whatever its ACL.
    pub fn node(&self, path: &str) -> Option<&Node> {
        self.nodes.get(&key(path)).map(|row| &row.0)
    }

    /// A node that the caller may read.
    ///
    /// # Errors
    /// [`Error::NoAuth`] or [`Error::NoNode`].
    pub fn readable(&self, caller: &Caller, path: &str) -> Result<&Node, Error> {
        caller.may_read(path).then_some(()).ok_or(Error::NoAuth)?;
        let node = self.node(path).ok_or(Error::NoNode)?;
        caller.require(&node.acl, Permission::Read).map(|()| node)
    }

    /// The children of a node with their paths, in order.
    pub fn children<'a>(
        &'a self,
        path: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> + use<'a> {
        self.level(path, path::depth(path) + 1)
    }

    /// The descendants of a node, level by level.
    pub fn descendants<'a>(
        &'a self,
        path: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> {
        self.descendants_within(path, usize::MAX)
    }

    /// The first `levels` levels of [`Kv::descendants`].
    pub fn descendants_within<'a>(
        &'a self,
        path: &'a str,
        levels: usize,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> {
        let depths = (path::depth(path) + 1..).take(levels);
        let depths = depths.take_while(move |depth| self.level(path, *depth).next().is_some());
        depths.flat_map(move |depth| self.level(path, depth))
    }

    fn level<'a>(
        &'a self,
        top: &str,
        depth: u32,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> + use<'a> {
        // `0` is the character after the slash.
        let bound = |end| {
            (
                depth,
                Arc::from(format!("{}{end}", top.trim_end_matches('/'))),
            )
        };
        let rows = self.nodes.range(bound('/')..bound('0'));
        rows.map(|((_, path), row)| (path, &row.0))
    }

    /// An open session.
    pub fn session(&self, id: i64) -> Option<&Session> {
        self.sessions.get(&id).map(|row| &row.0)
    }

    /// All open sessions.
    pub fn sessions(&self) -> impl Iterator<Item = (i64, &Session)> {
        self.sessions.iter().map(|(id, row)| (*id, &row.0))
    }

    /// The number of ephemeral nodes.
    pub fn ephemeral_count(&self) -> usize {
        self.indexes.by_owner.len()
    }

    /// The paths of a session's ephemeral nodes.
    pub fn ephemerals(&self, session: i64) -> impl Iterator<Item = &Arc<str>> {
        let rows = self.indexes.by_owner.range((session, Arc::from(""))..);
        rows.take_while(move |((owner, _), ())| *owner == session)
            .map(|((_, path), ())| path)
    }

    /// The containers and TTL nodes that a sweep at this time removes.
    pub fn expired(&self, wall: Timestamp) -> impl Iterator<Item = &Arc<str>> {
        let (rows, now) = (self.indexes.by_expiry.iter(), wall.as_nanos() / 1_000_000);
        rows.take_while(move |((at, _), ())| *at < now)
            .map(|((_, path), ())| path)
    }

    pub(crate) fn sessions_of(&self, address: &str) -> usize {
        let bound = |id| (Arc::from(address), id);
        self.indexes
            .by_address
            .range(bound(0)..bound(i64::MAX))
            .count()
    }

    pub(crate) fn set_zxid(&mut self, zxid: i64) {
        self.counters.insert(0, Proto(Counters { zxid }));
    }

    pub(crate) fn set_session(&mut self, id: i64, session: Session) {
        self.indexes
            .by_address
            .insert((Arc::from(session.address.as_str()), id), ());
        self.sessions.insert(id, Proto(session));
    }

    pub(crate) fn remove_session(&mut self, id: i64) {
        if let Some(Proto(session)) = self.sessions.remove(&id) {
            self.indexes
                .by_address
                .remove(&(Arc::from(session.address), id));
        }
    }

    pub(crate) fn insert(&mut self, path: &str, node: Node) -> Arc<str> {
        let (depth, path) = key(path);
        self.indexes.add(&path, &node);
        let before = self.nodes.insert((depth, Arc::clone(&path)), Proto(node));
        assert!(before.is_none(), "a new node replaces none");
        path
    }

    /// Changes an existing node, and returns its path and its counters.
    pub(crate) fn update(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Node),
    ) -> (Arc<str>, Stat) {
        let (key, indexes) = (key(path), &mut self.indexes);
        let stat = self.nodes.update(&key, |Proto(node)| {
            indexes.remove(&key.1, node);
            change(node);
            node.stat.length = node.data.as_ref().map_or(0, |data| data.len() as i32);
            node.stat.cversion = node
                .sequence
                .wrapping_mul(2)
                .wrapping_sub(node.stat.children);
            indexes.add(&key.1, node);
            node.stat
        });
        (
            key.1,
            stat.expect("the caller has checked that the node exists"),
        )
    }

    pub(crate) fn remove(&mut self, path: &str) {
        let key = key(path);
        let row = self.nodes.remove(&key);
        self.indexes.remove(
            &key.1,
            &row.expect("the caller has checked that the node exists").0,
        );
    }

    /// A decoded ACL has room for four entries, which makes a small node a third larger than a created one.
    fn shrink_acls(&mut self) {
        for key in Vec::from_iter(self.nodes.iter().map(|(key, _)| key.clone())) {
            self.nodes.update(&key, |row| row.0.acl.shrink_to_fit());
        }
    }

    fn index(&self) -> Indexes {
        let subtrees = self
            .indexes
            .subtrees
            .iter()
            .map(|(top, _)| (Arc::clone(top), 0))
            .collect();
        let mut indexes = Indexes {
            subtrees,
            ..Indexes::default()
        };
        self.nodes
            .iter()
            .for_each(|((_, path), row)| indexes.add(path, &row.0));
        for (id, session) in self.sessions() {
            indexes
                .by_address
                .insert((Arc::from(session.address.as_str()), id), ());
        }
        indexes
    }
}

impl Module for Kv {
    const NUMBER: ModuleNumber = ModuleNumber(10);

    fn hash(&self) -> StateHash {
        self.nodes
            .hash()
            .with(self.sessions.hash())
            .with(self.counters.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.nodes.write_unless_empty(VERSION, writer);
        self.sessions.write_unless_empty(VERSION, writer);
        self.counters.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Kv, SnapshotError> {
        let mut kv = Kv {
            nodes: Table::read_or_empty(NODES, VERSION, snapshot)?,
            sessions: Table::read_or_empty(SESSIONS, VERSION, snapshot)?,
            counters: Table::read_or_empty(COUNTERS, VERSION, snapshot)?,
            indexes: Indexes::default(),
        };
        kv.shrink_acls();
        kv.indexes = kv.index();
        Ok(kv)
    }

    fn check(&self) -> Result<(), Violation> {
        let require = |holds: bool, invariant, detail: &str| match holds {
            true => Ok(()),
            false => Err(Violation {
                module: Kv::NUMBER,
                invariant,
                detail: detail.to_owned(),
            }),
        };
        for ((_, path), Proto(Node { stat, .. })) in self.nodes.iter() {
            let parent = path::parent(path).and_then(|parent| self.node(parent));
            require(
                parent.is_some_and(|it| it.stat.owner == 0),
                "a node has a persistent parent",
                path,
            )?;
            require(
                self.children(path).count() == stat.children as usize,
                "children are counted",
                path,
            )?;
            let is_owned = stat.owner == 0 || self.session(stat.owner).is_some();
            require(is_owned, "an ephemeral node has a session", path)?;
            require(
                stat.mzxid.max(stat.pzxid) <= self.zxid(),
                "no node is newer than the store",
                path,
            )?;
        }
        require(
            self.indexes == self.index(),
            "indexes follow the tables",
            "",
        )
    }
}
