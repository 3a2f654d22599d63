//! What the ledger reads from agents of release 0.4.

use shoal_api::{Feature, FormatLevel};

/// Whether the message of a failed task is that release's refusal of `pid = "host"`.
pub(crate) fn is_host_pid_refusal(message: &str, level: FormatLevel) -> bool {
    level.supports(Feature::HostPidPermissions)
        && message.contains("`pid = \"host\"` needs an agent with `allow_privileged`")
}
