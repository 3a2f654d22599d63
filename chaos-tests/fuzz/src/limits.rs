//! The fuzzer's limits, and the allowed cost of an input.

use std::time::Duration;

/// The maximum size of a mutated input, in bytes.
pub const INPUT_BYTES: usize = 4 * 1024;
/// The size in bytes to which each corpus input is repeated once, to expose superlinear costs.
pub const GROWN_BYTES: usize = 128 * 1024;
/// The maximum number of mutations of one input.
pub const CHANGES: u64 = 6;
/// Accepted mutated inputs that are kept for further mutation. More: the oldest is dropped.
pub const OFFSPRING: usize = 128;
/// Words from the corpus in the mutation dictionary. More: ignored.
pub const WORDS: usize = 512;
/// The CPU time limit of one input. It is thousands of times the usual cost, so only a
/// disproportionate cost reaches it, even on a slow machine.
pub const CPU: Duration = Duration::from_secs(20);
/// How long a target may exceed its time budget. Longer: it is killed, and its input is a finding.
pub const HANG: Duration = Duration::from_secs(180);
/// The default time for one target, in seconds.
pub const SECONDS: u64 = 3;
