//! The bounds of the keeper, and the times it waits.

use std::time::Duration;

/// Tasks that one keeper knows, ended ones that are not forgotten included; a spawn beyond it is
/// refused. Ours.
pub const TASKS: usize = 32_768;
/// Bytes of one frame on the socket, its length apart; a longer one ends the connection. Ours.
pub const FRAME_BYTES: usize = 16 * 1024 * 1024;
/// Bytes of one spawn's strings; more is refused. Linux itself allows about 2 MB.
pub const SPEC_BYTES: usize = 4 * 1024 * 1024;
/// Clients at one time; another one is turned away. Ours.
pub const CLIENTS: usize = 8;
/// Bytes that wait for a slow client; beyond it the client is dropped and must list again. Ours.
pub const CLIENT_BACKLOG_BYTES: usize = 2 * FRAME_BYTES;
/// The journal is written anew when it is longer than this and mostly about what is forgotten. Ours.
pub const JOURNAL_BYTES: u64 = 1024 * 1024;
/// Between TERM and KILL for all tasks when the keeper is told to end by a signal. Ours.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// The same when its lifeline was cut, or its folder was removed. Ours.
pub const ORPHANED_GRACE: Duration = Duration::from_secs(1);
/// A keeper without a client looks this often whether its folder is still there. Ours: with the grace it
/// is shorter than the time after which an agent in an empty folder takes the place of the old one.
pub const HOME_LOOK: Duration = Duration::from_secs(1);
/// After KILL to everything, the keeper waits this long for the last process. Ours.
pub const SHUTDOWN_LAST: Duration = Duration::from_secs(5);
/// How often a terminating task is checked for remaining processes once its first process has exited. Ours: only their
/// parents are notified of their exit.
pub const TERMINATION_POLL: Duration = Duration::from_millis(20);
/// How long a program may take to say that it can go on as the keeper, which stands still for that. Ours.
pub const TRIAL: Duration = Duration::from_secs(10);
/// The pause before each look whether it has. Ours.
pub const TRIAL_PAUSE: Duration = Duration::from_millis(2);
/// A keeper without a task that runs and without a client ends after this long: its journal keeps what
/// an agent has yet to hear, and the next agent starts another keeper. Ours.
pub const IDLE: Duration = Duration::from_secs(5);
/// Users, and groups, of one user namespace. Ours: `nobody` is among them.
pub const USERS: u32 = 1 << 16;
/// Bytes of the stack on which a child runs until it executes its program. Ours.
pub const CHILD_STACK_BYTES: usize = 96 * 1024;

/// Components that one path resolution visits on a kernel without `openat2`. More: it fails with ELOOP. Ours.
pub const RESOLVE_STEPS: usize = 8192;
/// Scans for the processes that ended tasks without cgroups have left. A further scan follows only while new processes
/// appear. Ours.
pub const LEFTOVER_ROUNDS: usize = 16;
/// How long after a change in the tasks' cgroups `memory.low` of their parent is updated. Ours.
pub const PROTECTION_DELAY: Duration = Duration::from_millis(100);

/// Bytes of one stream of a task that are copied to its log at a time. Source: Linux, the capacity of a pipe.
pub const RELAY_BYTES: usize = 64 * 1024;
/// Streams that are copied before the keeper serves its clients again. Ours.
pub const RELAYS_AT_ONCE: usize = 16;
/// Batches of one stream that are copied after its task has ended. Ours: more than a pipe or a terminal buffers, and a
/// bound for a process that has escaped and keeps writing.
pub const RELAY_LAST_BATCHES: usize = 256;

/// Files of its control groups that are read at the end of a task; a request for more is refused. Ours.
pub const ACCOUNT_FILES: usize = 32;
/// Processes of one control group that get a signal at one time: each costs a descriptor. Ours.
pub const SIGNALLED_AT_ONCE: usize = 256;
/// How often a control group is tried to be made while others remove the folder around it. Ours.
pub const GROUP_TRIES: u32 = 16;
/// How soon a control group is looked at again that could not be removed. Ours: its last process is about
/// to be gone.
pub const GROUP_LOOK_MIN: Duration = Duration::from_millis(1);
/// The pause doubles up to this. Ours.
pub const GROUP_LOOK_MAX: Duration = Duration::from_secs(1);
/// Ended tasks whose control groups are kept for others; those of more go. Ours.
pub const SPARE_GROUPS: usize = 64;
/// How long they are kept after the last one was added, and how long a network or a stack of layers is that no process
/// takes. Ours.
pub const SPARE_FOR: Duration = Duration::from_secs(1);
/// Bytes of memory that a task had at most whose control groups another one may have: what is left of its files
/// counts for that one. Ours: far below the least limit of a task.
pub const SPARE_MEMORY_BYTES: u64 = 4 * 1024 * 1024;
/// How long after the start of a process without a network one is made for the next; and layers are stacked, after the
/// request. Ours: those that start together do not wait for that, nor is the end of a short one told later.
pub const SPARE_AFTER: Duration = Duration::from_millis(20);

const _: () = assert!(SPEC_BYTES < FRAME_BYTES);
const _: () = assert!(FRAME_BYTES <= CLIENT_BACKLOG_BYTES);
/// How often a process is looked at again whose program the kernel is still loading. Ours.
pub const BECOMING_TRIES: u32 = 50;
/// The pause before each look. Ours.
pub const BECOMING_PAUSE: Duration = Duration::from_millis(2);
