//! Every bound of the shell, with its policy when full and where the number comes from.

use std::time::Duration;

use crate::drive::mailbox::Bound;

/// Bytes in a configuration file. More: refused. Ours.
pub const CONFIG_FILE_BYTES: u64 = 1024 * 1024;
/// Mistakes in a configuration file that are told, the first ones: more come of a file that is something
/// else. Ours.
pub const CONFIG_PROBLEMS: usize = 50;

/// Bytes in the name of a region or a zone. More: refused. Ours: it travels in the gossip.
pub const DOMAIN_NAME_BYTES: usize = 64;
/// How long members are waited for that do not say which keys they have. Ours: longer than a member
/// that died unseen counts as alive.
pub const KEYRING_ANSWERS: Duration = Duration::from_secs(10);
/// Bytes in a file of keys. More: refused. Ours: far more than a full keyring.
pub const KEY_FILE_BYTES: u64 = 4_096;
/// Ids of forgotten keys that a node remembers; the oldest go first. Ours: years of rotation.
pub const KEYS_FORGOTTEN: usize = 64;
const _: () = assert!(KEYS_FORGOTTEN as u64 * 11 + 2 < KEY_FILE_BYTES);
/// Of these, the latest, which a node tells to others that were away. Ours: they fit an answer.
pub const KEYS_FORGOTTEN_TOLD: usize = 16;
/// How long a node waits before it asks again which keys were forgotten while it was away.
pub const KEYS_ASK_AGAIN: Duration = Duration::from_secs(30);
/// Room on the disk below which `shoal doctor` complains. Ours: a log and its snapshots, twice.
pub const DOCTOR_ROOM_BYTES: u64 = 256 * 1024 * 1024;
/// A sync that `shoal doctor` calls slow. Ours: a commit takes a millisecond on a good disk.
pub const DOCTOR_SYNC_SLOW: Duration = Duration::from_millis(10);
/// A sync that is too slow for a master: as long as the quorum's heartbeat.
pub const DOCTOR_SYNC_BAD: Duration = Duration::from_millis(100);
/// Files that a node may have to open: [`HTTP_CONNECTIONS`] and as much again for all else.
pub const DOCTOR_FILES: u64 = 2 * HTTP_CONNECTIONS as u64;
/// Fewer are too few for any node. Ours.
pub const DOCTOR_FILES_MIN: u64 = 1024;
/// Processes that an agent with its tasks may have to start. Ours.
pub const DOCTOR_PROCESSES: u64 = 4096;
/// How long `shoal doctor` waits for a node's answer.
pub const DOCTOR_ANSWER: Duration = Duration::from_secs(3);
/// Members whose clocks `shoal doctor` asks for. More: those with the lowest ids.
pub const DOCTOR_CLOCKS: usize = 32;
/// How far clocks may be apart. Ours: schedules and records are of seconds.
pub const DOCTOR_CLOCK_SECONDS: f64 = 1.0;

/// Processes and threads of a task that an agent is told no other number for. More: the task cannot start
/// them. Ours: an eighth of what a small machine has, and what a large program needs.
pub const TASK_PIDS: u32 = 4096;

/// The first user of tasks' own user namespaces. Ours: nobody else is known to give out numbers from here on.
pub const TASK_USERS: u32 = 0x7000_0000;

/// Bytes that are kept at least of a file that a task writes its output to. Source: Mesos, one page.
pub const TASK_LOG_LEAST: u64 = 4096;

/// Requests that wait for an agent to open a connection. More: refused. Ours.
pub const TUNNELS: usize = 1024;
/// How long they wait. Ours: an agent may be on its way to another master.
pub const TUNNEL_WAIT: Duration = Duration::from_secs(6);
/// How soon the agent is told again.
pub const TUNNEL_AGAIN: Duration = Duration::from_secs(1);
/// Between the two looks by which the use of processors is measured. Ours: the kernel counts hundredths of a
/// second.
pub const USAGE_SPAN: Duration = Duration::from_millis(500);

