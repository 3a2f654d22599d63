//! Gossip limits: sizes of datagrams, tags, tables and replies.
//!
//! Each limit states what happens when it is reached. [`crate::Stats`] counts refusals, with exceptions such
//! as those at `WITNESS_REQUESTS` and `CONFIRMATIONS`.

use std::time::Duration;

/// Bytes in one datagram, sent or received; a longer one is dropped. Source: memberlist's UDP buffer, which
/// fits an Ethernet frame with room for tunnels.
pub const DATAGRAM_BYTES: usize = 1_400;
/// Bytes of envelope overhead per datagram, at most: version, flags, key id, nonce and authentication tag.
pub const ENVELOPE_BYTES: usize = 34;
/// Keys in a keyring; further ones are refused. Ours.
pub const KEYS: usize = 8;
/// Replay window per sender, in datagrams; an older datagram is dropped as a replay. The value must be a
/// multiple of 64. Ours: a few seconds of traffic from a busy sender.
pub const REPLAY_WINDOW: usize = 1_024;
/// Sections in one datagram; more make it malformed. Ours.
pub const SECTIONS: usize = 16;
/// Bytes in one stream frame, sent or received; a longer one closes the stream. Ours.
pub const FRAME_BYTES: usize = 64 * 1_024;
/// Frames that each side sends on one stream; the rest follows in the next state sync. A full member table
/// with typical metadata fits. Ours.
pub const STREAM_FRAMES: usize = 64;
/// Open gossip streams per node; further requests to open one are dropped and counted. Ours.
pub const STREAMS: usize = 32;
/// Bytes in a section header: the type and a length of up to two bytes (three in a stream frame).
pub const SECTION_HEAD_BYTES: usize = 3;
/// Bytes in a cluster label; longer ones are refused at start. Ours.
pub const LABEL_BYTES: usize = 64;

/// The longest encoded identity: node, generation, renewal, family, IPv6 address, port.
pub const IDENTITY_BYTES: usize = 16 + 4 + 4 + 1 + 16 + 2;
/// The longest encoded tuple of node, generation and metadata version.
pub const LIFE_BYTES: usize = 9 + 9 + 6 + 11;
/// The longest encoded status report about the receiver: identity, incarnation and state.
pub const RUMOUR_BYTES: usize = 2 + IDENTITY_BYTES + 4 + 2;
/// The encoded network coordinate of a node.
pub const COORDINATE_BYTES: usize = 8 * 3 + 3 + 3 + 2;
/// The encoded wall-clock time of a node.
pub const TIME_BYTES: usize = 8;
/// Bytes reserved for metadata and leave notices in a datagram whose SWIM section is full. Ours.
pub const NOTICE_BYTES: usize = 120;
/// Bytes in one SWIM packet: the space left in a datagram after the envelope and the other sections.
pub const SWIM_BYTES: usize = DATAGRAM_BYTES
    - ENVELOPE_BYTES
    - (SECTION_HEAD_BYTES + LIFE_BYTES)
    - (SECTION_HEAD_BYTES + RUMOUR_BYTES)
    - (SECTION_HEAD_BYTES + COORDINATE_BYTES)
    - (SECTION_HEAD_BYTES + TIME_BYTES)
    - (SECTION_HEAD_BYTES + NOTICE_BYTES)
    - SECTION_HEAD_BYTES;

/// Bytes in the payload of a direct datagram; a longer one is dropped. Ours.
pub const DIRECT_BYTES: usize = 1_200;
const _: () = assert!(
    ENVELOPE_BYTES + 2 * (SECTION_HEAD_BYTES + LIFE_BYTES) + 5 + DIRECT_BYTES <= DATAGRAM_BYTES
);

/// Tags of one node; more are refused. Ours.
pub const TAGS: usize = 64;
/// Bytes in the key of a tag; longer ones are refused. Ours.
pub const TAG_KEY_BYTES: usize = 64;
/// Bytes in the value of a tag; longer ones are refused. Ours.
pub const TAG_VALUE_BYTES: usize = 512;
/// Bytes in all tags of one node, counting keys, values and [`TAG_OVERHEAD_BYTES`] per tag. More are refused,
/// so that a node's metadata fits in one datagram. Serf: 512.
pub const TAGS_BYTES: usize = 1_024;
/// Encoding overhead of one tag.
pub const TAG_OVERHEAD_BYTES: usize = 8;
/// The longest encoded metadata of a node: generation, name and tags.
pub const META_BYTES: usize =
    (LIFE_BYTES + 2) + (shoal_api::limits::NAME_BYTES + 3) + TAGS_BYTES + 3;

