//! The limits of host names.

/// Bytes in the path of an entry of `hostnames`. More: refused.
pub const ROUTE_PATH_BYTES: usize = 255;
