//! The limits of this crate.

use std::time::Duration;

/// Definitions in a file that is sent to `plan-toml`. A file with more is refused.
pub const EDITOR_DEFINITIONS: usize = 200;
/// Estimated bytes of memory for the keys and values of a TOML file that is sent to `plan-toml`. More: refused.
pub const EDITOR_TREE_BYTES: usize = 12 * 1024 * 1024;
/// Bytes of a Compose project, as JSON, up to which other files are planned while its images are inspected.
pub const EDITOR_SMALL_PROJECT_BYTES: usize = 128 * 1024;
/// Entries of all lists in the definitions of such a file. A plan needs up to 4 KiB for each. More: refused.
pub const EDITOR_LIST_ENTRIES: usize = 20_000;
/// Errors that `plan-toml` reports. The rest appear once these are corrected.
pub const EDITOR_ERRORS: usize = 50;
/// How long a batch waits for the first agent to announce its lane. Longer: it is refused. Ours.
pub const LANE_ANNOUNCED: Duration = Duration::from_secs(5);
/// How long a master waits for its quorum before it lists the lanes that it has applied. Ours.
pub const LANE_READ: Duration = Duration::from_secs(2);
/// Agents that a listing of lanes asks at a time. Ours.
pub const LANE_USAGE_CALLS: usize = 64;
/// Agents that a client is given for the time when the masters are down. Ours.
pub const LANE_FALLBACKS: usize = 5;
/// Lines of a batch that wait for the connection. Full: results wait in the placer. Ours.
pub const LANE_LINES: usize = 64;
/// How long the response to a batch is silent before it gets a heartbeat. Ours.
pub const LANE_HEARTBEAT: Duration = Duration::from_secs(5);

/// How long an agent waits for a neighbour's list of tasks. Longer: that neighbour's tasks are left out. Ours.
pub const NEIGHBOUR_LOOKUP: Duration = Duration::from_secs(2);
/// How long an agent waits for a neighbour's response to `shoal logs` or `shoal exec`. Longer: 502. Ours.
pub const NEIGHBOUR_RESPONSE: Duration = Duration::from_secs(10);
/// Bytes in such a response. More: 502.
pub const NEIGHBOUR_BYTES: usize = 4 * shoal_api::limits::FILE_PIECE_BYTES;
/// Ended tasks of one service or job that an agent reports without a master. More: the oldest are left out. Ours.
pub const SITE_ENDED_TASKS: usize = 16;
/// Bytes buffered in each direction between a client and its command. Full: the writer waits.
pub const SITE_EXEC_BYTES: usize = shoal_client::limits::EXEC_FRAME_BYTES;

/// Definitions with `sites` in a cluster. One more is refused. Ours.
pub const SITE_ROLLOUTS: usize = 200;
/// How often a change of a rollout is tried while other writers come first. Then it is refused. Ours.
pub const ROLLOUT_COMMIT_ATTEMPTS: usize = 10;
/// How long the leader waits for an agent's pull. Then it asks again; the agent fails a pull that stalls. Ours.
pub const PULL_TIME: Duration = Duration::from_secs(3600);
/// How often the leader tries to reach a connected agent for a pull. Then its site has failed. Ours.
pub const PULL_ATTEMPTS: usize = 10;
/// The pause between those attempts. Ours.
pub const PULL_RETRY: Duration = Duration::from_secs(5);
/// Definitions with `sites` in one file of `plan-toml`, each rendered for all its sites. More: an error. Ours.
pub const EDITOR_MULTI_SITE: usize = 10;

/// The lowest bandwidth limit of a site, in bytes per second. Less: refused. Ours: servers drop slower clients.
pub const SITE_BANDWIDTH_MINIMUM: u64 = 8 << 10;

/// How long an agent waits for a neighbour's report about a download. Longer: it decides without that neighbour.
pub const SHARING_REPORT: Duration = Duration::from_secs(3);
/// Bytes in a neighbour's query about a download. More: 403.
pub const SHARING_QUERY_BYTES: usize = 1024;
/// A request for a pull that breaks after this long resets [`PULL_ATTEMPTS`], because it had reached the agent.
pub const PULL_REACHED: Duration = Duration::from_secs(30);

/// How often a local action looks at its agent's tasks. Ours.
pub const LOCAL_POLL: Duration = Duration::from_millis(100);
/// How long an agent may take to accept a run of a job. Longer: 409. Ours.
pub const LOCAL_RUN_START: Duration = Duration::from_secs(5);
/// How long a local restore waits for tasks to stop. Longer: it fails, and they start again. Ours.
pub const LOCAL_RESTORE_STOP: Duration = Duration::from_secs(600);
/// How long an agent waits for a neighbour's restore. Longer: 502, and the restore continues. Ours.
pub const LOCAL_RESTORE: Duration = Duration::from_secs(3600);
/// Bytes of a snapshot that are sent at a time. Ours.
pub const SNAPSHOT_PIECE_BYTES: usize = 64 * 1024;
/// The pause between two audit reports of an agent. It doubles after a failure. Ours.
pub const AUDIT_REPORT_PAUSE: Duration = Duration::from_secs(1);
/// The longest such pause. Ours.
pub const AUDIT_REPORT_PAUSE_MOST: Duration = Duration::from_secs(60);

/// Bytes in a neighbour's request about snapshots. More: 403.
pub const SNAPSHOT_CALL_BYTES: usize = 64 * 1024;
/// How long a neighbour may take to list its snapshots. Longer: it does not receive this snapshot. Ours.
pub const SNAPSHOT_LISTING: Duration = Duration::from_secs(4);
/// The pause after a scheduled snapshot that took longer than its interval. Ours.
pub const SNAPSHOT_PAUSE: Duration = Duration::from_secs(1);
/// The wait after a failed snapshot, which doubles up to the interval, and for a volume's first use. Ours.
pub const SNAPSHOT_RETRY: Duration = Duration::from_secs(2);
/// The longest wait after a failed snapshot, and after a restart with a doubtful clock. Ours.
pub const SNAPSHOT_RETRY_MOST: Duration = Duration::from_secs(300);
/// The snapshots that a failover tries, newest first. Ours: a later attempt starts with the newest again.
pub const FAILOVER_SNAPSHOTS: usize = 3;
/// How long a restore on another agent may take to begin, and to be stored after its copy. Longer: it is reported as failed.
pub const TAKEOVER_STEP: Duration = Duration::from_secs(5);
/// The share of its limit on entries from which `shoal status` warns about an agent's trash. Ours.
pub const TRASH_WARNING_PERCENT: usize = 90;
/// The timeout of a project operation. A longer one is shortened. Ours.
pub const OPERATION_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(7 * 24 * 60 * 60);
