//! Chronos' JSON, translated here and nowhere else: definitions of jobs, their schedules, and what clients of Chronos
//! read.
//!
//! What deliberately does not live here: routes, who may do what, and what becomes of a job.
//!
//! Source: facts of Chronos; the numbers in this crate are of their sections.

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
