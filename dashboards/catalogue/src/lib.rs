//! Every metric of a node: name, type, labels and help. A node exports no metric that is not
//! declared here.
//!
//! This is a separate crate so that both `node`, which records metrics, and `dashboards`, which
//! displays them, refer to each by its constant. It records nothing itself.

/// A node certificate with fewer days left is about to expire.
pub const CERTIFICATE_DAYS: i64 = 30;
/// A CA certificate with fewer days left is about to expire.
pub const CA_DAYS: i64 = 90;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// It only grows.
    Counter,
    /// It goes up and down.
    Gauge,
    /// A distribution over buckets with these upper bounds.
    Histogram(&'static [f64]),
    /// Read from the system or a state machine at scrape time.
    Scraped,
}

/// One metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Metric {
    /// Its name. It ends with the unit, which is a base unit.
    pub name: &'static str,
    /// Its kind.
    pub kind: Kind,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// One sentence.
    pub help: &'static str,
}

/// From 100 µs to 10 s.
const SECONDS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];
/// From 1 ms to 1 min.
const LATENCIES: &[f64] = &[
    0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0,
];
/// From 1 to 4096 items.
const SIZES: &[f64] = &[
    1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 2048.0, 4096.0,
];

macro_rules! catalogue {
    ($($ident:ident = $kind:expr, $name:literal, [$($label:literal),*], $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $ident: Metric = Metric {
                name: $name,
                kind: $kind,
                labels: &[$($label),*],
                help: $help,
            };
        )*
        /// All metrics.
        pub const CATALOGUE: &[Metric] = &[$($ident),*];
    };
}

