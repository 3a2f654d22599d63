//! Checks this build against the data and interfaces of every release.

mod fixtures;
mod interfaces;
mod lists;
mod schema;
