//! The keeper's limits and timeouts.
//!
//! "More" and "Longer" say what happens beyond a limit. "Ours" marks a value that has no external source.

use std::time::Duration;

/// The least time between two trims of one thread's heap. Ours.
pub const HEAP_TRIM: Duration = Duration::from_secs(15);

/// Tasks that one keeper tracks, including ended ones that the agent has not released. More: the spawn is refused.
/// Ours.
pub const TASKS: usize = 32_768;
/// Bytes in one frame on the socket, without its length prefix. More: the connection is closed. Ours.
pub const FRAME_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in all strings of one spawn request. More: refused. Linux itself allows about 2 MB.
pub const SPEC_BYTES: usize = 4 * 1024 * 1024;
/// Concurrent clients. More: refused. Ours.
pub const CLIENTS: usize = 8;
/// Bytes queued for a slow client. More: it is disconnected and must list the tasks again. Ours.
pub const CLIENT_BACKLOG_BYTES: usize = 2 * FRAME_BYTES;
/// The journal is compacted when it exceeds this size and most of its records are obsolete. Ours.
pub const JOURNAL_BYTES: u64 = 1024 * 1024;
/// The time between SIGTERM and SIGKILL for all tasks when a signal stops the keeper. Ours.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// The time between SIGTERM and SIGKILL when the keeper's lifeline closes or its directory is removed. Ours.
pub const ORPHANED_GRACE: Duration = Duration::from_secs(1);
/// How often a keeper without a client checks that its directory exists. Ours: even with the grace period, the tasks
/// stop before an agent with an empty directory can replace the old agent.
pub const DIRECTORY_CHECK: Duration = Duration::from_secs(1);
/// How long the keeper waits for the last process after it has sent SIGKILL to all. Ours.
pub const SHUTDOWN_LAST: Duration = Duration::from_secs(5);
/// How often a terminating task is checked for remaining processes once its first process has exited. Ours: only their
/// parents are notified of their exit.
pub const TERMINATION_POLL: Duration = Duration::from_millis(20);
/// How often the leases of running tasks are checked. Ours: a timeout of `poll` does not count a suspension.
pub const LEASE_CHECK: Duration = Duration::from_millis(100);
/// How long a new binary may take to confirm that it can take over from the running keeper. The keeper is blocked
/// meanwhile. Ours.
pub const TRIAL: Duration = Duration::from_secs(10);
/// The pause between checks for that confirmation. Ours.
pub const TRIAL_PAUSE: Duration = Duration::from_millis(2);
/// How long a keeper stays without running tasks or clients. Longer: it exits. Its journal keeps unreported results,
/// and the next agent starts a new keeper. Ours.
pub const IDLE: Duration = Duration::from_secs(5);
/// User ids, and group ids, in one user namespace. Ours: the range includes `nobody`.
pub const USERS: u32 = 1 << 16;
/// Bytes of the stack on which a child runs until it executes its program. Ours.
pub const CHILD_STACK_BYTES: usize = 96 * 1024;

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

/// Attempts to lock a task's memory cgroup for a command. More: the command runs without the lock. Ours.
pub const OOM_LOCK_TRIES: u32 = 100;
/// The pause between those attempts. Ours.
pub const OOM_LOCK_PAUSE: Duration = Duration::from_millis(1);
/// A task that dies of KILL this soon after the OOM kill of a command in it has run out of memory too. Ours.
pub const OOM_AFTER_COMMAND: Duration = Duration::from_secs(2);

/// How often the host's available memory is read while a task can exceed its reservation. Ours.
pub const MEMORY_CHECK: Duration = Duration::from_secs(5);
/// How often the host's available memory is read when it is nearly exhausted. Ours.
pub const MEMORY_CHECK_MIN: Duration = Duration::from_millis(100);
/// The fastest expected memory leak. The next check is due when it would reach the eviction threshold. Ours.
pub const LEAK_BYTES_PER_MILLISECOND: u64 = 256 << 10;
/// The most memory that is kept available by killing tasks. Source: the kubelet's default eviction threshold.
pub const MEMORY_FLOOR_BYTES: u64 = 100 << 20;
/// Tasks are ranked again when the available memory has changed by this share of the host's. Ours.
pub const MEMORY_CHANGE_PERCENT: u64 = 1;
/// A task with a limit is ranked if less than this share of the host's memory would be available at that limit. Ours.
pub const MEMORY_SHORT_PERCENT: u64 = 10;
/// A host's memory is exhausted if less than this share is available. Ours.
pub const MEMORY_EXHAUSTED_PERCENT: u64 = 5;
/// An exhausted host is thrashing if all its processes wait for memory for this share of the time. Ours.
pub const MEMORY_STALL_PERCENT: u64 = 40;
/// What each running task adds to the delay between a start and the ranking of all tasks. Ours: it bounds the CPU share
/// of ranking during a burst of starts.
pub const RANKING_DELAY_PER_TASK: Duration = Duration::from_millis(5);
/// The time from a task's start to its first ranking. Ours: it can allocate little by then, and a short task has exited.
pub const FIRST_RANKING: Duration = Duration::from_millis(25);

/// Cgroup files that are read when a task ends. More: the request is refused. Ours.
pub const ACCOUNT_FILES: usize = 32;
/// Processes of one cgroup that are signalled in one batch. Ours: each costs a descriptor.
pub const SIGNALLED_AT_ONCE: usize = 256;
/// Attempts to create a cgroup while its parent is being removed concurrently. Ours.
pub const CGROUP_TRIES: u32 = 16;
/// The first pause before the removal of a cgroup is retried. It doubles. Ours: its last process is about to exit.
pub const CGROUP_RETRY_MIN: Duration = Duration::from_millis(1);
/// The longest pause before the removal of a cgroup is retried. Ours.
pub const CGROUP_RETRY_MAX: Duration = Duration::from_secs(1);
/// Ended tasks whose cgroups are kept for reuse. More: their cgroups are removed. Ours.
pub const SPARE_CGROUPS: usize = 64;
/// How long spare cgroups are kept after the last one was added, and how long an unused prepared network namespace or
/// layer mount is kept. Ours.
pub const SPARE_FOR: Duration = Duration::from_secs(1);
/// Bytes of peak memory up to which a task's cgroups are reused. Its remaining page cache is charged to the next task.
/// Ours: far below the lowest memory limit of a task.
pub const SPARE_MEMORY_BYTES: u64 = 4 * 1024 * 1024;
/// The delay before the keeper prepares a network namespace or a layer mount for the next task. Ours: the work then
/// delays neither a burst of starts nor the exit report of a short task.
pub const SPARE_AFTER: Duration = Duration::from_millis(20);

const _: () = assert!(SPEC_BYTES < FRAME_BYTES);
const _: () = assert!(FRAME_BYTES <= CLIENT_BACKLOG_BYTES);
/// Attempts to identify a process whose program the kernel is still loading. Ours.
pub const EXEC_TRIES: u32 = 50;
/// The pause between those attempts. Ours.
pub const EXEC_PAUSE: Duration = Duration::from_millis(2);
