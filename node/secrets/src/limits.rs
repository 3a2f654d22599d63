//! The bounds of cluster secrets.

use std::time::Duration;

/// Secrets in a cluster. A further one is rejected.
pub const SECRETS: usize = 10_000;
/// Versions of one secret. A new version removes the oldest.
pub const VERSIONS: usize = 10;
/// Bytes of all versions of all secrets. A version that would exceed it is rejected. Every master keeps them in memory.
pub const STORED_BYTES: u64 = 64 * 1024 * 1024;
/// Bytes of all secrets of one task. A task with more fails to launch. The keeper receives them in one request.
pub const TASK_BYTES: usize = 1024 * 1024;
/// How long one request for the secrets of a task may take. After that the agent asks the next master.
pub const REQUEST: Duration = Duration::from_secs(5);
/// How long an agent retries while no master can answer. After that the launch fails.
pub const LAUNCH_WAIT: Duration = Duration::from_secs(120);
/// The first pause between those attempts. It doubles, and up to half of it is random.
pub const RETRY: Duration = Duration::from_millis(500);
/// The longest such pause.
pub const RETRY_MAX: Duration = Duration::from_secs(2);
/// How long a run of an agent-local job waits for the latest versions. After that it uses the agent's copy.
pub const LOCAL_RUN_WAIT: Duration = Duration::from_secs(2);
/// How often an agent refreshes its copy for an agent-local job.
pub const REFRESH: Duration = Duration::from_secs(300);
/// [`REQUEST`] in a remote site.
pub const REMOTE_REQUEST: Duration = Duration::from_secs(20);
/// [`REFRESH`] in a remote site, where each refresh costs a TLS handshake on the uplink.
pub const REMOTE_REFRESH: Duration = Duration::from_secs(1_800);
/// The pause after a failed refresh.
pub const REFRESH_RETRY: Duration = Duration::from_secs(5);

const _: () = assert!(shoal_client::limits::SECRET_VALUE_BYTES <= TASK_BYTES);
