//! The lifecycle of a task after its launch.
//!
//! `Offers::update_task` in `state` releases a task's resources as soon as the task becomes terminal, without waiting
//! for the framework's acknowledgement. A kill request or an unreachable agent releases nothing.

mod kill;
pub(crate) mod status_updates;
