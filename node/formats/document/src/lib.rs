//! Reads JSON, TOML and YAML into one tree with source positions, and checks a tree against a schema.
//!
//! This crate does no IO and knows no particular kind of document.
//!
//! # Modules
//!
//! - `format`, `json`, `toml`, `yaml`, `env_file`: format detection and the readers.
//! - `node`, `scalar`, `sparse`: the tree; values written as text; JSON without unset fields.
//! - `schema`, `suggest`: validation; suggestions for unknown keys.
//! - `diagnostic`, `cause`, `warning`: errors and warnings.
//! - `footprint`: estimates memory before parsing.

mod cause;
mod diagnostic;
pub mod env_file;
mod footprint;
mod format;
mod json;
pub mod limits;
mod node;
mod scalar;
mod schema;
pub mod sparse;
mod suggest;
mod toml;
pub mod warning;
mod yaml;

pub use diagnostic::{Diagnostic, Position};
pub use footprint::TABLE_BYTES;
pub use format::Format;
pub use node::{Content, Node};
pub use schema::{Checked, Schema, Type, UnknownKey};
pub use suggest::nearest;
pub use yaml::parse_compose;
