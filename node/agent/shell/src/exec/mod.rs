//! Runs a command inside a running task, with the task's isolation, sandbox and user.
//!
//! The client and the agent speak [`shoal_client::exec`] over one stream. The agent starts a supervisor, `shoal
//! enter` ([`enter`]), which joins the task and forks the command. The supervisor kills everything that the command
//! has started when the command exits, the client disconnects or the agent stops.
//!
//! The caller selects the task, authorizes the client and provides the stream.

pub mod enter;
pub mod fork_server;
mod orphans;
mod quoting;
pub mod session;
mod terminal;
