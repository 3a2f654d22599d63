//! Limits on one Compose project. A project that exceeds one is refused, unless its comment says otherwise.

/// Bytes of memory that the project expands to, through aliases, variables, `extends`, port ranges and mounted files.
pub const EXPANSION_BYTES: usize = 32 * 1024 * 1024;
/// Bytes of one Compose file or environment file.
pub const SOURCE_BYTES: usize = 4 * 1024 * 1024;
/// Reads of Compose files and environment files.
pub const SOURCES: usize = 2_000;
/// Levels of `include`, of `extends`, and of a directory that is copied.
pub const NESTING: usize = 32;
/// Departures from YAML 1.2 in one file that Compose accepts, such as a `]` that is not indented.
pub const REPAIRS: usize = 200;
/// Enabled services.
pub const SERVICES: usize = 500;
/// Mounts of all services.
pub const MOUNTS: usize = 2_000;
/// Bytes of a key or a path.
pub const NAME_BYTES: usize = 1_024;
/// Ports in one range.
pub const RANGE_PORTS: usize = 1_024;
/// Bytes of a file or a directory that is copied into a definition. A larger directory becomes a volume.
pub const COPY_BYTES: usize = 1024 * 1024;
/// Entries of a directory that is copied into a definition. A larger directory becomes a volume.
pub const COPY_ENTRIES: usize = 1_000;
/// Bytes of a read-only directory that is copied into a definition. A larger one becomes a bundle.
pub const INLINE_BYTES: u64 = 64 * 1024;
/// Entries of such a directory.
pub const INLINE_ENTRIES: usize = 100;
/// Errors, and warnings, that are reported. One more says that the rest are omitted.
pub const DIAGNOSTICS: usize = 500;
/// Ports of one `expose` that are recorded. The native key takes no more.
pub const EXPOSED_PORTS: usize = 64;
/// The combinations of a host name and a path in one rule of Traefik.
pub const RULE_TERMS: usize = 256;
/// The same in all rules of a project.
pub const PROJECT_TERMS: usize = 4_096;
/// The middlewares of one router, including those of its chains. More: its host names answer 503.
pub const ROUTER_MIDDLEWARES: usize = 30;
/// The labels of Traefik in a project whose labels are translated.
pub const TRAEFIK_LABELS: usize = 2_000;
/// Bytes in the value of one of them.
pub const TRAEFIK_LABEL_BYTES: usize = 16 * 1024;
/// Bytes of a compiled `redirectregex`. More: the host names of its routers answer 503.
pub const TRAEFIK_REGEX_BYTES: usize = 256 * 1024;
/// Bytes of a writable directory that a definition holds until a task writes to it. A larger one is a volume from the start.
pub const SEED_BYTES: u64 = COPY_BYTES as u64 / 4;
/// Entries of such a directory.
pub const SEED_ENTRIES: usize = COPY_ENTRIES / 4;
