//! The limits of this crate. All values are ours.

use std::time::Duration;

/// Bytes in a binary. More: refused.
pub const UPGRADE_BINARY_BYTES: u64 = 1024 * 1024 * 1024;
/// Binaries in one upgrade. More: refused. A master keeps as many unused uploads.
pub const UPGRADE_BINARIES: usize = 4;
/// Bytes in a signature file or in a node's report. More: refused.
pub const UPGRADE_MESSAGE_BYTES: usize = 4096;
/// Characters of an error in a report. More: truncated.
pub const UPGRADE_ERROR_CHARS: usize = 250;
/// Bytes in one read of a binary.
pub const UPGRADE_CHUNK_BYTES: usize = 256 * 1024;
/// Binaries that a master delivers to agents at once. More: they wait.
pub const UPGRADE_DELIVERIES: usize = 64;
/// How long an upload, a copy between masters or an answer to a report may stall. Longer: the connection is closed.
pub const UPGRADE_STALL: Duration = Duration::from_secs(60);
/// The first pause before a node dials a master again.
pub const UPGRADE_RETRY_MIN: Duration = Duration::from_millis(250);
/// The longest such pause.
pub const UPGRADE_RETRY_MAX: Duration = Duration::from_secs(15);
/// How long an upgraded agent stays healthy before it reports, so that its site notices it before
/// the next machine restarts.
pub const UPGRADE_SETTLE: Duration = Duration::from_secs(5);
/// The interval between checks of a node's health.
pub const TRIAL_HEARTBEAT: Duration = Duration::from_millis(500);
/// How long a new binary may be unresponsive. Longer: it is killed. It is below the default lease of an exclusive service.
pub const TRIAL_SILENCE: Duration = Duration::from_secs(15);
/// How long a trial may take to start before its silence counts as a hang.
pub const TRIAL_START: Duration = Duration::from_secs(75);
/// The longest trial that an operator can request. Longer: refused.
pub const TRIAL_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// Consecutive crashes of a confirmed binary. At this number, the node returns to the previous one.
pub const UPGRADE_CRASHES: u32 = 5;
/// The longest time between two starts of a crash loop. It exceeds the unit's watchdog timeout, so hangs count.
pub const UPGRADE_CRASH_INTERVAL: Duration = Duration::from_secs(600);
/// The pause before a trial repeats its task.
pub const TRIAL_TASK_RETRY: Duration = Duration::from_secs(5);
/// The Zstandard level at which binaries travel.
pub const UPGRADE_COMPRESSION: i32 = 9;
/// The base-2 logarithm of the bytes in a decompression window. More: refused.
pub const UPGRADE_WINDOW_LOG: u32 = 25;
/// How often a master checks whether the format level allows it to store a pending report.
pub const FINALIZE_POLL: Duration = Duration::from_secs(2);
