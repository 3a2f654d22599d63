//! The limits of this crate, each with what happens when it is reached and the source of its value.

pub(crate) use shoal_serve_core::limits::EVENTS_AT_ONCE;

/// Bytes of all service definitions in one change. More: refused. Ours: a ledger entry holds 16 MiB and contains each
/// definition about twice.
pub const DEFINITIONS_BYTES: usize = 6 * 1024 * 1024;
