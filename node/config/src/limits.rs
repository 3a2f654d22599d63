//! The limits of this crate, each with what happens when it is reached and the source of its value.

/// The highest value of `backup_keep`.
pub const BACKUPS_KEPT: usize = 1_000;
pub(crate) use shoal_auth::limits::ACLS_BYTES;
pub(crate) use shoal_gossip_shell::limits::HANDLERS;

/// Bytes in a configuration file. More: refused. Ours.
pub const CONFIG_FILE_BYTES: u64 = 1024 * 1024;
/// Errors reported for a configuration file. More: omitted. Ours: a file with more is probably not a configuration
/// file.
pub const CONFIG_PROBLEMS: usize = 50;

/// Addresses in `http`. More: the node refuses to start. Ours.
pub const API_ADDRESSES: usize = 16;
/// Network interfaces for mDNS discovery. More: the node refuses to start.
pub const INTERFACES: usize = 16;
/// Resource names in one configuration value. More: refused. Ours: as many as fair sharing counts.
pub const RESOURCE_NAMES: usize = 16;
