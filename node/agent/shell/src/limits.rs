//! The limits of the agent runtime, each with what happens when it is reached.
//!
//! "Ours" marks a value chosen for Shoal, and "Source" one taken from another system.

use std::time::Duration;

pub(crate) use shoal_client::limits::{EXEC_AHEAD, EXEC_ALIVE, EXEC_PIECE_BYTES, EXEC_PIECES};
pub(crate) use shoal_http::limits::UNREAD;
pub(crate) use shoal_images::fetch::limits::FETCH_TIME;
pub(crate) use shoal_network::limits::TOOL_TIME;

/// Events queued for the agent's state machine. Full: senders wait.
pub const EVENTS: usize = 4 * 1024;
/// Events that the state machine processes before its outputs are executed. Ours.
pub const EVENTS_AT_ONCE: usize = 512;
/// Messages queued for one master. Full: the connection is closed.
pub const MESSAGES: usize = 8 * 1024;
/// Messages in one write to a master.
pub const MESSAGES_AT_ONCE: usize = 256;
/// Requests queued for the keeper. Full: the agent reconnects and lists the keeper's tasks again.
pub const ORDERS: usize = 64 * 1024;
/// Queued requests in one write to the keeper. Ours.
pub const ORDERS_AT_ONCE: usize = 16;
/// The checkpoint log is compacted when it exceeds both this size and four times its compacted size. Ours.
pub const LOG_BYTES: u64 = 8 * 1024 * 1024;
/// The zeros written ahead of the checkpoint log's end, enough for some dozen launches. Ours.
pub const LOG_PADDING_BYTES: usize = 32 * 1024;
/// Bytes in one chunk of a file. Source: Mesos, 16 pages.
pub const PIECE_BYTES: usize = 64 * 1024;
/// Entries in a directory listing. More: refused. Ours.
pub const LISTING_ENTRIES: usize = 10_000;
/// Attempts to find a file that is being moved. Ours.
pub const LOOKUP_ATTEMPTS: usize = 16;
/// Tunnels that masters have requested and that wait for a handler. Full: the request is refused. Ours.
pub const TUNNELS: usize = 64;
/// Queued requests for the agent's state. Full: the next one waits. Ours.
pub const VIEWS: usize = 16;
/// Datagrams of site notes that wait for gossip. Full: the oldest is dropped. Ours.
pub const NOTES: usize = 4 * 1024;
/// How long a local command waits for the agent to store it. Ours.
pub const OVERRIDE_ANSWER: Duration = Duration::from_secs(20);
/// Executor requests queued for the agent. Full: the next one waits. Ours.
pub const EXECUTOR_CALLS: usize = 256;
/// Events queued for one executor. Full: it is disconnected and subscribes again. Ours.
pub const EXECUTOR_EVENTS: usize = 8 * 1024;
/// Replies queued for one lane stream. Full: the stream is closed, and its placer reconnects. Ours.
pub const LANE_REPLIES: usize = 8 * 1024;
/// Messages queued in each direction between a lane stream and its connection. Full: senders wait.
pub const LANE_HANDOVER: usize = 64;
/// Sandboxes of finished lane tasks on one agent; at the limit, the oldest eighth is removed. Ours.
pub const LANE_SANDBOXES: usize = 256;
/// The longest delay before the agent writes a checkpoint record that nothing waits for. Ours.
pub const WRITE_DELAY: Duration = Duration::from_secs(1);
/// The pause before a write to a full disk is retried. Ours.
pub const WRITE_RETRY: Duration = Duration::from_secs(1);
/// How often the agent checks that its disk is writable. Ours.
pub const DISK_POLL: Duration = Duration::from_secs(2);
/// Bytes that must be free on the agent's disk. Less: the disk counts as full. Ours: a sandbox and a few records need
/// space.
pub const FREE_BYTES_MIN: u64 = 4 * 1024 * 1024;
/// Bytes that must be free before a full disk is used again. Ours.
pub const FREE_BYTES_RESUME: u64 = 2 * FREE_BYTES_MIN;
/// The disk space that an agent holds back, and releases when it starts on a full disk. Ours: enough to accept tasks.
pub const RESERVE_BYTES: u64 = 2 * FREE_BYTES_RESUME;
/// Inodes that must be free on the agent's disk. Fewer: the disk counts as full. Ours.
pub const FREE_INODES_MIN: u64 = 64;
/// Task checks that run concurrently. Full: the next one waits. Ours.
pub const PROBES: usize = 128;
/// The agent runs at most one check for this many descriptors of its limit, so that checks cannot use them up. Ours.
pub const DESCRIPTORS_PER_PROBE: u64 = 4;
/// How long a check waits for a connection to the host address before it also tries loopback. Ours.
pub const PROBE_HEAD_START: Duration = Duration::from_millis(500);
/// A timeout that the agent notices this much too late does not count: the agent itself was stalled. Ours.
pub const PROBE_STALL: Duration = Duration::from_secs(2);
/// The time for entering and leaving a task, which does not count towards the timeout of a command check. Ours; Docker
/// allows 30 s.
pub const PROBE_OVERHEAD: Duration = Duration::from_secs(15);
/// The longest pause between two polls for the exit of a check command. Ours.
pub const PROBE_POLL: Duration = Duration::from_millis(50);
/// Requests in one HTTP check, including redirects. Ours.
pub const REDIRECTS: usize = 10;
/// Tasks that fetch their files concurrently. Full: the next one waits. Ours.
pub const FETCHES: usize = 16;
/// How long a fetch holds its slot. Longer: it moves to one of the [`SLOW_FETCHES`] slots, so that the next task can
/// start. Ours.
pub const FETCH_SLOT_TIME: Duration = Duration::from_secs(10);
/// Additional slots for slow fetches. Full: a slow fetch keeps its ordinary slot. Ours: each blocks a thread.
pub const SLOW_FETCHES: usize = 64;
/// Bytes in the fetcher cache by default. Source: Mesos, `fetcher_cache_size`.
pub const FETCHER_CACHE_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// Bytes in the lowest memory limit of a task. A lower request is raised, so that its program can start. Source: Mesos.
pub const TASK_MEMORY_LEAST: u64 = 32 * 1024 * 1024;
/// Bytes of checkpoint records buffered while the disk is full. More: the whole log is rewritten instead. Ours.
pub const UNWRITTEN_BYTES: usize = 64 * 1024 * 1024;
/// How long a starting agent waits for another agent to unlock the checkpoint log. Ours.
pub const LOCK_WAIT: Duration = Duration::from_secs(2);
/// The pause between attempts to lock the checkpoint log. Ours.
pub const LOCK_RETRY: Duration = Duration::from_millis(5);
/// The first pause between attempts to connect to the keeper. Ours.
pub const KEEPER_RETRY_MIN: Duration = Duration::from_millis(2);
/// The longest pause between attempts to connect to the keeper. Ours.
pub const KEEPER_RETRY_MAX: Duration = Duration::from_millis(250);
/// How long the keeper of an upgrade's trial task may be silent. Longer: the task is tried again. Ours.
pub const TRIAL_TASK: Duration = Duration::from_secs(15);
/// How often the agent logs that it cannot reach the keeper. Ours.
pub const KEEPER_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long a sandbox is kept after its last change by default. Source: Mesos, `gc_delay`.
pub const SANDBOX_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);
/// How often the agent checks disk usage, which determines the maximum age of sandboxes. Source: Mesos,
/// `disk_watch_interval`.
pub const DISK_WATCH: Duration = Duration::from_secs(60);
/// The shortest time between two sweeps of the disk, however short `trash_retention` is.
pub const DISK_WATCH_LEAST: Duration = Duration::from_secs(5);
/// Bytes of a task's `resolv.conf` that the agent reads. A longer file counts as edited by the task. Ours.
pub const RESOLV_CONF_BYTES: u64 = 64 * 1024;
/// How long one `post_start` hook may run. Longer: the task fails. Ours.
pub const POST_START: Duration = Duration::from_secs(600);
/// How often the agent checks task logs. A log can exceed its size limit by what the task writes in this time. Ours.
pub const LOG_POLL: Duration = Duration::from_secs(1);
/// Tasks whose memory pressure is monitored. More: it is not reported for them. Ours: each costs three descriptors.
pub const PRESSURES: usize = 4096;
/// Tasks that end between two log checks. More: their last output is neither truncated nor forwarded. Ours.
pub const ENDED_TASK_LOGS: usize = 16 * 1024;
/// Bytes of one log file that are forwarded in one round. The rest follows in later rounds. Ours.
pub const FORWARDED_BYTES: usize = 256 * 1024;
/// Bytes in a forwarded log line. More: the line is split. Source: rsyslog, `maxMessageSize`.
pub const FORWARDED_LINE: usize = 8 * 1024;
/// How long one round of log forwarding may take. Logs that it skipped go first in the next round. Ours.
pub const FORWARD_TIME: Duration = Duration::from_millis(500);
/// How long forwarding waits for a log destination that is full. Longer: the output stays in its files until later.
/// Ours.
pub const FORWARD_WAIT: Duration = Duration::from_millis(100);
/// Samples of a task log's size, which map times to offsets. More: they are thinned by age. Ours.
pub const LOG_SAMPLES: usize = 512;
/// Ended tasks whose log size samples are kept. Ours.
pub const LOGS_ENDED: usize = 256;
/// Bytes in the hole at the start of a truncated task log. More: the hole is collapsed. Ours: the largest ext4 file is
/// 16 times this size.
pub const LOG_OFFSET_MOST: u64 = 1 << 40;
/// The pause after a scan of the tasks' disk usage, as a multiple of the scan's duration. Ours.
pub const SCAN_PAUSE_FACTOR: u32 = 50;
/// The longest pause between two scans of the tasks' disk usage. Ours.
pub const SCAN_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Levels of nested directories in a disk usage scan. More: the task counts as over its quota. Ours: each costs a
/// descriptor.
pub const SCAN_DEPTH: usize = 128;
/// The shortest time between two updates of the agent's metrics. Ours: otherwise every task change would wake their
/// readers.
pub const METRICS_PAUSE: Duration = Duration::from_millis(100);
/// How often an agent with oversubscription measures the usage of its tasks. A task can wait this long to reclaim its
/// resources. Ours.
pub const MEASURE: Duration = Duration::from_secs(5);
/// How often expired sandboxes are removed while the disk has enough space. Ours.
pub const SWEEP: Duration = Duration::from_secs(3600);
/// How long a stopping agent may take to send its last messages. Ours.
pub const SHUTDOWN_FLUSH: Duration = Duration::from_secs(2);
/// The first pause between checks that a Docker container has started. Ours: a start takes about that long.
pub const DOCKER_POLL_MIN: Duration = Duration::from_millis(100);
/// The longest pause between checks that a Docker container has started. Ours.
pub const DOCKER_POLL_MAX: Duration = Duration::from_secs(2);
/// Docker containers whose start is checked concurrently. Full: the next one waits. Ours.
pub const DOCKER_INSPECTIONS: usize = 16;
/// Bytes in an environment variable that is passed to Docker in a file. Source: Docker, which reads lines of up to 64
/// KiB.
pub const CONTAINER_VARIABLE: usize = 60 * 1024;

