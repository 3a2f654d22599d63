//! The inputs of apply besides the command: the time, the format level and the agents.

use std::ops::Deref;

use shoal_api::{AgentId, AgentInfo, Bugs, FormatLevel, Instant, Timestamp};

use crate::fleet::Fleet;

/// The ledger time, wall-clock time and format level at which an entry is applied.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// Ledger time, for deadlines.
    pub time: Instant,
    /// Wall-clock time, for records.
    pub wall: Timestamp,
    /// The format level of the ledger, which selects the apply rules.
    pub level: FormatLevel,
    /// The injected bug, if this is a simulation that has one.
    pub bugs: Bugs,
}

impl Moment {
    /// A moment at the newest format level, without injected bugs.
    pub fn new(time: Instant, wall: Timestamp) -> Moment {
        Moment {
            time,
            wall,
            level: FormatLevel::NEWEST,
            bugs: Bugs::NONE,
        }
    }

    /// This moment in a cluster with these agents.
    pub fn with(self, fleet: &dyn Fleet) -> Context<'_> {
        Context {
            moment: self,
            fleet,
        }
    }

    /// This moment in a cluster without agents, for tests and benchmarks.
    pub fn without_agents(self) -> Context<'static> {
        static NO_AGENTS: Vec<(AgentId, AgentInfo)> = Vec::new();
        self.with(&NO_AGENTS)
    }
}

/// A moment, and the agents at that moment.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    moment: Moment,
    pub fleet: &'a dyn Fleet,
}

impl Deref for Context<'_> {
    type Target = Moment;

    fn deref(&self) -> &Moment {
        &self.moment
    }
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.moment.fmt(f)
    }
}
