//! The bounds of a quorum machine, and what happens at each.

use std::time::Duration;

/// Bytes in one entry; a larger proposal is rejected. Ours.
pub const ENTRY_BYTES: usize = 16 * 1024 * 1024;
/// Bytes of entries in one append message; a larger entry is sent alone. Ours.
pub const APPEND_BYTES: usize = 1024 * 1024;
/// Entries in one append message from a peer; a message with more is refused. Ours.
pub const APPEND_ENTRIES: usize = 1 << 20;
/// Unacknowledged append messages per peer; at the limit, the leader waits. Ours.
pub const APPENDS_IN_FLIGHT: usize = 256;
/// The largest term or index accepted from a peer; larger ones are refused to prevent overflow. Ours.
pub const NUMBER: u64 = 1 << 62;
/// Bytes of one encoded message; a larger one is not decoded. Ours.
pub const MESSAGE_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of uncommitted entries; at the limit, proposals are rejected. Ours.
pub const UNCOMMITTED_BYTES: usize = 64 * 1024 * 1024;
/// Proposals queued for the next poll; further ones are rejected. Ours.
pub const PROPOSALS_WAITING: usize = 65_536;
/// Batches submitted to the disk and not yet durable; at the limit, Raft waits for the disk. Ours.
pub const BATCHES_IN_FLIGHT: usize = 256;
/// How long the leader's disk may take to write one batch before the leader transfers leadership to another
/// master. Also the interval between such attempts. Ours.
pub const DISK_STALLED: Duration = Duration::from_secs(2);
/// Messages waiting for a disk write; further ones are dropped, which Raft treats as packet loss. Ours.
pub const MESSAGES_HELD: usize = 16_384;
/// Bytes of committed entries applied in one batch. Ours.
pub const APPLY_BYTES: usize = 8 * 1024 * 1024;
/// Entries in memory that trigger a snapshot. Ours.
pub const TAIL_ENTRIES_WANT: usize = 200_000;
/// Bytes of entries in memory that trigger a snapshot. Ours: a routine snapshot is usually taken much
/// earlier.
pub const TAIL_BYTES_WANT: usize = 256 * 1024 * 1024;
/// Bytes of entries in memory at which proposals are rejected. Ours.
pub const TAIL_BYTES: usize = 512 * 1024 * 1024;
/// Entries before the latest snapshot that stay in memory for slightly lagging peers. Ours.
pub const TAIL_ENTRIES_KEPT: usize = 20_000;
/// Bytes of entries before the latest snapshot that stay in memory for slightly lagging peers. Ours.
pub const TAIL_BYTES_KEPT: usize = 16 * 1024 * 1024;
/// Bytes of a snapshot; a larger one is refused by the receiver. Ours.
pub const SNAPSHOT_BYTES: usize = 4 * 1024 * 1024 * 1024;
/// Bytes of a snapshot in one message. Ours.
pub const SNAPSHOT_PIECE_BYTES: usize = 1024 * 1024;
/// Chunks in a snapshot; more are refused by the receiver. Ours.
pub const SNAPSHOT_CHUNKS: usize = 1 << 20;
/// Unacknowledged snapshot messages per transfer. Ours.
pub const SNAPSHOT_PIECES_IN_FLIGHT: usize = 8;
/// How long a snapshot transfer may stall before its unacknowledged messages are resent. Ours.
pub const SNAPSHOT_RETRY: Duration = Duration::from_millis(500);
/// How long a snapshot transfer may stall before it fails. Ours.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Pending linearizable reads; further ones fail immediately. Ours.
pub const READS_WAITING: usize = 65_536;
/// Concurrent read-index rounds; later reads wait for one to finish. Ours.
pub const READ_ROUNDS: usize = 4;
/// How long a read-index round may go unanswered before it is retried. Ours.
pub const READ_RETRY: Duration = Duration::from_millis(250);
/// Timeout of a linearizable read. Ours.
pub const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a local snapshot stays in memory after it was taken or a peer began to need it. Ours.
pub const SNAPSHOT_KEPT: Duration = Duration::from_secs(30);
/// Membership changes between two snapshots; at the limit, further changes are refused as busy and a snapshot
/// is triggered. Ours.
pub const MEMBERSHIPS: usize = 64;
/// Members of a quorum, learners included. Ours.
pub const MEMBERS: usize = 16;
/// Ids of removed members that are remembered; at the limit, the oldest is evicted. Ids are 64 random bits
/// and never reused, so this list is only a safeguard. Ours.
pub const REMOVED_IDS: usize = 1024;
/// Entries by which a learner may lag and still be promoted to voter. Ours.
pub const CAUGHT_UP: u64 = 10_000;
/// Delay per follower rank before a follower starts an election after its connection to the leader breaks.
/// Ours.
pub const HINT_STAGGER: Duration = Duration::from_millis(20);
/// Interval between election attempts after the connection to the leader breaks. Ours.
pub const HINT_RETRY: Duration = Duration::from_millis(50);
/// How long a follower waits for a vote in progress before its next election attempt, after the connection to
/// the leader breaks. Longer than a round trip between distant masters. Ours.
pub const HINT_YIELD: Duration = Duration::from_millis(200);
/// Fast election attempts after the connection to the leader breaks; then the normal election timeout
/// applies. Ours.
pub const HINT_ATTEMPTS: u32 = 20;
/// Masters that bootstrap a cluster together; a larger number is refused. Ours.
pub const BOOTSTRAP_MASTERS: usize = 7;
/// Bytes in a bootstrap message; a larger one is not decoded. Ours.
pub const BOOTSTRAP_BYTES: usize = 1024;
/// Interval at which a bootstrapping master resends its promise to masters that have not answered. Ours.
pub const PROMISE_RETRY: Duration = Duration::from_millis(500);
/// Delay before, and interval between, a bootstrapping master's reports of which masters are missing. Ours.
pub const MISSING_REPORT: Duration = Duration::from_secs(60);

const _: () = assert!(APPEND_BYTES + ENTRY_BYTES < MESSAGE_BYTES);
const _: () = assert!(SNAPSHOT_PIECE_BYTES < MESSAGE_BYTES);
const _: () = assert!(TAIL_BYTES_KEPT < TAIL_BYTES_WANT && TAIL_BYTES_WANT < TAIL_BYTES);
const _: () = assert!(TAIL_ENTRIES_KEPT < TAIL_ENTRIES_WANT);
const _: () = assert!(ENTRY_BYTES <= UNCOMMITTED_BYTES && UNCOMMITTED_BYTES < TAIL_BYTES);
const _: () = assert!(SNAPSHOT_RETRY.as_nanos() < SNAPSHOT_TIMEOUT.as_nanos());
const _: () = assert!(READ_RETRY.as_nanos() < READ_TIMEOUT.as_nanos());
const _: () = assert!(SNAPSHOT_KEPT.as_nanos() > SNAPSHOT_TIMEOUT.as_nanos());
const _: () = assert!(BOOTSTRAP_MASTERS <= MEMBERS);
