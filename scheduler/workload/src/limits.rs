//! Limits on workloads. A definition that exceeds one is refused.

use std::time::Duration;

/// Instances of one service.
pub const INSTANCES: u64 = 100_000;
/// Ports of one service.
pub const PORTS: usize = 100;
/// Health checks of one service.
pub const CHECKS: usize = 16;
/// Containers of one pod.
pub const CONTAINERS: usize = 64;
/// Bytes of the environment variables and labels of all containers of a pod. Each container has a copy of the pod's.
pub const VARIABLES_BYTES: usize = 4 * 1024 * 1024;
/// Canary steps of one update.
pub const STOPS: usize = 20;
/// Bytes of the Prometheus expression of an autoscaled service.
pub const QUERY_BYTES: usize = 4096;
/// Persistent volumes of one service, and all volumes of one Marathon app.
pub const VOLUMES: usize = 20;
/// Size of one persistent volume, in MB.
pub const SIZE: u64 = 1 << 40;
/// Constraints on the disk of one persistent volume.
pub const DISK_CONSTRAINTS: usize = 8;
/// Volumes of any kind in one container.
pub const MOUNTS: usize = 1_000;
/// Bytes of a command, of one argument or of one environment variable, with the terminating NUL. Source: execve(2).
pub const ARGUMENT_BYTES: usize = 131_072;
/// Any duration in a workload: 100 years.
pub const LONGEST_TIME: Duration = Duration::from_secs(3_155_760_000);
/// Errors that are reported for one workload; the rest are omitted.
pub const ERRORS: usize = 100;
/// Slots of a lane on one agent. More are refused.
pub const LANE_MAX_SLOTS: u32 = 1_024;
/// The `timeout` of a lane. A longer one is refused.
pub const LANE_MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// The highest `snapshots.keep`. Ours.
pub const SNAPSHOTS_KEPT: u32 = 100;
/// The lowest `snapshots.every`. Ours: each snapshot freezes the service briefly.
pub const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(10);
/// Entries in each of `extra_hosts`, `tmpfs`, `sysctls` and `devices` of one container.
pub const CONTAINER_ENTRIES: usize = 256;
/// Bytes of a `hostname`. Source: sethostname(2).
pub const HOSTNAME_BYTES: usize = 64;
/// Bytes in the full name of a named volume, which becomes the name of a directory.
pub const VOLUME_NAME_BYTES: usize = 250;
/// Bytes in the `file` and `files` of all volumes of one container. Ours: the ledger stores them with each task.
pub const FILE_BYTES: usize = 1024 * 1024;
/// The number of those files.
pub const FILES: usize = 1_000;
/// Private networks of one workload.
pub const PRIVATE_NETWORKS: usize = 16;
/// Ports in the `expose` of one service. More: refused.
pub const EXPOSED_PORTS: usize = 64;
/// Aliases of one workload in one private network.
pub const NETWORK_ALIASES: usize = 32;
/// Bytes in the name of a private network, and in an alias. Source: RFC 1035.
pub const NETWORK_NAME_BYTES: usize = 253;

/// Mount options of one NFS volume. More: refused. Ours: they fit in the page that mount(2) reads.
pub const NFS_OPTIONS: usize = 32;
/// Bytes of a port's `http` table as JSON, times its host names. Ours: every agent receives a copy for each name.
pub const ROUTE_OPTIONS_BYTES: usize = 64 * 1024;
/// The shortest `update.watch` with `max_error_rate`. It covers several measurements.
pub const ERROR_RATE_WATCH_MIN: std::time::Duration = std::time::Duration::from_secs(10);
/// Bytes of the compiled `url_regex` of a rewrite.
pub const REWRITE_REGEX_BYTES: usize = 256 * 1024;
/// Rewrites before the authentication of a route, and after it.
pub const REWRITES: usize = 32;
/// The rewrites with a `url_regex` in all ports of a service.
pub const REWRITE_REGEXES: usize = 100;
