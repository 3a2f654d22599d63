//! What the agent machine is given at its start, and why it may refuse to.

use shoal_api::local::Calendar;
use shoal_api::{AgentInfo, Generation, Plants};

use crate::record::{BootId, Record};

/// Fixed for one life of the agent.
#[derive(Clone, Debug)]
pub struct Config {
    /// What it is and has.
    pub info: AgentInfo,
    /// Its life.
    pub generation: Generation,
    /// The life of the kernel under it.
    pub boot: BootId,
    /// For everything that is left to chance: update ids, containers, waits. Must differ between two
    /// lives of one agent.
    pub seed: u64,
    /// How much it lends of what its tasks hold and do not use; nothing without it.
    pub lends: Option<Share>,
    /// Deliberate defects, for the simulator's teeth; none in a real node.
    pub plants: Plants,
    /// When jobs are due that it runs by itself.
    pub calendar: Calendar,
}

/// A part in hundredths, 1 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share(u8);

impl Share {
    /// So many hundredths; `None` for nothing and for more than all.
    pub fn new(hundredths: u8) -> Option<Share> {
        (1..=100).contains(&hundredths).then_some(Share(hundredths))
    }

    /// In hundredths.
    pub fn hundredths(self) -> u8 {
        self.0
    }
}

/// What the agent's disk held at its start.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// All records, in order.
    pub records: Vec<Record>,
}
