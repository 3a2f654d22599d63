//! Limits of the offers state. Each states whether it refuses new items or evicts old ones.

use std::time::Duration;

/// Agents in the ledger. At the limit, a new agent replaces the longest-unreachable agent that has no tasks,
/// or is refused if there is none. Ours; Mesos retains 102,400 unreachable agents.
pub const AGENTS: usize = 100_000;
/// Frameworks subscribed or within their failover timeout; a further one is refused. Ours.
pub const FRAMEWORKS: usize = 10_000;
/// Tasks in the ledger; a further launch fails with `TASK_ERROR`. Ours.
pub const TASKS: usize = 2_000_000;
/// Offers in one command; the rest is skipped and counted. Ours.
pub const OFFERS_PER_COMMAND: usize = 100_000;
/// Operations with an unacknowledged status; a further operation with an id is refused. Ours.
pub const OPERATIONS: usize = 100_000;
/// Distinct resources per agent, counting each reservation separately; a reservation that would exceed this
/// is refused. Ours.
pub const RESOURCES_PER_AGENT: usize = 1_000;
/// The largest amount of a scalar resource on one agent, in thousandths. More is refused, so that sums over
/// all agents fit in 64 bits. Ours.
pub const AMOUNT_PER_AGENT: i64 = 1 << 45;
/// Roles that have a weight; one more is refused. Ours.
pub const WEIGHTS: usize = 10_000;
/// Roles that have a quota; one more is refused. Ours.
pub const QUOTAS: usize = 1_000;
/// Offers in one ACCEPT or DECLINE call; with more, the offers are treated as invalid. Ours.
pub const OFFERS_PER_CALL: usize = 10_000;
/// Unacknowledged status updates per task; at the limit, intermediate non-terminal updates are merged. Ours:
/// a task has STARTING, RUNNING and a terminal state; the rest are repetitions.
pub const PENDING_PER_TASK: usize = 16;
/// Past statuses retained per task; at the limit, the oldest is evicted. Ours.
pub const STATUSES_PER_TASK: usize = 16;
/// Completed tasks retained for display; at the limit, the oldest is evicted. Ours; Mesos keeps 1000 per
/// framework.
pub const COMPLETED_TASKS: usize = 10_000;
/// Removed frameworks whose ids cannot be reused; at the limit, the oldest is evicted. Source: Mesos.
pub const COMPLETED_FRAMEWORKS: usize = 50;
/// Agents marked gone, whose ids cannot be reused; at the limit, the oldest is evicted. Source: close to the
/// Mesos default.
pub const GONE_AGENTS: usize = 100_000;
/// Machines in the maintenance schedule; a schedule with more is refused. Ours.
pub const MACHINES: usize = 100_000;
/// Agents that were shut down for machine maintenance and have not returned; at the limit, the oldest is
/// evicted. Ours.
pub const DOWN_AGENTS: usize = 100_000;
/// Minimum failover timeout of a framework when the master that held its stream fails. Source: Mesos clients
/// abandon a silent stream after 75 s.
pub const HOLDER_DIED_GRACE: Duration = Duration::from_secs(75);
/// The longest lease extension that an agent may request for a planned restart. Ours.
pub const RESTART_GRACE: Duration = Duration::from_secs(60);
/// The longest `refuse_seconds` of a declined offer; a longer one is reduced to this. Source: Mesos.
pub const REFUSE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

const _: () = assert!(
    PENDING_PER_TASK >= 3,
    "the outstanding, a merged and the terminal update"
);
const _: () = assert!(COMPLETED_TASKS < TASKS);
const _: () = assert!(AMOUNT_PER_AGENT.checked_mul(AGENTS as i64).is_some());
const _: () = assert!(
    shoal_api::limits::TASKS_PER_ACCEPT * (2 * shoal_api::limits::ID_BYTES + 32)
        < shoal_ledger::limits::OUTCOME_BYTES,
    "an accept's outcome names every task that it launched"
);
