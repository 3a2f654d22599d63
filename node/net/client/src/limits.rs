//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

/// Bytes in the name of a cluster secret, with its leading slash. A longer name is rejected.
pub const SECRET_NAME_BYTES: usize = 255;
/// Bytes in the value of a cluster secret. A larger value is rejected.
pub const SECRET_VALUE_BYTES: usize = 64 * 1024;

pub(crate) use shoal_http::limits::HTTP_REQUEST;

/// Bytes in one message of `shoal exec`. More: the connection is closed. Ours.
pub const EXEC_FRAME_BYTES: usize = 64 * 1024;
/// Bytes in one chunk of a command's input or output.
pub const EXEC_PIECE_BYTES: usize = 32 * 1024;
/// Chunks queued for a slow reader. Full: the writer waits.
pub const EXEC_PIECES: usize = 8;
/// Chunks of input in flight to a command that reads slowly. More: the client holds them back. Ours: enough for a
/// high-latency connection, yet little memory for all commands of an agent.
pub const EXEC_AHEAD: usize = 32;
/// How often the agent sends a heartbeat while a command runs.
pub const EXEC_ALIVE: Duration = Duration::from_secs(5);
/// How long the client waits for a heartbeat. Longer: it disconnects. Ours.
pub const EXEC_SILENCE: Duration = Duration::from_secs(20);

const _: () = assert!(EXEC_PIECE_BYTES <= EXEC_FRAME_BYTES);

/// How long the CLI waits for a connection. Ours.
pub const CLIENT_CONNECT: Duration = Duration::from_secs(3);
/// How long the CLI waits for the health check of one of several masters. Ours: a healthy master responds in
/// milliseconds.
pub const CLIENT_LOOK: Duration = Duration::from_secs(2);
/// How long the CLI waits for more of a response. Ours: longer than `HTTP_REQUEST`.
pub const CLIENT_READ: Duration = Duration::from_secs(40);

/// Bytes in a context, token or CA file. More: refused. Ours.
pub const CONTEXT_BYTES: u64 = 1024 * 1024;
/// Characters in the name of a context. More: refused. Ours.
pub const CONTEXT_NAME_CHARACTERS: usize = 64;
/// Bytes in a token. More: refused. Ours.
pub const TOKEN_BYTES: usize = 4096;
/// Masters, and CAs, that a context learns from a master. More are ignored. Ours.
pub const DISCOVERED_MASTERS: usize = 16;

/// Bytes in one event of a stream. More: the request fails.
pub const CLIENT_EVENT_BYTES: u64 = 1024 * 1024;
/// Bytes in a response body. More: the request fails.
pub const CLIENT_BODY_BYTES: usize = 256 * 1024 * 1024;

/// Bytes in a Prometheus response. More: the value is unknown. Ours: only one number is needed.
pub const PROMETHEUS_BYTES: usize = 1024 * 1024;

const _: () = assert!(CLIENT_READ.as_secs() > HTTP_REQUEST.as_secs());

/// How long a snapshot or an export may freeze tasks by default. Longer: they are thawed, and it fails.
pub const SNAPSHOT_FREEZE: Duration = Duration::from_secs(10);
/// How long an agent that copies a volume is silent before it sends a heartbeat.
pub const COPY_HEARTBEAT: Duration = Duration::from_secs(2);
/// How long the stream of a volume copy may be silent. Longer: the pass fails, and the next one resumes.
pub const COPY_STALL: Duration = Duration::from_secs(30);
/// How long an agent searches its sources for the configuration of an image.
pub const IMAGE_INSPECTION: Duration = Duration::from_secs(10);
/// Entries of a local directory whose edits reach its volume. More: `shoal apply` warns, and sends no edit.
pub const SYNC_ENTRIES: usize = 30_000;
/// Bytes in the paths of those entries. More: `shoal apply` warns, and sends no edit.
pub const SYNC_PATH_BYTES: usize = 2 * 1024 * 1024;
/// Bytes in their contents. More: the largest files are skipped with a warning.
pub const SYNC_BYTES: u64 = 1024 * 1024 * 1024;
