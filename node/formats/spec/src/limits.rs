//! Limits on files in the native format.

/// Bytes that the variables of one file may expand to. A file that exceeds it is refused.
pub const EXPANSION_BYTES: usize = 64 * 1024 * 1024;
/// The same for a file that is sent to a master, as the console does. It equals the size of the largest change.
pub const REQUEST_EXPANSION_BYTES: usize = 6 * 1024 * 1024;
/// Bytes of a name or a key, which every error below it repeats. A longer one is refused.
pub const KEY_BYTES: usize = 4_096;
/// Invalid keys that are reported for one service or job. The rest appear once these are corrected.
pub const ERRORS_PER_OBJECT: usize = 20;
/// Bytes of a definition with `sites`, as JSON. A larger one is refused.
pub const SITE_DEFINITION_BYTES: usize = 256 * 1024;
/// Bytes that the site variables of one definition may expand to, for one site. A larger definition is refused.
pub const SITE_EXPANSION_BYTES: usize = 256 * 1024;
/// Bytes of a definition with `sites` as JSON, added up over the sites that it names. A larger definition is refused.
pub const SITE_SAMPLES_BYTES: usize = 16 * 1024 * 1024;
/// The crashes of a service within this time count as one round of a crash loop. Ours.
pub const CRASH_ROUND: std::time::Duration = std::time::Duration::from_millis(800);
/// The longest gap between two versions that `shoal rollback PROJECT` counts as one release. Ours.
pub const RELEASE_GAP: std::time::Duration = std::time::Duration::from_millis(250);
/// How long the stop of a project with sites waits for the dependents. Longer: it stops the rest. Ours.
pub const SITE_STOP_ORDER: std::time::Duration = std::time::Duration::from_secs(120);
/// Bytes of edited files in the request that applies a project. More: the command line sends them before that request.
/// Ours: the ledger holds them until they are written.
pub const EDITED_FILES_BYTES: usize = 2 << 20;
/// Bytes of the repository or the directory in a project's origin. More: the request is refused. Ours.
pub const ORIGIN_BYTES: usize = 4096;
