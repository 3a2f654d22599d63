//! A target: one decoder, fed with bytes.

use crate::limits;
use crate::meter::{self, Cost};

/// A decoder's result for an input. Both values are fine: a target panics on a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The input is valid.
    Accepted,
    /// The input is invalid.
    Refused,
}

impl Verdict {
    /// `Accepted` if `answer` is `Some`.
    pub fn of<T>(answer: Option<T>) -> Verdict {
        match answer {
            Some(_) => Verdict::Accepted,
            None => Verdict::Refused,
        }
    }

    /// `Accepted` if `accepted` is true.
    pub fn when(accepted: bool) -> Verdict {
        match accepted {
            true => Verdict::Accepted,
            false => Verdict::Refused,
        }
    }

    /// `Accepted` if either verdict is.
    #[must_use]
    pub fn or(self, other: Verdict) -> Verdict {
        match self {
            Verdict::Accepted => Verdict::Accepted,
            Verdict::Refused => other,
        }
    }
}

/// The peak memory that an input may need.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// The fixed allowance in bytes.
    pub fixed: usize,
    /// Bytes for each byte of the input.
    pub per_byte: usize,
}

/// One decoder.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name, in words and hyphens. It also names its corpus directory.
    pub name: &'static str,
    /// What it decodes, and the source of that input.
    pub covers: &'static str,
    /// Runs it on one input. It panics if a check fails.
    pub run: fn(&[u8]) -> Verdict,
    /// Inputs made by the encoders of this build; at least one is accepted.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The memory limit of an input.
    pub memory: Memory,
}

/// Runs a target on an input, and enforces its cost limits.
pub fn check(target: &Target, input: &[u8]) -> (Verdict, Cost) {
    let (verdict, cost) = meter::measured(|| (target.run)(input));
    let allowed = target.memory.fixed + target.memory.per_byte * input.len();
    assert!(
        cost.peak <= allowed,
        "an input of {} bytes needs {} bytes of memory, {allowed} are allowed",
        input.len(),
        cost.peak
    );
    assert!(
        cost.cpu <= limits::CPU,
        "an input of {} bytes needs {:.1} s of CPU time",
        input.len(),
        cost.cpu.as_secs_f64()
    );
    (verdict, cost)
}
