//! The limits of this crate, each with what happens when it is reached.

/// Components that one path resolution visits on a kernel without `openat2`. More: it fails with ELOOP. Ours.
pub const RESOLVE_STEPS: usize = 8192;
