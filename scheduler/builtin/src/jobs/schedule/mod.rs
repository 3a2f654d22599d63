//! Decides which scheduled times run: normally, after a restore and after a clock jump.

mod fire;
mod restore;
pub(super) mod rewind;
