//! Decides which nodes restart next.

use std::collections::BTreeMap;

use super::fleet::{Node, Phase, Role, phases};
use super::record::Upgrade;

/// The nodes of a site, or one node outside sites.
#[derive(Default)]
struct Group<'a>(Vec<(&'a Node, Phase)>);

impl<'a> Group<'a> {
    fn has(&self, phase: &Phase) -> bool {
        self.0.iter().any(|it| it.1 == *phase)
    }

    fn has_turn(&self) -> bool {
        self.has(&Phase::Upgrading) || self.has(&Phase::Overdue)
    }

    fn next(&self) -> Option<&'a Node> {
        let ready = self.0.iter().find(|it| it.1 == Phase::Ready);
        ready.map(|it| it.0).filter(|_| !self.has_turn())
    }

    /// Whether a node has confirmed the binary, and no connected node still has to.
    fn has_passed(&self) -> bool {
        let is_done = |(node, phase): &(&Node, Phase)| {
            !node.is_up || matches!(phase, Phase::Upgraded | Phase::Skipped(_))
        };
        self.has(&Phase::Upgraded) && !self.has_turn() && self.0.iter().all(is_done)
    }
}

/// Advances an active upgrade, and returns the nodes that get a turn.
pub(super) fn decide<'a>(upgrade: &mut Upgrade, nodes: &'a [Node]) -> Vec<&'a Node> {
    let (mut masters, mut groups) = (Group::default(), BTreeMap::<&str, Group>::new());
    for (node, phase) in phases(upgrade, nodes) {
        if let Phase::Failed(why) = &phase {
            upgrade.halted = Some(format!("the binary failed on {}: {why}", node.name));
            return Vec::new();
        }
        if node.role == Role::Agent {
            groups
                .entry(node.group())
                .or_default()
                .0
                .push((node, phase));
        } else {
            masters.0.push((node, phase));
        }
    }
    if masters.has_turn() {
        return Vec::new();
    }
    let is_left = |(node, phase): &&(&Node, Phase)| {
        (node.votes() || node.is_up) && !matches!(phase, Phase::Upgraded | Phase::Skipped(_))
    };
    if let Some((node, phase)) = masters.0.iter().find(is_left) {
        let is_free = !groups.get(node.group()).is_some_and(Group::has_turn);
        // Wait until all masters have the binary: the one that restarts may hold the only copy.
        let is_copied = !masters.has(&Phase::Downloading);
        return Vec::from_iter((*phase == Phase::Ready && is_free && is_copied).then_some(*node));
    }
    upgrade.has_passed_masters = true;
    let is_busy = |it: &Group| it.has(&Phase::Upgrading) || it.next().is_some();
    upgrade
        .wave
        .retain(|name| groups.get(name.as_str()).is_some_and(is_busy));
    if upgrade.wave.is_empty() {
        upgrade.wave = next_wave(upgrade, &groups);
    }
    upgrade
        .wave
        .iter()
        .filter_map(|name| groups[name.as_str()].next())
        .collect()
}

fn next_wave(upgrade: &Upgrade, groups: &BTreeMap<&str, Group>) -> Vec<String> {
    let mut canaries = Vec::from_iter(upgrade.canaries.iter().map(String::as_str));
    canaries.retain(|name| groups.get(name).is_some_and(|it| !it.has_passed()));
    let size = match canaries.is_empty() && !groups.values().any(Group::has_passed) {
        true => 1,
        false => upgrade.wave_size as usize,
    };
    // A site that the new binary has cut off looks like one that has lost its uplink. Each group
    // with an unanswered turn therefore counts toward the size of later waves.
    let size = size.saturating_sub(groups.values().filter(|it| it.has_turn()).count());
    let mut ready = Vec::from_iter(groups.iter().filter(|(name, it)| {
        it.next().is_some() && (canaries.is_empty() || canaries.contains(name))
    }));
    ready.sort_by_key(|(_, it)| !it.has(&Phase::Upgraded));
    ready
        .into_iter()
        .take(size)
        .map(|(name, _)| (*name).to_owned())
        .collect()
}