const _: () = assert!(EVENTS_AT_ONCE <= EVENTS);
const _: () = assert!(FORWARDED_LINE < FORWARDED_BYTES);
const _: () = assert!(FORWARD_TIME.as_nanos() < LOG_POLL.as_nanos());
const _: () = assert!(DOCKER_POLL_MIN.as_nanos() < DOCKER_POLL_MAX.as_nanos());
const _: () = assert!(KEEPER_RETRY_MIN.as_nanos() < KEEPER_RETRY_MAX.as_nanos());

/// Processes and threads of one task by default. More: the task cannot create them. Ours: an eighth of a small
/// machine's limit, and enough for a large program.
pub const TASK_PIDS: u32 = 4096;

/// The first host user id for the user namespaces of tasks. Ours: no other software is known to allocate ids from here
/// up.
pub const TASK_USERS: u32 = 0x7000_0000;

/// Bytes in the lowest size limit of a task's log file. Source: Mesos, one page.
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
/// Nested containers that an agent tracks, including ended ones. More: the oldest ended ones are dropped; if all are
/// running, a new one is refused. Ours.
pub const CONTAINERS: usize = 1024;

/// How long a command may take to exit after its client disconnects. Longer: it is killed. Ours.
pub const EXEC_GRACE: Duration = Duration::from_secs(2);
/// One wait for the fork server's answer. Ours.
pub const FORK_WAIT: Duration = Duration::from_millis(100);
/// Waits for one answer of the fork server. More: the server is replaced. Ours.
pub const FORK_WAITS: u32 = 10;
/// How long input is discarded after a command has ended, until its client disconnects. Ours.
pub const EXEC_LINGER: Duration = Duration::from_secs(10);
/// How often the agent checks whether a command's task has ended, if no cgroup stops both together.
pub const EXEC_WATCH: Duration = Duration::from_millis(250);
/// How often the agent checks whether a command's remaining processes have exited.
pub const ORPHAN_POLL: Duration = Duration::from_millis(2);
/// Chunks of output that are sent after a command has exited. Ours: more than its pipes or its terminal buffer.
pub const EXEC_FINAL_CHUNKS: usize = 64;

