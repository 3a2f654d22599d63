//! The limits of this crate, each with what happens when it is reached and the source of its value.

use std::time::Duration;

pub(crate) use shoal_http::limits::{HTTP_BODY_BYTES, HTTP_STREAM_PIECES, UNREAD};
pub(crate) use shoal_serve_core::limits::{
    EVENT_CLIENTS, EVENTS_AT_ONCE, EVENTS_HEARTBEAT, EVENTS_PIECES,
};

/// How long a drain migrates instances by default before it stops the remaining tasks. Ours.
pub const DRAIN_DEADLINE: Duration = Duration::from_secs(600);
/// The time, beyond the kill grace period, that a drain with a timeout reserves for stopping tasks. Ours.
pub const DRAIN_MARGIN: Duration = Duration::from_secs(3);
/// Instances that the refusal of a safe drain names; the others are counted. Ours.
pub const NAMED_BLOCKERS: usize = 20;

/// Services, and separately jobs, that have their own series in `/metrics`. More: those without problems are left
/// out first, and `shoal_metrics_omitted_objects` counts them. Ours.
pub const METRICS_OBJECTS: usize = 2_000;
/// How long a master exports services and jobs after its last contact with a leader. Ours: it spans an election.
pub const METRICS_STALE: Duration = Duration::from_secs(10);

/// How long Prometheus may take for one round of queries. Longer: the values are unknown. Ours.
pub const SCALE_ANSWER: Duration = Duration::from_secs(10);
/// Concurrent Prometheus queries. More: they wait. Ours.
pub const SCALE_QUERIES: usize = 16;

/// How long a join request waits for its seeds to respond. Ours: they are contacted four times in this time.
pub const JOIN_ANSWERS: Duration = Duration::from_secs(5);
/// The longest timeout of a gossip query through the API. Longer: refused. Ours: below `HTTP_REQUEST` and
/// `CLIENT_READ`.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// The pause between checks for the new leader after a leadership transfer.
pub const TRANSFER_LOOK: Duration = Duration::from_millis(20);
/// Checks for the new leader after a leadership transfer.
pub const TRANSFER_LOOKS: u32 = 100;

/// Concurrent backups of one master. More: refused. Each holds a snapshot view of the ledger until its client has read
/// it.
pub const BACKUPS: usize = 2;

/// The TTL of DNS records. Ours: instances move.
pub const DNS_SECONDS: u32 = 5;
/// How long the DNS server caches the cluster's state. Ours: a flood of queries reads the master only this often.
pub const DNS_AGE: Duration = Duration::from_secs(2);
/// Bytes in a UDP response to a client without EDNS. Source: RFC 1035.
pub const DNS_PLAIN_BYTES: u16 = 512;
/// Bytes in a UDP response with EDNS, and in a query. Source: DNS Flag Day 2020, to avoid fragmentation.
pub const DNS_DATAGRAM_BYTES: u16 = 1232;
/// Records in a DNS query besides its question. More: FORMERR.
pub const DNS_RECORDS: usize = 8;
/// How long the DNS server waits for the master's state. Longer: SERVFAIL. Ours.
pub const DNS_WAIT: Duration = Duration::from_secs(1);
/// Concurrent DNS queries over UDP. More: dropped, and the client retries. Ours.
pub const DNS_QUESTIONS: usize = 256;
/// Concurrent TCP connections to the DNS server. More: they wait.
pub const DNS_STREAMS: usize = 64;
/// How long a TCP connection to the DNS server may stay open.
pub const DNS_STREAM: Duration = Duration::from_secs(10);
/// The pause after the DNS server fails to accept a connection.
pub const DNS_REST: Duration = Duration::from_millis(100);

