//! The limits of host names.

/// Bytes in the path of an entry of `hostnames`. More: refused.
pub const ROUTE_PATH_BYTES: usize = 255;
/// Host names that have an owner. More: new names are refused.
pub const OWNED_HOSTNAMES: usize = 50_000;
/// The same for the services in one top-level directory, so that one team cannot use all of them.
pub const OWNED_HOSTNAMES_PER_DIRECTORY: usize = 10_000;
