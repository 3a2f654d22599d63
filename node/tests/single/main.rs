//! Tests of single nodes as real processes: their configuration, their log and their health.
//!
//! Tests of clusters are in `dev` and `chaos-tests`.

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
