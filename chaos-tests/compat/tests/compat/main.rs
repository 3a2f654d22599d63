//! Checks this build against the data of every release, and the interfaces of the last one.

mod fixtures;
mod interfaces;
mod lists;
mod removed;
mod schema;
