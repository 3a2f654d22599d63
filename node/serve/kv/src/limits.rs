//! Bounds of the routes and the port of the coordination store.

use std::time::Duration;

/// Nodes in one page of `GET /shoal/v1/kv`. Ours.
pub const PAGE_NODES: usize = 2_000;
/// Bytes of paths, values and ACLs after which a page ends. Ours.
pub const PAGE_BYTES: usize = 1 << 20;
/// How long a request waits for a change. Ours: less than the CLI waits for a response.
pub const WATCH_WAIT: Duration = Duration::from_secs(20);
/// The least time between two reads of one waiting request. Ours.
pub const WATCH_PAUSE: Duration = Duration::from_millis(50);
/// ZooKeeper connections of one master. More: they are closed at once. Ours.
pub const ZOOKEEPER_CONNECTIONS: usize = 4_096;
/// Those from one address. More: they are closed at once. Ours: ZooKeeper allows 60.
pub const ZOOKEEPER_CONNECTIONS_PER_ADDRESS: usize = 256;
/// Identities of one ZooKeeper connection. More: its authentication fails. Ours.
pub const ZOOKEEPER_IDENTITIES: usize = 16;
/// Bytes of one ZooKeeper credential. More: the authentication fails. Ours.
pub const ZOOKEEPER_CREDENTIAL_BYTES: usize = 1 << 10;
/// Bytes that are read from a ZooKeeper connection at a time. Ours.
pub const ZOOKEEPER_READ_BYTES: usize = 16 << 10;
/// How often a master renews its node below `/mesos`. Ours: a quarter of the shortest session timeout.
pub const REGISTRATION_RENEWAL: Duration = Duration::from_secs(1);
/// The least time between two updates of the serversets.
pub const SERVERSET_PAUSE: Duration = Duration::from_millis(250);
/// Members of serversets that one update adds or removes. The rest follow in the next one.
pub const SERVERSET_CHANGES: usize = 512;
/// The pause after the store has refused an update of a serverset.
pub const SERVERSET_RETRY: Duration = Duration::from_secs(5);
