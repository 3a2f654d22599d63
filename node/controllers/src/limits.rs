//! The limits of the controllers.

use std::time::Duration;

/// How often a controller that waits for a calendar time compares it with the clock, which may have been set.
pub const CALENDAR_TICK: Duration = Duration::from_secs(5);
/// How often an idle controller compares its inputs although nothing has woken it.
pub const IDLE_TICK: Duration = Duration::from_secs(60);
/// How often the leader checks whether a step of a rotation, a restart or an eviction is due.
pub const LEADER_TICK: Duration = Duration::from_millis(250);

/// How long nodes have to receive one stage of a gossip key rotation. A key is unusable after at most three stages.
pub const GOSSIP_KEY_STAGE: Duration = Duration::from_secs(2);
/// How long the previous CA stays trusted after a rotation. A node that is slower renews when it next connects.
pub const CA_GRACE: Duration = Duration::from_secs(8);
/// The age at which the leader rotates the CA: half of its lifetime.
pub const CA_ROTATION_AGE: Duration = Duration::from_secs(1_825 * 86_400);
/// How long a leader must see that age before it rotates. A rotation revokes the join tokens, and the clock may be wrong.
pub const CA_ROTATION_DELAY: Duration = Duration::from_hours(24);

/// The interval at which the leader advances the rollouts across sites. Ours.
pub const ROLLOUT_TICK: Duration = Duration::from_millis(500);
/// How far ahead a round searches for the next change of an update window. Later: another round searches again. Ours.
pub const WINDOW_SEARCH_MINUTES: u32 = 60;
/// Bytes of rollouts that the leader commits at once. The others advance at the next tick. Ours.
pub const ROLLOUT_COMMIT_BYTES: usize = 4 << 20;
/// Bytes of a site's error that a rollout stores. The rest is dropped. Ours.
pub const ROLLOUT_ERROR_BYTES: usize = 500;
/// Agents that download for one service at a time. The others follow. Ours.
pub const PREFETCHING_AGENTS: usize = 64;
/// How long a new service of a site may take to become healthy. Then the site has failed. Ours.
pub const SITE_START: Duration = Duration::from_secs(600);

/// Voters that `auto_promote` creates. Further masters stay spares. Ours: five survive two failures.
pub const PROMOTE_VOTERS: usize = 5;
/// How often the leader checks its spares for `auto_promote`. Ours.
pub const PROMOTE_INTERVAL: Duration = Duration::from_millis(500);
/// Consecutive checks that a spare must pass before it is promoted. Ours.
pub const PROMOTE_CHECKS: u32 = 4;
/// Entries by which a master may lag and still pass a check. Ours.
pub const PROMOTE_LAG: u64 = 1_000;

/// Runs whose output is fetched in one round. More: they wait in the ledger. Ours: their combined output fits in one
/// entry.
pub const OUTPUTS_AT_ONCE: usize = 256;
/// How long the leader tries to fetch a run's output. Longer: the output is available only from its agent. Ours.
pub const OUTPUT_KEEP: Duration = Duration::from_secs(60);
/// The shortest time between two rounds of fetching output. Ours: each round is a ledger entry.
pub const OUTPUT_TICK: Duration = Duration::from_secs(1);

/// The shortest interval between two evaluations of an autoscaled service. Ours.
pub const SCALE_LOOK: Duration = Duration::from_secs(1);
/// The longest interval between two evaluations of an autoscaled service. Ours: each evaluation is a ledger entry.
pub const SCALE_LOOK_MOST: Duration = Duration::from_secs(15);
/// Services in one ledger entry of autoscaling measurements. More: they go into further entries. Ours.
pub const SCALE_MEASURED_AT_ONCE: usize = 1_000;
/// The age of a measurement that the leader still commits. Older: it measures again. Ours.
pub const SCALE_STALE: Duration = Duration::from_secs(30);

/// Notifications sent in one round. More: they wait in the ledger. Ours.
pub const NOTIFY_AT_ONCE: usize = 100;
/// How long a notification waits for the end of the run's output. Longer: it is sent without it. Ours.
pub const NOTIFY_OUTPUT: Duration = Duration::from_secs(10);
/// The longest backoff for a failing notification channel. Ours.
pub const NOTIFY_WAIT_MOST: Duration = Duration::from_secs(60);
/// Consecutive failures after which the ledger records that a channel keeps failing. Ours: about 15 s of retries.
pub const NOTIFY_FAILURES: u32 = 5;
/// Characters of the recorded error of a channel. More: cut off. Ours.
pub const NOTIFY_ERROR_CHARS: usize = 300;
/// Queued notifications about services and problems. More: the oldest is dropped. Ours.
pub const NOTIFY_SERVICE_QUEUE: usize = 1_000;
/// How long a notification is retried. Longer: it is dropped and the failure is logged. Ours.
pub const NOTIFY_KEEP: Duration = Duration::from_secs(24 * 3600);
/// The first backoff for a failing channel, and the shortest time between two batches for any channel. Ours.
pub const NOTIFY_PAUSE: Duration = Duration::from_secs(1);

