//! The bounds of the executor, each with its policy when full.

use std::time::Duration;

pub(crate) use shoal_client::limits::{EXEC_AHEAD, EXEC_ALIVE, EXEC_PIECE_BYTES, EXEC_PIECES};
pub(crate) use shoal_fetch::limits::FETCH_TIME;
pub(crate) use shoal_http::limits::UNREAD;
pub(crate) use shoal_network::limits::TOOL_TIME;

/// Events that wait for the agent machine. Full: whoever tells waits.
pub const EVENTS: usize = 4 * 1024;
/// Events taken in before what the machine wants is done. Ours.
pub const EVENTS_AT_ONCE: usize = 512;
/// Messages that wait for one master. Full: the connection is given up.
pub const MESSAGES: usize = 8 * 1024;
/// Messages written at once.
pub const MESSAGES_AT_ONCE: usize = 256;
/// Orders that wait for the keeper. Full: the connection to it is given up and it is listed again.
pub const ORDERS: usize = 64 * 1024;
/// Those of them that share a write, if they wait together. Ours.
pub const ORDERS_AT_ONCE: usize = 16;
/// The checkpoint log is written anew when it is longer than this and four times what it says. Ours.
pub const LOG_BYTES: u64 = 8 * 1024 * 1024;
/// Bytes of one piece of a file. Source: Mesos, 16 pages.
pub const PIECE_BYTES: usize = 64 * 1024;
/// Entries of one folder that are listed; one with more is refused. Ours.
pub const BROWSED: usize = 10_000;
/// How often a file is looked for that is being moved. Ours.
pub const LOOKS: usize = 16;
/// Connections that masters want to be opened and that wait for who answers. Full: the wish is refused. Ours.
pub const TUNNELS: usize = 64;
/// Those who wait for a view of the agent. Full: the next one waits. Ours.
pub const VIEWS: usize = 16;
/// Requests of executors that wait for the agent. Full: the next one waits. Ours.
pub const VISITS: usize = 256;
/// Events that wait for an executor to read them. Full: it is cut off, and subscribes again. Ours.
pub const EXECUTOR_EVENTS: usize = 8 * 1024;
/// How late a record is written that nothing waits for. Ours.
pub const WRITE_LATE: Duration = Duration::from_secs(1);
/// How soon a write to a full disk is tried again. Ours.
pub const WRITE_AGAIN: Duration = Duration::from_secs(1);
/// How often it is looked at whether the disk can be written. Ours.
pub const ROOM_LOOK: Duration = Duration::from_secs(2);
/// Bytes that must be free for the agent, or the disk counts as full: a sandbox and some records need more. Ours.
pub const ROOM_LEAST: u64 = 4 * 1024 * 1024;
/// Bytes that must be free before a full disk is used again. Ours.
pub const ROOM_AGAIN: u64 = 2 * ROOM_LEAST;
/// A disk on which fewer files can be made counts as full. Ours.
pub const FILES_LEAST: u64 = 64;
/// Tasks that are looked at at one time. Full: the next one waits. Ours.
pub const PROBES: usize = 128;
/// The agent runs at most one check for this many descriptors of its limit, so that checks cannot use them up. Ours.
pub const DESCRIPTORS_PER_PROBE: u64 = 4;
/// How long a check waits for a connection to the host address before it also tries loopback. Ours.
pub const PROBE_HEAD_START: Duration = Duration::from_millis(500);
/// A timeout that the agent notices this much too late does not count: the agent itself was stalled. Ours.
pub const PROBE_STALL: Duration = Duration::from_secs(2);
/// The longest pause between two polls for the exit of a check command. Ours.
pub const PROBE_POLL: Duration = Duration::from_millis(50);
/// How often the answer to a check may point to another path. Ours.
pub const REDIRECTS: usize = 10;
/// Tasks whose files are fetched at one time. Full: the next one waits. Ours.
pub const FETCHES: usize = 16;
/// A task whose files take longer than this makes room for the next one, as far as there are [`SLOW_FETCHES`]. Ours.
pub const FETCH_TURN: Duration = Duration::from_secs(10);
/// Tasks beside those whose files take long. Full: the next one keeps its place among the others. Ours: each has a
/// thread that waits.
pub const SLOW_FETCHES: usize = 64;
/// Bytes of files that are kept for later tasks, unless the agent is told otherwise. Source: Mesos,
/// fetcher_cache_size.
pub const KEPT_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// Bytes of memory that a task may use at least, however little it asked for: less starts no program. Source: Mesos.
pub const TASK_MEMORY_LEAST: u64 = 32 * 1024 * 1024;
/// Bytes of records that wait for a full disk; beyond, the log is written anew. Ours.
pub const UNWRITTEN_BYTES: usize = 64 * 1024 * 1024;
/// How long an agent waits at its start for another one that still writes the checkpoint log. Ours.
pub const LOCK_WAIT: Duration = Duration::from_secs(2);
/// How soon it looks again. Ours.
pub const LOCK_AGAIN: Duration = Duration::from_millis(5);
/// How soon the keeper's socket is tried again at first. Ours.
pub const KEEPER_RETRY_MIN: Duration = Duration::from_millis(2);
/// How late at most. Ours.
pub const KEEPER_RETRY_MAX: Duration = Duration::from_millis(250);
/// A keeper that is started and not reached after this is complained about, and again. Ours.
pub const KEEPER_WORD: Duration = Duration::from_secs(10);
/// How long a sandbox is kept after its last change, unless the agent is told otherwise. Source: Mesos, gc_delay.
pub const SANDBOX_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);
/// How often the room on the disk is looked at, which says how old sandboxes may be. Source: Mesos,
/// disk_watch_interval.
pub const DISK_WATCH: Duration = Duration::from_secs(60);
/// The shortest time between two sweeps of the disk, however short `trash_retention` is.
pub const DISK_WATCH_LEAST: Duration = Duration::from_secs(5);
/// How often what tasks write is looked at. Ours: what one can write meanwhile is what its output may be
/// longer than allowed.
pub const LOG_LOOK: Duration = Duration::from_secs(1);
/// Tasks for which it is listened how often they lacked memory. More: nothing is told of that. Ours: each costs three
/// descriptors.
pub const PRESSURES: usize = 4096;
/// Tasks that end between two looks. More: what those wrote last is neither cut nor sent on. Ours.
pub const LAST_WORDS: usize = 16 * 1024;
/// Bytes of one file of output that are sent on at one look; what is left comes with the next ones. Ours.
pub const FORWARDED_BYTES: usize = 256 * 1024;
/// Bytes of a line that is sent on; of a longer one each part is a line. Source: rsyslog, maxMessageSize.
pub const FORWARDED_LINE: usize = 8 * 1024;
/// For how long output is sent on at one look; those whose turn did not come are the first at the next one. Ours.
pub const FORWARD_TIME: Duration = Duration::from_millis(500);
/// For how long a log that has no room is waited for. Then the output waits in its files. Ours.
pub const FORWARD_WAIT: Duration = Duration::from_millis(100);
/// Times at which it is known how long the output of a task was. More: of the older ones every other is
/// forgotten. Ours.
pub const LOG_MARKS: usize = 512;
/// Tasks that have ended of which that is known still. Ours.
pub const LOGS_ENDED: usize = 256;
/// A file of a task's output whose holes end here is moved together. Ours: ext4 has 16 times as much room for a
/// file.
pub const LOG_OFFSET_MOST: u64 = 1 << 40;
/// It is looked for tasks that take more than they have for one part in so many of the time. Ours.
pub const WEIGH_REST: u32 = 50;
/// How late it is looked again at most. Ours.
pub const WEIGH_LATE: Duration = Duration::from_secs(60);
/// Folders in folders that are weighed; a task that has more of them exceeds any quota. Ours: each costs a
/// descriptor.
pub const WEIGH_DEPTH: usize = 128;
/// How soon the agent's metrics follow again once they did: it changes with each task, and whoever shows it would wake up
/// each time. Ours.
pub const SHOW_PAUSE: Duration = Duration::from_millis(100);
/// How often the processes of tasks are measured by an agent that lends what they do not use. Ours: as late
/// an owner may have his share back.
pub const MEASURE: Duration = Duration::from_secs(5);
/// How often old sandboxes are looked for on a disk that does not fill. Ours.
pub const SWEEP: Duration = Duration::from_secs(3600);
/// How long what was said last may take to leave when the agent stops. Ours.
pub const FAREWELL: Duration = Duration::from_secs(2);
/// How soon it is asked at first whether a container runs that its daemon was told to start. Ours: it takes that long.
pub const CONTAINER_LOOK_MIN: Duration = Duration::from_millis(100);
/// How late it is asked at most. Ours.
pub const CONTAINER_LOOK_MAX: Duration = Duration::from_secs(2);
/// Containers of which that is asked at one time. Full: the next one waits. Ours.
pub const CONTAINER_LOOKS: usize = 16;
/// Bytes of a variable that Docker reads out of a file. Source: Docker, which takes lines of 64 KiB.
pub const CONTAINER_VARIABLE: usize = 60 * 1024;

