//! Limits of netlink requests.

use std::time::Duration;

/// How long a request waits for each message of its response. Ours: a busy kernel holds its routing lock for seconds.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Unfinished requests of a process, including those that have timed out. More: a request fails at once. Ours.
pub const REQUESTS: usize = 256;
/// Messages of a response that wait for the caller. Full: the socket is not read. Ours.
pub const QUEUED_MESSAGES: usize = 64;
/// Changes in one nftables transaction. Their acknowledgements must fit into a socket's default receive buffer.
pub const CHANGES: usize = 32;
/// Elements in one nftables transaction. Those of one set must fit into an attribute of 64 KiB.
pub const ELEMENTS: usize = 2000;
