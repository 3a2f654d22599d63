//! The limits of this crate, each with what happens when it is reached and the source of its value.

pub(crate) use shoal_serve_core::limits::EVENTS_AT_ONCE;

/// Bytes of all definitions of services that are changed at once. Ours: an entry of the quorum, in which each stands
/// about twice, has 16 MiB at most.
pub const DEFINITIONS_BYTES: usize = 6 * 1024 * 1024;
