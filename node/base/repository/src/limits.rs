//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// The least bytes in a chunk, except the last of a file.
pub const CHUNK_LEAST: usize = 32 * 1024;
/// The average bytes in a chunk. A change of the chunk sizes uploads all data again.
pub const CHUNK_AVERAGE: usize = 128 * 1024;
/// The most bytes in a chunk. A sender of more is refused.
pub const CHUNK_MOST: usize = 512 * 1024;
/// Chunks and files in one upload, about 1 TiB. More: it fails.
pub const UPLOAD_MESSAGES: usize = 8 * 1024 * 1024;
/// Bytes in the header of one message. More: the upload fails.
pub const LINE_BYTES: u64 = 16 * 1024;
/// The size at which a pack is stored. A crash loses at most this much of an upload.
pub const PACK_BYTES: usize = 4 * 1024 * 1024;
/// Chunks that a sequential reader downloads at once.
pub const READ_AHEAD_CHUNKS: usize = 32;
/// Packs in one index file. More: another file.
pub const INDEX_PACKS: usize = 256;
/// Bytes in one response of S3. More: the request fails.
pub const OBJECT_BYTES: usize = 512 * 1024 * 1024;
/// Attempts of one request to S3. More failures: the operation fails.
pub const S3_ATTEMPTS: u32 = 6;
/// The pause before the second attempt. It doubles for each further one.
pub const S3_BACKOFF: Duration = Duration::from_millis(100);
/// The time to connect to S3. Longer: the attempt fails.
pub const S3_CONNECT: Duration = Duration::from_secs(5);
/// The time for one attempt. Longer: it fails.
pub const S3_REQUEST: Duration = Duration::from_secs(100);
/// How long a signature is valid, and so how far the clock may lag. More: S3 refuses the request.
pub const S3_SIGNATURE: Duration = Duration::from_secs(900);
/// The time for one request to a cloud's metadata service. Longer: the operation fails.
pub const METADATA_REQUEST: Duration = Duration::from_secs(3);
/// How long the credentials of an instance role are used. The service replaces them five minutes before they expire.
pub const ROLE_CREDENTIALS: Duration = Duration::from_secs(120);
/// Descriptions of backups in a master's memory, of about 500 bytes each. More: others are downloaded again.
pub const CACHED_DESCRIPTIONS: usize = 20_000;
