//! Decides which scheduled times run: normally, after a restore and after a clock jump.
//!
//! `fire` applies the catch-up and overlap policies.

mod fire;
mod restore;
pub(super) mod rewind;
