//! The agent's write-ahead log. `batch` collects records, `store` writes them on its thread, and `log` is the file.

pub mod batch;
#[cfg(test)]
mod fault_tests;
pub mod log;
mod reserve;
pub mod store;
