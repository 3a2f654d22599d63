//! Sets a machine up as a node of a TLS cluster: `shoal cluster init`, `join` and `restore`.
//!
//! A [`plan::Plan`] inspects the machine and writes nothing. Each command then writes its files in an order that lets
//! a second run finish an interrupted one, and [`launch`] starts the node.
//!
//! # Modules
//!
//! - `init`, `join`, `restore`, `on_boot`, `admin_token`, `import_serf`: the commands.
//! - `flags`, `plan`, `preflight`: flags, inspection of the machine and checks.
//! - `enroll`: requests a node's first certificate.
//! - `layout`, `files`, `config_file`: paths, atomic writes and configuration edits.
//! - `launch`, `systemd`, `readiness`, `report`: start the node, wait for it and print the result.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod admin_token;
pub mod config_file;
mod enroll;
pub mod files;
pub mod flags;
pub mod import_serf;
pub mod init;
pub mod join;
pub mod launch;
pub mod layout;
pub mod limits;
mod on_boot;
pub mod plan;
pub mod preflight;
mod readiness;
mod report;
pub mod restore;
mod systemd;
#[cfg(test)]
mod tests;
