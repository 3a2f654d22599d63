//! Reads the capability sets of processes. `isolators::restrictions` chooses those of a task.

use std::fs;

use shoal_api::isolation::CapabilitySet;

/// Whether a capability is in the effective set of this process.
pub fn has_capability(name: &str) -> bool {
    let capability = CapabilitySet::named(name).expect("the capability exists");
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    parse_capabilities(&status, "CapEff").is_some_and(|own| capability.is_within(own))
}

/// Parses a capability set from `/proc/PID/status`.
pub fn parse_capabilities(status: &str, name: &str) -> Option<CapabilitySet> {
    let mut lines = status.lines();
    let set = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    let bits = u64::from_str_radix(set.trim(), 16).ok()?;
    Some(CapabilitySet(bits))
}
