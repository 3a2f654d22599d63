//! The apply rules of format level 3 that later levels replace.

use shoal_api::FormatLevel;

/// Whether the deployment that removes a service never ends if its last instance stops during the hold after a restore.
pub(super) fn forgets_removals_on_hold(level: FormatLevel) -> bool {
    level <= FormatLevel(3)
}
