//! Bounds of a master.

use std::time::Duration;

/// How long a migration waits for capacity before it counts as infeasible. Ours: long enough for a preemption.
pub const PLACEMENT_PATIENCE: std::time::Duration = std::time::Duration::from_secs(15);
/// The shortest time between two searches for changed dependencies of services. Ours.
pub const DEPENDENCY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the rebalance of a service may go without a finished move before its remaining moves are
/// cancelled. Ours.
pub const MOVE_STALL: std::time::Duration = std::time::Duration::from_secs(600);
/// The fewest disconnected agents that count as a mass outage. Ours.
pub const OUTAGE_AGENTS: usize = 5;
/// A mass outage must also affect more than one in this many agents. Ours.
pub const OUTAGE_DIVISOR: usize = 5;
/// The longest time for which a mass outage keeps leases from expiring. Ours.
pub const OUTAGE_PAUSE: Duration = Duration::from_secs(600);
/// How long the last agents of a mass outage are awaited after the others have returned. Ours: many redials.
pub const OUTAGE_HEALING: Duration = Duration::from_secs(30);
/// Instances whose replacement a mass outage starts in one second; the rest follow. Ours.
pub const OUTAGE_REPLACEMENTS: usize = 16_384;
/// Moves that one rebalance starts; a further rebalance plans the rest. Ours.
pub const REBALANCE_MOVES: usize = 1_000;
/// Instances for which a drain records why they did not migrate; further ones stop unrecorded. Ours.
pub const UNMOVED_INSTANCES: usize = 1_000;
/// How long a master must be without a leader before it accepts, from a master outside its quorum, that a
/// newer incarnation of the cluster has replaced its own. Ours: many elections, but less than an operator
/// takes to notice.
pub const ABANDONED: std::time::Duration = std::time::Duration::from_secs(60);
/// Masters recorded in the ledger, including non-voters; further ones are ignored. Ours.
pub const MASTERS: usize = 64;
/// Members of the quorum, voters and spares, beyond which the leader adds no further master.
pub const MEMBERS_MOST: usize = 7;
/// Uncommitted commands per master; more are refused as "busy". Ours.
pub const OUTSTANDING: usize = 65_536;
/// Offer declines deferred so that they can share a ledger entry with other commands; further ones are
/// written immediately. Ours.
pub const LAZY: usize = 4_096;
/// Commands in one entry. Ours.
pub const COMMANDS_PER_ENTRY: usize = 4_096;
/// Bytes of commands in one entry, or in one batch forwarded to the leader; a larger command is sent alone.
/// Ours.
pub const ENTRY_BYTES: usize = 4 << 20;
/// Bytes in one command; a longer one is refused, because it would not fit in an entry with its header. Ours.
pub const COMMAND_BYTES: usize = shoal_quorum::limits::ENTRY_BYTES - HEADER_BYTES;
/// Bytes in one command from a client; a longer one is refused. Ours: a derived command, such as the accept
/// that launches a run, is slightly longer and must also fit.
pub const ASKED_BYTES: usize = COMMAND_BYTES - (64 << 10);
/// Bytes reserved for a command's header in an entry, with a wide margin.
const HEADER_BYTES: usize = 1 << 10;
/// Uncommitted entries at the leader; further commands are queued. Ours.
pub const ENTRIES_IN_FLIGHT: usize = 64;
/// How long an entry with fewer than [`COMMANDS_WORTH_ENTRY`] commands waits for more while an earlier entry
/// is uncommitted. Ours: less than a commit takes under load.
pub const ENTRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(2);
/// Queued commands at which the leader proposes an entry without waiting for [`ENTRY_PAUSE`]. Ours.
pub const COMMANDS_WORTH_ENTRY: usize = 512;
/// Uncommitted commands with placements of services; further ones are built later. Ours: one is written while another is
/// applied, and heartbeats pass between them.
pub const SLICES_IN_FLIGHT: usize = 2;
/// Slices that a round of placement commits although other work waits; the rest is planned again. Ours.
pub const SLICES_GUARANTEED: usize = 4;
/// The work of one step of planning, for each task that a slice holds; a later step continues. Ours.
pub const PLANNING_WORK: usize = 2 * shoal_builtin::limits::PLACEMENT_WORK;
/// The shortest time between the starts of two steps of planning. Ours: any pause lets the master take its inputs.
pub const PLANNING_INTERVAL: Duration = Duration::from_millis(1);
/// Commands queued at the leader; further ones are dropped and retried. Ours.
pub const QUEUED_AT_LEADER: usize = 262_144;
/// Commands in one batch forwarded to the leader. Ours.
pub const COMMANDS_PER_FORWARD: usize = 1_024;
/// Framework streams per master; more are refused. Ours.
pub const STREAMS: usize = 10_000;
/// Agent sessions per master; more are refused. Ours.
pub const SESSIONS: usize = 100_000;
/// Pending reads and file chunk requests per master; further ones fail. Ours.
pub const ASKS: usize = 65_536;
/// Recent state hashes that are kept to compare with other masters. Ours.
pub const HASHES: usize = 8_192;
/// Status updates in one command. Ours.
pub const UPDATES_PER_COMMAND: usize = 1_024;
/// Bytes of executor status updates after which a command accepts no more updates. Ours.
pub const UPDATE_BYTES_PER_COMMAND: usize = 1 << 20;

