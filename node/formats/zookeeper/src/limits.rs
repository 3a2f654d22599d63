//! Bounds of the ZooKeeper port.

use std::time::Duration;

/// Bytes of a request, by default. More: the connection is closed. Source: ZooKeeper's `jute.maxbuffer`.
pub const FRAME_BYTES: usize = (1 << 20) - 1;
/// Bytes of a connection's first request. More: the connection is closed. Ours.
pub const HANDSHAKE_BYTES: usize = 1 << 10;
/// How long a connection may take to open or resume its session. Then it is closed. Ours.
pub const HANDSHAKE_WAIT: Duration = Duration::from_secs(10);
/// Unanswered requests of a connection. More: the master stops reading from it. Source: ZooKeeper's
/// `globalOutstandingLimit`.
pub const QUEUED_REQUESTS: usize = 1_000;
/// Bytes of a connection's unanswered requests. More: the master stops reading from it. Ours.
pub const QUEUED_BYTES: usize = 1 << 20;
/// The cost, as in `kv_write_rate`, of the writes of a connection that share one ledger command. The rest follows in the next. Ours.
pub const BATCH_OPERATIONS: usize = 4_096;
/// Bytes of unread replies at which the requests of a connection wait. Ours.
pub const OUTBOX_PAUSE_BYTES: usize = 256 << 10;
/// Bytes of a connection's unread replies and events. More: it is closed. Ours.
pub const OUTBOX_BYTES: usize = 16 << 20;
/// Bytes of a connection's watches, each counted as its path plus `WATCH_OVERHEAD_BYTES`. More: error -125. Ours.
pub const CONNECTION_WATCH_BYTES: usize = 16 << 20;
/// Bytes of all watches of a master. More: error -125. Ours.
pub const MASTER_WATCH_BYTES: usize = 64 << 20;
/// Bytes that a watch counts for besides its path. Ours: about its size in memory.
pub const WATCH_OVERHEAD_BYTES: usize = 128;
/// How often a master checks the timeouts of connections, and repeats failed renewals. Ours.
pub const TICK: Duration = Duration::from_millis(50);
/// Bytes of a SASL response. More: the authentication fails. Source: RFC 2831.
pub const SASL_BYTES: usize = 4 << 10;