/// Commands that run in the tasks of one agent. More: refused. Ours.
pub const EXEC_COMMANDS: usize = 64;
/// Containers within the tasks of an agent that it knows, those that have ended among them. More: those that are known
/// for longest are forgotten; where all run, a new one is refused. Ours.
pub const CONTAINERS: usize = 1024;
/// Bytes in one record of what a caller says to a container. More: refused. Ours: clients send a few thousand.
pub const CONTAINER_RECORD_BYTES: usize = 256 * 1024;
/// Bytes in one message about a command. More: the connection ends. Ours.
pub const EXEC_FRAME_BYTES: usize = 64 * 1024;
/// Bytes of input or output that are handed on at once.
pub const EXEC_PIECE_BYTES: usize = 32 * 1024;
/// Pieces that wait for who is slower. Full: the other waits.
pub const EXEC_PIECES: usize = 8;
/// Pieces of input on their way to a command that reads slowly. More: the client keeps them. Ours: much for a
/// connection around the world, little for all commands of an agent.
pub const EXEC_AHEAD: usize = 32;
/// How often the agent gives a sign of life while a command runs.
pub const EXEC_ALIVE: Duration = Duration::from_secs(5);
/// After how long without one the client gives up. Ours.
pub const EXEC_SILENCE: Duration = Duration::from_secs(20);
/// How long a command may take to end whose caller is gone, before it is killed. Ours.
pub const EXEC_GRACE: Duration = Duration::from_secs(2);
/// How soon it is noticed that the task of a command has ended, where no control groups end both.
pub const EXEC_WATCH: Duration = Duration::from_millis(250);
/// How soon it is looked again whether what a command left behind has ended.
pub const EXEC_LOOK: Duration = Duration::from_millis(2);
/// Pieces of output that are still sent once a command has ended. Ours: more than its pipes or its terminal hold.
pub const EXEC_LAST: usize = 64;
const _: () = assert!(EXEC_PIECE_BYTES <= EXEC_FRAME_BYTES);

/// Channels by which a master tells of jobs. More: refused. Ours.
pub const NOTIFY_CHANNELS: usize = 32;
/// How often a leader looks whether there is something to tell. Ours.
pub const NOTIFY_LOOK: Duration = Duration::from_secs(1);
/// What is told in one round. More: it waits in the ledger. Ours.
pub const NOTIFY_AT_ONCE: usize = 100;
/// How long one message may take. Longer: it is tried again. Ours.
pub const NOTIFY_TRY: Duration = Duration::from_secs(10);
/// How long mails to several owners may take together. Ours: they end before [`NOTIFY_TRY`] does, so that whoever
/// has one gets no second one because of others.
pub const NOTIFY_MAILS: Duration = Duration::from_secs(8);
const _: () = assert!(NOTIFY_MAILS.as_secs() < NOTIFY_TRY.as_secs());
/// How long news of a run wait for the end of what it wrote. Ours.
pub const NOTIFY_OUTPUT: Duration = Duration::from_secs(10);
/// How often a leader looks whether runs are over whose output is not known. Ours.
pub const OUTPUT_LOOK: Duration = Duration::from_secs(1);
/// Runs whose output is fetched in one round. More: they wait in the ledger. Ours: what all of them wrote fits in an
/// entry.
pub const OUTPUTS_AT_ONCE: usize = 256;
/// How long an agent may take to answer. Longer: it is asked again. Ours: a master gives up a little earlier.
pub const OUTPUT_TRY: Duration = Duration::from_secs(6);
/// How long it is tried to fetch what a run wrote. Longer: it is only to be had of its agent. Ours.
pub const OUTPUT_KEEP: Duration = Duration::from_secs(60);
/// How long a channel that fails is let be at most. Ours.
pub const NOTIFY_WAIT_MOST: Duration = Duration::from_secs(60);
/// How long something is tried to be told. Longer: it is given up, and the log says so. Ours.
pub const NOTIFY_KEEP: Duration = Duration::from_secs(24 * 3600);