/// How long a deployment may go without enough healthy instances before the status calls that a problem.
pub const STATUS_SLOW_ROLLOUT: Duration = Duration::from_secs(300);
/// As [`STATUS_SLOW_ROLLOUT`], for a deployment without any healthy instance.
pub const STATUS_OUTAGE: Duration = Duration::from_secs(30);
/// How long the instances of a disconnected agent still count as healthy, unless it announced a restart. Ours: an agent
/// moves to another master sooner.
pub const STATUS_RECONNECT: Duration = Duration::from_secs(3);
/// How long a live voter may store no log entries before the status reports it. Ours: several election timeouts.
pub const STATUS_STALLED_VOTER: Duration = Duration::from_secs(10);

/// Services whose events are committed in one round. More: they wait for the next. Ours.
pub const WATCH_CHANGES: usize = 100;
/// How long a service must be down, or healthy again, before a notification is sent. Ours: a restart is shorter.
pub const WATCH_HOLD: Duration = Duration::from_secs(10);
/// An outage this soon after a recovery doubles the wait for the next `recovered`, up to this time. Ours.
pub const WATCH_FLAPPING: Duration = Duration::from_secs(600);
/// Characters in the message of a notification about a service. More: cut off. Ours.
pub const WATCH_MESSAGE_CHARS: usize = 1_000;
/// The shortest time between two checks of the services that send notifications. Ours.
pub const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two checks of `shoal status`, while a channel subscribes to problems. Ours.
pub const PROBLEM_POLL: Duration = Duration::from_secs(2);
/// How long a problem must last, or be gone, before a notification is sent. Ours: a restart is shorter.
pub const PROBLEM_HOLD: Duration = Duration::from_secs(15);
/// How long the effects of a problem must be unchanged before it is reported, unless it has lasted twice
/// [`PROBLEM_HOLD`]. A shorter gap does not interrupt a problem, and an object that has had it this long joins the
/// message of another. Ours.
pub const PROBLEM_SETTLE: Duration = Duration::from_secs(5);
/// How long a new leader reports nothing. Ours: agents reconnect and repeat their reports sooner.
pub const PROBLEM_WARM_UP: Duration = Duration::from_secs(30);
/// How long an effect may outlast its cause before it is reported as a problem of its own. Ours.
pub const PROBLEM_OUTLAST: Duration = Duration::from_secs(120);
/// Objects in one notification. More: they follow in another. Ours.
pub const PROBLEM_OBJECTS: usize = 100;
/// Effects that a notification lists. More: it counts them. Ours.
pub const PROBLEM_EFFECTS: usize = 30;
/// Characters in the message of a listed effect. More: cut off. Ours.
pub const PROBLEM_EFFECT_CHARS: usize = 200;
/// Notifications about problems that one round queues. More: they wait for the next. Ours.
pub const PROBLEM_MESSAGES: usize = 20;
/// Reported pairs of a problem and an object that have not ended. More: new ones wait. Ours.
pub const PROBLEMS_REPORTED: usize = 10_000;
const _: () = assert!(
    PROBLEM_POLL.as_secs() < PROBLEM_SETTLE.as_secs()
        && PROBLEM_SETTLE.as_secs() < PROBLEM_HOLD.as_secs()
);

