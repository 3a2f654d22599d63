//! The state of the work that the agent does without a master. `agent::offline` applies it to tasks.

pub(crate) mod clock;
pub(crate) mod turn;