/// How long an agent may take to list its trash. Longer: it is reported as unreachable.
pub const TRASH_LISTING: Duration = Duration::from_secs(15);
/// How long a restore or a purge runs before its response begins, and the time between keepalives.
pub const TRASH_KEEPALIVE: Duration = Duration::from_secs(10);
/// Scheduled times of a job that one request lists or backfills; more are refused.
pub const TIMES: usize = 1_000;
/// Jobs in a page with timelines. The others are on the next page.
pub const JOB_TIMELINES: usize = 100;
/// Finished runs, unfinished runs and scheduled times, each, in the timeline of a job. The nearest to now are listed.
pub const JOB_TIMELINE_RUNS: usize = 50;
/// Jobs in one response with the dependency graph. The others are only counted.
pub const JOB_GRAPH_NODES: usize = 200;
/// Names in a warning about a rotation, an eviction or a revocation. More: it counts the others.
pub const WARNING_NAMES: usize = 10;
/// Bytes of the command and the environment of `shoal run` together; more are refused.
pub const COMMAND_BYTES: usize = 128 * 1024;
/// Secrets of one run. A run with more is rejected.
pub const RUN_SECRETS: usize = 64;
/// Constraints of one `shoal run`; more are refused.
pub const RUN_CONSTRAINTS: usize = 32;
/// Bytes in the variable name or the path that receives a secret of a run. A longer one is rejected.
pub const RUN_SECRET_PLACE_BYTES: usize = 1024;

/// Characters of a command in the list of services. The rest is omitted.
pub const LISTED_COMMAND_CHARS: usize = 200;

/// API tokens that have not expired. Every node stores their hashes. More: 409.
pub const API_TOKENS: usize = 1000;
/// Bytes in the name of an API token. More: 400.
pub const TOKEN_NAME_BYTES: usize = 64;
/// How long the connection of `shoal exec` may take to close after its token lapses. Longer: it is dropped.
pub const TOKEN_CLOSE: Duration = Duration::from_secs(1);
/// Agents that `/shoal/v1/usage` contacts for a filter. More: only counted. Ours: the console polls it.
pub const USAGE_AGENTS: usize = 64;
/// How long an agent may take to send its usage history. Longer: it counts as unreachable. Ours.
pub const USAGE_HISTORY_READ: Duration = Duration::from_secs(10);
/// Bytes of a refusal that a terminal forwards to its client. More: only its status.
pub const TERMINAL_REFUSAL_BYTES: usize = 16 * 1024;
/// How long a terminal's client may take to receive the last message and to close. Longer: it is disconnected.
pub const TERMINAL_CLOSE: Duration = Duration::from_secs(5);
/// Ended tasks in the resolution of a name. More: the oldest are left out. Ours.
pub const RESOLVED_ENDED_TASKS: usize = 100;
/// Candidates that the error for an ambiguous or unknown name lists. More: left out. Ours.
pub const NAME_CANDIDATES: usize = 8;
/// Ports of a framework's task that can be forwarded. More: only the lowest. Ours.
pub const FORWARDABLE_PORTS: usize = 1024;
/// How long an API token is valid by default.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// The longest lifetime of an API token that expires. Longer: 400.
pub const TOKEN_LIFETIME_MAX: Duration = Duration::from_secs(3_650 * 86_400);
/// How long a security request waits for a new master to commit its CA. Longer: it is answered without. Ours.
pub const FIRST_RECORDS: Duration = Duration::from_secs(8);
/// How often a security request checks whether a new master has committed its CA. Ours.
pub const FIRST_RECORDS_POLL: Duration = Duration::from_millis(20);
/// Bytes in the search parameter `q` of a list. More: 400. Ours.
pub const SEARCH_BYTES: usize = 256;
/// Problems in the summary of a cluster. More: only counted. Ours.
pub const SUMMARY_PROBLEMS: usize = 50;
/// Recent deployments in the summary of a cluster. More: the oldest are left out. Ours.
pub const SUMMARY_CHANGES: usize = 12;

/// Bytes in the settings of the ingress. More: refused.
pub const INGRESS_SETTINGS_BYTES: usize = 64 * 1024;
/// The longest response timeout of the ingress. Longer: refused.
pub const INGRESS_RESPONSE_TIMEOUT_MS: u64 = 86_400_000;
/// Teams. More: refused. Ours: as many as API tokens.
pub const TEAMS: usize = 1_000;

/// NFS exports of one team. More: refused. Ours.
pub const TEAM_EXPORTS: usize = 64;

/// Roles of one team. More: refused. Ours.
pub const TEAM_ROLES: usize = 64;
/// Bytes in the encoded order for one copy, enough for about 60 volumes. More: the copy is refused.
pub const COPY_ORDER_BYTES: usize = 60 * 1024;

