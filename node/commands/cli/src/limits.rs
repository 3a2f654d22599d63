//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_auth::limits::KEY_FILE_BYTES;
pub(crate) use shoal_client::limits::{
    EXEC_AHEAD, EXEC_ALIVE, EXEC_PIECE_BYTES, EXEC_PIECES, EXEC_SILENCE,
};

/// How long `shoal run` waits for one master to accept a kill request. Longer: it tries the next master. Ours.
pub const CLIENT_KILL: Duration = Duration::from_secs(5);

/// The CLI's polling interval while the state is changing.
pub const CLIENT_POLL_MIN: Duration = Duration::from_millis(15);
/// The CLI's polling interval while nothing changes.
pub const CLIENT_POLL_MAX: Duration = Duration::from_millis(250);
/// How long `shoal run` waits for its tasks to start before it reports the wait on a terminal.
pub const CLIENT_WORD: Duration = Duration::from_secs(3);
/// How long `shoal run` retries failing requests. Longer: it fails.
pub const CLIENT_PATIENCE: Duration = Duration::from_secs(90);
/// How often `shoal job run --wait` reads the state and the logs of its run.
pub const JOB_POLL: Duration = Duration::from_millis(150);
/// Bytes of a log that each poll reads again, to detect that the file was truncated. Ours.
pub const LOG_OVERLAP_BYTES: usize = 256;
/// The requests that `shoal logs --access` prints without `--tail` and `--since`.
pub const ACCESS_LOG_TAIL: u64 = 1000;
/// The responses that `shoal logs --access` sorts together. They hold more requests than an agent
/// keeps.
pub const ACCESS_LOG_PAGES: usize = 80;
/// How often `shoal logs --access --follow` asks for new requests.
pub const ACCESS_LOG_POLL: Duration = Duration::from_secs(1);
/// How often `shoal logs -f` looks for new instances and runs.
pub const LOG_RESOLVE: Duration = Duration::from_secs(1);
/// How long merged logs hold back a line that has no newline. Longer: it is printed as a whole line.
pub const LOG_PARTIAL_LINE: Duration = Duration::from_secs(2);
/// Bytes of an incomplete line that merged logs hold back. More: the line is split.
pub const LOG_LINE_BYTES: usize = 1024 * 1024;
/// How long `shoal logs --sort -f` holds back a line while earlier lines may arrive.
pub const LOG_SORT_WAIT: Duration = Duration::from_secs(2);
/// Bytes that `shoal logs --sort` holds back. More: it warns, and sorts in batches of this size.
pub const LOG_SORT_BYTES: usize = 256 * 1024 * 1024;
/// Bytes that `shoal logs --tail` reads at a time while it counts lines from the end.
pub const LOG_TAIL_BYTES: u64 = 64 * 1024;
/// Open connections of one `shoal port-forward`. More: refused.
pub const FORWARDED_CONNECTIONS: usize = 128;
/// Bytes of one file for `shoal apply`, `plan` or `diff`; a larger one is refused.
pub const DEFINITION_FILE_BYTES: u64 = 256 * 1024 * 1024;
/// Errors that `shoal apply` and `plan` print, and likewise warnings; the rest are counted.
pub const DIAGNOSTICS: usize = 100;
/// Addresses of a published port that `shoal apply --wait` prints; the rest are counted.
pub const LISTED_ADDRESSES: usize = 3;

/// How long a command waits for a gossip key rotation. Longer: it reports the rotation as in progress.
pub const ROTATION_WAIT: Duration = Duration::from_secs(15);
/// How often a command checks whether a gossip key rotation has finished.
pub const ROTATION_POLL: Duration = Duration::from_millis(250);

/// `shoal token list` warns if every admin token expires within this time.
pub const ADMIN_EXPIRY_WARNING: Duration = Duration::from_secs(30 * 86_400);

/// Problems, services and jobs that `shoal status` prints, of each. The others are counted.
pub const STATUS_ROWS: usize = 20;

