//! Source: ours. A broken binary must reach as few nodes as possible, and cost no quorum.

use std::collections::BTreeMap;

use shoal_controllers::upgrades::record::{NodeRecord, Turn, Upgrade};

use super::{Fact, Invariant};
use crate::cluster::controllers::upgrades::pair_of;

/// What it says.
pub const NAME: &str =
    "an upgrade restarts masters singly, then canaries, then waves, one box of a site at a time";

/// The turns in the previous state, by node.
#[derive(Debug, Default)]
pub(super) struct UpgradesKeepTheirOrder(BTreeMap<String, Turn>);

impl Invariant for UpgradesKeepTheirOrder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let upgrade = Upgrade::of(state).unwrap_or_default();
        let agents = state
            .offers
            .agents()
            .map(|(_, it)| (it.info.node, it.info.site().map(|it| pair_of(&it))));
        let all = state
            .charter
            .masters()
            .map(|it| (it.node, None))
            .chain(agents);
        let nodes = Vec::from_iter(all.filter_map(|(node, site)| {
            Some((
                node,
                site,
                state.records.get::<NodeRecord>(&node.to_string())?,
            ))
        }));
        let open = || nodes.iter().filter(|it| it.2.open_turn().is_some());
        for (node, site, record) in open() {
            let turn = record.turn.expect("it is open");
            if self.0.insert(node.to_string(), turn) == Some(turn) {
                continue;
            }
            let has_failed = nodes
                .iter()
                .any(|it| it.2.report.release == turn.release && it.2.report.failure.is_some());
            let upgraded = |site: Option<&String>| {
                nodes
                    .iter()
                    .filter(|it| it.1.as_ref() == site && it.2.reached == turn.release)
                    .count()
            };
            let violation = match site {
                _ if has_failed || !upgrade.is_active() => "after the upgrade had to stop",
                _ if open().filter(|it| it.1 == *site).count() > 1 => {
                    "beside another node of its site or quorum"
                }
                None => continue,
                Some(_) if upgraded(None) == 0 || open().any(|it| it.1.is_none()) => {
                    "before the masters"
                }
                Some(own)
                    if upgrade
                        .canaries
                        .iter()
                        .any(|it| it != own && upgraded(Some(it)) == 0) =>
                {
                    "before the canary"
                }
                Some(_) if open().count() > upgrade.wave_size as usize => {
                    "beyond the size of a wave"
                }
                Some(_) => continue,
            };
            return Err(format!("node {node} got a turn {violation}: {upgrade:?}"));
        }
        Ok(())
    }
}
