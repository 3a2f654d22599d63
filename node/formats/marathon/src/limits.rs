//! Limits on the definitions of apps, pods and groups. A definition that exceeds one is refused.

pub use shoal_workload::limits::{
    CHECKS, CONTAINERS, DISK_CONSTRAINTS, INSTANCES, PORTS, QUERY_BYTES, SIZE, STOPS,
    VARIABLES_BYTES, VOLUMES,
};

/// Levels of nested groups in one request.
pub const DEPTH: usize = 32;
/// Validation errors that one refusal lists; the rest are omitted.
pub const DETAILS: usize = 100;
/// Bytes of the path and of the message of one validation error; the rest is cut off.
pub const DETAIL_BYTES: usize = 2 * 1024;
/// Apps, pods, groups and dependencies of groups in one request; more get 413.
pub const ITEMS_PER_REQUEST: usize = 100_000;
/// Entries in the `uris` of one app.
pub const URIS: usize = 10_000;
