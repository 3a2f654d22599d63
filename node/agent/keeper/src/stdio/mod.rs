//! The standard streams of tasks: log files, FIFOs and pseudo-terminals.

pub(crate) mod log_file;
pub(crate) mod relay;
pub(crate) mod terminal;
