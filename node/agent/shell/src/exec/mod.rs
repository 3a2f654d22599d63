//! A command in a running task, for whoever is far away: held as the task is, in its sandbox, under its user.
//!
//! Three processes take part. The client and the agent speak [`shoal_client::exec`] over one stream, whatever carries that.
//! The agent starts `shoal enter` ([`enter`]), which goes where the task is, becomes the command's parent there,
//! and ends all that the command started as soon as it ends itself or the agent lets go of it: because its
//! caller is gone, or because the agent is. What deliberately does not live here: which task is meant, who may
//! enter it, and how the stream comes about.

pub mod attend;
pub mod enter;
pub mod fork_server;
mod rest;
mod terminal;
mod words;
