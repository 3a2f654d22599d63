//! What a run found.

use std::fmt;
use std::time::Duration;

use shoal_api::Instant;

use crate::coverage::Coverage;
use crate::trace::Trace;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The virtual time of the violation.
    pub at: Instant,
    /// The invariant's name.
    pub invariant: &'static str,
    /// A description of the violation.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}' at {}: {}", self.invariant, self.at, self.detail)
    }
}

/// Runs a function, and catches its panic.
///
/// # Errors
/// The panic's message.
pub fn unwound(deed: impl FnOnce()) -> Result<(), String> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(deed)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
            .unwrap_or_else(|| "a panic without a message".to_owned())
    })
}

/// One run.
#[derive(Clone, Debug)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// The hash of all its events.
    pub trace: Trace,
    /// How much virtual time passed.
    pub simulated: Duration,
    /// Named counts of what happened, for the output.
    pub counts: Vec<(&'static str, u64)>,
    /// The tables and commands that it reached.
    pub coverage: Coverage,
    /// The first violation.
    pub violation: Option<Violation>,
}
