//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

#[cfg(target_os = "linux")]
pub(crate) use shoal_host::limits::{ACCEPT_PAUSE, TCP_UNREAD};

/// HTTP connections to all `http` addresses together, and to `agent_http`. Full: 1 in 64 is closed, starting with those
/// that have waited longest for their clients. If all are busy, the new one gets 503.
pub const HTTP_CONNECTIONS: usize = 4096;
/// Connections that wait to be accepted, capped by the system's limit. Full: the client retries after a second. Ours:
/// all agents and frameworks of a cluster may reconnect at once.
pub const BACKLOG: u32 = 4096;
/// Clients that are concurrently being sent a 503 for the connection limit. More: closed without a response.
pub const HTTP_REFUSALS: usize = 64;
/// How long sending that 503 may take.
pub const HTTP_REFUSAL: Duration = Duration::from_secs(1);
/// How long a client's TLS handshake may take from its first byte. Longer: closed and counted.
pub const HTTPS_HANDSHAKE: Duration = Duration::from_secs(10);
/// Bytes in the file of `https_certificate` or `https_key`. More: refused.
pub const HTTPS_PEM_BYTES: u64 = 256 * 1024;
/// Headers of one request. More: 431.
pub const HTTP_HEADERS: usize = 64;
/// Bytes in the read buffer of a connection. Larger request headers: 431.
pub const HTTP_BUFFER_BYTES: usize = 64 * 1024;
/// How long request headers may take from their first byte, or from the connect for the first request. Longer: 408.
pub const HTTP_HEAD: Duration = Duration::from_secs(65);
/// How long a connection may be idle between requests. Longer: closed. Ours: clients such as pymesos keep one
/// connection for their calls, and may leave it idle for a long time.
pub const HTTP_IDLE: Duration = Duration::from_secs(60 * 60);
/// How long a request body may take to arrive. Longer: 408.
pub const HTTP_BODY: Duration = Duration::from_secs(20);
/// How long input is discarded after the last response, so that a client that is still sending can read it. Longer:
/// the connection is reset.
pub const HTTP_LINGER: Duration = Duration::from_secs(5);
/// Bytes in a request's body. More: 413. Ours: an accept of 10 000 small tasks fits.
pub const HTTP_BODY_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in a small body, which does not count toward [`HTTP_BODIES_BYTES`]. The connection limit bounds their total.
pub const HTTP_SMALL_BODY_BYTES: usize = 64 * 1024;
/// Bytes in all larger bodies that are being read or processed. More: 503. Ours.
pub const HTTP_BODIES_BYTES: usize = 256 * 1024 * 1024;
/// JSON values in a body, or in one app or pod of a bulk request. More: 413.
pub const JSON_VALUES: usize = 100_000;
/// JSON objects in a body, or in one app or pod of a bulk request. More: 413.
pub const JSON_OBJECTS: usize = 20_000;
/// JSON values in a bulk request: a Mesos call, a list of apps or a group. More: 413.
pub const JSON_BULK_VALUES: usize = 2_000_000;
/// JSON objects in a bulk request. More: 413.
pub const JSON_BULK_OBJECTS: usize = 1_000_000;
/// Bytes of a body that is decoded at once, on an I/O thread. A longer one is queued and decoded on another thread.
pub const HTTP_INLINE_BODY_BYTES: usize = 4 * 1024;
/// Bytes of queued bodies that are processed at the same time; a body counts as half of this at most. Bodies up to
/// [`HTTP_SMALL_BODY_BYTES`] have a separate queue with the same limit.
pub const HTTP_PROCESSING_BYTES: usize = 1024 * 1024;
/// How long a body waits in its queue. Longer: 503.
pub const HTTP_PROCESSING_WAIT: Duration = Duration::from_secs(20);
/// Bytes of an error message that quotes the body; the rest is cut off.
pub const ERROR_BYTES: usize = 4 * 1024;
/// How long a request may wait for its response. Longer: 503.
pub const HTTP_REQUEST: Duration = Duration::from_secs(30);
/// Chunks queued for the client of one stream. Full: further messages wait.
pub const HTTP_STREAM_PIECES: usize = 16;

/// How long a client or an agent with a large backlog may read nothing. Longer: it is disconnected.
pub const UNREAD: Duration = Duration::from_secs(20);

/// How long an outgoing request may take to resolve a name, connect and complete the TLS handshake. The addresses of
/// one family share this time; the other family starts after 300 ms. Longer: the request fails.
pub const OUTGOING_CONNECT: Duration = Duration::from_secs(15);
/// How long the server of an outgoing request may send nothing. Longer: the request fails. Source: Mesos,
/// `fetcher_stall_timeout`.
pub const OUTGOING_STALL: Duration = Duration::from_secs(60);
/// Redirects that an outgoing request follows. More: the request fails. Source: Go's `net/http`.
pub const OUTGOING_REDIRECTS: usize = 10;

const _: () = assert!(HTTP_BODY.as_secs() < HTTP_HEAD.as_secs());

const _: () = assert!(HTTP_BODY_BYTES < HTTP_BODIES_BYTES / 4);
const _: () = assert!(HTTP_HEAD.as_secs() < HTTP_IDLE.as_secs());
/// The size of each piece of a streamed request body. Ours.
pub const UPLOAD_PIECE_BYTES: usize = 64 * 1024;
/// Connections to a Unix socket. More: an idle one is closed, or else the new one. Ours.
pub const UNIX_CONNECTIONS: usize = 64;