/// How often the leader records the progress of a volume transfer. Ours.
pub const VOLUME_PROGRESS: Duration = Duration::from_secs(1);
/// How long the target of a volume transfer may take to download a service's images and files. Ours.
pub const VOLUME_PREFETCH: Duration = Duration::from_secs(3_600);

/// Versions of loaded images in a cluster. More: `shoal image load` is refused.
pub const LOADED_IMAGES: usize = 1_000;
/// Versions that are kept of one loaded name, besides those in use. More: the oldest is removed.
pub const IMAGE_VERSIONS: usize = 5;
/// The images that one request has agents inspect at a time. Others wait.
pub const INSPECTIONS: usize = 16;
/// The agents that are asked in turn for one image.
pub const INSPECTION_AGENTS: usize = 2;
/// How long one request waits for all its inspections. The remaining images count as not inspected.
pub const INSPECTIONS_WAIT: Duration = Duration::from_secs(25);
/// How long the editor reuses the result of an inspection. Registries limit the rate of requests.
pub const INSPECTION_REUSE: Duration = Duration::from_secs(300);
/// The results that are kept for the editor. Further ones are not kept.
pub const INSPECTIONS_KEPT: usize = 256;
/// The longest name of an anonymous volume within its group. A longer one is cut.
pub const ANONYMOUS_NAME_BYTES: usize = 120;
/// Bytes in the name of a bundle, or of a volume with a baseline. More: refused.
pub const FILES_NAME_BYTES: usize = 1024;
/// Values of `shoal apply --overwrite` in one volume. More: refused.
pub const OVERWRITE_PATHS: usize = 100;
/// Versions of one file in a baseline. After a restore of an older one, the file is a conflict.
pub const BASELINE_VERSIONS: usize = 8;
/// Bytes in all baselines of a cluster. More: a baseline cannot grow.
pub const BASELINE_BYTES: usize = 64 * 1024 * 1024;

/// The agents that probe one port during an update. The paths of other agents are not verified.
pub const PROBING_AGENTS: usize = 3;
/// The ports of a service that an update verifies.
pub const PROBED_PORTS: usize = 8;
/// How long the leader waits for an agent's probes. Longer: they count as failed.
pub const PROBE_WAIT: Duration = Duration::from_secs(8);
/// How long each ingress agent may take to report its traffic. Longer: its requests are left out.
pub const TRAFFIC_WAIT: Duration = Duration::from_secs(4);
/// Concurrent API requests for traffic. More: they wait for [`TRAFFIC_WAIT`], and then get 503.
pub const TRAFFIC_REQUESTS: usize = 4;

/// The interval of off-site backups, unless one is set.
pub const OFFSITE_EVERY: Duration = Duration::from_secs(3600);
/// The shortest interval of off-site backups. Shorter: refused.
pub const OFFSITE_EVERY_LEAST: Duration = Duration::from_secs(10);
/// The off-site backups of one item, unless a number is set. Older ones are deleted.
pub const OFFSITE_KEEP: u32 = 48;
/// How often a master with a backup target looks for a due job, or for the end of a restore.
pub const OFFSITE_TICK: Duration = Duration::from_secs(1);
/// Findings of one verification of the backup target. Further ones are dropped.
pub const OFFSITE_FINDINGS: usize = 50;
/// Requests of one master that list or read off-site backups at once. More: they wait.
pub const OFFSITE_READERS: usize = 4;
/// Files in one listing of a restore point. More: the listing is marked as truncated.
pub const LISTED_FILES: usize = 10_000;
/// How long the export of a restore point waits for an early error. Longer: the response begins.
pub const POINT_EXPORT_START: Duration = Duration::from_secs(5);
/// Bytes that a restore sends to an agent at once.
pub const OFFSITE_PIECE_BYTES: usize = 64 * 1024;
/// The agents whose access logs one request merges. More: 400.
pub const ACCESS_LOG_AGENTS: usize = 32;
/// How long an agent may take to read its access log. Longer: it is reported as missing.
pub const ACCESS_LOG_READ: Duration = Duration::from_secs(5);
/// The pause before the leader sends the edited files of a project operation again. Ours.
pub const EDITS_RETRY: Duration = Duration::from_secs(1);
/// How long a machine may take to answer an order about its reboot.
pub const REBOOT_ANSWER: Duration = Duration::from_secs(10);
