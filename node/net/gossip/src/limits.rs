//! The limits of the gossip driver.

use std::time::Duration;

pub(crate) use shoal_auth::limits::KEY_FILE_BYTES;

/// Requests queued for the gossip driver. Full: the caller waits.
pub const REQUESTS: usize = 64;
/// Membership changes queued for their reader. Full: dropped and counted, and the reader must reload the member list.
pub const CHANGES: usize = 1_024;
/// Gossip events queued for a subscriber. Full: the oldest are dropped, and the subscriber receives their count.
pub const NOTIFICATIONS: usize = 1_024;
/// Responses of seeds queued for a subscriber. Full: the oldest are dropped. Ours: one for every possible seed.
pub const ANSWERS: usize = shoal_membership::limits::SEEDS;
/// Clock readings of other members queued for the agent. Full: a new one replaces the oldest. Ours: they go stale.
pub const TIMES: usize = 1;
/// Direct datagrams queued for a subscriber. Full: the oldest are dropped. Ours: several from each member of a site.
pub const DIRECT: usize = 512;
/// Replies to one query that are queued for its caller. Full: dropped and counted.
pub const REPLIES: usize = 1_024;
/// Member addresses saved on disk for rejoining after a restart. Ours: half the limit on seeds.
pub const REMEMBERED: usize = shoal_membership::limits::SEEDS / 2;
/// DNS names of masters that are saved with them. Ours.
pub const REMEMBERED_NAMES: usize = 16;
/// How long changes are batched before the gossip state is saved to disk.
pub const REMEMBER: Duration = Duration::from_millis(500);
/// How often the saved gossip state is checked for changes while no event arrives.
pub const REMEMBER_AGAIN: Duration = Duration::from_secs(10);
/// Internal queries of other nodes that wait for a reply. Full: dropped, and this node does not reply.
pub const INNER_QUERIES: usize = 64;
/// Datagrams or requests that are processed before timers run.
pub const BATCH: usize = 64;
/// Bytes in each of the socket's send and receive buffers. Full: datagrams are lost. Ours: a simultaneous sync of a
/// hundred nodes fits.
pub const SOCKET_BYTES: usize = 2 * 1024 * 1024;
/// The pause before the name of a seed is resolved again, if it leads to no live member.
pub const RESOLVE_AGAIN: Duration = Duration::from_secs(3);
/// Consecutive lookups with that pause. More: [`RESOLVE_REFRESH`] applies. Ours: five minutes, a common time to live.
pub const RESOLVE_QUICKLY: u32 = 100;
/// How long one DNS lookup may take.
pub const RESOLVE: Duration = Duration::from_secs(10);
/// The pause before any other name of a seed is resolved again.
pub const RESOLVE_REFRESH: Duration = Duration::from_secs(30);
/// How often a seed file is checked for changes.
pub const JOIN_FILE_POLL: Duration = Duration::from_secs(2);
/// Bytes in a seed file. More: the file is not read.
pub const JOIN_FILE_BYTES: u64 = 64 * 1024;
/// Invalid lines of a seed file that are reported at a time.
pub const JOIN_FILE_ERRORS: usize = 8;
/// Bytes of an mDNS message that are read. Source: RFC 6762, section 17, without jumbo frames.
pub const MDNS_BYTES: usize = 1_500;
/// Half the interval between the first two mDNS queries. The interval doubles after each query. Source: RFC 6762,
/// section 5.2.
pub const MDNS_QUERY: Duration = Duration::from_millis(500);
/// The longest interval between two mDNS queries. Source: Serf.
pub const MDNS_QUERY_MAX: Duration = Duration::from_secs(60);
/// The shortest interval between two mDNS responses. Source: RFC 6762, section 6.
pub const MDNS_RESPONSE: Duration = Duration::from_secs(1);
/// Announced addresses that are challenged at a time. More: ignored until they are announced again. Ours.
pub const MDNS_CHALLENGES: usize = 16;
/// How long a challenge occupies its slot, even if it ends earlier. Ours: at most the interval between responses.
pub const MDNS_CHALLENGE: Duration = Duration::from_millis(900);
/// How long a neighbour in a site is missing before mDNS searches for it. Ours: known addresses answer sooner.
pub const MDNS_MISSING: Duration = Duration::from_secs(2);
/// The pause before mDNS retries an unusable interface.
pub const MDNS_OPEN_AGAIN: Duration = Duration::from_secs(10);
/// How long a join event waits for the member's name and tags. Longer: it is reported without them. Ours: they are
/// requested twice in this time.
pub const JOIN_EVENT_WAIT: Duration = Duration::from_secs(1);
/// How often the counters are exported.
pub const COUNT: Duration = Duration::from_secs(1);
/// Incoming TCP streams that are served concurrently. More: they wait in the kernel's backlog. Ours.
pub const STREAMS_TAKEN: usize = 64;
/// Received frames queued for the state machine. Full: their readers wait.
pub const FRAMES: usize = 64;
/// How long a TCP stream may take to connect. Ours: shorter than a probe of the patient profile.
pub const STREAM_OPEN: Duration = Duration::from_secs(5);
/// How long one frame may take to arrive. Ours.
pub const STREAM_FRAME: Duration = Duration::from_secs(5);
/// How long a TCP stream may stay open. Ours.
pub const STREAM: Duration = Duration::from_secs(30);
/// The pause after a failure to accept a TCP stream.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Attempts to find an ephemeral port that is free for both UDP and TCP.
pub const PORT_TRIES: usize = 32;

