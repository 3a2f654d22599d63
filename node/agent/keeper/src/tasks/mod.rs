//! The life cycle of tasks: their journaled state, recovery, termination and leases.

pub(crate) mod census;
pub(crate) mod journal;
pub(crate) mod lease;
mod leftovers;
mod recovery;
mod registry;
pub(crate) mod supervisor;
pub(crate) mod termination;
