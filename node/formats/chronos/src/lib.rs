//! Translates between Chronos' JSON and Shoal's types: job definitions, schedules and listings.
//!
//! Routes, authorization and the scheduling of jobs are in other crates.
//!
//! # Modules
//!
//! - `job`, `image`, `container`, `secret`, `extension`: parse job definitions.
//! - `schema`, `idle`: known keys; keys without effect.
//! - `render`, `show`: native jobs as Chronos jobs; responses for clients.

mod container;
mod extension;
mod idle;
mod image;
mod job;
mod limits;
mod render;
mod schema;
mod secret;
pub mod show;

pub use extension::{extension, keep_extension};
pub use idle::idle;
pub use job::{Dialect, Job, read};
pub use render::{render, stored};
pub use schema::schema;
use shoal_calendar::interval;
