//! The commands that inspect or repair the data directory of a node: `shoal inspect`, `restore`, `reset`, `quorum recover`
//! and `quorum reset`.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod backup;
pub mod inspect;
mod limits;
pub mod offline;
pub mod recover;
pub mod reset;
pub mod restore;
