//! Source: ours. A broken binary must reach as few nodes as possible, and cost no quorum.

use std::collections::BTreeMap;

use shoal_api::{NodeId, RaftId};
use shoal_controllers::upgrades::record::{NodeRecord, Turn, Upgrade};

use super::{Fact, Invariant};
use crate::cluster::controllers::upgrades::Groups;

/// The invariant's name in reports.
pub const NAME: &str =
    "an upgrade restarts masters singly, then canaries, then waves, one box of a site at a time";

#[derive(Debug)]
pub(super) struct UpgradesKeepTheirOrder {
    groups: Groups,
    /// The last turn of each node.
    turns: BTreeMap<NodeId, Turn>,
    /// The last release whose canary has run it, or has had no registered agent.
    past_canary: u64,
    /// The masters that have left the quorum. Their turns are never answered.
    removed: Vec<RaftId>,
}

/// A node that has reported, with its group unless it is a master.
type Node = (NodeId, Option<String>, NodeRecord);

impl Invariant for UpgradesKeepTheirOrder {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::MastersRemoved(removed) = fact {
            self.removed = removed.to_vec();
        }
        let (Fact::Ledger { state, .. } | Fact::Restored(state)) = fact else {
            return Ok(());
        };
        let Some(upgrade) = Upgrade::of(state) else {
            return Ok(());
        };
        let groups = self.groups;
        let agents = || {
            state
                .offers
                .agents()
                .map(|(_, it)| (it.info.node, Some(groups.of(&it.info))))
        };
        let masters = state.charter.masters();
        let nodes: Vec<Node> = masters
            .filter(|it| !self.removed.contains(&it.raft))
            .map(|it| (it.node, None))
            .chain(agents())
            .filter_map(|(node, group)| Some((node, group, state.records.get(&node.to_string())?)))
            .collect();
        let has_passed = |canary| {
            upgraded(&nodes, Some(canary), &upgrade)
                || agents().all(|it| it.1.as_ref() != Some(canary))
        };
        if upgrade.canaries.iter().all(has_passed) {
            self.past_canary = upgrade.release.id;
        }
        for (node, group, record) in &nodes {
            // After a restore, a node's report can reopen its old turn to upgrade. The leader has
            // not granted that turn, and the node declines it.
            if let Some(turn) = record.turn
                && self.turns.insert(*node, turn) != Some(turn)
                && matches!(fact, Fact::Ledger { .. })
                && let Some(why) = self.violation(&nodes, group.as_ref(), &upgrade)
            {
                return Err(format!(
                    "node {node} got a turn {why}: {upgrade:?} {nodes:?}"
                ));
            }
        }
        Ok(())
    }
}

impl UpgradesKeepTheirOrder {
    pub(super) fn new(groups: Groups) -> UpgradesKeepTheirOrder {
        UpgradesKeepTheirOrder {
            groups,
            turns: BTreeMap::new(),
            past_canary: 0,
            removed: Vec::new(),
        }
    }

    /// What is wrong with a new turn in this group.
    fn violation(
        &self,
        nodes: &[Node],
        group: Option<&String>,
        upgrade: &Upgrade,
    ) -> Option<&'static str> {
        let open = || nodes.iter().filter(|it| it.2.open_turn().is_some());
        let mut reports = nodes.iter().map(|it| &it.2.report);
        let has_failed = reports.any(|it| it.release == upgrade.release.id && it.failure.is_some());
        Some(match group {
            _ if has_failed || !upgrade.is_active() => "after the upgrade had to stop",
            _ if open().filter(|it| it.1.as_ref() == group).count() > 1 => {
                "beside another node of its site or quorum"
            }
            Some(_) if !upgraded(nodes, None, upgrade) || open().any(|it| it.1.is_none()) => {
                "before the masters"
            }
            Some(own)
                if self.past_canary != upgrade.release.id && !upgrade.canaries.contains(own) =>
            {
                "before the canary"
            }
            Some(_) if open().count() > upgrade.wave_size as usize => "beyond the size of a wave",
            Some(_) | None => return None,
        })
    }
}

/// Whether a node of the group has run the release.
fn upgraded(nodes: &[Node], group: Option<&String>, upgrade: &Upgrade) -> bool {
    nodes
        .iter()
        .any(|it| it.1.as_ref() == group && it.2.reached == upgrade.release.id)
}
