//! The commands that call the HTTP API, grouped as in `shoal help --all`.
//!
//! | Module | Commands |
//! | --- | --- |
//! | [`status`], [`why`] | `status` and `why` |
//! | [`spec_files`] | `init`, `validate`, `schema` and `get` |
//! | [`services`] | `apply`, `plan`, `scale`, deployments, the ingress and networks |
//! | [`jobs`] | Jobs, lanes and `run` |
//! | [`tasks`] | `tasks`, `logs`, `exec`, `cp`, `top` and `events` |
//! | [`storage`] | Images, secrets, volumes and the trash |
//! | [`agents`] | Agents, sites, drains and maintenance |
//! | [`setup`] | `cluster`, `upgrade`, `import` and `dashboards` |
//! | [`access`] | Logins, contexts, tokens, teams and the audit log |
//! | [`masters`] | `quorum` and `backup` |
//! | [`frameworks`] | Frameworks, roles and reservations |
//! | [`kv`], [`members`] | The key-value store; gossip |
//!
//! The other modules serve several groups. [`output`] prints, [`definitions`] reads files, [`names`] resolves names,
//! [`review`] shows consequences, `local` talks to an agent of a site, and `foreign` calls the routes of Marathon,
//! Chronos and old masters.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod access;
pub mod agents;
pub mod definitions;
pub mod flags;
mod foreign;
pub mod frameworks;
mod group;
pub mod jobs;
pub mod kv;
pub mod limits;
pub mod list;
mod local;
pub mod masters;
pub mod members;
pub mod names;
pub mod output;
pub mod response;
pub mod review;
pub mod services;
pub mod setup;
mod site_rollouts;
pub mod spec_files;
pub mod status;
pub mod storage;
mod task_log;
pub mod tasks;
pub mod why;

pub use output::{print_json, print_text, say};
