//! Runs one target in one process: first the corpus, then the enlarged corpus, then random
//! mutations.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::limits;
use crate::meter::Cost;
use crate::mutate::Mutator;
use crate::target::{Target, Verdict, check};

/// The limits of a run.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Wall time, after the corpus.
    pub time: Duration,
    /// The maximum number of mutated inputs.
    pub inputs: u64,
    /// The seed of the mutations.
    pub seed: u64,
}

/// The statistics of a run without failures.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// The number of corpus inputs.
    pub corpus: u64,
    /// The total number of inputs.
    pub inputs: u64,
    /// The number of inputs that the decoder accepted.
    pub accepted: u64,
    /// The highest memory and the highest CPU time of any input.
    pub most: Cost,
    /// Wall time.
    pub time: Duration,
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rate = self.inputs as f64 / self.time.as_secs_f64().max(0.001);
        let share = 100 * self.accepted / self.inputs.max(1);
        write!(
            f,
            "{} kept, {} inputs, {rate:.0}/s, {share} % accepted, at most {} KiB and {:.1} ms",
            self.corpus,
            self.inputs,
            self.most.peak / 1024,
            self.most.cpu.as_secs_f64() * 1e3
        )
    }
}

/// Stores the current input in a file, so that it is known however the process dies.
#[derive(Debug)]
pub struct Current(Option<File>);

impl Current {
    /// Uses the file at `path`. Without a path, nothing is stored.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn new(path: Option<&Path>) -> io::Result<Current> {
        Ok(Current(path.map(File::create).transpose()?))
    }

    fn set(&self, input: &[u8]) -> io::Result<()> {
        let Some(file) = &self.0 else {
            return Ok(());
        };
        let mut bytes = (input.len() as u64).to_le_bytes().to_vec();
        bytes.extend_from_slice(input);
        file.write_all_at(&bytes, 0)
    }

    /// Reads the input from such a file.
    ///
    /// # Errors
    /// It cannot be read, or no input was tried.
    pub fn read(path: &Path) -> io::Result<Vec<u8>> {
        let bytes = std::fs::read(path)?;
        let nothing = || io::Error::new(io::ErrorKind::InvalidData, "no input was tried");
        let (length, rest) = bytes.split_first_chunk::<8>().ok_or_else(nothing)?;
        let length = u64::from_le_bytes(*length) as usize;
        rest.get(..length).map(<[u8]>::to_vec).ok_or_else(nothing)
    }
}

/// Runs a target. Panics at the first input that fails a check.
///
/// # Errors
/// The current input cannot be stored.
pub fn run(
    target: &Target,
    roots: Vec<Vec<u8>>,
    budget: Budget,
    current: &Current,
) -> io::Result<Tally> {
    let began = Instant::now();
    let mut tally = Tally {
        corpus: roots.len() as u64,
        ..Tally::default()
    };
    let mut feed = |input: &[u8]| -> io::Result<Verdict> {
        current.set(input)?;
        let (verdict, cost) = check(target, input);
        tally.inputs += 1;
        tally.accepted += u64::from(verdict == Verdict::Accepted);
        tally.most.peak = tally.most.peak.max(cost.peak);
        tally.most.cpu = tally.most.cpu.max(cost.cpu);
        Ok(verdict)
    };
    let mut taken = Verdict::Refused;
    for input in &roots {
        taken = taken.or(feed(input)?);
    }
    assert_eq!(
        taken,
        Verdict::Accepted,
        "the decoder accepts no input of its corpus: it is not fuzzed beyond its door"
    );
    for input in roots.iter().filter(|input| !input.is_empty()) {
        feed(&grown(input))?;
    }
    let mut mutator = Mutator::new(budget.seed, roots);
    let until = Instant::now() + budget.time;
    let mut left = budget.inputs;
    while left > 0 && Instant::now() < until {
        left -= 1;
        let input = mutator.draw();
        if feed(&input)? == Verdict::Accepted {
            mutator.keep(input);
        }
    }
    tally.time = began.elapsed();
    Ok(tally)
}

/// Repeats an input many times.
fn grown(input: &[u8]) -> Vec<u8> {
    let times = (limits::GROWN_BYTES / input.len()).max(1);
    input.repeat(times)
}
