//! Forwards an agent's task logs by OTLP and syslog, and its metrics by Prometheus remote write.
//!
//! ```text
//! log files ─► tail ─► collector ─┬─► buffer ─► destination ─► otlp
//!                                 └─► buffer ─► destination ─► syslog
//! metrics ─────────────► scrapes ───► buffer ─► destination ─► remote_write
//! ```
//!
//! Delivery is in order and at least once. Each destination has its own buffer, so none delays another, and tasks
//! only write to their files, so nothing here can block them. Start at [`Forwarder`].
//!
//! # Modules
//!
//! - `forwarder`, `settings`: wiring; destinations and credentials.
//! - `tail`, `collector`: follow log files, and save the read positions.
//! - `buffer`, `record`: the bounded queue on disk, and its entries.
//! - `destination`, `health`: sending with retries; metrics and problems.
//! - `otlp`, `syslog`, `remote_write`, `post`: the protocols.

mod buffer;
mod collector;
mod destination;
mod forwarder;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod health;
pub mod limits;
mod otlp;
mod post;
mod record;
mod remote_write;
pub mod settings;
mod syslog;
mod tail;
#[cfg(test)]
mod tests;

pub use collector::{TaskLogs, Tasks};
pub use forwarder::Forwarder;
pub use health::{Problems, register_metrics};
pub use record::Labels;
