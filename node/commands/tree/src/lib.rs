//! The commands that need no node, with their help, and the client-only `shoal` binary.
//!
//! Both binaries flatten [`ClientCommand`] into their trees. The node's binary adds its own commands in
//! `node/src/commands`. The client-only binary adds placeholders for those in [`standalone`].
//!
//! # Modules
//!
//! - `program`, `flags`, `target`: parsing, global flags and the choice of the cluster.
//! - `client`: the shared commands and their dispatch.
//! - `access`, `cluster`, `hosting`, `import`, `version`: groups of commands.
//! - `standalone`, `remote`: the client-only binary, and its flags for remote setup.
//! - `groups`, `pages`, `name_completion`: help, manual pages and shell completion.
//! - `examples`, `examples_backup`, `examples_kv`, `examples_machines`: the examples in the help.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

mod access;
mod client;
pub mod cluster;
pub mod examples;
mod examples_backup;
mod examples_kv;
mod examples_machines;
mod flags;
pub mod groups;
mod hosting;
pub mod import;
pub mod limits;
pub mod name_completion;
mod pages;
mod program;
mod remote;
pub mod standalone;
pub mod target;
mod version;

pub use client::ClientCommand;
pub use flags::Flags;
pub use program::{Invocation, Program, exit};
