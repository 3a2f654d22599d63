//! The audit log of a node: changes, refusals and sensitive reads, in hash-chained files.
//!
//! Code that serves an HTTP request describes it through [`request`], which records it once. Other code records an
//! [`Event`]. Neither blocks: a thread of its own writes the files.

mod backlog;
mod chain;
mod entry;
pub mod limits;
mod log;
pub mod query;
mod queue;
pub mod request;

pub use backlog::{Backlog, Cursor, LOCAL_ACTION};
pub use entry::{Entry, Event, Outcome};
pub use log::{backlog, backlog_grown, flush, import, read, start};
