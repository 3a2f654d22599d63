//! Apply rules of format levels 1 and 2 that later levels replace. They must not change: old logs replay through them.

use shoal_api::FormatLevel;

/// Whether the orphans of a built-in framework that the backup did not know wait until it is next used. Until then their
/// status updates are not acknowledged, and the pins of jobs keep starting runs.
pub(crate) fn ignores_orphans_without_framework(level: FormatLevel) -> bool {
    level <= FormatLevel(2)
}
