//! The limits of this crate.

use std::time::Duration;

/// Pairs of a lane and a caller that one node places tasks for. More: the request is refused. Ours.
pub const PLACERS: usize = 1_024;
/// Messages that wait to be written to one stream. More: the stream is closed and dialed again. Ours.
pub const OUTBOX: usize = 16_384;
/// Messages from workers that wait for their placer. Full: the streams wait. Ours.
pub const INBOX: usize = 1_024;
/// Results that wait for a slow caller. More: the batch may be cancelled. Ours.
pub const UNREAD_RESULTS: usize = 10_000;
/// How long a node waits for an agent to accept a stream. Ours.
pub const DIAL: Duration = Duration::from_secs(5);
/// How long a node waits for an agent to report the usage of its lanes. Ours.
pub const USAGE: Duration = Duration::from_secs(2);
/// Bytes in an agent's response, other than a stream. More: the request fails. Ours.
pub const RESPONSE_BYTES: usize = 256 * 1024;
/// The shortest interval between two updates of an agent's lane tag and metrics. Ours.
pub const ANNOUNCE: Duration = Duration::from_millis(50);
