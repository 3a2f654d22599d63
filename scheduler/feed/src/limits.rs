//! The limits of this crate, each with what happens when it is reached.

use std::time::Duration;

/// Bytes in a table. More: agents keep their last version.
pub const TABLE_BYTES: usize = 16 * 1024 * 1024;
/// Bytes in a nested message that is one row. More: each of its fields is a row.
pub const ROW_BYTES: usize = 256;
/// Levels of nested messages that are split into rows. A deeper message is one row.
pub const ROW_DEPTH: usize = 4;
/// Changes that a publisher remembers. A subscriber that is further behind receives a full copy.
pub const HISTORY: usize = 64;
/// Tables on one connection. More: ignored.
pub const TABLES: usize = 16;
/// The first pause before an agent dials a master again. It doubles, and up to half of it is random.
pub const REDIAL_MIN: Duration = Duration::from_millis(100);
/// The longest such pause. A connection that lasts longer resets the pause.
pub const REDIAL_MAX: Duration = Duration::from_secs(2);
/// How long a connection stays open after its report has become empty. A fault that returns by then needs no handshake.
pub const REPORT_LINGER: Duration = Duration::from_secs(45);
