//! The arguments of [`crate::Agent::new`].

use shoal_api::local::Calendar;
use shoal_api::{AgentInfo, Bugs, Feature, Generation};

use crate::checkpoint::{BootId, Record};

/// Settings that are fixed until the agent restarts.
#[derive(Clone, Debug)]
pub struct Config {
    /// Its identity, resources and attributes.
    pub info: AgentInfo,
    /// Increases with each start of the agent.
    pub generation: Generation,
    /// The current boot of the machine.
    pub boot: BootId,
    /// Seeds update ids, local launch numbers and jitter. It must differ between generations of one agent.
    pub seed: u64,
    /// The share of allocated but unused resources to offer as revocable. `None` disables oversubscription.
    pub lends: Option<Share>,
    /// The simulator's injected bugs; none in a real node.
    pub bugs: Bugs,
    /// Evaluates the schedules of local jobs.
    pub calendar: Calendar,
}

/// A percentage from 1 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share(u8);

impl Share {
    /// `None` outside that range.
    pub fn new(hundredths: u8) -> Option<Share> {
        (1..=100).contains(&hundredths).then_some(Share(hundredths))
    }

    /// In hundredths.
    pub fn hundredths(self) -> u8 {
        self.0
    }
}

/// The checkpoint log at the agent's start.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// All records, in order.
    pub records: Vec<Record>,
}

impl Config {
    /// Whether overrides and lease votes must stay out of the log. Until its upgrade is confirmed, an agent reports its
    /// previous version, which may be unable to read them.
    pub(crate) fn may_be_downgraded(&self) -> bool {
        !self.info.supports(Feature::Overrides)
    }

    /// Whether the reported version can read the records of volume generations.
    pub(crate) fn knows_generations(&self) -> bool {
        self.info.supports(Feature::VolumeGenerations)
    }

    pub(crate) fn for_site(&self) -> shoal_site::Config {
        shoal_site::Config {
            node: self.info.node,
            generation: self.generation,
            bugs: self.bugs,
        }
    }
}
