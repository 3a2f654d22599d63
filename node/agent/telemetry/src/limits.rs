//! The limits of forwarding.

use std::time::Duration;

/// Bytes in the smallest buffer. Less: refused. Ours.
pub const BUFFER_MIN_BYTES: u64 = 1024 * 1024;
/// Files into which a full buffer is divided. It drops one at a time. Ours.
pub const BUFFER_SEGMENTS: u64 = 16;
/// Bytes after which a buffer starts a new file, however large the buffer is. Ours.
pub const SEGMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Bytes that a buffer holds in memory while the disk is full. More: new data is dropped. Ours.
pub const MEMORY_BYTES: usize = 4 * 1024 * 1024;

/// Bytes in a log line. More: the line is split. Source: Docker's log drivers.
pub const LINE_BYTES: usize = 16 * 1024;
/// Bytes in a syslog message with its header. More: the line is split. Source: rsyslog accepts 8,096 by default, and
/// parses the excess as another message.
pub const SYSLOG_BYTES: usize = 8000;
/// Bytes of a label's value in a syslog message. More: truncated. Ours.
pub const LABEL_BYTES: usize = 256;
/// Entries in `forward_labels`. More: refused. Ours.
pub const LABELS: usize = 8;
/// Bytes in a file of headers or certificates. More: refused. Ours.
pub const FILE_BYTES: u64 = 1024 * 1024;

/// The pause between two rounds of reading the log files. Ours.
pub const ROUND: Duration = Duration::from_secs(1);
/// Bytes of a log file in one record. Ours.
pub const RECORD_BYTES: usize = 64 * 1024;
/// Lines in one record. Ours.
pub const RECORD_LINES: usize = 1000;
/// Records that one round reads from one file. The rest waits in the file. Ours.
pub const ROUND_RECORDS: usize = 16;
/// Rounds for which an unfinished line waits for more bytes. Ours.
pub const UNFINISHED_ROUNDS: u8 = 5;
/// Consecutive lists of running tasks that must lack a task before it counts as ended. Two can predate its start.
pub const ABSENT_LISTS: u8 = 3;
/// Tasks whose logs are followed. More: the output of further tasks is skipped until there is room. Ours.
pub const TASKS: usize = 16 * 1024;
/// The time between two syncs of logs, buffers and positions. A power cut can repeat or lose this much. Ours.
pub const CHECKPOINT: Duration = Duration::from_secs(5);
/// A larger step of the wall clock corrects the timestamps of buffered data. Ours.
pub const CLOCK_STEP: Duration = Duration::from_secs(2);

/// Uncompressed bytes at which a batch of logs is complete. Ours.
pub const BATCH_BYTES: usize = 512 * 1024;
/// Lines at which a batch is complete. Ours.
pub const BATCH_LINES: u64 = 4000;
/// The pause after a batch that emptied the buffer, because each batch costs a connection. Ours.
pub const BATCH_PAUSE: Duration = Duration::from_secs(3);
/// The time to connect to a receiver. Longer: the batch is retried. Ours.
pub const CONNECT: Duration = Duration::from_secs(10);
/// How long a receiver may take to read or confirm data. Longer: the batch is retried. Ours.
pub const STALL: Duration = Duration::from_secs(60);
/// How long a syslog connection stays open after a batch, in addition to the time that connecting took. Ours.
pub const SYSLOG_SETTLE: Duration = Duration::from_millis(100);
/// The first pause after a failure. It doubles with each further failure. Ours.
pub const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The longest such pause. Source: the OpenTelemetry Collector.
pub const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is honoured. Ours.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// Bytes in a response. More: only its status counts. Ours.
pub const RESPONSE_BYTES: usize = 64 * 1024;
/// Characters of a receiver's error message that are shown. Ours.
pub const MESSAGE_CHARS: usize = 120;

/// How long a destination fails before that is a problem. Ours.
pub const FAILING_AFTER: Duration = Duration::from_secs(30);
/// How long dropped data remains a problem. It exceeds the delay of the alert. Ours.
pub const DROPPING_FOR: Duration = Duration::from_secs(15 * 60);
/// The time between two updates of the problems. Ours.
pub const REPORT: Duration = Duration::from_secs(5);

const _: () = assert!(LINE_BYTES < RECORD_BYTES);
// Shoal adds at most eight labels, and a name with its punctuation has fewer than 64 bytes.
const _: () = assert!((LABELS + 8) * (LABEL_BYTES + 64) + 2048 < SYSLOG_BYTES);

/// How often the agent looks for new access logs of its ingress.
pub const ACCESS_LOG_SCAN: Duration = Duration::from_secs(2);
