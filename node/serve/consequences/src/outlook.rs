//! What becomes of a service whose agents depart.

use std::collections::BTreeSet;

use shoal_api::AgentId;
use shoal_v1::consequences::Outcome;

/// What becomes of one service.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outlook {
    /// The departing agents that run it.
    pub from: BTreeSet<AgentId>,
    pub before: u32,
    /// Its instances once all replacements have started.
    pub after: u32,
    /// Whether an instance starts on another agent.
    pub is_replaced: bool,
    pub is_failover: bool,
    pub detail: String,
    pub remedy: &'static str,
}

impl Outlook {
    pub fn outcome(&self) -> Outcome {
        match self.after {
            0 => Outcome::Stops,
            after if after < self.before => Outcome::Shrinks,
            _ if self.is_failover => Outcome::FailsOver,
            _ => Outcome::Moves,
        }
    }
}
