//! The in-memory buffer of ledger events, and the per-framework counts derived from them.

pub mod frameworks;
pub mod ring;
pub mod tally;
