//! The size limits that a cluster can outgrow without any request being refused.

use shoal_host::telemetry::metrics::catalogue::conditions::{Condition, SIZE_LIMIT};
use shoal_master_shell::limits::SNAPSHOT_BYTES;
use shoal_v1::status::{Problem, Severity};

use super::problem;
use crate::limits::SNAPSHOT_WARNING_PERCENT;

fn of_kind(kind: &'static str) -> Condition {
    Condition { kind, ..SIZE_LIMIT }
}

/// A warning from `percent` of the limit, and an error beyond the limit.
fn severity(bytes: usize, limit: usize, percent: usize) -> Option<Severity> {
    match bytes > limit {
        true => Some(Severity::Error),
        false => (bytes * 100 >= limit * percent).then_some(Severity::Warning),
    }
}

pub(super) fn large_snapshot(bytes: usize) -> Option<Problem> {
    let severity = severity(bytes, SNAPSHOT_BYTES, SNAPSHOT_WARNING_PERCENT)?;
    let (used, limit) = (bytes >> 20, SNAPSHOT_BYTES >> 20);
    let message = format!(
        "the ledger's latest snapshot uses {used} of {limit} MiB: beyond the limit, a new or lagging master cannot \
         catch up; remove unused services, jobs or key-value data"
    );
    let next = "shoal services".to_owned();
    Some(problem(severity, of_kind("masters"), message, next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_reported_from_half_of_its_limit() {
        let severity = |bytes| large_snapshot(bytes).map(|it| it.severity);
        assert_eq!(severity((2 << 30) - 1), None);
        assert_eq!(severity(2 << 30), Some(Severity::Warning));
        assert_eq!(severity(4 << 30), Some(Severity::Warning));
        assert_eq!(severity((4 << 30) + 1), Some(Severity::Error));
    }
}