/// How often a leader looks at services that scale themselves, at most. Ours.
pub const SCALE_LOOK: Duration = Duration::from_secs(1);
/// How often at least: each look is an entry of the ledger. Ours.
pub const SCALE_LOOK_MOST: Duration = Duration::from_secs(15);
/// How long Prometheus may take to answer what is asked of it at one time. Longer: it is not known. Ours.
pub const SCALE_ANSWER: Duration = Duration::from_secs(10);
/// Expressions that are asked for at one time. More: they wait. Ours.
pub const SCALE_QUERIES: usize = 16;
/// Services in one entry about what was measured. More: they make further entries. Ours.
pub const SCALE_MEASURED_AT_ONCE: usize = 1_000;
/// Bytes in an answer of Prometheus. More: it is not known. Ours: one number is needed.
pub const PROMETHEUS_BYTES: usize = 1024 * 1024;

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

/// How long answers of those to join through are waited for. Ours: they are asked four times meanwhile.
pub const JOIN_ANSWERS: Duration = Duration::from_secs(5);
/// How long answers to a query of the API count at most. More: refused. Ours: below
/// [`HTTP_REQUEST`] and [`CLIENT_READ`].
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the command line waits for a connection. Ours.
pub const CLIENT_CONNECT: Duration = Duration::from_secs(3);
/// How long the command line waits for a sign of life of one master among several. Ours: one that lives gives it in
/// milliseconds.
pub const CLIENT_LOOK: Duration = Duration::from_secs(2);
/// How long the command line waits for more of an answer. Ours: longer than [`HTTP_REQUEST`].
pub const CLIENT_READ: Duration = Duration::from_secs(40);
/// How long `shoal run` waits for one master that it tells to end the run, before it tells the next. Ours.
pub const CLIENT_KILL: Duration = Duration::from_secs(5);
/// Bytes in one line of an answer's head. Longer is an error.
pub const CLIENT_LINE_BYTES: u64 = 16 * 1024;
/// Bytes in one event of a stream. Longer is an error.
pub const CLIENT_EVENT_BYTES: u64 = 1024 * 1024;
/// Bytes in the body of an answer. Longer is an error.
pub const CLIENT_BODY_BYTES: u64 = 256 * 1024 * 1024;

/// HTTP connections of one listener. Full: those that have waited longest for their clients are closed,
/// one in 64; where all are being answered, the new one gets 503.
pub const HTTP_CONNECTIONS: usize = 4096;
/// Connections that wait to be accepted, as far as the system allows. Full: the kernel lets a client try
/// again after a second. Ours: all agents and frameworks of a cluster may come back at once.
pub const BACKLOG: u32 = 4096;
/// Clients that are being told of a 503 of that kind. More: closed without a word.
pub const HTTP_REFUSALS: usize = 64;
/// How long telling one may take.
pub const HTTP_REFUSAL: Duration = Duration::from_secs(1);
/// Headers of one request. More: 431.
pub const HTTP_HEADERS: usize = 64;
/// Bytes that hyper buffers per connection; a longer head: 431.
pub const HTTP_BUFFER_BYTES: usize = 64 * 1024;
/// How long a head may take, from its first byte on; the first head, from the connect on. Longer: 408.
pub const HTTP_HEAD: Duration = Duration::from_secs(65);
/// How long a connection may idle between requests. Longer: closed. Ours: clients that keep one
/// connection for their calls, as pymesos does, may have nothing to say for long.
pub const HTTP_IDLE: Duration = Duration::from_secs(60 * 60);
/// How long a body may take. Longer: 408.
pub const HTTP_BODY: Duration = Duration::from_secs(20);
/// Bytes in a request's body. More: 413. Ours: an accept of 10 000 small tasks fits.
pub const HTTP_BODY_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in a body up to which it needs no room: it is bounded by its connection.
pub const HTTP_SMALL_BODY_BYTES: usize = 64 * 1024;
/// Bytes in all larger bodies that are being read or answered. More: 503. Ours.
pub const HTTP_BODIES_BYTES: usize = 256 * 1024 * 1024;
/// How long a request may wait for its answer. Longer: 503.
pub const HTTP_REQUEST: Duration = Duration::from_secs(30);
/// Pieces that wait for the client of one stream. Full: its notices wait.
pub const HTTP_STREAM_PIECES: usize = 16;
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
/// Notices that wait for one framework. More wait only while it reads, as after a reconciliation of many
/// tasks; beyond the most its stream is closed.
pub const STREAM_NOTICES: Bound = Bound {
    patient: 4096,
    most: 262_144,
};
/// Events of the ledger that a master keeps for its readers. The oldest make room. Ours.
pub const EVENTS_KEPT: usize = 65_536;
/// About how many bytes they may take. The oldest make room. Ours.
pub const EVENTS_KEPT_BYTES: usize = 16 * 1024 * 1024;
/// Clients that follow the events of one master. More: 503.
pub const EVENT_CLIENTS: usize = 128;
/// Entries whose events are taken out at once.
pub const EVENTS_AT_ONCE: usize = 256;
/// The same of an operator's stream, whose records are longer and are one piece.
pub const OPERATOR_ENTRIES_AT_ONCE: usize = 8;
/// Bytes of events that are sent as one piece; one event may exceed it.
pub const EVENTS_PIECE_BYTES: usize = 64 * 1024;
/// Pieces that wait for one client. Full: the client has [`UNREAD`] to read one.
pub const EVENTS_PIECES: usize = 2;
/// How long a client or an agent may read nothing of much that waits for it, before it is cut off.
pub const UNREAD: Duration = Duration::from_secs(20);
/// Interfaces on which a node looks for others. More: refused at its start.
pub const INTERFACES: usize = 16;
/// Names of resources in one value of the configuration; more are refused. Ours: as many as shares count.
pub const RESOURCE_NAMES: usize = 16;
/// Lines of the log that wait for one who follows it. Full: the oldest are dropped, and the follower
/// is told how many.
pub const LOG_LINES: usize = 1_024;
/// Bytes of a line of the log as it is told to followers; a longer one is cut.
pub const LOG_LINE_BYTES: usize = 8 * 1_024;
/// How long an event stream is silent at most.
pub const EVENTS_HEARTBEAT: Duration = Duration::from_secs(10);