/// Host names for which the cluster stores a certificate. More: those of the newest services get none.
pub const CERTIFICATE_HOSTS: usize = 4096;
/// Characters in a stored error. More: cut off.
pub const CERTIFICATE_ERROR_CHARS: usize = 500;
/// Certificates that the private CA issues in one transaction. The rest follow in the next one.
pub const ISSUED_AT_ONCE: usize = 64;
/// A certificate with more time left is never reported as expiring.
pub const CERTIFICATE_EXPIRING: Duration = Duration::from_hours(30 * 24);
/// The pause after a first failure. It quadruples, so a host fails at most four times in an hour.
pub const ACME_BACKOFF_MIN: Duration = Duration::from_secs(60);
/// The longest pause after a failed ACME attempt.
pub const ACME_BACKOFF_MAX: Duration = Duration::from_hours(12);
/// The longest ACME backoff around the expiry of a certificate. Further from the expiry, the limit
/// is a tenth of the time until or since it.
pub const ACME_BACKOFF_URGENT: Duration = Duration::from_secs(20 * 60);
/// How far the leader's clock may be outside the validity of a new certificate. Further: it replaces no valid one.
pub const ACME_CLOCK_SKEW: Duration = Duration::from_secs(60);
/// The longest `Retry-After`. A stored time that is further ahead comes from a wrong clock, and is ignored.
pub const ACME_RETRY_AFTER: Duration = Duration::from_hours(8 * 24);
/// The least time between two certificates for one host, or a third of their lifetime. It bounds a wrong clock's orders.
pub const ACME_SPACING: Duration = Duration::from_hours(48);
/// The shortest time between two requests for the renewal information of a certificate, whatever its server asks for.
pub const ACME_INQUIRY_MIN: Duration = Duration::from_secs(60);
/// The longest time between two requests for the renewal information of a certificate. It also
/// applies to a server that offers none.
pub const ACME_INQUIRY_MAX: Duration = Duration::from_hours(24);
/// How long a leader must see an unused ACME certificate as expired before it deletes it. The clock may be wrong.
pub const ACME_DELETION_DELAY: Duration = Duration::from_hours(24);

/// Passes of a move while the service runs, if each takes longer than [`SHORT_PASS`]. Ours.
pub const EARLY_PASSES: u32 = 3;
/// After a pass that is this short, the cutover begins. Ours.
pub const SHORT_PASS: Duration = Duration::from_secs(2);
/// The pause after a pass has failed. Ours.
pub const PASS_RETRY: Duration = Duration::from_secs(3);
/// How long a cutover waits for a disconnected agent. Then the service restarts on the source. Ours.
pub const CUTOVER_ABSENCE: Duration = Duration::from_secs(10);
/// How long a cutover waits for the tasks that use the source to end. Ours.
pub const CUTOVER_STOP: Duration = Duration::from_secs(600);

/// Snapshots of volumes in a cluster. Beyond it, only a snapshot that replaces another is taken. Ours.
pub const VOLUME_SNAPSHOTS: usize = 10_000;
/// Snapshots in a cluster from which the oldest thinned ones are removed. Ours.
pub const CROWDED_SNAPSHOTS: usize = VOLUME_SNAPSHOTS / 10 * 9;
/// Thinned snapshots that one command removes. The others follow. Ours.
pub const SNAPSHOTS_REMOVED_AT_ONCE: usize = 100;
/// How long the holder of the newest snapshot may be disconnected. Then another agent gets a new one. Ours.
pub const SNAPSHOT_HOLDER_AWAY: Duration = Duration::from_secs(30);
/// Snapshots in the inventory of one agent. More: masters refuse and count it. Ours.
pub const INVENTORY_SNAPSHOTS: usize = 2_000;
/// Bytes in the inventory of one agent, and in the records that it adds. More: masters refuse and count it. Ours.
pub const INVENTORY_BYTES: usize = 1 << 20;
/// Volumes that an agent reports after a restore. More: the others are recovered only if their tasks run. Ours.
pub const INVENTORY_VOLUMES: usize = 2_000;
/// Bytes in the notices of one kind from one agent. The others appear when these are resolved. Ours.
pub const INVENTORY_NOTICE_BYTES: usize = 16 << 10;
/// How often an agent checks its inventory for changes, and the least time between its reports. Ours.
pub const INVENTORY_TICK: Duration = Duration::from_secs(1);
/// For how many ticks after the change of a directory an agent expects further changes within it. Ours.
pub const INVENTORY_SETTLE_TICKS: u32 = 64;
/// How long an idle inventory connection stays open. Ours: longer than the hold after a restore.
pub const INVENTORY_LINGER: Duration = Duration::from_secs(90);
/// How long an agent waits for a master to confirm its inventory, and the longest pause between attempts. Ours.
pub const INVENTORY_ANSWER: Duration = Duration::from_secs(15);
/// How long a restore waits for inventories before it is refused. Ours.
pub const INVENTORY_WAIT: Duration = Duration::from_secs(8);
/// Scheduled snapshots that the leader takes at once. The others wait. Ours.
pub const SNAPSHOTS_AT_ONCE: usize = 4;
/// The least time between two searches for snapshots that are due. Ours.
pub const SNAPSHOT_TICK: Duration = Duration::from_secs(2);
/// The longest wait before the first scheduled snapshot, and between the retries of a failed one. Ours.
pub const SNAPSHOT_DELAY: Duration = Duration::from_secs(60);
/// How long an agent may take to list or delete snapshots. The next snapshot cleans up what is left. Ours.
pub const SNAPSHOT_CLEANUP: Duration = Duration::from_secs(30);