/// The pause between two requests of `shoal apply --wait` for a lane. Ours.
pub const LANE_POLL: Duration = Duration::from_millis(300);
/// Addresses whose agents the cache of lanes remembers. More: it is emptied. Ours.
pub const LANE_CACHE_ADDRESSES: usize = 64;
/// Bytes in the cache file of lanes. More: the file is ignored. Ours.
pub const LANE_CACHE_BYTES: u64 = 1024 * 1024;
/// Sites that a message names. Of more, it gives the number or the first ones. Ours.
pub const LISTED_SITES: usize = 10;
/// Warnings that the removal of services prints. More: it counts the others.
pub const REMOVAL_WARNINGS: usize = 5;
/// The interval at which `--wait` polls a rollout across sites. Ours.
pub const SITE_ROLLOUT_POLL: Duration = Duration::from_millis(250);
/// How often `shoal volumes move` and `restore` ask for their progress. Ours.
pub const TRANSFER_POLL: Duration = Duration::from_millis(250);
/// How long `shoal volumes move` and `restore` wait for a leader before they stop following a
/// transfer. Ours.
pub const TRANSFER_OUTAGE: Duration = Duration::from_secs(60);
/// Services and jobs of a group whose logs one command follows. More are refused.
pub const LOG_GROUP_MEMBERS: usize = 64;
/// The interval between requests of `shoal upgrade wait`.
pub const UPGRADE_POLL: Duration = Duration::from_secs(1);
/// Bytes in a signature file. More: refused.
pub const UPGRADE_SIGNATURE_BYTES: u64 = 4096;
/// How often `--wait` asks an agent about a local action. The agent may first have to hear of it from a neighbour.
pub const LOCAL_POLL: Duration = Duration::from_secs(1);
/// Files that one message names. More: it counts the others.
pub const NAMED_FILES: usize = 20;
/// The least time between two progress lines of `--wait` without a terminal.
pub const PROGRESS_PAUSE: Duration = Duration::from_secs(5);
/// The least time before `--wait` repeats an unchanged progress line.
pub const PROGRESS_REPEAT: Duration = Duration::from_secs(30);
/// How long `--wait` waits for the ingress to confirm a route's new protection. Longer: it warns.
pub const PROTECTION_WAIT: Duration = Duration::from_secs(15);
/// The lines of each stream of a failed task that `--wait` prints.
pub const FAILURE_LINES: u64 = 10;
/// How long `shoal upgrade wait` waits for a change when only deferred agents remain.
pub const UPGRADE_SETTLE: Duration = Duration::from_secs(60);
/// How long `shoal login` waits for a person. Longer: it fails. Ours.
pub const LOGIN_WAIT: Duration = Duration::from_secs(600);
/// How long a connection to the callback port of `shoal login` may be silent. Longer: it is closed. Ours.
pub const LOGIN_CALLBACK_READ: Duration = Duration::from_secs(3);
/// The request head that the callback port reads. The rest is ignored. Ours.
pub const LOGIN_CALLBACK_BYTES: u64 = 64 * 1024;
/// How long `shoal upgrade finalize` waits for the nodes to report their packages. Ours.
pub const PACKAGE_REPORT_SECONDS: u32 = 10;
/// The interval between the polls of a project operation. Ours.
pub const OPERATION_POLL: Duration = Duration::from_millis(100);
/// How long a command waits for a project operation after its own timeout, at which the master decides too. Ours.
pub const OPERATION_GRACE: Duration = Duration::from_secs(60);
/// How long a command that has seen a stage fail waits for the master to end the operation. Ours.
pub const OPERATION_VERDICT: Duration = Duration::from_secs(3);
/// Machines that `shoal cluster join --ssh` sets up at once. More: they wait. Ours.
pub const SSH_PARALLEL: usize = 8;
/// Bytes that are read from each output of a command over SSH. More: the command fails. Ours.
pub const SSH_OUTPUT_BYTES: u64 = 1024 * 1024;
/// How long `shoal cluster init --ssh` waits for the new master at each of its addresses. Ours.
pub const SSH_API: Duration = Duration::from_secs(5);
/// How often `shoal maintenance reboot --wait` reads the progress.
pub const REBOOT_POLL: Duration = Duration::from_secs(1);
/// Entries of the directories that `--prune` searches for skipped definitions. More: the command is refused. Ours.
pub const SKIPPED_ENTRIES: usize = 200_000;