const _: () = assert!(CLIENT_READ.as_secs() > 2 * EVENTS_HEARTBEAT.as_secs());
const _: () = assert!(CLIENT_READ.as_secs() > HTTP_REQUEST.as_secs());
const _: () = assert!(HTTP_BODY.as_secs() < HTTP_HEAD.as_secs());
const _: () = assert!(LISTING_WAIT.as_secs() < HTTP_REQUEST.as_secs());
const _: () = assert!(HTTP_BODY_BYTES < HTTP_BODIES_BYTES / 4);
const _: () = assert!(HTTP_HEAD.as_secs() < HTTP_IDLE.as_secs());

/// How soon the command line looks again while something happens.
pub const CLIENT_POLL_MIN: Duration = Duration::from_millis(15);
/// How soon it looks again while nothing happens.
pub const CLIENT_POLL_MAX: Duration = Duration::from_millis(250);
/// How long `shoal run` waits for its tasks to start before it says so on a terminal.
pub const CLIENT_WORD: Duration = Duration::from_secs(3);
/// How long `shoal run` bears failing answers before it gives up.
pub const CLIENT_PATIENCE: Duration = Duration::from_secs(90);

/// How long `shoal dev` waits before it starts a dead node again.
pub const DEV_RESTART: Duration = Duration::from_secs(1);
/// How long a node, and then its keeper and tasks, may take to end before they are ended.
pub const DEV_END: Duration = Duration::from_secs(8);
/// How often `shoal dev` says what it waits for.
pub const DEV_WORD: Duration = Duration::from_secs(15);

/// How long an accept loop rests after the kernel refused it a connection.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long what was sent may stay unread before the kernel closes the connection.
pub const TCP_UNREAD: Duration = Duration::from_secs(60);

