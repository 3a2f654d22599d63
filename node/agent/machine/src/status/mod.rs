//! Status updates.

pub(crate) mod exit_message;
