//! The bounds and thresholds of the status.

use std::time::Duration;

/// Addresses that `/shoal/v1/published` lists for one port. More: counted and not listed.
pub const PUBLISHED_ADDRESSES: usize = 100;
/// Pending services and jobs whose placement the cluster's status analyses. The others are listed without a reason.
pub const STATUS_ANALYSES: usize = 100;
/// Instances in the status of a service, the unhealthy ones first. The others are only counted.
pub const STATUS_INSTANCES: usize = 50;
/// Failures of a service, and ended runs of a job, in its status.
pub const STATUS_HISTORY: usize = 5;
/// How long the status reports a failed deployment as a problem.
pub const STATUS_FAILED_ROLLOUT: Duration = Duration::from_secs(86_400);
/// The share of `kv_quota` from which `shoal status` warns about the key-value store. Ours.
pub const STORE_WARNING_PERCENT: u64 = 90;
/// The share of its limit from which `shoal status` warns about the ledger's snapshot. Ours: large snapshots are rare.
pub const SNAPSHOT_WARNING_PERCENT: usize = 50;
/// The same for the table of certificates that an agent receives. Ours.
pub const CERTIFICATES_WARNING_PERCENT: usize = 90;
/// With less than this left of `kv_quota`, the store counts as full. Ours: a few small nodes.
pub const STORE_FULL_BYTES: u64 = 1024;
/// How long a job may be due before `shoal status` reports that the leader does not act on it. Ours.
pub const STATUS_STALLED: Duration = Duration::from_secs(60);
/// How long a notification may be queued before `shoal status` reports it. Ours.
pub const STATUS_UNDELIVERED: Duration = Duration::from_secs(900);
/// The shortest run that `shoal status` reports as blocking its schedule. Ours.
pub const STATUS_HUNG_RUN: Duration = Duration::from_secs(3_600);
/// How long `shoal status` warns of the writes that a failover has lost. Ours.
pub const LOST_WRITES_WARNING: Duration = Duration::from_secs(24 * 3600);
/// An API token with fewer days left is about to expire, if it was created for more than twice as long. Ours.
pub const TOKEN_DAYS: i64 = 14;
/// How long the tunnels to an agent may stay down after it has connected. Ours: a handshake and a probe.
pub const TUNNEL_RECOVERY: Duration = Duration::from_secs(30);
