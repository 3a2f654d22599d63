//! The inputs to a command besides its body.

use shoal_api::{Bugs, Incarnation, Index, Instant, Origin, Timestamp};
use shoal_ledger::Header;

/// A command's position in the ledger, and the inputs that make applying it deterministic.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The index of its entry.
    pub index: Index,
    /// Its position in the entry.
    pub position: u32,
    /// Its header. [`Header::level`] is the format level of the ledger.
    pub header: &'a Header,
    pub incarnation: Incarnation,
    /// The prefix of assigned ids. Each incarnation has its own.
    pub origin: Origin,
    /// Injected bugs, for the simulator.
    pub bugs: Bugs,
}

impl Context<'_> {
    pub(crate) fn now(&self) -> Instant {
        self.header.time
    }

    pub(crate) fn wall(&self) -> Timestamp {
        self.header.wall
    }
}
