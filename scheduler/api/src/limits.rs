//! Size limits of names, ids and messages.

/// Bytes in an id chosen by a client. Source: Mesos, task and executor ids.
pub const ID_BYTES: usize = 255;
/// Direct and indirect dependencies of the services on one agent; further ones do not order its shutdown or boot. Ours.
pub const AGENT_DEPENDENCIES: usize = 2_048;
/// Bytes in a node's name. Ours.
pub const NAME_BYTES: usize = 128;
/// Bytes in a role name. Ours; Mesos has no bound of its own.
pub const ROLE_BYTES: usize = 255;
/// Roles that one framework may subscribe with. Ours.
pub const ROLES_PER_FRAMEWORK: usize = 1_000;
/// Offer constraints per framework, across all its roles. Ours; Mesos has no bound.
pub const CONSTRAINTS_PER_FRAMEWORK: usize = 200;
/// Minimum resource quantities in a framework's `offer_filters`, across all its roles; more are refused.
/// Ours; Mesos has no bound.
pub const MINIMUMS_PER_FRAMEWORK: usize = 200;
/// Bytes in a pattern of an offer constraint. Ours.
pub const PATTERN_BYTES: usize = 1_024;
/// Bytes of a compiled pattern of an offer constraint. Ours; Mesos counts 4096 bytes of another engine.
pub const PATTERN_COMPILED_BYTES: usize = 128 * 1024;
/// Default time between SIGTERM and SIGKILL, if neither the kill request nor the task sets one. Source:
/// Mesos, command executor.
pub const KILL_GRACE: std::time::Duration = std::time::Duration::from_secs(3);
/// Tasks in one ACCEPT call. Ours.
pub const TASKS_PER_ACCEPT: usize = 10_000;
/// Bytes in the message of a status update; a longer one is truncated. Ours.
pub const STATUS_MESSAGE_BYTES: usize = 4 * 1024;
/// Tasks in one `shoal run`; more are refused.
pub const TASKS_PER_RUN: u32 = 100_000;
/// Unfinished tasks of all runs together; a run that would exceed it is refused.
pub const ACTIVE_RUN_TASKS: u64 = 1_000_000;
/// Bytes in the name of a run.
pub const RUN_NAME_BYTES: usize = 200;
/// Bytes in the name of a job.
pub const JOB_NAME_BYTES: usize = 150;
/// Bytes in the id of a service or a group.
pub const SERVICE_ID_BYTES: usize = 200;
/// Networks of one task. Ours.
pub const NETWORKS_PER_TASK: usize = 8;
/// Host port mappings per task, across all its networks. Ours.
pub const MAPPINGS_PER_TASK: usize = 200;
/// Addresses of a task in one network; further ones are not reported. Ours.
pub const ADDRESSES_PER_NETWORK: usize = 8;
/// Bytes in a hostname. Source: Linux.
pub const HOSTNAME_BYTES: usize = 64;
/// Bytes in one message between a framework and an executor; a longer one is refused. Ours; Mesos has no
/// bound of its own.
pub const WORDS_BYTES: usize = 4 * 1024 * 1024;
/// Bytes in one status update from an executor, including its data. Ours: every master stores each update.
pub const EXECUTOR_UPDATE_BYTES: usize = 256 * 1024;
/// Bytes in one chunk of a relayed file. Ours: each chunk costs one request and delays the other messages of
/// the session.
pub const FILE_PIECE_BYTES: usize = 512 * 1024;
/// Bytes of one message on a session between master and agent. Ours.
pub const SESSION_MESSAGE_BYTES: usize = 16 * 1024 * 1024;
/// Ranges in one resource; more are refused. Ours.
pub const RANGES_PER_RESOURCE: usize = 65_536;

const _: () = assert!(WORDS_BYTES < SESSION_MESSAGE_BYTES);
const _: () = assert!(FILE_PIECE_BYTES < SESSION_MESSAGE_BYTES);
/// Bytes in the name of the operator of a local override; a longer name is cut. Ours.
pub const OVERRIDE_AUTHOR_BYTES: usize = 128;

/// Bytes of an NFS export with its server. More: refused. Source: `MNTPATHLEN` in RFC 1813.
pub const NFS_EXPORT_BYTES: usize = 1024;

/// Mount points that an agent advertises as attributes. The paths below further network mounts count as local. Ours.
pub const ADVERTISED_MOUNTS: usize = 64;

/// Unacknowledged periods of lost writes of a volume. More: the two oldest are merged.
pub const LOST_PERIODS: usize = 8;
