//! Reads Compose and Swarm stack files, and translates them to the native format.
//!
//! [`load()`] follows the Compose specification and gives a [`Project`]. [`translate()`] turns that into a native
//! document, whose values keep the positions of their Compose keys. This crate does no IO: the caller supplies [`Files`].

mod context;
mod files;
pub mod limits;
mod load;
mod report;
#[cfg(test)]
mod tests;
mod translate;
mod tree;

pub use context::{Context, Outline, Rules, Storage, TraefikContext};
pub use files::{Attributes, Entry, Files};
pub use load::{FILE_NAMES, Project, Request, is_compose, load};
pub use report::Report;
pub use translate::{LocalData, Translation, translate};
