//! Operations on a project: an apply, a restart, a suspension, a resumption, a rollback or a removal, in ordered stages.
//!
//! The API authorizes and plans all stages at once, and commits the first together with the [`record`] of the rest. The
//! controller starts each later stage when the one before it has succeeded. A stage's changes and the record that marks
//! it as started are one batch, so a change of leader neither repeats nor skips a stage.

mod controller;
pub mod order;
pub mod origin;
pub mod record;
mod start;
#[cfg(test)]
mod tests;

pub use controller::{Admission, Effect, FileEdits, ProjectOperations, Task};
pub use start::{Obstacle, start};