/// Connections whose handshake is not done. The accept loop waits when full.
pub const PEER_HANDSHAKES: usize = 256;
/// Connections that others may have open. More: refused and counted. Ours: every agent of a large
/// cluster on one master, once the others are gone.
pub const PEER_CONNECTIONS: usize = 20_000;
/// How long a handshake may take. Longer: closed and counted.
pub const PEER_HANDSHAKE: Duration = Duration::from_secs(5);
/// Bytes in a handshake. More: closed and counted.
pub const PEER_HANDSHAKE_BYTES: usize = 4 * 1024;
/// Bytes in one frame. More: the connection is closed. Ours: a session's largest message fits.
pub const PEER_FRAME_BYTES: usize = 17 * 1024 * 1024;
/// Bytes read at once at most.
pub const PEER_READ_BYTES: usize = 256 * 1024;
/// Bytes that an idle connection keeps for writing.
pub const PEER_BUFFER_BYTES: usize = 1024 * 1024;
/// Bytes of messages between frameworks and executors that wait for one reader. Full: the message is lost. Ours.
pub const WORDS_WAITING: usize = 16 * 1024 * 1024;
/// Payloads that wait for one connection to another master. Full: dropped and counted.
pub const PEER_QUEUE: usize = 8 * 1024;
/// Messages that wait for one agent. More wait only while it reads, as when it comes back and is told all that
/// it should run; beyond the most its session is closed.
pub const AGENT_MESSAGES: Bound = Bound {
    patient: 8 * 1024,
    most: 262_144,
};
/// Room in which a message to an agent is encoded at first. Ours: a launch without much in it fits.
pub const PEER_MESSAGE_BYTES: usize = 256;
/// Payloads written at once.
pub const PEER_BATCH: usize = 256;
/// How soon a broken connection to a master is dialled again.
pub const PEER_RETRY_MIN: Duration = Duration::from_millis(20);
/// How late at most.
pub const PEER_RETRY_MAX: Duration = Duration::from_millis(500);
/// How long what was sent to a peer may stay unread before the kernel closes the connection.
pub const PEER_UNREAD: Duration = Duration::from_secs(15);

const _: () = assert!(PEER_FRAME_BYTES > shoal_api::limits::SESSION_MESSAGE_BYTES);
const _: () = assert!(PEER_FRAME_BYTES >= shoal_quorum::limits::ENTRY_BYTES + (512 << 10));
const _: () = assert!(PEER_HANDSHAKE_BYTES < PEER_FRAME_BYTES);

/// Things that wait for the master's machine. Full: whoever brings more waits.
pub const MACHINE_QUEUE: usize = 16 * 1024;
/// Things that the machine takes at once, besides the replies of the disk.
pub const MACHINE_BATCH: usize = 2048;
/// Bytes of an entry that takes longer to apply than it takes to tell the other masters of its commit. Ours: about
/// sixteen accepts.
pub const LONG_ENTRY_BYTES: usize = 4 * 1024;
/// Agents that a master has something for at one time, from which on it lets letters gather. Ours.
pub const MANY_AGENTS: usize = 16;
/// For how long after it wrote to so many. Ours: a few entries of a master that is busy.
pub const LETTERS_PAUSE: Duration = Duration::from_millis(20);
/// Letters that gather; more go at once. Ours.
pub const LETTERS_WAITING: usize = 1_024;
/// How long the machine sleeps at most.
pub const MACHINE_SLEEP: Duration = Duration::from_secs(1);
/// Orders that wait for the disk. Full: the machine waits.
pub const DISK_ORDERS: usize = 256;
/// Those that forward commands without being masters. More: not answered.
pub const GUESTS: usize = 16;

/// Broken links that wait to be told. Full: not told, the silence is noticed.
pub const PEER_EVENTS: usize = 64;
/// How long each part of a node may take to end in good order.
pub const NODE_END: Duration = Duration::from_secs(4);
/// How long another living node may have this node's name before this one gives up: longer than
/// the gossip needs to see that the holder has failed.
pub const NAME_PATIENCE: Duration = Duration::from_secs(30);
/// How often a node says so that goes on all the same.
pub const NAME_REMINDER: Duration = Duration::from_secs(600);

/// Words of founders that wait. Full: whoever brings more waits.
pub const BOOTSTRAP_MESSAGES: usize = 64;

