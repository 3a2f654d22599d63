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
/// Ledger entries that a master may be behind and still count as synced in `mntr`. Ours: as for a promotion.
pub const ZOOKEEPER_SYNCED_LAG: u64 = 1_000;
/// How often a master renews its node below `/mesos`. Ours: a quarter of the shortest session timeout.
pub const REGISTRATION_RENEWAL: Duration = Duration::from_secs(1);
/// Digests that are remembered for the tokens of one name and prefix. More: the second oldest is dropped. Ours.
pub const TOKEN_DIGESTS: usize = 16;
/// Pairs of a token's name and prefix with remembered digests. More: further ones have only their name. Ours.
pub const TOKEN_HOLDERS: usize = 4_096;
/// SASL users of a cluster. More: refused. Ours.
pub const SASL_USERS: usize = 1_024;
/// Bytes of a SASL user's name. More: refused. Ours.
pub const SASL_NAME_BYTES: usize = 64;
/// Nodes that one request to change ACLs takes on. The client repeats it for the rest. Ours.
pub const ACL_CHANGE_NODES: usize = 100_000;
/// The time after which such a request starts no further batch. Ours.
pub const ACL_CHANGE_TIME: Duration = Duration::from_secs(3);
/// Bytes after which a batch of ACL changes takes no further node. Ours.
pub const ACL_BATCH_BYTES: usize = 64 << 10;
/// The pause after `kv_write_rate` has refused such a batch. Ours.
pub const ACL_BATCH_PAUSE: Duration = Duration::from_millis(50);
/// Nodes that the response to a change of ACLs describes. The rest are counted. Ours.
pub const ACL_CHANGES_SHOWN: usize = 20;