/// Members in the table, including this node and departed (failed or left) members. In a full table a new
/// live member replaces the member that departed earliest, short-lived members first. If all members are
/// alive, updates about new ones are dropped and counted. Ours.
pub const MEMBERS: usize = 10_000;
/// Minimum lifetime for a member to be retained for the configured time after it departs. A holder of the
/// gossip key can forge or replay members, but such members do not stay alive this long. Ours.
pub const SHORT_LIFETIME: Duration = Duration::from_secs(60);
/// How long a member that lived for less than [`SHORT_LIFETIME`] is retained after it departs, at most. Ours:
/// long enough to be noticed, and to cover a partition right after a start.
pub const SHORT_RETENTION: Duration = Duration::from_secs(600);
/// How long after joining a cluster a node accepts new members without a rate limit. Ours.
pub const ADMISSION_GRACE: Duration = Duration::from_secs(60);
/// Burst of new members that one address may announce after [`ADMISSION_GRACE`]. Further ones are refused and
/// counted, but can still be learned from other addresses. Ours: normally reached only when clusters merge.
pub const ADMISSION_BURST: u32 = 1_024;
/// Interval at which one address may announce one more member after its [`ADMISSION_BURST`] burst.
pub const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);
/// Burst of new members that all addresses together may announce: half of the member table. Ours.
pub const TOTAL_ADMISSION_BURST: u32 = MEMBERS as u32 / 2;
/// Interval at which one more member is accepted after the [`TOTAL_ADMISSION_BURST`] burst.
pub const TOTAL_ADMISSION_INTERVAL: Duration = Duration::from_millis(100);
/// Addresses tracked by the rate limit on new members; at the limit, other addresses cannot announce any.
/// Ours.
pub const ADMISSION_SOURCES: usize = 4_096;
/// Seeds remembered from joins; further ones are ignored and counted. Ours.
pub const SEEDS: usize = 64;
/// Metadata and leave notices queued for gossip; at the limit, the most often sent one is dropped. Ours.
pub const NOTICES: usize = 4_096;
/// Packets that a joining node buffers until its first full state sync; further ones are dropped. Ours.
pub const JOIN_PACKETS: usize = 256;
/// Packets from unknown nodes buffered until the sender answers a challenge; at the limit, the oldest is
/// dropped. Ours.
pub const CHALLENGE_PACKETS: usize = 256;
/// How long a packet from an unknown node is buffered. Ours: far longer than a round trip.
pub const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Unverified members (those that have never answered) probed concurrently; the rest wait. Ours.
pub const BULK_PROBE_TARGETS: usize = 256;
/// Members probed in one bulk probe round, of which there are 32 per probe period; the rest wait. Ours.
pub const BULK_PROBE_BATCH: usize = 16;
/// Confirmations recorded per suspicion; further ones are ignored. Ours.
pub const CONFIRMATIONS: usize = 16;
/// Concurrent indirect pings and suspicion checks on behalf of other members; further requests are dropped.
/// Ours.
pub const WITNESS_REQUESTS: usize = 256;
/// Nodes in one metadata request; the rest wait for the next request. Ours.
pub const PULLS_PER_DATAGRAM: usize = 32;
/// Datagrams in the response to one metadata request; the rest is requested again. Ours.
pub const PULL_REPLY_DATAGRAMS: usize = 8;
/// Hash buckets into which the member table is divided for a state sync. Ours.
pub const SYNC_BUCKETS: usize = 64;
/// Datagrams in the response to one state sync; the rest follows in the next sync. Ours.
pub const SYNC_REPLY_DATAGRAMS: usize = 16;
/// The longest encoded state sync entry, excluding the node's metadata.
pub const ENTRY_BYTES: usize = (2 + IDENTITY_BYTES) + 4 + 2 + 2 + 11 + 3 + 2;