/// Agents that keep a loaded image permanently. Fewer: the leader adds a copy.
pub const IMAGE_COPIES: usize = 2;
/// How long a holder of a loaded image may be disconnected. Longer: another agent replaces it.
pub const IMAGE_HOLDER_GRACE: Duration = Duration::from_secs(300);
/// Deliveries of loaded images at once. More: they wait.
pub const IMAGE_DELIVERIES: usize = 32;
/// The least time between two searches for agents that need a loaded image.
pub const IMAGE_TICK: Duration = Duration::from_millis(500);
/// The pause after a failed delivery of an image.
pub const IMAGE_RETRY: Duration = Duration::from_secs(5);
/// How long an agent is presumed to have an image that it ran. Longer: the next task's image is verified again. Ours.
pub const IMAGE_PRESUMED: Duration = Duration::from_secs(120);
/// How often agents delete the blobs of loaded images that they no longer need.
pub const IMAGE_SWEEP: Duration = Duration::from_secs(3600);
/// How long a baseline outlives its volume, which may return from the trash. Longer: it is removed.
pub const BASELINE_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);
/// Sweeps for which one leader must see a baseline expired before it removes it, because the clock may be wrong.
pub const BASELINE_SWEEPS: u32 = 24;
/// Bytes of baselines that one sweep rewrites. More: the others wait for the next sweep.
pub const BASELINE_COMMIT_BYTES: usize = 2 << 20;
/// How long an agent may take to delete blobs. Longer: the next sweep asks again.
pub const IMAGE_CLEANUP: Duration = Duration::from_secs(60);

/// The least time between two updates of the serversets.
pub const SERVERSET_PAUSE: Duration = Duration::from_millis(250);
/// Members of serversets that one update adds or removes. The rest follow in the next one.
pub const SERVERSET_CHANGES: usize = 512;
/// The pause after the store has refused an update of a serverset.
pub const SERVERSET_RETRY: Duration = Duration::from_secs(5);

/// The least time between two allocations of private addresses. A new task waits for one.
pub const NETWORK_PAUSE: Duration = Duration::from_millis(50);
/// How long an agent stays a peer of private networks after its last task, so that frequent jobs find the tunnel up.
pub const NETWORK_LINGER: Duration = Duration::from_secs(600);
/// How long a subnet that an agent no longer needs is kept from other agents, unless the range is full.
pub const SUBNET_REUSE: Duration = Duration::from_secs(3_600);
/// The least time from an agent's leaving the table to the reuse of its subnet. Peers delete its flows within 8 s, and
/// the JVM caches a name for 30 s.
pub const SUBNET_QUARANTINE: Duration = Duration::from_secs(60);
/// After this time, an agent that is still unreachable has a weaker claim to its subnet.
pub const LONG_ABSENCE: Duration = Duration::from_secs(3_600);
/// If subnets are too few, how long an agent without a task waits for one, so that placement chooses first.
pub const GATEWAY_WAIT: Duration = Duration::from_secs(5);
/// Placement counts subnets unless this many more agents could join and get one.
pub const SPARE_SUBNETS: usize = 16;
/// Services and jobs with private networks in one scope. Later ones get no address, and `shoal status` reports that.
pub const VIRTUAL_ADDRESSES: u32 = 4_096;

/// The interval between rounds of an upgrade while no node reports. Ours.
pub const UPGRADE_TICK: Duration = Duration::from_secs(2);
/// Interrupted trials of one binary on one node. At this number, the upgrade halts. Ours.
pub const UPGRADE_ATTEMPTS: u32 = 3;
/// How long after the timeout of its trial a node may stay silent. Longer: its wave no longer waits for it. Ours.
pub const UPGRADE_ANSWER: Duration = Duration::from_secs(120);
/// Entries by which a voter may lag. More: no other master is upgraded. Ours.
pub const UPGRADE_MASTER_LAG: u64 = 256;

