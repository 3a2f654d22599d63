//! The limits of the Serf RPC port.

use std::time::Duration;

/// Open connections; a further one is closed at once.
pub const CONNECTIONS: usize = 128;
/// Bytes in a request, with its header; a longer one closes the connection.
pub const REQUEST_BYTES: usize = 16 * 1024;
/// Nested maps and arrays in a request; deeper nesting closes the connection. Valid requests have two levels.
pub const DEPTH: usize = 8;
/// Event streams, monitors and queries of one connection; a further one is refused.
pub const STREAMS: usize = 32;
/// Responses that wait to be written to one connection; the next one waits for room.
pub const QUEUED_RESPONSES: usize = 4;
/// Queries that one connection can respond to; at the limit, the oldest is forgotten.
pub const PENDING_QUERIES: usize = shoal_membership::limits::QUERIES_OPEN;
/// How long a client may take to handshake and authenticate, to finish a request, or to accept a response.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after `accept` fails, for example because no file descriptor is left.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(100);
