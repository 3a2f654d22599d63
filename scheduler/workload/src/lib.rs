//! The workload model: what a user asks Shoal to run, independent of any file or wire format.
//!
//! [`model`] declares the keys. [`compile`] validates a workload and derives the form that the schedulers place. From
//! format level 3, that form carries the [`Workload`] itself as its definition.

pub mod compile;
mod decoded;
pub mod defaults;
pub mod limits;
pub mod model;
pub mod notify;
mod stored;

pub use compile::KeyError;
pub use decoded::{Decoded, Summary};
pub use stored::{Workload, extension_of};
