//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// Open client connections. More: closed and counted. Connections to instances have the same limit. More: 503.
pub const INGRESS_CONNECTIONS: usize = 16_384;
/// Connections that the kernel queues for one port. More: the client's handshake is delayed.
pub const INGRESS_BACKLOG: u32 = 4096;
/// The pause after a listener fails to accept a connection.
pub const INGRESS_ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Concurrent requests on one HTTP/2 connection. More: the stream is refused.
pub const INGRESS_STREAMS: u32 = 100;
/// Bytes of a body that one HTTP/2 stream may send ahead of its reader. More: only that stream waits.
pub const INGRESS_WINDOW_BYTES: u32 = 256 * 1024;
/// Bytes in the request line and the headers. More: 431.
pub const INGRESS_HEADER_BYTES: usize = 32 * 1024;
/// Headers in an instance's HTTP/1.1 response. More: 502.
pub const INGRESS_RESPONSE_HEADERS: usize = 256;
/// How long an instance may take to answer `Expect: 100-continue`. Longer: the ingress asks the client for the body.
pub const INGRESS_CONTINUE: Duration = Duration::from_millis(500);
/// Bytes buffered in each direction of a request. Full: the sender waits.
pub const INGRESS_BUFFER_BYTES: usize = 64 * 1024;
/// Bytes of HTTP/2 frames that are collected for one write. Full: written at once.
pub const INGRESS_BATCH_BYTES: usize = 32 * 1024;
/// Bytes in a request body, by default. More: 413.
pub const INGRESS_BODY_BYTES: u64 = 1024 * 1024 * 1024;
/// The bytes per second that a request body must average.
pub const INGRESS_BODY_RATE_BYTES: u32 = 1024;
/// How far a request body may fall behind that rate. Further: 408.
pub const INGRESS_BODY_LAG: Duration = Duration::from_secs(30);
/// How long the rest of a refused request body is read and discarded. Longer: the client is reset.
pub const INGRESS_LINGER: Duration = Duration::from_secs(5);
/// How long a client may take for the TLS handshake, and then for its first request's headers. Longer: closed.
pub const INGRESS_FIRST_REQUEST: Duration = Duration::from_secs(10);
/// How long a client may take to send its next request's headers, or to read more of a response. Longer: closed.
pub const INGRESS_IDLE: Duration = Duration::from_secs(75);
/// How often a connection checks those two limits, and whether its listener has closed.
pub const INGRESS_TICK: Duration = Duration::from_secs(1);
/// The bytes per second at which a client must read a response. Slower: closed.
pub const INGRESS_READ_RATE_BYTES: u32 = 2048;
/// The most time that a client gets for reading what is buffered on the way to it. Longer: closed.
pub const INGRESS_READ_LAG: Duration = Duration::from_secs(15 * 60);
/// Unsent bytes that the kernel buffers for one connection. Full: the sender waits.
pub const INGRESS_UNSENT_BYTES: u32 = 128 * 1024;
/// How long a connection is idle before the kernel probes the other end. No answer: closed.
pub const INGRESS_KEEPALIVE: Duration = Duration::from_secs(60);
/// How long an upgraded connection stays open after one end has closed. Longer: closed.
pub const INGRESS_HALF_CLOSED: Duration = Duration::from_secs(5);

/// How long an instance may take to read more of a request or to begin its response, by default. Longer: 504.
pub const INGRESS_RESPONSE: Duration = Duration::from_secs(60);
/// How long an instance may take to accept a connection. Longer: the ingress tries another one.
pub const INGRESS_CONNECT: Duration = Duration::from_secs(2);
/// How long a client may have waited for a connection to an instance when it gives up. Longer: the
/// connection counts as failed.
pub const INGRESS_CONNECT_ABANDONED: Duration = Duration::from_millis(500);
/// How long the ingress looks for an instance that accepts a request. Longer: 502.
pub const INGRESS_ALL_ATTEMPTS: Duration = Duration::from_secs(5);
/// The pause between attempts while all instances fail.
pub const INGRESS_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often an idempotent request without a body is sent again if it gets no response. More: 502.
pub const INGRESS_REPLAYS: u32 = 2;
/// How long the ingress prefers other instances to one that failed to accept a connection.
pub const INGRESS_SUSPENSION: Duration = Duration::from_secs(5);
/// Idle connections to one instance. More: closed.
pub const INGRESS_POOL: usize = 1024;
/// How long an idle connection to an instance stays reusable. Servers keep idle connections for
/// longer, so they do not close one just as a request is sent.
pub const INGRESS_POOL_IDLE: Duration = Duration::from_secs(1);