/// Bytes in the name of an event or a query; longer ones are refused. Ours.
pub const EVENT_NAME_BYTES: usize = 128;
/// Name prefix of the internal queries that nodes send to each other.
pub const INTERNAL_PREFIX: &str = "_shoal_";
/// Bytes of name and payload of an event; longer ones are refused. Serf: 512 by default.
pub const EVENT_BYTES: usize = 1_024;
/// Bytes in an encoded query, excluding its header; longer ones are refused. Serf: 1,024.
pub const QUERY_BYTES: usize = 1_100;
/// Bytes in a query response; longer ones are refused. Source: Serf.
pub const ANSWER_BYTES: usize = 1_024;
/// The longest query header: Lamport time, id, sender identity, timeout and framing.
pub const QUERY_HEAD_BYTES: usize = 11 + 9 + (2 + IDENTITY_BYTES) + 11 + 3;
/// Bytes of one broadcast; longer ones make a datagram malformed. Ours.
pub const BROADCAST_BYTES: usize = QUERY_BYTES + QUERY_HEAD_BYTES;
/// Broadcasts queued for gossip; at the limit, the most often sent one is dropped and counted. Ours.
pub const BROADCASTS: usize = 512;
/// Broadcasts in one section; more make it malformed. Ours.
pub const BROADCASTS_PER_SECTION: usize = 64;
/// Datagrams of broadcasts to one member in one round of gossip. Ours.
pub const BROADCAST_DATAGRAMS: usize = 4;
/// Divisor of the gossip interval that gives the delay before a new broadcast is sent. Ours.
pub const BROADCAST_DELAY_DIVISOR: u32 = 8;
/// Fan-out multiplier for the first gossip round of a new broadcast. The total number of transmissions is
/// unchanged. Ours: doubling the fan-out makes the first round miss 1 member in 400 instead of 1 in 17.
pub const BROADCAST_BURST: usize = 2;
/// Broadcasts of an unknown (newer) type remembered so that each is forwarded only once; at the limit, the
/// oldest is evicted. Ours.
pub const UNKNOWN_KEPT: usize = 256;
/// User events retained; at the limit, the oldest is evicted. Source: Serf.
pub const EVENTS_KEPT: usize = 512;
/// Most recent user events compared in one state sync. Ours.
pub const EVENTS_COMPARED: usize = 96;
/// User events buffered for in-order delivery; at the limit, the earliest is delivered without waiting. Ours:
/// as many as are retained.
pub const EVENTS_WAITING: usize = EVENTS_KEPT;
/// Gossip rounds for which a user event waits for a missing earlier event. Ours: that event usually arrives
/// in the first round, and is requested from another member after each round.
pub const EVENT_ROUNDS: u32 = 4;
/// Queries remembered for deduplication; at the limit, the oldest is evicted. Serf: 512.
pub const QUERIES_KEPT: usize = 1_024;
/// How far an event or query may be behind the local Lamport clock; older ones are dropped. Ours.
pub const LAMPORT_WINDOW: u64 = 1_024;
/// How far an event or query may be ahead of the local Lamport clock; later ones are dropped, so that one
/// message cannot exhaust the clock. Ours.
pub const LAMPORT_JUMP: u64 = 1 << 40;
/// Concurrent queries sent by one node; more are refused. Ours.
pub const QUERIES_ASKED: usize = 64;
/// Concurrent queries that one node is answering; further ones are counted and not answered. Ours.
pub const QUERIES_OPEN: usize = 256;
/// The longest query timeout; a longer one is refused. Ours.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(600);
/// The largest relay factor: members through which a query response is also sent. Source: Serf.
pub const RELAYS: u8 = 5;
/// Attempts to send a query response until it is acknowledged. Ours.
pub const REPLY_TRIES: u32 = 5;
/// Names and tags in the filter of a query; more are refused. Ours.
pub const FILTERS: usize = 64;
/// Bytes in a compiled regular expression of a query filter; larger ones are refused. Ours.
pub const EXPRESSION_BYTES: usize = 64 * 1024;
/// Nesting depth of a regular expression in a query filter; deeper ones are refused. Ours.
pub const EXPRESSION_NESTS: u32 = 32;
/// Members remembered as pruned by an operator; at the limit, the oldest is evicted and may reappear as
/// failed. Ours.
pub const PRUNED: usize = 1_024;

/// Bytes in the body of a datagram's only section after the sender.
pub(crate) const PAYLOAD_BYTES: usize =
    DATAGRAM_BYTES - ENVELOPE_BYTES - (SECTION_HEAD_BYTES + LIFE_BYTES) - SECTION_HEAD_BYTES;
const _: () = assert!(META_BYTES + ENTRY_BYTES + 3 <= PAYLOAD_BYTES);
const _: () = assert!(BROADCAST_BYTES + 3 <= PAYLOAD_BYTES);
const _: () = assert!(EVENT_BYTES + 11 + 3 + 3 + 2 + 3 <= BROADCAST_BYTES);
const _: () = assert!(ANSWER_BYTES + 11 + 9 + (LIFE_BYTES + 2) * 2 + 3 + 3 <= PAYLOAD_BYTES);
const EVENT_DIGEST_BYTES: usize = SECTION_HEAD_BYTES + EVENTS_COMPARED * 8 + 3 + 11 + 11 + 2 + 2;
const _: () = assert!(SYNC_BUCKETS * 4 + 3 + EVENT_DIGEST_BYTES <= PAYLOAD_BYTES);
const _: () = assert!(EVENTS_KEPT < LAMPORT_WINDOW as usize);
const _: () = assert!(SYNC_BUCKETS == u64::BITS as usize);
const _: () = assert!(SYNC_BUCKETS * 4 + 3 <= PAYLOAD_BYTES);
const _: () = assert!(PULLS_PER_DATAGRAM * (LIFE_BYTES + 2) <= PAYLOAD_BYTES);
// A SWIM header names at most three nodes, and one update must fit beside it.
const _: () = assert!(3 * IDENTITY_BYTES + 8 + 2 + IDENTITY_BYTES + 4 <= SWIM_BYTES);
const _: () = assert!(NOTICE_BYTES >= LIFE_BYTES + 2);
const _: () = assert!(TAG_KEY_BYTES + TAG_VALUE_BYTES + TAG_OVERHEAD_BYTES <= TAGS_BYTES);
const _: () = assert!(DATAGRAM_BYTES < 1 << 14);
const _: () = assert!(REPLAY_WINDOW.is_multiple_of(64));
const _: () = assert!(FRAME_BYTES < 1 << 21 && FRAME_BYTES > DATAGRAM_BYTES);
