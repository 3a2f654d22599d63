//! Limits on JSON, TOML and YAML documents. A file that exceeds one is refused.

/// Levels of nested lists and objects.
pub const DEPTH: usize = 100;
/// Estimated bytes of memory for the keys and values of one file.
pub const TREE_BYTES: usize = 512 * 1024 * 1024;
/// The same for a Compose file, which a master can read too. It also limits the file's aliases.
pub const COMPOSE_TREE_BYTES: usize = 32 * 1024 * 1024;
/// Bytes of memory that the anchors and aliases of one YAML file may expand to.
pub const ALIAS_BYTES: usize = 128 * 1024 * 1024;
/// Characters of a value that an error quotes; the rest is cut off.
pub const QUOTED_CHARACTERS: usize = 60;
/// Bytes of the values in an environment file, after interpolation. More: refused. Ours.
pub const ENV_FILE_BYTES: usize = 1 << 20;
/// Defaults within defaults in an environment file. More: refused. Ours.
pub const ENV_NESTING: usize = 16;
