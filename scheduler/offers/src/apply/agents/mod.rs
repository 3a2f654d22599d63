//! The lifecycle of an agent, from registration to removal.

mod drain;
mod oversubscription;
mod registration;
mod removal;
mod replacement;
mod session;
