//! The data types: commands, their outcomes and effects, and table rows.

mod command;
mod context;
mod effect;
pub(crate) mod notices;
mod outcome;
mod row;

pub use command::*;
pub use context::Context;
pub use effect::*;
pub use outcome::*;
pub use row::*;
