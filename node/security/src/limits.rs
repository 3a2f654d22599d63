//! The bounds of the security services.

use std::time::Duration;

/// The pause between attempts to commit the records of `shoal cluster init`.
pub const SEED_RETRY: Duration = Duration::from_millis(100);
