//! The limits of this crate.

use std::time::Duration;

/// How long shell completion waits for the names of services and jobs. Longer: it offers none. Ours.
pub const NAME_COMPLETION: Duration = Duration::from_secs(1);
/// Bytes of the stack on which the client-only binary parses and runs a command. Ours: the default of Linux.
pub const STACK_BYTES: usize = 8 << 20;
