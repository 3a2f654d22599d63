//! The replicated state and its deterministic apply. Start at [`state::State::apply`].
//!
//! Nothing here reads a clock, sends a message or depends on which master leads.

mod apply;
pub mod batch;
pub(crate) mod built_in;
pub(crate) mod compat;
pub mod drains;
pub(crate) mod events;
pub mod format;
pub mod incarnation;
pub(crate) mod metadata;
pub(crate) mod networking;
mod recovery;
pub(crate) mod refusal;
pub(crate) mod sites;
pub(crate) mod snapshot;
pub mod state;
pub mod teams;
pub(crate) mod volumes;
