//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_client::limits::CLIENT_READ;
pub(crate) use shoal_http::limits::{HTTP_REQUEST, HTTP_STREAM_PIECES, UNREAD};

/// Listings that are being written or sent. Full: the next waits for [`LISTING_WAIT`], then 503.
pub const LISTINGS: usize = 16;
/// Files of the editor that are being planned; each can take much memory. Full: as for [`LISTINGS`].
pub const FILE_PLANS: usize = 1;
/// Threads that compute `/metrics`. More requests wait.
pub const SCRAPES: usize = 2;
/// Bytes up to which a listing of the native API releases its slot before it is sent.
pub const LISTING_SHORT_BYTES: usize = 1 << 20;
/// How long a listing waits for a slot. Longer: 503.
pub const LISTING_WAIT: Duration = Duration::from_secs(10);
/// Event streams of the operator API. More: the oldest is closed. Source: Mesos.
pub const OPERATOR_STREAMS: usize = 1000;
/// Concurrent downloads of sandbox files. Full: 503.
pub const DOWNLOADS: usize = 64;
/// Bytes in the name of a `jsonp` callback. More: 400.
pub const CALLBACK_BYTES: usize = 128;

/// Linearizable reads for unknown API tokens that one master has in flight. More: the token is invalid.
pub const TOKEN_READS: usize = 16;
/// How long the linearizable read for an unknown API token may take. Longer: the token is invalid.
pub const TOKEN_READ: Duration = Duration::from_secs(2);
/// How often an idle stream checks that its token is still valid.
pub const TOKEN_RECHECK: Duration = Duration::from_millis(250);

/// Clients that follow the events of one master. More: 503.
pub const EVENT_CLIENTS: usize = 128;
/// Ledger entries whose events are read in one batch.
pub const EVENTS_AT_ONCE: usize = 256;

/// Bytes of events in one chunk of a stream. A single event may exceed it.
pub const EVENTS_PIECE_BYTES: usize = 64 * 1024;
/// Chunks queued for one client. Full: the client must read one within `UNREAD`.
pub const EVENTS_PIECES: usize = 2;

/// How often an idle event stream sends a heartbeat.
pub const EVENTS_HEARTBEAT: Duration = Duration::from_secs(10);

const _: () = assert!(CLIENT_READ.as_secs() > 2 * EVENTS_HEARTBEAT.as_secs());

const _: () = assert!(LISTING_WAIT.as_secs() < HTTP_REQUEST.as_secs());

/// How long a metrics request waits for the master's state machine. Longer: the last known values are returned.
pub const SCRAPE: Duration = Duration::from_secs(1);

/// Lanes in a cluster. More are refused. Ours.
pub const LANES: usize = 256;
/// The pause between two attempts of a master to add its guard to the lanes. Ours.
pub const LANE_GUARD_RETRY: Duration = Duration::from_secs(1);

/// Bytes of a blob that a master sends to an agent at a time.
pub const BLOB_PIECE_BYTES: u64 = 2 * 1024 * 1024;
/// How long an agent waits for one piece of a blob, whose source may be behind a slow uplink.
/// Longer: the delivery fails.
pub const BLOB_PIECE_WAIT: Duration = Duration::from_secs(600);
/// How often an agent sends a heartbeat during a delivery.
pub const BLOB_HEARTBEAT: Duration = Duration::from_secs(5);
/// How long it may be silent. Longer: the delivery fails, and the next one resumes.
pub const BLOB_STALL: Duration = Duration::from_secs(60);
/// Bytes in one line of its response. More: the delivery fails.
pub const BLOB_LINE_BYTES: usize = 16 * 1024;
/// How long the transfer of a trash entry may make no progress. Longer: it fails, and the entry stays.
pub const TRASH_STALL: Duration = Duration::from_secs(120);
/// How long a restore waits for the list of the agent's tasks. Longer: it is refused.
pub const TRASH_VIEW: Duration = Duration::from_secs(5);

/// Bytes in one chunk of a volume copy.
pub const COPY_PIECE_BYTES: usize = 256 * 1024;
/// The highest freeze limit of a snapshot or an export. A higher one is reduced to this.
pub const SNAPSHOT_FREEZE_MOST: Duration = Duration::from_secs(300);
/// How long the response to an export waits for the archive. A later error truncates the archive, and the agent logs it.
pub const EXPORT_START: Duration = Duration::from_secs(15);
/// How long the target of a copy may take to reach the source. Longer: a master relays the pass. Ours.
pub const COPY_CONNECT: Duration = Duration::from_secs(5);
/// How long the ticket for a direct pass is valid. Ours: it outlasts the wait for the target's tunnel.
pub const COPY_TICKET: Duration = Duration::from_secs(60);
/// Unused tickets of one agent. More: the pass fails.
pub const COPY_TICKETS: usize = 1024;
/// Bytes that a master relays at once under a bandwidth limit. Ours: one second at the lowest limit.
pub const COPY_PACED_BYTES: usize = 8 * 1024;
/// How far copies may run ahead of a bandwidth limit. Ours: it absorbs the granularity of timers.
pub const COPY_BURST: Duration = Duration::from_millis(50);
/// How long agents have to report whether they would start a service. The analysis of a change
/// ignores later answers.
pub const QUESTION_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// How long a usage sample or an API request waits for the agent's usage history. Longer: the
/// sample is skipped, and the request gets 503. Ours.
pub const USAGE_WAIT: Duration = Duration::from_secs(8);
/// How long a stopping agent waits for its usage history to be written. Longer: the last minutes may be lost. Ours.
pub const USAGE_CLOSE: Duration = Duration::from_secs(2);
/// How long a node waits for `reboot_command` to fail.
pub const REBOOT_WAIT: Duration = Duration::from_secs(3);
/// Bytes at the end of the output of `pre_reboot_command` in which a node looks for its error.
pub const REBOOT_LOG_BYTES: u64 = 300;
/// Harms that the refusal of one change describes. More: only their consents are listed. Ours.
pub const LISTED_REFUSALS: usize = 8;
