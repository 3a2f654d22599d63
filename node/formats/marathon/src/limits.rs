//! Limits on the definitions of apps, pods and groups. A definition that exceeds one is refused.

/// Instances of one app or pod.
pub const INSTANCES: u64 = 100_000;
/// Ports of one app or pod.
pub const PORTS: usize = 100;
/// Health checks of one app.
pub const CHECKS: usize = 16;
/// Containers of one pod.
pub const CONTAINERS: usize = 64;
/// Bytes of the environment variables and labels of all containers of a pod. Each container has a copy of the pod's.
pub const VARIABLES_BYTES: usize = 4 * 1024 * 1024;
/// Canary steps of one update.
pub const STOPS: usize = 20;
/// Bytes of the Prometheus expression of an autoscaled service.
pub const QUERY_BYTES: usize = 4096;
/// Volumes of one app, and persistent volumes of one pod.
pub const VOLUMES: usize = 20;
/// Size of one persistent volume, in MB.
pub const SIZE: u64 = 1 << 40;
/// Constraints on the disk of one persistent volume.
pub const DISK_CONSTRAINTS: usize = 8;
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
