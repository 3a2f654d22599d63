//! The state machines that place and run the tasks of lanes without a master.
//!
//! A [`Placer`] runs on the node that received a batch of tasks. A [`Worker`] runs in each agent. They exchange the
//! [`message`]s of Sparrow's batch sampling with late binding (Ousterhout et al., SOSP 2013) over ordered streams.
//! Sockets, authentication and processes belong to the shells. `docs/internals/lanes.md` explains the design.

pub mod limits;
pub mod message;
pub mod placer;
mod record;
pub mod worker;

pub use placer::Placer;
pub use record::LaneRecord;
pub use worker::Worker;

/// One stream between a placer and a worker. Each side has its own numbers and never reuses one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);