const _: () = assert!(EVENTS_AT_ONCE <= EVENTS);
const _: () = assert!(FORWARDED_LINE < FORWARDED_BYTES);
const _: () = assert!(FORWARD_TIME.as_nanos() < LOG_LOOK.as_nanos());
const _: () = assert!(CONTAINER_LOOK_MIN.as_nanos() < CONTAINER_LOOK_MAX.as_nanos());
const _: () = assert!(KEEPER_RETRY_MIN.as_nanos() < KEEPER_RETRY_MAX.as_nanos());

/// Processes and threads of a task that an agent is told no other number for. More: the task cannot start
/// them. Ours: an eighth of what a small machine has, and what a large program needs.
pub const TASK_PIDS: u32 = 4096;

/// The first user of tasks' own user namespaces. Ours: nobody else is known to give out numbers from here on.
pub const TASK_USERS: u32 = 0x7000_0000;

/// Bytes that are kept at least of a file that a task writes its output to. Source: Mesos, one page.
pub const TASK_LOG_LEAST: u64 = 4096;

/// How long the lookup of a task's user and groups may take. Longer: the launch fails. Ours.
pub const USER_LOOKUP_TIME: Duration = Duration::from_secs(30);
/// How long the result of such a lookup is reused. Ours: long enough for the tasks of one deployment.
pub const USER_CACHE_TIME: Duration = Duration::from_secs(2);
/// Users whose lookups are cached. More: they are looked up each time. Ours.
pub const USERS_CACHED: usize = 1024;
/// How long a directory listing may spend on looking up owners. Longer: it shows numeric ids. Ours.
pub const OWNER_LOOKUP_TIME: Duration = Duration::from_secs(2);

