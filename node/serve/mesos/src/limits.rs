//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

use shoal_master_shell::limits::Bound;

pub(crate) use shoal_agent_shell::limits::FORWARDED_CONNECTIONS;
pub(crate) use shoal_http::limits::{HTTP_BODY, HTTP_STREAM_PIECES, UNREAD};
pub(crate) use shoal_serve_core::limits::EVENTS_PIECES;

/// The time between the two samples that measure CPU usage. Ours: the kernel counts hundredths of a second.
pub const USAGE_SPAN: Duration = Duration::from_millis(500);

/// Bytes in one record of a container's input stream. More: refused. Ours: clients send a few thousand.
pub const CONTAINER_RECORD_BYTES: usize = 256 * 1024;

/// Events queued for one framework. The queue may exceed `soft` only while the framework keeps reading, such as
/// after a large reconciliation. More than `hard`: its stream is closed.
pub const STREAM_NOTICES: Bound = Bound {
    soft: 4096,
    hard: 262_144,
};

/// Ledger entries whose events are sent as one chunk of an operator API stream. Ours: its records are long.
pub const OPERATOR_ENTRIES_AT_ONCE: usize = 8;

/// Bytes in one chunk of the archive of a trash entry.
pub const TRASH_PIECE_BYTES: usize = 64 * 1024;
/// How long an agent tries one address of its host for `shoal port-forward --host`.
pub const HOST_CONNECT: Duration = Duration::from_secs(2);
