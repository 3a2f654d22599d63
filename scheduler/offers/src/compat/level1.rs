//! Apply rules of format level 1 that later levels replace. They must not change.

use shoal_api::FormatLevel;

/// Whether an agent is refused if its idle reservations or unstarted tasks exceed its resources.
pub(crate) fn refuses_shrunk_agents(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}

/// Whether a task that is starting in a restored backup stays in that state although its agent reports it as running.
pub(crate) fn keeps_stale_starting_state(level: FormatLevel) -> bool {
    level == FormatLevel::FIRST
}
