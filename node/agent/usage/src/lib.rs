//! Measures an agent's host, and keeps a week of the usage of the host and its services on the agent's disk.
//!
//! | Module | Job |
//! | --- | --- |
//! | `history` | The entry point: records readings, and answers queries |
//! | `report`, `timeline`, `window` | Sum samples into steps; map uptimes to the calendar; the period of a query |
//! | `store` | The files |
//! | `batch` | The stored form of samples |
//! | `reading`, `host`, `filesystems` | One measurement; `/proc` and `/sys`; the mounts that are safe to examine |
//!
//! The caller decides when to measure, and measures the tasks.

mod batch;
mod filesystems;
mod history;
mod host;
pub mod limits;
mod reading;
mod report;
mod store;
#[cfg(test)]
mod tests;
mod timeline;
mod window;

pub use history::History;
pub use host::Host;
pub use reading::{Clock, Process, Reading};
pub use report::add_agent;
pub use window::Window;
