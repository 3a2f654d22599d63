//! Translates between Marathon's JSON and Shoal's services: app, pod and group definitions, and the
//! responses for Marathon clients.
//!
//! Routes, authorization and the scheduling of services are in other crates.
//!
//! # Modules
//!
//! - `app`, `pod`, `group`, `outline`: parse apps, pods and groups.
//! - `container`, `image`, `linux`, `checks`, `secrets`, `volumes`, `persistent`: parts of a
//!   definition.
//! - `network`, `mappings`, `endpoints`: networks and ports.
//! - `policy`, `scale`, `auto_rollback`, `standing`, `single`, `notify`, `extension`: update,
//!   scaling, restart and notification settings, and native-only fields.
//! - `fields`, `enums`, `defaults`, `schema`, `problem`: field readers, defaults, validation and
//!   errors.
//! - `selector`, `indexes`: label selectors; ranges of instances.
//! - `render`: native services as apps or pods.
//! - `show`, `show_pods`, `tree`, `task_stats`, `offers`, `lines`: responses for clients.

mod app;
mod auto_rollback;
mod checks;
mod container;
mod defaults;
mod endpoints;
mod enums;
mod extension;
mod fields;
mod group;
mod image;
mod indexes;
pub mod limits;
mod lines;
mod linux;
mod mappings;
mod network;
mod notify;
mod offers;
mod outline;
mod persistent;
mod pod;
mod policy;
mod problem;
mod render;
mod scale;
mod schema;
mod secrets;
mod selector;
pub mod show;
pub mod show_pods;
mod single;
mod standing;
mod task_stats;
#[cfg(test)]
mod tests;
mod tree;
mod volumes;

pub use app::{App, absolute, constraint, merge, resolve, stored};
pub use auto_rollback::{AUTO_ROLLBACK, default_to_auto_rollback};
pub use defaults::{keep_equivalent, with_defaults};
pub use extension::{extension, keep_extension};
pub use group::{GroupApp, GroupUpdate, read_group};
pub use indexes::{format_indexes, parse_indexes};
pub use lines::lines;
pub use notify::{ServiceEvent, Subscription};
pub use offers::unused;
pub use outline::{Outline, Unparsed};
pub use policy::{STANDARD_WATCH, are_stops, replaces_instances};
pub use problem::{Detail, Problem, parse};
pub use render::render;
pub use schema::{app_schema, key_of_label, pod_schema};
pub use selector::Selector;
pub use single::check_single;
pub use tree::Tree;
