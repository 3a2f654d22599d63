//! The formats in which clients and agents exchange trees of files. This crate reads local files; agents write them.
//!
//! - [`archive`] is the tar stream of a volume.
//! - [`bundle`] is a read-only mount that is stored like an image.
//! - [`sync`] carries local edits to a volume that is in use.
//! - [`Gate`] bounds the headers of an untrusted tar stream.

pub mod archive;
pub mod attributes;
pub mod bundle;
mod gate;
pub mod limits;
pub mod sync;

pub use gate::{Gate, Keeper};