/// How often, and how many times, a transfer of leadership is looked for after it is done.
pub const TRANSFER_LOOK: Duration = Duration::from_millis(20);
/// See [`TRANSFER_LOOK`].
pub const TRANSFER_LOOKS: u32 = 100;
/// How long a request for the metrics waits for the master's machine. Longer: what it said last counts.
pub const SCRAPE: Duration = Duration::from_secs(1);
/// Names of tasks whose use `/metrics` of an agent shows. More: they are summed up as others. Ours.
pub const TASK_NAMES: usize = 100;
/// How often the machine's counters are exported.
pub const EXPORT: Duration = Duration::from_millis(500);
/// How long a node with data of a cluster looks for members of it before it starts without.
pub const STRANGERS: Duration = Duration::from_secs(1);
/// Backups that may be taken of one master at a time; more are refused. Each holds an image of the ledger
/// as long as its client reads.
pub const BACKUPS: usize = 2;
/// Principals with a secret.
pub const CREDENTIALS: usize = 100_000;
/// Bytes of a file of credentials.
pub const CREDENTIALS_BYTES: u64 = 64 * 1024 * 1024;
/// Bytes of a secret.
pub const SECRET_BYTES: usize = 200;
/// Wrong secrets of a principal that an address may send at once; then it is one a second.
pub const GUESSES: u32 = 20;
/// Addresses and groups of principals whose wrong secrets are counted.
pub const GUESSERS: usize = 65_536;
/// Bytes of a document of rate limits.
pub const RATE_LIMITS_BYTES: usize = 1024 * 1024;
/// Principals with a rate of their own.
pub const RATE_LIMITED_PRINCIPALS: usize = 10_000;
/// Bytes of a document of access control lists.
pub const ACLS_BYTES: usize = 16 * 1024 * 1024;
/// Rules in all of its lists.
pub const ACL_RULES: usize = 10_000;
/// Bytes of all definitions of services that are changed at once. Ours: an entry of the quorum, in which each stands
/// about twice, has 16 MiB at most.
pub const DEFINITIONS_BYTES: usize = 6 * 1024 * 1024;

/// How long what DNS says may be kept, in seconds. Ours: instances move.
pub const DNS_SECONDS: u32 = 5;
/// How old what DNS says may be. Ours: a flood of questions asks the master so often.
pub const DNS_AGE: Duration = Duration::from_secs(2);
/// The longest answer by UDP to who says nothing of longer ones. Source: RFC 1035.
pub const DNS_PLAIN_BYTES: u16 = 512;
/// The longest at all, and the longest question. Source: DNS Flag Day 2020: what no path splits.
pub const DNS_DATAGRAM_BYTES: u16 = 1232;
/// Further records of a question that are read.
pub const DNS_RECORDS: u16 = 8;
/// How long a master may take to say what it has. Longer: who asks is told that it cannot be known now. Ours.
pub const DNS_WAIT: Duration = Duration::from_secs(1);
/// Questions by datagrams that are answered at once. More: dropped, as whoever asked asks again. Ours.
pub const DNS_QUESTIONS: usize = 256;
/// Connections by which DNS is asked at once; others wait.
pub const DNS_STREAMS: usize = 64;
/// How long one may last.
pub const DNS_STREAM: Duration = Duration::from_secs(10);
/// After a connection that could not be taken.
pub const DNS_REST: Duration = Duration::from_millis(100);

/// Images and fetched files leave one part in so many of a disk free, of its bytes and of its files. Ours.
pub const RESERVE_PART: u64 = 20;
/// Bytes that are free enough, however large the disk is. Ours.
pub const RESERVE_BYTES: u64 = 1024 * 1024 * 1024;
/// The same of files. Ours.
pub const RESERVE_FILES: u64 = 100_000;
/// What a file counts as before anything is in it. Ours: a block, as a rule.
pub const RESERVE_FILE_BYTES: u64 = 4096;
/// After so many bytes at the latest it is looked at whether the disk has room for more. Ours.
pub const RESERVE_LOOK_BYTES: u64 = 16 * 1024 * 1024;
/// So many may write at once, and all see in time that the disk is nearly full. Ours: as many as fetch at one time.
pub const RESERVE_WRITERS: u64 = 16;

const _: () = assert!(RESERVE_LOOK_BYTES < RESERVE_BYTES);
