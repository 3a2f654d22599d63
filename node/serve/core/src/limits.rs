//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_client::limits::CLIENT_READ;
pub(crate) use shoal_http::limits::{HTTP_REQUEST, UNREAD};

/// Listings that are being written or sent. Full: the next waits for [`LISTING_WAIT`], then 503.
pub const LISTINGS: usize = 16;
/// Threads that count what `/metrics` shows. More: they wait.
pub const SCRAPES: usize = 2;
/// A listing of Shoal's own API that is shorter gives its place up before it is sent.
pub const LISTING_SHORT_BYTES: usize = 1 << 20;
/// How long a listing waits for its turn.
pub const LISTING_WAIT: Duration = Duration::from_secs(10);
/// Event streams of the operator API. More: the oldest is closed. Source: Mesos.
pub const OPERATOR_STREAMS: usize = 1000;
/// Files of sandboxes that are being sent whole. Full: 503.
pub const DOWNLOADS: usize = 64;
/// Bytes in the name of the function that `jsonp` asks for. More: 400.
pub const CALLBACK_BYTES: usize = 128;

/// Linearizable reads for unknown API tokens that one master has in flight. More: the token is invalid.
pub const TOKEN_READS: usize = 16;
/// How long such a read takes at most. Longer: the token is invalid.
pub const TOKEN_READ: Duration = Duration::from_secs(2);
/// How often an idle stream checks that its token is still valid.
pub const TOKEN_RECHECK: Duration = Duration::from_millis(250);

/// Clients that follow the events of one master. More: 503.
pub const EVENT_CLIENTS: usize = 128;
/// Entries whose events are taken out at once.
pub const EVENTS_AT_ONCE: usize = 256;

/// Bytes of events that are sent as one piece; one event may exceed it.
pub const EVENTS_PIECE_BYTES: usize = 64 * 1024;
/// Pieces that wait for one client. Full: the client has `UNREAD` to read one.
pub const EVENTS_PIECES: usize = 2;

/// How long an event stream is silent at most.
pub const EVENTS_HEARTBEAT: Duration = Duration::from_secs(10);

const _: () = assert!(CLIENT_READ.as_secs() > 2 * EVENTS_HEARTBEAT.as_secs());

const _: () = assert!(LISTING_WAIT.as_secs() < HTTP_REQUEST.as_secs());

/// How long a request for the metrics waits for the master's machine. Longer: what it said last counts.
pub const SCRAPE: Duration = Duration::from_secs(1);
