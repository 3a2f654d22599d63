//! Single nodes as real processes: their configuration, their log, and what is said of their health.
//!
//! What deliberately does not live here: clusters, which `dev.rs` and `chaos-tests` start.

mod acls;
mod addresses;
mod config;
mod copies;
mod credentials;
mod dhcp;
mod discovery;
mod doctor;
mod full_disk;
mod gpus;
mod keys;
mod members;
mod native_commands;
mod process;
mod run;
