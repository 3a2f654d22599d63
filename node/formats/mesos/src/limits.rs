//! Limits on the requests of Mesos clients, and on the errors that report them.

/// Bytes of one call's body; a longer one is refused with 413. Ours.
pub const CALL_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of memory that the message of one call may take; one that would take more is refused with 413.
/// Ours: ten thousand tasks, each with a command and half a dozen resources, fit.
pub const MESSAGE_MEMORY: usize = 16 * CALL_BYTES;
/// Bytes of memory that a call may take once decoded, however short it is. A call that takes more must also stay within
/// [`JSON_EXPANSION`] or [`PROTOBUF_EXPANSION`].
pub const MESSAGE_MEMORY_FLOOR: usize = 8 * 1024 * 1024;
/// How many times its length a JSON call may take once decoded; more is refused with 413.
pub const JSON_EXPANSION: usize = 64;
/// How many times its length a protobuf call may take once decoded; more is refused with 413.
pub const PROTOBUF_EXPANSION: usize = 256;
/// Messages without any field in one call; more are refused with 413.
pub const EMPTY_MESSAGES: usize = 200_000;
/// Bytes in a body up to which its decoded size is not estimated, because it cannot exceed the limits. Ours.
pub const UNWEIGHED_BYTES: usize = 4 * 1024;
/// Levels of nested messages in a protobuf body. Source: prost's own limit.
pub const MESSAGE_DEPTH: usize = 100;
/// Bytes in one RecordIO record that the decoder accepts. Ours.
pub const RECORD_BYTES: usize = 64 * 1024 * 1024;
/// Digits in the length of a record. Ours.
pub const RECORD_LENGTH_DIGITS: usize = 10;
/// Missing required fields that one refusal names. Ours.
pub const MISSING_FIELDS: usize = 16;
/// Bytes of a body that an error quotes. Ours.
pub const QUOTED_BYTES: usize = 256;
/// Bytes after which a v0 listing flushes its buffer. Ours.
pub const LISTING_CHUNK_BYTES: usize = 64 * 1024;
/// Bytes in the name of a nested container. Source: Mesos.
pub const CONTAINER_NAME_BYTES: usize = 242;
/// Levels of nested containers, including the task's own. Ours: their directories are nested too.
pub const CONTAINER_DEPTH: usize = 8;
/// The longest duration of a decline filter. Source: Mesos, 365 days.
pub const REFUSE_SECONDS: f64 = 365.0 * 24.0 * 60.0 * 60.0;

const _: () = assert!(CALL_BYTES < RECORD_BYTES);
const _: () = assert!(10_u64.pow(RECORD_LENGTH_DIGITS as u32) > RECORD_BYTES as u64);
const _: () = assert!(CALL_BYTES < shoal_api::limits::SESSION_MESSAGE_BYTES);
/// Resource names in one quota guarantee or limit. More: refused. Ours.
pub const QUOTA_NAMES: usize = 64;
