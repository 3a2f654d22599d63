//! The lifecycle of a task after its launch.

mod kill;
pub(crate) mod status_updates;
