//! Reports the versions of the nodes and the cluster's format level.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::HostPort;
use shoal_cli::setup::upgrade;
use shoal_client::client::Client;
use shoal_v1::upgrade::UpgradeStatus;

use super::{Finding, note, ok, some};
use crate::limits::DOCTOR_ANSWER;

/// Asks the first master that has the upgrade API.
pub fn look(client: &Client, masters: &[&HostPort]) -> Finding {
    let mut errors = BTreeSet::new();
    for master in masters {
        match upgrade::status(&client.sibling((*master).clone(), DOCTOR_ANSWER)) {
            Ok(status) => return finding(&status),
            Err(failure) => drop(errors.insert(failure.error)),
        }
    }
    let errors = some(&Vec::from_iter(errors));
    note(
        "upgrade",
        format!("no master reported the format level: {errors}"),
        "see `shoal upgrade status`",
    )
}

fn finding(status: &UpgradeStatus) -> Finding {
    let mut by_version: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for node in status.masters.iter().chain(&status.agents) {
        let version = node.version.as_deref().unwrap_or("unknown");
        by_version.entry(version).or_default().insert(&node.name);
    }
    let mut what = format!("format level {}", status.level);
    for (version, names) in by_version {
        what += &format!("; version {version} on {}", some(&Vec::from_iter(names)));
    }
    match status.next_step() {
        Some(step) => note("upgrade", what, step),
        None => ok("upgrade", what),
    }
}