const _: () = assert!(INGRESS_HEADER_BYTES <= INGRESS_BUFFER_BYTES);

/// The highest bcrypt cost in a password file. Higher: the file is invalid.
pub const BCRYPT_COST: u32 = 14;
/// Passwords that wait to be checked against one file. More: 429.
pub const BCRYPT_QUEUE: usize = 128;
/// How long an authentication service may take for its whole response. Longer: 503.
pub const FORWARD_AUTH: Duration = Duration::from_secs(10);
/// Bytes in the body of that response. More: 503.
pub const FORWARD_AUTH_BYTES: usize = 256 * 1024;

/// Bytes of one service's access log on one agent. More: the oldest lines are removed.
pub const ACCESS_LOG_BYTES: u64 = 16 * 1024 * 1024;
/// Bytes of all access logs on one agent. Each service gets an equal share.
pub const ACCESS_LOGS_BYTES: u64 = 256 * 1024 * 1024;
/// Bytes of all access logs that wait for the disk. More: lines are dropped and counted.
pub const ACCESS_LOG_BUFFER_BYTES: u64 = 8 * 1024 * 1024;
/// Services whose lines wait for the disk. More: lines are dropped and counted.
pub const ACCESS_LOG_PENDING: usize = 4096;
/// Bytes in one field of a line. More: truncated.
pub const ACCESS_LOG_FIELD_BYTES: usize = 1024;
/// Bytes in one read of an access log.
pub const ACCESS_LOG_PIECE_BYTES: u64 = 256 * 1024;
/// How long lines are collected for one write.
pub const ACCESS_LOG_DELAY: Duration = Duration::from_millis(100);
/// How often the shares are computed while requests arrive.
pub const ACCESS_LOG_SWEEP: Duration = Duration::from_secs(10);
/// How long an access log is kept after its last line.
pub const ACCESS_LOG_UNUSED: Duration = Duration::from_secs(7 * 24 * 3600);

/// Consecutive failed exchanges after which an instance is reported.
pub const FAILING_COUNT: u32 = 3;
/// The least time from the first of the [`FAILING_COUNT`] failures to the latest.
pub const FAILING_AFTER: Duration = Duration::from_secs(10);
/// The time within which failed connections count once, because one client causes several attempts.
pub const FAILING_ATTEMPTS: Duration = Duration::from_secs(3);
/// How long a new instance may take to accept its first connection. Without a health check, it is routed before it listens.
pub const FAILING_START: Duration = Duration::from_secs(30);
/// How long a failure is remembered.
pub const FAILING_MEMORY: Duration = Duration::from_secs(30);
/// The resolution of the recent traffic of a service.
pub const TRAFFIC_STEP: Duration = Duration::from_secs(10);
/// The complete steps that count as recent.
pub const TRAFFIC_STEPS: u64 = 6;
/// The time without requests after which a service counts as idle.
pub const TRAFFIC_IDLE: Duration = Duration::from_secs(900);

/// How long a connection to an instance is idle before the kernel probes the host, and the time between probes.
pub const HOST_PROBE: Duration = Duration::from_secs(4);
/// How long the host of an instance may acknowledge nothing. Longer: the connection is reset.
pub const HOST_SILENCE: Duration = Duration::from_secs(18);
/// The probes or retransmissions that the host must have missed by then.
pub const HOST_UNANSWERED: u8 = 3;
/// Bytes in a header of the PROXY protocol. More: the connection is closed.
pub const PROXY_HEADER_BYTES: usize = 4096;
/// The pause before an incomplete header is read again.
pub const PROXY_HEADER_PAUSE: Duration = Duration::from_millis(10);
/// How long the refusal of an unknown client is reported, unless its proxy names a client or the settings change.
pub const UNKNOWN_CLIENT_MEMORY: Duration = Duration::from_secs(600);
/// Bytes in a password that is checked against an MD5 hash. More: it is wrong.
pub const MD5_PASSWORD_BYTES: usize = 256;
/// Bytes of a compiled regular expression of a rewrite. More: the route answers 503.
pub const REWRITE_REGEX_BYTES: usize = 1024 * 1024;
/// Bytes in the location of a rewrite's redirect. More: 400.
pub const REWRITE_LOCATION_BYTES: usize = 64 * 1024;