/// How long a new instance may be unreachable if no health check gives a time. Longer: its update fails.
pub const UPDATE_PATIENCE: Duration = Duration::from_secs(300);
/// The least time that a new instance with a health check may be unreachable. It covers the
/// delivery of the instance's address to all routers.
pub const UPDATE_PATIENCE_MIN: Duration = Duration::from_secs(10);
/// The first pause between two probes of a new instance.
pub const UPDATE_PROBE_RETRY: Duration = Duration::from_millis(500);
/// Updates that are probed at a time. Others wait.
pub const PROBED_UPDATES: usize = 8;
/// New instances of one update that are probed at a time. Others wait.
pub const PROBED_INSTANCES: usize = 64;
/// How often the error rate of an update with `max_error_rate` is measured.
pub const ERROR_RATE_INTERVAL: Duration = Duration::from_secs(2);
/// Requests to an update's new instances that make a full sample. Fewer: the update fails only on a
/// clear failure.
pub const ERROR_RATE_REQUESTS: u64 = 20;
/// The fewest errors that fail an update, so that one early error does not decide.
pub const ERROR_RATE_ERRORS: u64 = 5;
/// As [`ERROR_RATE_ERRORS`], if most requests to the new instances failed.
pub const ERROR_RATE_CLEAR_ERRORS: u64 = 3;
/// Old instances that a path must reach to count as working.
pub const BASELINE_INSTANCES: usize = 2;
/// The pause before a failed off-site backup is tried again, unless the next run comes first.
pub const OFFSITE_RETRY: Duration = Duration::from_secs(300);
/// How long an off-site backup may be older than two intervals. Longer: it is stale.
pub const OFFSITE_GRACE: Duration = Duration::from_secs(60);

/// Nodes that the ledger remembers for monitoring. More: a new node is a scrape target only while it is alive. Ours: as
/// many as gossip holds.
pub const KNOWN_MEMBERS: usize = 10_000;
/// Records of members that one transaction changes. More: they wait for the next round. Ours.
pub const MEMBER_WRITES: usize = 500;
/// The shortest pause between two comparisons of gossip with the records of members. Ours.
pub const MEMBER_TICK: Duration = Duration::from_secs(1);
/// How long a new leader waits for a recorded node that it has not seen alive. Later: the node has failed. Ours: two of
/// gossip's longest intervals between attempts to reconnect.
pub const MEMBER_SETTLE: Duration = Duration::from_secs(60);

/// How often the leader examines a project operation in progress. Ours.
pub const OPERATION_TICK: Duration = Duration::from_millis(200);
/// The least time that a project operation has to write to its volumes or to remove them, whatever its timeout. Ours.
pub const VOLUME_STAGE: Duration = Duration::from_secs(60);
/// Project operations in progress. More: the request is refused. Ours.
pub const RUNNING_OPERATIONS: usize = 100;
/// Ended project operations that the ledger keeps. More: the oldest is deleted. Ours.
pub const ENDED_OPERATIONS: usize = 100;
/// How long a project operation stays readable after it has ended. Ours: its client polls for it.
pub const OPERATION_KEEP: Duration = Duration::from_secs(10 * 60);
/// How long a failed project operation stays readable. `shoal status` reports it. Ours.
pub const FAILED_OPERATION_KEEP: Duration = Duration::from_secs(24 * 60 * 60);
/// Characters of the error of a project operation. Longer: it is cut. Ours.
pub const OPERATION_ERROR_BYTES: usize = 1_000;
/// How often the leader checks the agents of services that fail over without a site.
pub const FAILOVER_TICK: Duration = Duration::from_secs(1);
/// The pause between two attempts to start such a failover.
pub const FAILOVER_RETRY: Duration = Duration::from_secs(2);
/// How long a failover waits for a machine that stopped the service before it disconnected, and so
/// is probably rebooting.
pub const FAILOVER_REBOOT: Duration = Duration::from_secs(300);

/// The pause between two rounds while a machine has its turn to reboot.
pub const REBOOT_TICK: Duration = Duration::from_millis(500);
/// The pause while all machines wait.
pub const REBOOT_IDLE: Duration = Duration::from_secs(5);
/// How often the leader repeats an order to a machine that has its turn.
pub const REBOOT_POLL: Duration = Duration::from_secs(2);
/// How often the leader asks a machine whether it has `/run/reboot-required`.
pub const REBOOT_REQUIRED_POLL: Duration = Duration::from_secs(60);
/// How long `pre_reboot_command` may run before the rollout pauses.
pub const REBOOT_COMMAND: Duration = Duration::from_hours(1);
/// How long a reboot waits for the runs of jobs.
pub const REBOOT_RUNS: Duration = Duration::from_mins(10);
/// How long the drain before a reboot may take before it is a problem.
pub const REBOOT_DRAIN: Duration = Duration::from_mins(15);
/// How long after its drain a machine is still told to reboot.
pub const REBOOT_ORDER: Duration = Duration::from_secs(60);
/// How long a machine and its services must be healthy before the next machine starts.
pub const REBOOT_SETTLE: Duration = Duration::from_secs(10);
/// The default time in which a machine and its services must return.
pub const REBOOT_RETURN: Duration = Duration::from_mins(15);
/// Machines in one rollout of reboots. More: refused.
pub const REBOOT_MACHINES: usize = 2_000;
