//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_host::limits::NODE_END;
pub(crate) use shoal_http::limits::{HTTP_REQUEST, UNREAD};
pub(crate) use shoal_peer::limits::{PEER_BATCH, PEER_HANDSHAKE, PEER_QUEUE};
pub use shoal_quorum::limits::SNAPSHOT_BYTES;

/// Changes of the coordination store that a watcher may lag. More: ZooKeeper clients must reconnect.
pub const KV_FEED: usize = 512;
/// Requests that wait for an agent to open a tunnel. More: refused. Ours.
pub const TUNNELS: usize = 1024;
/// How long a request waits for its tunnel. Ours: the agent may be reconnecting to another master.
pub const TUNNEL_WAIT: Duration = Duration::from_secs(6);
/// How often the request for a tunnel is resent to the agent.
pub const TUNNEL_RESEND: Duration = Duration::from_secs(1);

/// Channels for notifications in a master's file, and again in the ledger. More: refused. Ours.
pub const NOTIFY_CHANNELS: usize = 32;
/// Bytes in the definition of a stored channel. More: refused. Ours.
pub const NOTIFY_DEFINITION_BYTES: usize = 16 * 1024;
/// The longest interval of a heartbeat. Longer: refused. Ours.
pub const HEARTBEAT_EVERY_MOST: Duration = Duration::from_secs(24 * 3600);
/// How long the delivery of one notification may take. Longer: it is retried. Ours.
pub const NOTIFY_TRY: Duration = Duration::from_secs(10);
/// How long the emails to all owners of a job may take together. Ours: shorter than [`NOTIFY_TRY`], so that a slow
/// recipient causes no duplicates for the others.
pub const NOTIFY_MAILS: Duration = Duration::from_secs(8);
const _: () = assert!(NOTIFY_MAILS.as_secs() < NOTIFY_TRY.as_secs());
/// How long an agent may take to return a run's output. Longer: the request is retried. Ours: a master times out
/// slightly earlier.
pub const OUTPUT_TRY: Duration = Duration::from_secs(6);

/// Ledger events that a master keeps for subscribers. More: the oldest are dropped. Ours.
pub const EVENTS_KEPT: usize = 65_536;
/// Approximate size of the kept ledger events. More: the oldest are dropped. Ours.
pub const EVENTS_KEPT_BYTES: usize = 16 * 1024 * 1024;

/// Messages queued for one agent. The queue may exceed `soft` only while the agent keeps reading, such as after a
/// reconnect. More than `hard`: its session is closed.
pub const AGENT_MESSAGES: Bound = Bound {
    soft: 8 * 1024,
    hard: 262_144,
};
/// The initial size of the buffer that encodes a message to an agent. Ours: a small launch fits.
pub const PEER_MESSAGE_BYTES: usize = 256;

/// Inputs queued for the master's state machine. Full: senders wait.
pub const MACHINE_QUEUE: usize = 16 * 1024;
/// Inputs that the state machine processes in one batch, not counting disk replies.
pub const MACHINE_BATCH: usize = 2048;
/// Bytes in an entry from which its commit is sent to the other masters before it is applied. Ours: about sixteen
/// accepts, which take longer to apply than the commit takes to send.
pub const LONG_ENTRY_BYTES: usize = 4 * 1024;
/// Agents with pending messages at which a master starts to batch its messages to agents. Ours.
pub const MANY_AGENTS: usize = 16;
/// How long a master batches messages after it has written to [`MANY_AGENTS`] agents. Ours: a few entries of a busy
/// master.
pub const OUTBOX_PAUSE: Duration = Duration::from_millis(20);
/// Messages to agents in one batch. Full: the batch is sent immediately. Ours.
pub const OUTBOX_MESSAGES: usize = 1_024;
/// The longest time that the state machine sleeps.
pub const MACHINE_SLEEP: Duration = Duration::from_secs(1);
/// Peers that forward commands without being masters. More: they get no replies.
pub const GUESTS: usize = 16;

/// Queued reports of broken connections between masters. Full: dropped, and a timeout detects the failure.
pub const PEER_EVENTS: usize = 64;

/// Queued messages of masters that are bootstrapping a cluster. Full: senders wait.
pub const BOOTSTRAP_MESSAGES: usize = 64;

/// How often the state machine's counters are exported.
pub const EXPORT: Duration = Duration::from_millis(500);

/// The limits of a connection's outgoing queue.
#[derive(Clone, Copy, Debug)]
pub struct Bound {
    /// The soft limit. The queue may exceed it while the peer keeps reading, because a burst is not the reader's fault.
    pub soft: usize,
    /// The hard limit.
    pub hard: usize,
}
/// The free space that a scheduled backup leaves on its disk, besides twice the size of the previous backup.
pub const BACKUP_HEADROOM_BYTES: u64 = 256 << 20;
/// How long a scheduled backup waits after the master's start or a change of keys.
pub const BACKUP_SETTLE: Duration = Duration::from_secs(10);
/// How long the inventory connection of an agent without snapshots stays open. Ours: too short for a keepalive probe
/// on a site's uplink.
pub const EMPTY_INVENTORY_LINGER: Duration = Duration::from_secs(15);
/// The pause after a scheduled backup has failed. The status reports the failure until the next attempt.
pub const BACKUP_RETRY: Duration = Duration::from_secs(20);
/// Attempts to commit a transaction of records while other masters commit theirs.
pub const RECORD_ATTEMPTS: usize = 32;
/// The pause before a crashed controller restarts.
pub const CONTROLLER_RESTART: Duration = Duration::from_secs(1);
/// How long a restarted controller must run before `shoal status` stops reporting its crash.
pub const CONTROLLER_RECOVERY: Duration = Duration::from_secs(30);
