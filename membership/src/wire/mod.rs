//! Wire formats.

pub(crate) mod broadcast;
pub(crate) mod codec;
pub(crate) mod envelope;
pub(crate) mod identity;
pub(crate) mod keyring;
pub(crate) mod lamport;
pub(crate) mod message;
pub(crate) mod query;
pub(crate) mod user_event;
