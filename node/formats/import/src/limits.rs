//! The limits of the converters. Input that exceeds one is refused.

/// The size of one file.
pub const FILE_BYTES: u64 = 4 * 1024 * 1024;
/// The processes of an Aurora task, and the entries of its port map.
pub const TASK_ENTRIES: usize = 256;
/// The text that the `{{…}}` references of one Aurora file insert.
pub const EXPANSION_BYTES: usize = 1024 * 1024;
/// How many references may lead from one to the next.
pub const REFERENCE_DEPTH: usize = 16;
/// The tags, handlers or join addresses of a Serf agent.
pub const LIST_ENTRIES: usize = 1024;
/// The characters of a key that a message quotes. The rest is cut off.
pub const QUOTED_CHARACTERS: usize = 80;