/// Agents of one site that cover for each other. Further agents run the site's tasks, but take no part in takeovers.
pub const SITE_MEMBERS: usize = 32;
/// How often a master looks for changes to the plans of sites.
pub const SITE_PLAN_INTERVAL: Duration = Duration::from_millis(500);
/// How long the removal of an ended task from a plan waits for another change.
pub const SITE_PLAN_DEFERRAL: Duration = Duration::from_secs(10);
/// How long the services of a site stay paused after half of its agents have reconnected, unless all of them have.
pub const SITE_RECOVERY: Duration = Duration::from_secs(30);
/// How long a dark site must keep a connected agent before that gets temporary standbys. In a cut, the sessions of a
/// site end within one ping interval.
pub const SITE_RESCUE_AFTER: Duration = Duration::from_secs(12);
/// How long a site's agent may take to report the generations of its volumes after it has connected.
pub const GENERATION_REPORT: Duration = Duration::from_secs(60);
/// How long an instance waits for room before an idle standby of its service is killed for it.
pub const STANDBY_YIELD: Duration = Duration::from_secs(3);
/// How long idle standbys stay after `standby` is lowered. By then each agent has reported, or has lost its session.
pub const STANDBY_REMOVAL_DELAY: Duration =
    shoal_api::site::REMOTE_SILENCE.saturating_add(Duration::from_secs(5));
/// The first wait before a standby or the pin of a lane is launched again on the same agent. It then doubles.
pub const PIN_RETRY_MIN: Duration = Duration::from_secs(2);
/// The longest such wait.
pub const PIN_RETRY_MAX: Duration = Duration::from_secs(120);
/// How long a holder of a site job may be disconnected, while its site is not dark, before it gets a successor.
pub const SITE_HOLDER_LOST: Duration = Duration::from_secs(300);
/// Standbys and pins of lanes that the leader kills per second. The others follow.
pub const PIN_KILLS: usize = 256;

const _: () = assert!(COMMAND_BYTES <= shoal_ledger::limits::COMMAND_BODY_BYTES);
const _: () = assert!(ENTRY_BYTES + COMMANDS_PER_ENTRY * HEADER_BYTES <= COMMAND_BYTES);
const _: () = assert!(COMMANDS_WORTH_ENTRY <= COMMANDS_PER_ENTRY);
const _: () = assert!(COMMANDS_PER_FORWARD <= COMMANDS_PER_ENTRY);
const _: () = assert!(COMMANDS_PER_ENTRY * ENTRIES_IN_FLIGHT <= QUEUED_AT_LEADER);
