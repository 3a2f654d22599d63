//! The limits of the ledger. Larger input is rejected with a typed error.

/// Commands in one entry. Ours: a whole allocation cycle, or what one append gathers.
pub const COMMANDS_PER_ENTRY: usize = 65_536;
/// Bytes of one command's body. Ours: a hello of an agent with ten thousand tasks fits.
pub const COMMAND_BODY_BYTES: usize = 32 * 1024 * 1024;
/// Bytes of one encoded entry. Ours; it must fit a peer frame.
pub const ENTRY_BYTES: usize = 64 * 1024 * 1024;
/// Rows in one table chunk, which is the unit of copy-on-write. Ours: small enough that a write to a shared
/// table takes microseconds, large enough that a snapshot view holds few pointers.
pub const ROWS_PER_CHUNK: usize = 16;
/// Chunks in one table branch, which bounds the pointers copied by one write. Ours: a table of a million rows
/// has a few hundred branches.
pub const CHUNKS_PER_BRANCH: usize = 128;
/// Command results retained per sender for deduplication; further requests are refused until older results
/// are evicted. Ours: more than a master keeps in flight.
pub const OUTCOMES_PER_SENDER: usize = 65_536;
/// Bytes in one retained command result. Ours: the task keys of the largest ACCEPT call fit.
pub const OUTCOME_BYTES: usize = 8 * 1024 * 1024;
/// Command senders tracked; at the limit, the one that has been idle longest is evicted. Ours: many times the
/// number of masters in a cluster's lifetime.
pub const SENDERS: usize = 1_024;
/// Bytes after which a snapshot starts a new chunk. Ours: one piece of a transfer.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 * 1024;
/// Bytes of one row in a snapshot; a chunk holds at least one row. Ours.
pub const SNAPSHOT_ROW_BYTES: usize = 32 * 1024 * 1024;

const _: () = assert!(COMMAND_BODY_BYTES < ENTRY_BYTES);
const _: () = assert!(OUTCOME_BYTES < SNAPSHOT_ROW_BYTES);
const _: () = assert!(SNAPSHOT_CHUNK_BYTES < SNAPSHOT_ROW_BYTES);
const _: () = assert!(ROWS_PER_CHUNK >= 4 && CHUNKS_PER_BRANCH >= 4);
