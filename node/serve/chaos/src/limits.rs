//! The limits of this crate.

use std::time::Duration;

/// Faults that are active at one time. More: the injection is refused. Ours.
pub const ACTIVE_FAULTS: usize = 32;
/// Nodes of all active faults together. Each holds a connection to every master. More: the injection is refused. Ours.
pub const FAULT_NODES: usize = 500;
/// Tasks of one fault. More: the injection is refused. Ours.
pub const FAULT_TASKS: usize = 5_000;
/// Selections of targets that are tried against the blast-radius limit. None fits: the injection is refused. Ours.
pub const SELECTIONS: usize = 16;
/// Bytes in the name of a fault. More: it is refused. Ours.
pub const FAULT_NAME_BYTES: usize = 64;
/// Bytes in the definition of a fault, as JSON. More: it is refused. Ours.
pub const FAULT_SPEC_BYTES: usize = 32 * 1024;
/// How long the record of a fault outlives its time limit if a node does not report the end. Ours: the time that an injection can take.
pub const FAULT_GRACE: Duration = Duration::from_secs(20);
/// How long killed tasks and nodes count as down after their fault. Ours: the ledger learns of them in this time.
pub const KILL_LINGER: Duration = Duration::from_secs(3);
/// How long a master waits for a node to check or start a fault. Longer: the injection fails. Ours.
pub const NODE_CALL: Duration = Duration::from_secs(8);
/// Bytes in a node's reason for a refusal. More: the rest is dropped. Ours.
pub const NODE_REASON_BYTES: usize = 1024;
/// Bytes in the request of a guard, which needs no token. More: 413. Ours.
pub const GUARD_REPORT_BYTES: usize = 8 * 1024;
/// Attempts to commit a fault or a report while other records change. More: 503. Ours.
pub const CHAOS_COMMIT_ATTEMPTS: usize = 8;
/// How often a master removes the records of ended faults, while there are any. Ours.
pub const JANITOR_TICK: Duration = Duration::from_millis(500);
/// How long a request may wait for a steady service. Longer: it is refused. Ours.
pub const HEALTH_WAIT: Duration = Duration::from_secs(60);
/// How often such a request looks at the service. Ours.
pub const HEALTH_POLL: Duration = Duration::from_millis(200);
/// How long a probe waits for the quorum before it reads this master's copy of the ledger. Ours.
pub const PROBE_READ: Duration = Duration::from_millis(500);
/// Stored reports of experiments. More: the oldest is deleted. Ours.
pub const REPORTS: usize = 50;
/// Bytes in a stored report. More: it is refused. Ours.
pub const REPORT_BYTES: usize = 128 * 1024;