catalogue! {
    HTTP_REQUESTS = Kind::Counter, "shoal_http_requests_total", ["endpoint", "code"],
        "HTTP requests answered, by endpoint and status code class.";
    AUDIT_EVENTS = Kind::Counter, "shoal_audit_events_total", ["result"],
        "Events submitted to this node's audit log, by result: ok, refused, failed or unknown.";
    AUDIT_AGGREGATED = Kind::Counter, "shoal_audit_aggregated_total", [],
        "Refusals that the audit log merged into one entry, because their caller exceeded its rate.";
    AUDIT_DROPPED = Kind::Counter, "shoal_audit_dropped_total", [],
        "Audit entries that were lost because the disk was slow or full.";
    HTTP_SECONDS = Kind::Histogram(SECONDS), "shoal_http_request_duration_seconds", ["endpoint"],
        "Time from receiving the request headers to sending the response headers.";
    HTTP_CONNECTIONS = Kind::Gauge, "shoal_http_connections", [],
        "Open HTTP connections.";
    HTTP_CROWDED = Kind::Counter, "shoal_http_crowded_total", ["outcome"],
        "Idle HTTP connections evicted, and new ones refused, because all connection slots were in use.";
    SSO_SIGN_INS = Kind::Counter, "shoal_sso_sign_ins_total", ["result"],
        "Attempts at single sign-on: ok, invalid, no_rule, unavailable or throttled.";
    HTTP_AUTH_FAILURES = Kind::Counter, "shoal_http_auth_failures_total", ["reason"],
        "HTTP requests refused: the token or password was missing, invalid, expired or throttled, or the request was forbidden.";
    STREAMS_SLOW = Kind::Counter, "shoal_streams_given_up_total", [],
        "Framework streams closed because the client read too slowly.";
    EVENT_STREAMS = Kind::Gauge, "shoal_event_streams", ["kind"],
        "Open event streams, by kind: ledger, operator (Mesos operator API), marathon or members.";
    EVENT_STREAMS_CLOSED = Kind::Counter, "shoal_event_streams_closed_total", ["kind", "cause"],
        "Event streams closed, by kind and cause: finished, left (client disconnected), unread (client stopped reading), behind (events no longer retained), replaced (evicted by a newer stream) or leaderless.";
    EVENT_GAPS = Kind::Counter, "shoal_event_gaps_total", ["kind"],
        "Times a client was notified that the events it requested are no longer retained, by kind of stream.";
    PEER_CONNECTIONS = Kind::Gauge, "shoal_peer_connections", ["purpose"],
        "Open peer connections, by purpose.";
    PEER_RELAYED = Kind::Gauge, "shoal_peer_relayed_connections", [],
        "Open connections that this master relays from remote sites to other masters.";
    PEER_FRAMES = Kind::Counter, "shoal_peer_frames_total", ["direction", "purpose"],
        "Frames exchanged with peers, by direction and purpose.";
    PEER_BYTES = Kind::Counter, "shoal_peer_bytes_total", ["direction", "purpose"],
        "Bytes exchanged with peers, by direction and purpose.";
    FEED_UPDATES = Kind::Counter, "shoal_feed_updates_total", ["purpose", "kind"],
        "Updates of routes, private networks and certificates that a master sent to agents, by purpose and kind: difference, full.";
    FEED_ROUTE_BUILDS = Kind::Counter, "shoal_feed_route_builds_total", [],
        "Times that a master derived the routes and the table of private networks from the ledger.";
    PEER_DROPPED = Kind::Counter, "shoal_peer_frames_dropped_total", ["cause"],
        "Frames to or from peers that were dropped, by cause.";
    PEER_REFUSED = Kind::Counter, "shoal_peer_handshakes_refused_total", ["cause"],
        "Peer connections refused during the handshake, by cause.";
    PEER_REVOKED = Kind::Counter, "shoal_peer_connections_revoked_total", ["cause"],
        "Open peer connections that this node closed, by cause: evicted, plain (TLS became mandatory), hello (an agent's hello contradicts its certificate).";
    HTTP_TLS_REFUSED = Kind::Counter, "shoal_http_tls_refused_total", ["cause"],
        "Clients that an HTTPS port refused, by cause: plain (a request without TLS), handshake, timeout.";
    ENROLLMENTS = Kind::Counter, "shoal_enrollments_total", ["outcome"],
        "Requests to join the cluster that this master answered, by outcome.";
    MACHINE_INPUTS = Kind::Counter, "shoal_machine_inputs_total", ["machine"],
        "Inputs processed, by state machine.";
    MACHINE_BATCH = Kind::Histogram(SIZES), "shoal_machine_batch_inputs", ["machine"],
        "Inputs per batch, by state machine.";
    MACHINE_BUSY = Kind::Histogram(SECONDS), "shoal_machine_busy_seconds", ["machine"],
        "Time that a state machine spent processing one batch of inputs.";
    MEMBERS = Kind::Gauge, "shoal_members", ["status"],
        "Gossip members known to this node, by status.";
    GOSSIP_DATAGRAMS = Kind::Counter, "shoal_gossip_datagrams_total", ["direction", "kind"],
        "Gossip datagrams and stream frames, by direction and kind.";
    GOSSIP_DROPPED = Kind::Counter, "shoal_gossip_datagrams_dropped_total", ["cause"],
        "Gossip datagrams and stream frames dropped, by cause.";
    RAFT_TERM = Kind::Gauge, "shoal_raft_term", [],
        "The Raft term of this master.";
    RAFT_LEADING = Kind::Gauge, "shoal_raft_leading", [],
        "Whether this master is the leader: 1 or 0.";
    RAFT_CAMPAIGNS = Kind::Counter, "shoal_raft_campaigns_total", [],
        "Elections in which this master was a candidate.";
    LEDGER_ENTRIES = Kind::Counter, "shoal_ledger_entries_total", [],
        "Ledger entries applied.";
    LEDGER_COMMANDS = Kind::Counter, "shoal_ledger_commands_total", [],
        "Ledger commands applied.";
    LEDGER_PROPOSED = Kind::Counter, "shoal_ledger_proposed_entries_total", [],
        "Ledger entries proposed by this master as leader.";
    LEDGER_DROPPED = Kind::Counter, "shoal_ledger_dropped_commands_total", [],
        "Commands dropped by this master as leader because its queue was full.";
    LEDGER_UNDECODABLE = Kind::Counter, "shoal_ledger_undecodable_commands_total", ["stage"],
        "Commands that could not be decoded, by stage: refused (by this master as leader) or committed (already in the log).";
    LEDGER_LEVEL = Kind::Gauge, "shoal_ledger_format_level", [],
        "The format level of the ledger on this master.";
    SNAPSHOTS = Kind::Counter, "shoal_ledger_snapshots_total", ["kind"],
        "Ledger snapshots taken by this master or installed from the leader.";
    MASTER_UNAVAILABLE = Kind::Counter, "shoal_requests_unavailable_total", [],
        "Requests that timed out waiting for a leader.";
    OFFERS_MADE = Kind::Counter, "shoal_offers_made_total", [],
        "Offers made by this master as leader.";
    NOTICES = Kind::Counter, "shoal_stream_notices_total", [],
        "Events sent on framework streams.";
    LEASES_ENDED = Kind::Counter, "shoal_agent_leases_ended_total", [],
        "Agents that this master, as leader, marked unreachable because their lease expired.";
    REMOVAL_PAUSED = Kind::Gauge, "shoal_agent_removal_paused", [],
        "Whether marking agents unreachable is paused because too many disconnected at once: 1 or 0.";
    RECOVERY_AWAITED = Kind::Gauge, "shoal_recovery_awaited_agents", [],
        "Agents that services wait for after a restore; 0 when services are not on hold.";
    BACKUPS = Kind::Counter, "shoal_backups_total", ["result"],
        "Scheduled backups of this master, by result: ok or failed.";
    OFFSITE_BACKUPS = Kind::Counter, "shoal_offsite_backups_total", ["result"],
        "Off-site backups of the ledger, the images or a group of volumes, by result: ok or failed.";
    BACKUP_TAKEN = Kind::Gauge, "shoal_backup_last_success_timestamp_seconds", [],
        "Unix time of this master's latest successful scheduled backup.";
    FORWARD_SENT = Kind::Counter, "shoal_forward_sent_total", ["destination"],
        "Log lines or samples that a receiver accepted from this agent, by destination: otlp, syslog or metrics.";
    FORWARD_DROPPED = Kind::Counter, "shoal_forward_dropped_total", ["destination", "reason"],
        "Log lines or samples that were not forwarded, by reason: buffer_full, disk (full or damaged) or rejected (by the receiver).";
    FORWARD_FAILURES = Kind::Counter, "shoal_forward_failures_total", ["destination"],
        "Failed attempts to forward a batch, after which the agent tried again.";
    FORWARD_BUFFER = Kind::Gauge, "shoal_forward_buffer_bytes", ["destination"],
        "Compressed logs or metrics that wait to be forwarded.";
    FORWARD_TRUNCATED = Kind::Counter, "shoal_forward_truncated_bytes_total", [],
        "Task output that `task_log_size` removed before it reached the forwarding buffers.";
    SERVICE_REQUESTS = Kind::Scraped, "shoal_service_requests_total", ["service", "code"],
        "Responses of this node's ingress for a service, by class of status code: 1xx to 5xx.";
    SERVICE_REQUEST_ERRORS = Kind::Scraped, "shoal_service_request_errors_total", ["service"],
        "Responses of this node's ingress for a service with a 5xx status or a gRPC server error.";
    SERVICE_REQUEST_SECONDS = Kind::Histogram(LATENCIES), "shoal_service_request_duration_seconds", ["service"],
        "Time from the request headers to the response headers of a service, at this node's ingress.";
    INGRESS_REQUESTS = Kind::Counter, "shoal_ingress_requests_total", ["code"],
        "Responses of this node's ingress, by class of status code: 1xx to 5xx.";
    INGRESS_ERRORS = Kind::Counter, "shoal_ingress_errors_total", ["reason"],
        "Requests and connections that this node's ingress could not serve, by reason: no_route, no_instance, backend, timeout, bad_request, handshake, overload or unknown_client.";
    INGRESS_LOG_DROPPED = Kind::Counter, "shoal_ingress_access_log_dropped_total", [],
        "Lines of the access log that were lost to a slow or full disk.";
    INGRESS_RETRIES = Kind::Counter, "shoal_ingress_retries_total", [],
        "Failed attempts to forward a request, after which the ingress tried again.";
    INGRESS_OPEN = Kind::Gauge, "shoal_ingress_open_connections", [],
        "Open client connections to this node's ingress.";
    IMAGE_DELIVERIES = Kind::Counter, "shoal_image_deliveries_total", ["result"],
        "Deliveries of loaded images to agents that this master directed, by result (ok or failed).";
    IMAGE_INSPECTIONS = Kind::Counter, "shoal_image_inspections_total", ["result"],
        "Images whose user and volumes this master asked agents for, by result (ok or failed).";
    UPDATE_MEASUREMENTS = Kind::Counter, "shoal_update_measurements_total", ["result"],
        "Times this master asked an ingress agent for the error rate of an update, by result: ok or failed.";
    UPDATE_PROBES = Kind::Counter, "shoal_update_probes_total", ["result"],
        "Connections to instances that this master asked agents to try during updates, by result (ok or failed).";
    CHANNEL_SENDS = Kind::Counter, "shoal_channel_sends_total", ["kind", "result"],
        "Attempts to send a notification or a heartbeat, by kind of channel and result: ok or failed.";
    CONTROLLER_ROUNDS = Kind::Counter, "shoal_controller_rounds_total", ["controller"],
        "Reconciliation rounds that this master started as the leader. An idle cluster starts none.";
    REBOOT_PHASES = Kind::Counter, "shoal_reboot_phases_total", ["phase"],
        "Phases that machines entered in `shoal maintenance reboot` while this master led: waiting, preparing, draining, rebooting, returning, done or skipped.";
    UPGRADE_TURNS = Kind::Counter, "shoal_upgrade_turns_total", [],
        "Restarts of nodes with a new binary that this master ordered.";
    INGRESS_CERTIFICATES = Kind::Gauge, "shoal_ingress_certificates", ["state"],
        "Host names with TLS on the ingress, by the state of their certificate: valid, pending, failing or expiring. Only the leader counts them.";
    INGRESS_ISSUANCES = Kind::Counter, "shoal_ingress_issuances_total", ["issuer", "result"],
        "Attempts of this master to obtain a certificate for the ingress, by issuer (acme, private) and result (issued, failed, renewal_info_failed).";
    PROXY_FLOWS = Kind::Gauge, "shoal_proxy_udp_flows", [],
        "Clients of the published UDP ports of this node's agent.";
    PROXY_DATAGRAMS = Kind::Counter, "shoal_proxy_datagrams_total", ["result"],
        "Datagrams through published UDP ports, by result: forwarded or dropped.";
    DATAPLANE_FAILURES = Kind::Counter, "shoal_dataplane_failures_total", [],
        "Times that this node's data plane process crashed, hung or could not start.";
    NETWORK_ADDRESSES_USED = Kind::Gauge, "shoal_private_network_used_ratio", ["pool"],
        "The used share of the fullest address range of private networks, by pool: agents or services.";
    VOLUME_COPIES = Kind::Counter, "shoal_volume_copies_total", ["kind", "result"],
        "Copies of volumes that this node directed, by kind (transfer, snapshot, import, edit, rehearsal or failover) and result (ok or failed). The kind inventory counts the lists of snapshots from agents.";
    VOLUME_COPY_BYTES = Kind::Counter, "shoal_volume_copy_bytes_total", ["route"],
        "Bytes of volume copies, by route: direct (received by this agent) or relayed (by this master).";
    VOLUME_FROZEN = Kind::Gauge, "shoal_volume_snapshot_frozen_seconds", [],
        "How long the latest snapshot that this node directed froze its service.";
    BACKUP_INTERVAL = Kind::Gauge, "shoal_backup_interval_seconds", [],
        "Time between this master's scheduled backups; 0 if they are disabled.";
    SESSIONS = Kind::Gauge, "shoal_agent_sessions", [],
        "Open agent sessions on this master.";
    STREAMS = Kind::Gauge, "shoal_framework_streams", [],
        "Open framework streams on this master.";
    AGENT_CONNECTED = Kind::Gauge, "shoal_agent_connected", [],
        "Whether this agent has a session with a master: 1 or 0.";
    AGENT_KEEPER = Kind::Gauge, "shoal_agent_keeper_reached", [],
        "Whether this agent is connected to its keeper: 1 or 0.";
    AGENT_DISK_FULL = Kind::Gauge, "shoal_agent_disk_full", [],
        "Whether this agent refuses new tasks because its disk is full or read-only: 1 or 0.";
    SECRET_DELIVERIES = Kind::Counter, "shoal_secret_deliveries_total", ["result"],
        "Agent requests for task secrets that this master answered, by result: delivered, refused or unavailable.";
    SECRET_LOADS = Kind::Counter, "shoal_agent_secret_loads_total", ["source"],
        "Task starts on this node's agent that needed cluster secrets, by source: master, copy or none.";
    SECRET_TASKS = Kind::Gauge, "shoal_agent_secret_tasks", [],
        "Live tasks on this node's agent that refer to secrets; it keeps an encrypted copy of their cluster secrets.";
    SECRET_ROLLOUTS = Kind::Counter, "shoal_secret_rollouts_total", [],
        "Rolling restarts that this master started because a secret of a service changed.";
    PROJECT_OPERATIONS = Kind::Counter, "shoal_project_operations_total", ["result"],
        "Project operations with several stages that this master ended while it led, by result: finished or failed.";
    CONSEQUENCES = Kind::Counter, "shoal_consequences_total", ["class"],
        "Warnings about the changes that this master accepted, by class. Dry runs do not count.";
    REFUSED_CHANGES = Kind::Counter, "shoal_refused_changes_total", ["class"],
        "Changes, plans and dry runs that this master refused because of their consequences, by the class of the worst one.";
    POST_START_HOOKS = Kind::Counter, "shoal_agent_post_start_hooks_total", ["result"],
        "Starts of tasks after which this node's agent ran post-start hooks, by result: ok, failed or timeout.";
    TASK_HOOKS = Kind::Counter, "shoal_agent_pre_stop_hooks_total", ["result"],
        "Pre-stop hooks that this node's agent ran, by result: ok, failed or timeout.";
    PROXY_PORTS = Kind::Gauge, "shoal_proxy_ports", ["state"],
        "Published ports of this node's agent, by state: listening or failed.";
    PROXY_OPEN = Kind::Gauge, "shoal_proxy_open_connections", [],
        "Open connections to the published ports of this node's agent.";
    PROXY_CONNECTIONS = Kind::Counter, "shoal_proxy_connections_total", ["result"],
        "Connections to published ports, by result: forwarded, no_instance, unreachable or refused.";
    PROXY_RETRIES = Kind::Counter, "shoal_proxy_retries_total", [],
        "Failed connection attempts to an instance, after which the agent tried another.";
    PROXY_RESETS = Kind::Counter, "shoal_proxy_resets_total", [],
        "Connections to published ports that were reset because the instance's host became unreachable.";
    PROXY_AVOIDED = Kind::Gauge, "shoal_proxy_avoided_instances", [],
        "Instance addresses that the published ports and the ingress of this node's agent avoid, because their hosts do not answer.";
    MISSING_VOLUME_REFUSALS = Kind::Counter, "shoal_agent_missing_volume_refusals_total", [],
        "Task starts and copies that this node's agent refused because the data of a volume is missing.";
    TRASH_ENTRIES = Kind::Gauge, "shoal_agent_trash_entries", [],
        "Volumes in the trash of this node's agent.";
    TRASH_BYTES = Kind::Gauge, "shoal_agent_trash_bytes", [],
        "Disk usage of the trash of this node's agent.";
    TRASH_PURGED = Kind::Counter, "shoal_agent_trash_purged_total", ["reason"],
        "Trash entries that this node's agent deleted permanently, by reason: requested, expired or pressure (too many entries).";
    TRASH_RESTORED = Kind::Counter, "shoal_agent_trash_restored_total", [],
        "Restores from the trash into a volume of this node's agent.";
    AGENT_TASKS = Kind::Gauge, "shoal_agent_tasks", ["state"],
        "Tasks on this agent, by state: running, or all (includes finished tasks that the agent still tracks).";
    AGENT_LAUNCHED = Kind::Counter, "shoal_agent_launched_tasks_total", [],
        "Task launches that this agent accepted.";
    AGENT_UPDATES = Kind::Counter, "shoal_agent_updates_sent_total", ["kind"],
        "Status updates that this agent sent, by kind: first or again (a retry).";
    LEDGER_APPLIED = Kind::Gauge, "shoal_ledger_applied_index", [],
        "The last ledger index that this master applied.";
    DISK_SECONDS = Kind::Histogram(SECONDS), "shoal_disk_persist_duration_seconds", [],
        "Time from submitting a batch of Raft log writes until it is durable.";
    DISK_FULL = Kind::Gauge, "shoal_disk_full", [],
        "Whether this master's Raft log is blocked by a full disk: 1 or 0.";
    RAFT_LEADER_KNOWN = Kind::Gauge, "shoal_raft_leader_known", [],
        "Whether this master knows the current leader: 1 or 0.";
    RAFT_VOTERS = Kind::Gauge, "shoal_raft_voters", ["status"],
        "Voting masters in the quorum, by gossip status: alive or absent.";
    RAFT_LEARNERS = Kind::Gauge, "shoal_raft_learners", [],
        "Non-voting masters in the quorum: spares, and new masters that are catching up.";
    RAFT_REPLACED = Kind::Counter, "shoal_raft_voters_replaced_total", [],
        "Voters replaced by another master while this master was the leader.";
    RAFT_MESSAGES_DROPPED = Kind::Counter, "shoal_raft_messages_dropped_total", ["cause"],
        "Raft messages dropped, by cause: refused (misaddressed or invalid) or disk_slow (too many were waiting for the disk).";
    LEDGER_AGE = Kind::Gauge, "shoal_ledger_age_seconds", [],
        "Seconds since this master last had contact with a leader; 0 when its ledger is current.";
    LEDGER_AGENTS = Kind::Gauge, "shoal_ledger_agents", ["status"],
        "Agents in this master's ledger, by status.";
    LEDGER_DRAINS = Kind::Gauge, "shoal_ledger_drains", ["phase"],
        "Agents with a drain, by phase: migrating, overdue (migrating past the deadline), stopping or drained.";
    LEDGER_MIGRATIONS = Kind::Gauge, "shoal_ledger_migrating_instances", ["state"],
        "Instances that have to leave their agent: draining, blocked (cannot migrate) or rebalancing.";
    LEDGER_FRAMEWORKS = Kind::Gauge, "shoal_ledger_frameworks", ["status"],
        "Frameworks in this master's ledger, by status.";
    LEDGER_TASKS = Kind::Gauge, "shoal_ledger_tasks", ["state"],
        "Non-terminal tasks in this master's ledger, by state; waiting tasks are not placed on an agent yet.";
    LEDGER_INSTANCES = Kind::Gauge, "shoal_ledger_service_instances", ["state"],
        "Service instances in this master's ledger, by state: wanted (desired count), running or waiting (not placed yet).";
    SERVICE_ROLLBACKS = Kind::Counter, "shoal_service_rollbacks_total", [],
        "Deployments that failed and were rolled back automatically. Every master reports the count of the whole cluster.";
    LEDGER_JOBS = Kind::Gauge, "shoal_ledger_jobs", ["state"],
        "Jobs in this master's ledger, by state: on (enabled) or off (disabled).";
    SERVICE_STATE = Kind::Scraped, "shoal_service_state", ["service", "state"],
        "Always 1; the label gives the state that `shoal status` shows: healthy, deploying, degraded, down, suspended, completed or dark.";
    SERVICE_DESIRED = Kind::Scraped, "shoal_service_desired_instances", ["service"],
        "Instances that a service should have.";
    SERVICE_RUNNING = Kind::Scraped, "shoal_service_running_instances", ["service"],
        "Instances of a service whose task is running, healthy or not.";
    SERVICE_HEALTHY = Kind::Scraped, "shoal_service_healthy_instances", ["service"],
        "Instances of a service that are running and ready, and pass their health checks if they have any.";
    SERVICE_PENDING = Kind::Scraped, "shoal_service_pending_instances", ["service"],
        "Instances of a service that wait for an agent or for the end of a backoff.";
    SERVICE_RESTARTS = Kind::Scraped, "shoal_service_restarts_total", ["service"],
        "Instances of a service that exited or were killed by a health check. Each deployment resets the counter.";
    SERVICE_CRASH_LOOPING = Kind::Scraped, "shoal_service_crash_looping", ["service"],
        "Whether a service has failed at least 3 times, and its backoff ended less than 30 seconds ago or has not ended: 1 or 0.";
    SERVICE_ROLLOUT_STATE = Kind::Scraped, "shoal_service_rollout_state", ["service", "state"],
        "Always 1; the label gives the state of the latest deployment: running, canary, paused, rolling_back, succeeded, rolled_back or failed.";
    SERVICE_ROLLOUT_AGE = Kind::Scraped, "shoal_service_rollout_age_seconds", ["service"],
        "Time since the unfinished deployment of a service began; 0 if there is none.";
    JOB_STATE = Kind::Scraped, "shoal_job_state", ["job_name", "state"],
        "Always 1; the label gives the state that `shoal status` shows: running, pending, disabled, failing, paused, scheduled or idle.";
    JOB_SUCCESSES = Kind::Scraped, "shoal_job_successes_total", ["job_name"],
        "Runs of a job that succeeded.";
    JOB_FAILURES = Kind::Scraped, "shoal_job_failures_total", ["job_name"],
        "Runs of a job that failed after all their retries.";
    JOB_CONSECUTIVE_FAILURES = Kind::Scraped, "shoal_job_consecutive_failures", ["job_name"],
        "Runs of a job that failed since its last success.";
    JOB_LAST_SUCCESS = Kind::Scraped, "shoal_job_last_success_timestamp_seconds", ["job_name"],
        "Unix time of a job's last success; absent before the first.";
    JOB_LAST_DURATION = Kind::Scraped, "shoal_job_last_duration_seconds", ["job_name"],
        "Duration of a job's last finished run; absent before the first.";
    JOB_LAST_START = Kind::Scraped, "shoal_job_last_start_timestamp_seconds", ["job_name"],
        "Unix time at which a job's last scheduled run started; absent before the first.";
    JOB_LATENESS = Kind::Scraped, "shoal_job_lateness_seconds", ["job_name"],
        "How long after its due time a job's last scheduled run started; absent before the first.";
    JOB_OVERDUE = Kind::Scraped, "shoal_job_overdue_seconds", ["job_name"],
        "Time since a job became due without starting a run; 0 if it is on schedule, disabled or paused.";
    JOB_NEXT_DUE = Kind::Scraped, "shoal_job_next_due_timestamp_seconds", ["job_name"],
        "Unix time at which a job is due next; absent if it has no schedule, or is disabled or paused.";
    PROBLEMS = Kind::Scraped, "shoal_problems", ["condition"],
        "Problems that `shoal status` reports, by condition. Every master with a current ledger exports them.";
    PROBLEM = Kind::Scraped, "shoal_problem", ["condition", "severity", "kind", "object", "cause"],
        "1 for each problem of `shoal status` and each of its objects. `cause` is the condition of its root cause.";
    METRICS_OMITTED = Kind::Scraped, "shoal_metrics_omitted_objects", ["kind"],
        "Objects that have no series of their own because there are too many, by kind: service, job or traffic (services at an ingress).";
    LEDGER_OFFERS = Kind::Gauge, "shoal_ledger_offers", [],
        "Outstanding offers in this master's ledger.";
    LEDGER_CPUS = Kind::Gauge, "shoal_ledger_cpus", ["share"],
        "CPUs of all agents in this master's ledger, by share: total, free or offered.";
    LEDGER_MEMORY = Kind::Gauge, "shoal_ledger_memory_bytes", ["share"],
        "Memory of all agents in this master's ledger, by share: total, free or offered.";
    LEDGER_DISK = Kind::Gauge, "shoal_ledger_disk_bytes", ["share"],
        "Disk space of all agents in this master's ledger, by share: total, free or offered.";
    GOSSIP_BYTES = Kind::Counter, "shoal_gossip_bytes_total", ["direction", "kind"],
        "Bytes of gossip datagrams and stream frames, by direction and kind.";
    GOSSIP_PROBES = Kind::Counter, "shoal_gossip_probes_total", ["stage"],
        "Probes by stage reached: begun, indirect, stream, vouched (only another member reached the target) or failed.";
    GOSSIP_TRIPS = Kind::Histogram(SECONDS), "shoal_gossip_round_trip_seconds", [],
        "Round-trip time of direct pings.";
    GOSSIP_HEALTH = Kind::Gauge, "shoal_gossip_health_score", [],
        "This node's estimate of its own network health: 0 is best, 7 is worst.";
    GOSSIP_CONFIRMATIONS = Kind::Counter, "shoal_gossip_suspicions_confirmed_total", [],
        "Times another member confirmed that it cannot reach a member that this node suspects.";
    GOSSIP_ALARMS = Kind::Counter, "shoal_gossip_false_alarms_total", [],
        "Times this node refuted a report that it was suspect or failed.";
    GOSSIP_REVIVED = Kind::Counter, "shoal_gossip_revived_total", [],
        "Failed members that were later found alive.";
    GOSSIP_RECONNECTS = Kind::Counter, "shoal_gossip_reconnects_total", [],
        "Attempts by this node to reconnect to failed members.";
    GOSSIP_STREAMS = Kind::Counter, "shoal_gossip_streams_total", ["outcome"],
        "Outgoing gossip streams, by outcome: opened, broken or refused (too many were open).";
    GOSSIP_SYNCS = Kind::Counter, "shoal_gossip_syncs_total", ["outcome"],
        "State syncs, by outcome: started, or fruitful (a batch of entries contained new state).";
    GOSSIP_QUEUED = Kind::Gauge, "shoal_gossip_queued", ["queue"],
        "Messages waiting to be gossiped, by queue: updates (member status), news (metadata changes and leave notices) or broadcasts (user events and queries).";
    GOSSIP_SUSPICIONS = Kind::Counter, "shoal_gossip_suspicions_total", [],
        "Probes by this node that marked a member as suspect.";
    GOSSIP_REFUTED = Kind::Counter, "shoal_gossip_suspicions_refuted_total", [],
        "Suspicions seen by this node that were refuted in time.";
    GOSSIP_DECLARED = Kind::Counter, "shoal_gossip_failures_declared_total", [],
        "Members that this node declared failed.";
    GOSSIP_RENEWALS = Kind::Counter, "shoal_gossip_renewals_total", [],
        "Times this node rejoined after other members declared it failed.";
    GOSSIP_STALLS = Kind::Counter, "shoal_gossip_stalls_total", [],
        "Times this node's gossip timer fired far too late because the process was paused or starved of CPU.";
    GOSSIP_EVENTS = Kind::Counter, "shoal_gossip_user_events_total", ["outcome"],
        "User events, by outcome: told (sent by this node), heard (delivered), caught_up (delivered by a state sync) or before (skipped because they predate this node's join).";
    GOSSIP_QUERIES = Kind::Counter, "shoal_gossip_queries_total", ["outcome"],
        "Queries, by outcome: asked (sent by this node), heard (received) or unanswered (too many were open).";
    GOSSIP_REPLIES = Kind::Counter, "shoal_gossip_query_replies_total", ["outcome"],
        "Query responses, by outcome: sent, repeated, relayed (for another member), late (not sent), received, received_again or received_late.";
    GOSSIP_BROADCASTS = Kind::Counter, "shoal_gossip_broadcasts_total", ["outcome"],
        "Broadcasts that had no effect, by outcome: known (duplicate), refused or dropped (the queue was full).";
    GOSSIP_REFUSED = Kind::Counter, "shoal_gossip_refused_total", ["what"],
        "Items that gossip refused or evicted at a limit: strangers (new members over the rate limit), members, gone_members (failed or left), news (metadata changes and leave notices) or seeds.";
    HANDLER_RUNS = Kind::Counter, "shoal_event_handler_runs_total", ["outcome"],
        "Event handler runs, by outcome: succeeded, failed or dropped (the queue was full). Slow runs also count as slow; missed counts events that handlers fell too far behind to receive.";
    GOSSIP_CONFLICTS = Kind::Counter, "shoal_gossip_name_conflicts_total", [],
        "Times another live node was seen with this node's name.";
    AGENT_REFUSED = Kind::Counter, "shoal_agent_refused_tasks_total", [],
        "Task launches that this agent rejected with a terminal status update.";
    AGENT_STALE = Kind::Counter, "shoal_agent_stale_commands_total", [],
        "Commands from a stale session that this agent refused.";
    AGENT_DIALS = Kind::Counter, "shoal_agent_dials_total", [],
        "Attempts by this agent to connect to a master.";
    AGENT_STRAYS = Kind::Counter, "shoal_agent_stray_processes_total", [],
        "Processes that the keeper reported and this agent has no record of.";
    AGENT_RESTARTED = Kind::Counter, "shoal_agent_restarted_tasks_total", [],
        "Tasks that this agent restarted locally: sidecars, and tasks whose exit no master acknowledged.";
    AGENT_CHECKS_SKIPPED = Kind::Counter, "shoal_agent_checks_skipped_total", [],
        "Checks that this agent could not run, for example for lack of file descriptors. They do not count against tasks.";
    AGENT_CHECK_FALLBACKS = Kind::Counter, "shoal_agent_check_loopback_fallbacks_total", [],
        "Checks that failed on the host address of a task and passed on loopback.";
    AGENT_FIREWALL_REPAIRS = Kind::Counter, "shoal_agent_firewall_repairs_total", ["part"],
        "Times that this agent restored the firewall settings of its bridge, by part: nftables, iptables or sysctl.";
    AGENT_IMAGE_PULLS = Kind::Counter, "shoal_agent_image_pulls_total", [],
        "Image pulls that this agent started, from a registry or a local directory.";
    AGENT_IMAGE_PULL_FAILURES = Kind::Counter, "shoal_agent_image_pull_failures_total", [],
        "Image pulls of this agent that failed or were interrupted.";
    AGENT_WRITABLE_LAYERS = Kind::Counter, "shoal_agent_writable_layer_events_total", ["event"],
        "Events of the writable layers that this agent keeps: reused, collected, carried (data was copied to a volume) or returned (a rollback copied it back).";
    AGENT_REGISTRY_RETRIES = Kind::Counter, "shoal_agent_registry_retries_total", [],
        "Registry requests that this agent repeated after a transient error or a rate limit.";
    AGENT_DOWNLOAD_BYTES = Kind::Counter, "shoal_agent_download_bytes_total", ["source"],
        "Bytes of layers and files that this agent received, by source: uplink or site.";
    AGENT_DOWNLOAD_FAULTS = Kind::Counter, "shoal_agent_download_faults_total", ["cause"],
        "Faults in this agent's downloads, by cause: digest (damaged content was discarded) or neighbour (an agent of the site did not answer).";
    AGENT_CLOCK_UNTRUSTED = Kind::Gauge, "shoal_agent_clock_untrusted", [],
        "Whether this agent's clock is behind its last recorded time or far from the clocks of other members: 1 or 0.";
    TASK_CPU = Kind::Scraped, "shoal_task_cpu_seconds_total", ["framework", "task"],
        "CPU time used by this agent's tasks since the first scrape, by framework name and task name.";
    TASK_THROTTLED = Kind::Scraped, "shoal_task_throttled_seconds_total", ["framework", "task"],
        "Time that this agent's tasks were throttled at their CPU limit.";
    TASK_STALLED = Kind::Scraped, "shoal_task_stalled_seconds_total", ["framework", "task", "resource"],
        "Time that at least one process of a task was stalled on CPU, memory or disk I/O. Requires cgroup v2.";
    TASK_MEMORY = Kind::Scraped, "shoal_task_memory_bytes", ["framework", "task"],
        "Memory used by this agent's tasks, excluding the page cache.";
    HOST_CPU = Kind::Scraped, "shoal_host_cpu_seconds_total", ["mode"],
        "CPU time of this agent's host, summed over its CPUs, by mode: user, system, iowait, steal or idle.";
    HOST_CPUS = Kind::Scraped, "shoal_host_cpus", [],
        "Online CPUs of this agent's host.";
    HOST_LOAD = Kind::Scraped, "shoal_host_load", ["period"],
        "Load average of this agent's host, by period: 1m, 5m or 15m.";
    HOST_MEMORY = Kind::Scraped, "shoal_host_memory_bytes", ["kind"],
        "Memory of this agent's host, by kind: total, available, swap_total or swap_free.";
    HOST_STALLED = Kind::Scraped, "shoal_host_stalled_seconds_total", ["resource"],
        "Time that at least one process of this agent's host was stalled, by resource: cpu, memory or io. Requires a kernel with pressure stall information.";
    HOST_FILESYSTEM_SIZE = Kind::Scraped, "shoal_host_filesystem_size_bytes", ["mountpoint"],
        "Size of each writable local file system of this agent's host, without the blocks that are reserved for root.";
    HOST_FILESYSTEM_AVAILABLE = Kind::Scraped, "shoal_host_filesystem_available_bytes", ["mountpoint"],
        "Free space on each writable local file system of this agent's host.";
    HOST_FILESYSTEM_INODES = Kind::Scraped, "shoal_host_filesystem_inodes", ["mountpoint"],
        "Inodes of each writable local file system of this agent's host that has a fixed number of them.";
    HOST_FILESYSTEM_INODES_FREE = Kind::Scraped, "shoal_host_filesystem_inodes_free", ["mountpoint"],
        "Free inodes of each writable local file system of this agent's host that has a fixed number of them.";
    HOST_DISK_BYTES = Kind::Scraped, "shoal_host_disk_bytes_total", ["device", "direction"],
        "Bytes transferred by each physical disk of this agent's host, by direction: read or write.";
    HOST_DISK_BUSY = Kind::Scraped, "shoal_host_disk_busy_seconds_total", ["device"],
        "Time that each physical disk of this agent's host had requests in progress.";
    HOST_NETWORK_BYTES = Kind::Scraped, "shoal_host_network_bytes_total", ["device", "direction"],
        "Bytes transferred by each physical network interface of this agent's host, by direction: receive or transmit.";
    HOST_TEMPERATURE = Kind::Scraped, "shoal_host_temperature_celsius", ["sensor"],
        "Highest temperature that each kind of sensor of this agent's host reports. Absent without a sensor.";
    HISTORY_BYTES = Kind::Scraped, "shoal_agent_history_bytes", [],
        "Size of the usage history on this agent's disk.";
    HISTORY_FAILURES = Kind::Counter, "shoal_agent_history_failures_total", ["cause"],
        "Faults of this agent's usage history, by cause: write (retried later), dropped (a sample was never written) or crowded (a sample omits services).";
    NODE_INFO = Kind::Scraped, "shoal_node_info", ["name", "roles"],
        "Always 1; the labels give the node's name and roles (member if it has no role).";
    DATA_SIZE = Kind::Scraped, "shoal_data_size_bytes", [],
        "Size of the file system that holds this node's data directory, in bytes.";
    DATA_AVAILABLE = Kind::Scraped, "shoal_data_available_bytes", [],
        "Free space on the file system that holds this node's data directory, in bytes.";
    PROCESS_WRITTEN = Kind::Scraped, "shoal_process_written_bytes_total", [],
        "Bytes that this process has written to disk.";
    CERTIFICATE_EXPIRY = Kind::Gauge, "shoal_certificate_expiry_timestamp_seconds", [],
        "When this node's certificate expires, in seconds since 1970; 0 without TLS.";
    CERTIFICATE_RENEWALS = Kind::Counter, "shoal_certificate_renewals_total", [],
        "New certificates that this node has installed.";
    CA_EXPIRY = Kind::Gauge, "shoal_ca_expiry_timestamp_seconds", [],
        "When the cluster's CA expires, in seconds since 1970; 0 without TLS.";
    TRUST_BUNDLE_AGE = Kind::Gauge, "shoal_trust_bundle_age_seconds", [],
        "Seconds since a master with a quorum confirmed this node's trust bundle, or since the node started.";
    CONFIG_RELOADS = Kind::Counter, "shoal_config_reloads_total", ["outcome"],
        "Configuration reloads on SIGHUP, by outcome: applied or refused.";
    CONFIG_WAITING = Kind::Gauge, "shoal_config_waiting_keys", [],
        "Changed configuration keys that take effect only after a restart.";
    BUILD_INFO = Kind::Scraped, "shoal_build_info", ["version"],
        "Always 1; the label gives the running version.";
    PROCESS_START = Kind::Scraped, "process_start_time_seconds", [],
        "When the process started, in seconds since 1970.";
    PROCESS_CPU = Kind::Scraped, "process_cpu_seconds_total", [],
        "CPU time used, in seconds.";
    PROCESS_MEMORY = Kind::Scraped, "process_resident_memory_bytes", [],
        "Resident memory, in bytes.";
    PROCESS_FILES = Kind::Scraped, "process_open_fds", [],
        "Open file descriptors.";
    PROCESS_MAX_FILES = Kind::Scraped, "process_max_fds", [],
        "Maximum number of open file descriptors.";
    KV_NODES = Kind::Gauge, "shoal_kv_nodes", [],
        "Nodes in the coordination store.";
    KV_BYTES = Kind::Gauge, "shoal_kv_size_bytes", [],
        "The size of the coordination store, which `kv_quota` limits.";
    KV_SESSIONS = Kind::Gauge, "shoal_kv_sessions", [],
        "Open sessions of the coordination store.";
    ZOOKEEPER_CONNECTIONS = Kind::Gauge, "shoal_zookeeper_connections", [],
        "Connections to this master's ZooKeeper port.";
    ZOOKEEPER_WATCHES = Kind::Gauge, "shoal_zookeeper_watches", [],
        "Watches of those connections.";
    ZOOKEEPER_THROTTLED = Kind::Gauge, "shoal_zookeeper_throttled_connections", [],
        "Those connections whose writes wait for `kv_write_rate`.";
    ZOOKEEPER_REQUESTS = Kind::Counter, "shoal_zookeeper_requests_total", [],
        "Requests on this master's ZooKeeper port, pings included.";
    SERF_CONNECTIONS = Kind::Gauge, "shoal_serf_connections", [],
        "Connections to this node's Serf RPC port.";
    SERF_REQUESTS = Kind::Counter, "shoal_serf_requests_total", ["result"],
        "Requests on this node's Serf RPC port, by result: ok or error.";
    SERF_DISCONNECTS = Kind::Counter, "shoal_serf_disconnects_total", ["reason"],
        "Serf RPC connections that this node closed, by reason: limit, protocol, slow or revoked.";
    LIBPROCESS_DRIVERS = Kind::Gauge, "shoal_libprocess_drivers", [],
        "v0 scheduler and executor drivers that are connected to this node.";
    LIBPROCESS_MESSAGES = Kind::Counter, "shoal_libprocess_messages_total", ["outcome"],
        "Messages of v0 drivers, by outcome: `accepted` or `refused`.";
    CHAOS_FAULTS_ACTIVE = Kind::Gauge, "shoal_chaos_faults_active", ["action"],
        "Injected faults that have not ended, by action. Every master reports all faults.";
    CHAOS_FAULTS = Kind::Counter, "shoal_chaos_faults_total", ["action"],
        "Faults that this master injected, by action.";
    CHAOS_EXPERIMENTS = Kind::Counter, "shoal_chaos_experiments_total", ["verdict"],
        "Reports of experiments that this master stored, by verdict: held, violated, aborted, not_injected, not_steady or interrupted.";
    SITE_ROLLOUTS = Kind::Gauge, "shoal_site_rollouts", ["state"],
        "Definitions with `sites`, by the state of their rollout: running, awaiting_promotion, paused, halted, complete or removing. Only the leader counts them.";
    SITE_ROLLOUT_SITES = Kind::Gauge, "shoal_site_rollout_sites", ["state"],
        "Sites of those rollouts, by state: updated, pulling, deploying, waiting, pending, failed or removing. Only the leader counts them.";
    SITE_ROLLOUT_FAILURES = Kind::Counter, "shoal_site_rollout_failures_total", [],
        "Pulls and deployments of a rollout that failed at a site, while this master led.";
    SITE_DARK = Kind::Scraped, "shoal_site_dark", ["site"],
        "1 if fewer than half of the site's agents are connected to a master.";
    SITE_STANDBYS_MISSING = Kind::Scraped, "shoal_site_standbys_missing", ["site"],
        "Standbys that the site's services declare, and that are not ready for a takeover.";
    SITE_OVERRIDES = Kind::Scraped, "shoal_site_overrides", ["site"],
        "Services that an operator has suspended or rolled back inside the site.";
    SITE_MEMBERS = Kind::Gauge, "shoal_site_members", ["state"],
        "Members of this agent's site, by state: up or down.";
    SITE_STANDBYS = Kind::Gauge, "shoal_site_standbys", ["state"],
        "Standbys on this agent, by state: preparing, idle or serving.";
    SITE_LEASES_EXPIRED = Kind::Counter, "shoal_site_leases_expired_total", [],
        "Processes of exclusive services that were stopped on this agent because their lease expired.";
    SITE_FAULTS = Kind::Gauge, "shoal_site_faults", ["kind"],
        "Faults of site work on this agent, by kind: a port that reaches no instance, a job that lacks its downloads or hangs, or a task that keeps failing.";
    SITE_TAKEOVERS = Kind::Counter, "shoal_site_takeovers_total", [],
        "Standbys that this agent started.";
    FLOATING_HELD = Kind::Gauge, "shoal_floating_address_held", [],
        "1 while this agent holds its floating address.";
    FLOATING_ACQUISITIONS = Kind::Counter, "shoal_floating_address_acquisitions_total", [],
        "Times that this agent took its floating address.";
    LANE_SLOTS = Kind::Gauge, "shoal_lane_slots", ["lane", "state"],
        "Slots of a lane on this agent, by state: free or busy.";
    LANE_QUEUED = Kind::Gauge, "shoal_lane_queued_reservations", ["lane"],
        "Reservations that wait for a slot of a lane on this agent.";
    LANE_TASKS = Kind::Counter, "shoal_lane_tasks_total", ["result"],
        "Lane tasks submitted to this node, by result: ended, not_started or unknown.";
    LANE_WAIT = Kind::Histogram(SECONDS), "shoal_lane_wait_seconds", [],
        "Time from the submission of a lane task to this node until an agent took it.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_say_their_unit() {
        for (at, metric) in CATALOGUE.iter().enumerate() {
            let twice = CATALOGUE[at + 1..]
                .iter()
                .any(|other| other.name == metric.name);
            assert!(!twice, "{} stands twice", metric.name);
            assert!(metric.help.ends_with('.'), "{}", metric.name);
            if metric.kind == Kind::Counter {
                assert!(metric.name.ends_with("_total"), "{}", metric.name);
            }
        }
    }

    #[test]
    fn the_page_for_people_lists_exactly_these() {
        let mut page = String::from(
            "# Metrics\n\nEvery metric of a node, as served at `/metrics`. A test keeps this page \
             equal to the catalogue in `dashboards/catalogue/src/lib.rs`.\n\n\
             | name | type | labels | meaning |\n| --- | --- | --- | --- |\n",
        );
        for metric in CATALOGUE {
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram(_) => "histogram",
                Kind::Scraped if metric.name.ends_with("_total") => "counter",
                Kind::Scraped => "gauge",
            };
            page.push_str(&format!(
                "| `{}` | {kind} | {} | {} |\n",
                metric.name,
                metric.labels.join(", "),
                metric.help
            ));
        }
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/METRICS.md");
        if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
            std::fs::write(file, &page).unwrap();
        }
        assert!(
            std::fs::read_to_string(file).is_ok_and(|written| written == page),
            "node/METRICS.md is out of date: run this test with SHOAL_WRITE_REFERENCE=1"
        );
    }
}
