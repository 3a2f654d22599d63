//! The checkpoint log: its records, its byte format, and the state that replaying it gives.

pub mod frames;
mod record;
mod state;

pub use record::{BootId, Record, RecordError, Ticket};
pub(crate) use state::{StoredState, StoredTask, Violation};
