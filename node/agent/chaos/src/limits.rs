//! The limits of this crate.

use std::time::Duration;

/// How long a guard waits before it disrupts its node, so that the node's confirmation can leave first. Ours.
pub const START_DELAY: Duration = Duration::from_millis(300);
/// How long a guard may take to apply a fault. Longer: the fault is halted and refused. Ours.
pub const GUARD_START: Duration = Duration::from_secs(10);
/// How often a guard looks for a halt on its own machine. Ours.
pub const GUARD_POLL: Duration = Duration::from_millis(25);
/// How long a master holds a guard's request for a halt before it answers that the fault continues. Ours.
pub const GUARD_WAIT: Duration = Duration::from_secs(10);
/// How long a guard waits before it asks a master again. Ours.
pub const GUARD_RETRY: Duration = Duration::from_millis(250);
/// How long a guard tries to report the end of its fault to a master. Longer: that master waits for the time limit. Ours.
pub const GUARD_REPORT: Duration = Duration::from_secs(2);
/// How long a halt waits for a node's confirmation. Longer: the node is reported as unreached. Ours.
pub const HALT_WAIT: Duration = Duration::from_secs(2);
/// How often a node with active faults looks for a guard that has died, to revert its fault. Ours.
pub const GUARD_SWEEP: Duration = Duration::from_millis(500);
/// How long `nft` or `tc` may run. Longer: it is killed. Ours.
pub const NETWORK_TOOL: Duration = Duration::from_secs(5);
/// Passes over a task's processes to signal those that were forked meanwhile. Ours.
pub const SIGNAL_PASSES: usize = 20;
/// Bytes that a `disk` fault leaves free on the file system. Fewer: the fault is refused. Ours.
pub const DISK_RESERVE_BYTES: u64 = 512 * 1024 * 1024;
/// How often a freeze checks whether its tasks have stopped. Ours.
pub const FREEZE_POLL: Duration = Duration::from_millis(2);
/// How long tasks may take to stop. Longer: they are thawed and frozen again, with twice the time. Ours.
pub const FREEZE_RETRY: Duration = Duration::from_millis(200);
