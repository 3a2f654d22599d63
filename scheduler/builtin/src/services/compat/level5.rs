//! The apply rules of format level 5 that later levels replace.

use shoal_api::{Feature, FormatLevel};

/// Whether every removal of a service moves its sized volumes to the trash.
pub(crate) fn trashes_stopped_volumes(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules6)
}

/// Whether an instance gets empty volumes when the agent with its own is gone, unless they have snapshots.
pub(crate) fn replaces_lost_volumes(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules6)
}

/// Whether only a container under Docker's rules is expected to have anonymous volumes, and gets data carried over to them.
pub(crate) fn carries_only_compose(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules6)
}