/// Unanswered attempts to join through seeds before the failure is logged. It is logged again whenever the count
/// doubles.
pub const UNANSWERED_JOINS: u32 = 4;

/// Bytes in the name of a region or a zone. More: refused. Ours: it is sent in gossip messages.
pub const DOMAIN_NAME_BYTES: usize = 64;
/// How long a keyring query waits for members to respond. Ours: longer than gossip needs to detect a failed member.
pub const KEYRING_ANSWERS: Duration = Duration::from_secs(10);

/// Ids of removed keys that a node remembers. More: the oldest are dropped. Ours: years of rotation.
pub const KEYS_FORGOTTEN: usize = 64;
const _: () = assert!(KEYS_FORGOTTEN as u64 * 11 + 2 < KEY_FILE_BYTES);
/// Ids of the most recently removed keys that a node sends to a returning member. Ours: they fit in one reply.
pub const KEYS_FORGOTTEN_SENT: usize = 16;
/// The pause before a node asks again which keys were removed while it was offline.
pub const KEYS_ASK_AGAIN: Duration = Duration::from_secs(30);

/// Event handlers of a node. More: refused. Ours.
pub const HANDLERS: usize = 32;
/// Invocations queued for one event handler. More: dropped and counted. Ours.
pub const HANDLER_JOBS: usize = 256;
/// Handler scripts that run concurrently: one per handler, plus those of handlers removed from the configuration. More:
/// they wait. Ours.
pub const HANDLERS_RUNNING: usize = 2 * HANDLERS;
/// How long a handler script runs before it is reported as slow. It keeps running. Source: Serf.
pub const HANDLER_SLOW: Duration = Duration::from_secs(1);
/// How long a node waits for the output of an exited script to close. Longer: it assumes that a background process
/// holds it open. Ours.
pub const HANDLER_OUTPUT_WAIT: Duration = Duration::from_millis(200);
/// Exited scripts whose output is still read because a background process holds it open. More: their output is closed.
/// Ours.
pub const HANDLERS_DRAINED: usize = 64;
/// Bytes kept of each output stream of an event handler. The rest is dropped. Source: Serf.
pub const HANDLER_OUTPUT_BYTES: usize = 8 * 1024;
/// The quiet period after which coalesced member events are delivered to handlers. Source: Serf.
pub const HANDLER_COALESCE: Duration = Duration::from_secs(1);
/// The longest time for which member events are coalesced. Source: Serf.
pub const HANDLER_COALESCE_MOST: Duration = Duration::from_secs(3);

/// How long a starting node waits for answers to one search for a duplicate of itself. Ours.
pub const DUPLICATE_ROUND: Duration = Duration::from_secs(1);
/// The same wait for a node that starts at its previous address, which is an ordinary restart. Ours.
pub const DUPLICATE_ROUND_IN_PLACE: Duration = Duration::from_millis(500);
/// How often a query of that search is resent over UDP. Ours.
pub const DUPLICATE_RESEND: Duration = Duration::from_millis(100);
/// How long an inconclusive search is repeated. Ours: longer than gossip needs to detect a failure.
pub const DUPLICATE_PATIENCE: Duration = Duration::from_secs(30);
