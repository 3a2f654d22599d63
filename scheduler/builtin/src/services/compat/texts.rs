//! Reads the causes that old agents and released rows express only as text.

use shoal_api::policy::PROCESS_EXITED;

/// The stored reason of a deployment that an operator has paused, from level 2 and at level 1.
pub(crate) const PAUSED: [&str; 2] = ["an operator paused it", "somebody wants it"];
/// The same for a cancelled one.
pub(crate) const CANCELLED: [&str; 2] = ["an operator cancelled it", "somebody cancelled it"];

/// Whether an operator, and not a failure, is the stored reason why a deployment paused, ended or was undone.
pub fn is_by_operator(reason: &str) -> bool {
    PAUSED.contains(&reason) || CANCELLED.contains(&reason)
}

/// Whether the message of a RUNNING update reports a failed process. This is the rule of level 4, and of agents
/// before release 0.5 at any level.
pub(crate) fn reports_failed_process(message: &str) -> bool {
    message.starts_with(PROCESS_EXITED) && !message.ends_with("exited with status 0")
}