/// How long the agent waits for systemd to create or change the scope of its tasks. Ours: a third of a unit's default
/// start timeout.
pub const SCOPE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between checks during that wait. Ours.
pub const SCOPE_POLL: Duration = Duration::from_millis(10);
/// The interval at which the scope's `MemoryLow` follows the tasks. Ours: each update runs `systemctl`.
pub const SCOPE_UPDATE: Duration = Duration::from_secs(5);

/// Bytes of all rendered templates of one task.
pub const RENDERED_BYTES: usize = 1024 * 1024;

/// Task names whose usage an agent's `/metrics` shows. More: they are summed in one series. Ours.
pub const TASK_NAMES: usize = 100;

/// The bytes of a failing check's output that are reported. The rest is discarded. Ours.
pub const CHECK_OUTPUT_BYTES: usize = 512;

/// How long a failed HTTP check waits for the body of the response. Ours.
pub const CHECK_BODY_WAIT: Duration = Duration::from_millis(100);

/// The shortest line of a multi-line secret that is redacted by itself. Shorter ones are punctuation. Ours.
pub const REDACTED_LINE_BYTES: usize = 4;

/// The device nodes of one container. A task that requests more fails. Ours.
pub const TASK_DEVICES: usize = 4096;
/// How long an NFS server may take to answer. Then a new task fails, and a running one is reported. Ours.
pub const NFS_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two probes of an NFS mount.
pub const NFS_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// How often a pending NFS mount checks whether its task was killed.
pub const NFS_POLL: Duration = Duration::from_millis(100);
/// How long a sidecar with `pid = "pod"` waits for its main container, which may pull an image. Then it fails.
pub const POD_PID_WAIT: Duration = Duration::from_secs(600);
/// How often it looks for that container.
pub const POD_PID_POLL: Duration = Duration::from_millis(100);
/// Volumes that an agent remembers after they went to its trash. More: it forgets the oldest.
pub const VOLUME_TOMBSTONES: usize = 10_000;
/// The time between two reports of a written provisional copy. A master ignores those that it has committed.
pub const WRITE_REPORT: Duration = Duration::from_secs(5);
/// How long an unwritten provisional copy outlasts a sweep that does not know its container, which may be starting.
pub const PROVISIONAL_GRACE: Duration = Duration::from_secs(60);
