//! The bounds of the gossip's driver.

use std::time::Duration;

pub(crate) use shoal_auth::limits::KEY_FILE_BYTES;

/// Requests that wait for the task. The asker waits when full.
pub const REQUESTS: usize = 64;
/// Changes of the list of members that wait for their reader. Full: dropped, counted, and the
/// reader is told to read the list.
pub const CHANGES: usize = 1_024;
/// Happenings that wait for whoever listens. Full: the oldest are dropped, and the listener is
/// told how many.
pub const HAPPENINGS: usize = 1_024;
/// Answers of those to join through that wait for whoever listens. Full: the oldest are dropped. All that
/// may be asked fit.
pub const ANSWERS: usize = shoal_membership::limits::SEEDS;
/// Times of other members that wait for the agent; a newer one takes the place of the oldest. Ours: they age.
pub const TIMES: usize = 1;
/// Replies to one query that wait for its asker. Full: dropped and counted.
pub const REPLIES: usize = 1_024;
/// Members whose addresses are kept on disk, to join through after a restart: as many as there may
/// be seeds, half of them.
pub const REMEMBERED: usize = shoal_membership::limits::SEEDS / 2;
/// How long changes of what is kept on disk are gathered.
pub const REMEMBER: Duration = Duration::from_millis(500);
/// How often it is looked at without a change.
pub const REMEMBER_AGAIN: Duration = Duration::from_secs(10);
/// Questions of other nodes that wait for their answers. Full: dropped, so that the asker hears
/// nothing of this node.
pub const INNER_QUERIES: usize = 64;
/// Datagrams read, or requests taken, before the machine's deadlines get their turn.
pub const BATCH: usize = 64;
/// Bytes that the kernel keeps for the socket in each direction; beyond it datagrams are lost.
/// Ours: a synchronisation of a hundred nodes at once fits.
pub const SOCKET_BYTES: usize = 2 * 1024 * 1024;
/// How long a name that could not be resolved rests before it is tried again.
pub const RESOLVE_AGAIN: Duration = Duration::from_secs(3);
/// How long one resolution may take.
pub const RESOLVE: Duration = Duration::from_secs(10);
/// How old the addresses of a name may be before a node without company asks for them anew.
pub const RESOLVE_ANEW: Duration = Duration::from_secs(30);
/// How often a file of seeds is looked at.
pub const JOIN_FILE_LOOK: Duration = Duration::from_secs(2);
/// Bytes of a file of seeds; a longer one is not read.
pub const JOIN_FILE_BYTES: u64 = 64 * 1024;
/// Wrong lines of a file of seeds that are told at once.
pub const JOIN_FILE_TOLD: usize = 8;
/// Bytes of a message of multicast DNS that are read. Source: RFC 6762, section 17, less what only
/// jumbo frames carry.
pub const MDNS_BYTES: usize = 1_500;
/// Half of the time between the first two questions for others; each further one comes after twice
/// the time. Source: RFC 6762, section 5.2.
pub const MDNS_ASK: Duration = Duration::from_millis(500);
/// The longest time between two questions for others. Source: Serf.
pub const MDNS_ASK_SELDOM: Duration = Duration::from_secs(60);
/// The shortest time between two answers. Source: RFC 6762, section 6.
pub const MDNS_TELL: Duration = Duration::from_secs(1);
/// How long an interface that cannot be used rests.
pub const MDNS_OPEN_AGAIN: Duration = Duration::from_secs(10);
/// How long a member that joined may take to say its name and tags before it is told without. Ours: it is
/// asked for them twice meanwhile.
pub const INTRODUCTION: Duration = Duration::from_secs(1);
/// How often the counters are exported.
pub const COUNT: Duration = Duration::from_secs(1);
/// Streams of others that are served at once; the rest waits in the kernel. Ours.
pub const STREAMS_TAKEN: usize = 64;
/// Frames that were read and wait for the machine; their readers wait when full.
pub const FRAMES: usize = 64;
/// How long a stream may take to open. Shorter than a probe of the patient profile. Ours.
pub const STREAM_OPEN: Duration = Duration::from_secs(5);
/// How long one frame may take to come. Ours.
pub const STREAM_FRAME: Duration = Duration::from_secs(5);
/// How long a stream may last. Ours.
pub const STREAM: Duration = Duration::from_secs(30);
/// How long taking streams rests after the kernel refused one.
pub const STREAM_REST: Duration = Duration::from_millis(100);
/// Ports tried, when any will do, until one is free for UDP and TCP.
pub const PORT_TRIES: usize = 32;

/// Times that seeds are asked in vain before that is logged; then each time that it has doubled.
pub const ASKED_IN_VAIN: u32 = 4;

/// Bytes in the name of a region or a zone. More: refused. Ours: it travels in the gossip.
pub const DOMAIN_NAME_BYTES: usize = 64;
/// How long members are waited for that do not say which keys they have. Ours: longer than a member
/// that died unseen counts as alive.
pub const KEYRING_ANSWERS: Duration = Duration::from_secs(10);

/// Ids of forgotten keys that a node remembers; the oldest go first. Ours: years of rotation.
pub const KEYS_FORGOTTEN: usize = 64;
const _: () = assert!(KEYS_FORGOTTEN as u64 * 11 + 2 < KEY_FILE_BYTES);
/// Of these, the latest, which a node tells to others that were away. Ours: they fit an answer.
pub const KEYS_FORGOTTEN_TOLD: usize = 16;
/// How long a node waits before it asks again which keys were forgotten while it was away.
pub const KEYS_ASK_AGAIN: Duration = Duration::from_secs(30);

/// Event handlers of a node. More: refused. Ours.
pub const HANDLERS: usize = 32;
/// Runs that wait for one event handler. More: dropped and counted. Ours.
pub const HANDLER_JOBS: usize = 256;
/// Scripts of event handlers that run at a time, one for each handler, and those of handlers that the
/// configuration does not name any more. More: they wait. Ours.
pub const HANDLERS_RUNNING: usize = 2 * HANDLERS;
/// After how long a script of an event handler is called slow. It goes on. Source: Serf.
pub const HANDLER_SLOW: Duration = Duration::from_secs(1);
/// How long the end of a script's output is waited for once it has ended. Longer: something that it
/// left behind holds it. Ours.
pub const HANDLER_LAST_WORDS: Duration = Duration::from_millis(200);
/// Scripts whose output is still read after their end, because of what they left behind. More: their
/// output is closed. Ours.
pub const HANDLERS_LEFT_BEHIND: usize = 64;
/// Bytes kept of what an event handler writes, of each stream; the rest is dropped. Source: Serf.
pub const HANDLER_OUTPUT_BYTES: usize = 8 * 1024;
/// Quiet after which what happened to members is told to event handlers. Source: Serf.
pub const HANDLER_COALESCE: Duration = Duration::from_secs(1);
/// How long it is gathered at most. Source: Serf.
pub const HANDLER_COALESCE_MOST: Duration = Duration::from_secs(3);

/// How long a starting node waits for answers to one search for a duplicate of itself. Ours.
pub const DUPLICATE_ROUND: Duration = Duration::from_secs(1);
/// The same wait for a node that starts at its previous address, which is an ordinary restart. Ours.
pub const DUPLICATE_ROUND_IN_PLACE: Duration = Duration::from_millis(500);
/// How often a question of that search is sent again over UDP. Ours.
pub const DUPLICATE_RESEND: Duration = Duration::from_millis(100);
/// How long an inconclusive search is repeated. Ours: longer than gossip needs to detect a failure.
pub const DUPLICATE_PATIENCE: Duration = Duration::from_secs(30);
