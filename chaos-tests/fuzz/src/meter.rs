//! Measures the cost of one input: its peak memory and its CPU time.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::HEAP;

/// The measured cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cost {
    /// The peak heap usage in bytes, above the usage before.
    pub peak: usize,
    /// CPU time of this thread.
    pub cpu: Duration,
}

/// Runs a function and measures its cost. The memory of other threads would count too, but there
/// are none.
pub fn measured<T>(work: impl FnOnce() -> T) -> (T, Cost) {
    HEAP.reset_peak_usage();
    let (before, began) = (HEAP.current_usage(), cpu());
    let result = work();
    let cost = Cost {
        peak: HEAP.peak_usage().saturating_sub(before),
        cpu: cpu().saturating_sub(began),
    };
    (result, cost)
}

fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(
        u64::try_from(time.tv_sec).unwrap_or(0),
        u32::try_from(time.tv_nsec).unwrap_or(0),
    )
}
