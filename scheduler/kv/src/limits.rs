//! Bounds of the coordination store.

use std::time::Duration;

/// Bytes of a value that is written over HTTP, or below format level 3. More: the write is refused. Source: ZooKeeper's `jute.maxbuffer`.
pub const VALUE_BYTES: usize = 1 << 20;
/// Bytes of any other value. More: the write is refused. Ours: half of a ledger entry.
pub const LARGE_VALUE_BYTES: usize = 8 << 20;
/// Bytes of the results of one command. More: the transaction is refused. Ours: the ledger stores them, and those of any
/// ZooKeeper request of 1 MiB fit.
pub const RESULT_BYTES: usize = 7 << 20;
/// Bytes of a path. More: the write is refused. Ours.
pub const PATH_BYTES: usize = 4 << 10;
/// Entries of a node's ACL. More: the write is refused. Ours.
pub const ACL_ENTRIES: usize = 64;
/// Operations of one transaction below format level 3. More: it is refused. Ours.
pub const OPERATIONS: usize = 4_096;
/// Bytes that each node counts for in `kv_quota`, besides its path, value and ACL. Ours: about its size in memory.
pub const NODE_OVERHEAD_BYTES: usize = 256;
/// Open sessions. More: a new one is refused. Ours.
pub const SESSIONS: usize = 20_000;
/// Open sessions that one client address has opened. More: a new one is refused. Ours.
pub const SESSIONS_PER_ADDRESS: usize = 1_000;
/// Sessions that one master opens or resumes in a second. More: refused, and the client retries. Ours.
pub const SESSION_RATE: u32 = 2_000;
/// The shortest session timeout; a shorter one is raised. Source: ZooKeeper, two ticks.
pub const TIMEOUT_MIN: Duration = Duration::from_secs(4);
/// The longest session timeout by default; a longer one is lowered. Source: ZooKeeper, twenty ticks.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(40);
/// The highest `zookeeper_max_session_timeout`. More: refused. Ours.
pub const TIMEOUT_CEILING: Duration = Duration::from_secs(86_400);
/// How long a master waits for the leader to confirm the renewal of sessions. Ours.
pub const TOUCH_WAIT: Duration = Duration::from_secs(1);
/// How often the leader removes empty containers and expired TTL nodes. Ours: ZooKeeper does it once a minute.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Nodes that one sweep removes. The rest waits for the next. Ours.
pub const SWEPT_NODES: usize = 10_000;
/// A write counts once more in `kv_write_rate` for each this many bytes. Ours.
pub const BYTES_PER_WRITE: usize = 1 << 10;

/// Segments of the path of a subtree that has its own size limit. More: refused. Ours.
pub const SHARE_DEPTH: usize = 8;

const _: () = assert!(RESULT_BYTES + (1 << 20) <= shoal_ledger::limits::OUTCOME_BYTES);
