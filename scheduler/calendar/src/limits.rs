//! Limits of job schedules.

use std::time::Duration;

/// Steps in one evaluation of a job's schedule; the next ledger entry continues it. A step covers one
/// scheduled time, or one hour of a cron expression. Ours: more than the days since 1970.
pub const CALENDAR_STEPS: u32 = 200_000;
/// How late a job run may start and still count as on time. This allows for a leader election. Ours.
pub const ON_TIME: Duration = Duration::from_secs(5);