/// Commands that run in the tasks of one agent. More: refused. Ours.
pub const EXEC_COMMANDS: usize = 64;
/// Connections of `shoal port-forward` to the tasks of one agent. More: refused. Ours.
pub const FORWARDED_CONNECTIONS: usize = 256;
/// How long a task may take to accept a forwarded connection. Longer: the connection fails. Ours.
pub const FORWARD_CONNECT: Duration = Duration::from_secs(5);
/// Containers within the tasks of an agent that it knows, those that have ended among them. More: those that are known
/// for longest are forgotten; where all run, a new one is refused. Ours.
pub const CONTAINERS: usize = 1024;

/// How long a command may take to end whose caller is gone, before it is killed. Ours.
pub const EXEC_GRACE: Duration = Duration::from_secs(2);
/// How soon it is noticed that the task of a command has ended, where no control groups end both.
pub const EXEC_WATCH: Duration = Duration::from_millis(250);
/// How soon it is looked again whether what a command left behind has ended.
pub const EXEC_LOOK: Duration = Duration::from_millis(2);
/// Pieces of output that are still sent once a command has ended. Ours: more than its pipes or its terminal hold.
pub const EXEC_LAST: usize = 64;

/// Bytes of all rendered templates of one task.
pub const RENDERED_BYTES: usize = 1024 * 1024;

/// Names of tasks whose use `/metrics` of an agent shows. More: they are summed up as others. Ours.
pub const TASK_NAMES: usize = 100;
