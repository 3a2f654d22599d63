//! Apply rules of format levels 1 to 3 that level 4 replaces. They must not change.

use shoal_api::{Feature, FormatLevel};

/// A launch needs room for its executor in the task table, even if the executor has a row already.
pub(crate) fn counts_running_executors_twice(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules4)
}
