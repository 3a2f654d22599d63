//! Source: docs/internals/sites.md. While fewer than half of a site's agents have a session, its unreachable instances
//! most likely still run. Masters keep them, and create no replacements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{AgentId, InstanceId, Instant, Machine, Timestamp};
use shoal_builtin::services::{Fate, ServiceRow};
use shoal_master::State;
use shoal_offers::{MachineMode, MachineRow};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "masters neither replace nor expunge the instances of a dark site";

/// How long the leader may take to notice that a site is dark.
const NOTICED: Duration = Duration::from_secs(3);

/// One service of a dark site.
#[derive(Debug)]
struct Dark {
    since: Instant,
    version: Timestamp,
    wanted: usize,
    /// Whether services are on hold after a restore, which defers a scale-down.
    is_on_hold: bool,
    /// The instances that are not being killed.
    kept: BTreeSet<InstanceId>,
    /// Those of them that are unreachable.
    lost: BTreeMap<InstanceId, AgentId>,
    /// The machines of their agents.
    machines: BTreeMap<AgentId, Machine>,
    /// The indexes of the other kept instances.
    reachable: BTreeMap<InstanceId, u32>,
}

impl Dark {
    fn of(state: &State, row: &ServiceRow, since: Instant) -> Dark {
        let (mut kept, mut lost) = (BTreeSet::new(), BTreeMap::new());
        for (id, instance) in state.services.instances_of(row.number) {
            let placed = instance.placed();
            if placed.is_none_or(|placed| placed.fate == Fate::Stays) {
                kept.insert(id);
                let placed = placed.filter(|placed| placed.lost.is_some());
                lost.extend(placed.map(|placed| (id, placed.agent)));
            }
        }
        let version = row.version;
        let machine = |agent: &AgentId| Some((*agent, state.offers.agent(*agent)?.info.machine()));
        let reachable = kept.iter().filter(|id| !lost.contains_key(id));
        let reachable = reachable.filter_map(|id| Some((*id, state.services.index_of(*id)?)));
        Dark {
            reachable: reachable.collect(),
            machines: lost.values().filter_map(machine).collect(),
            since,
            version,
            wanted: row.goal.instances as usize,
            is_on_hold: state.services.hold().is_some(),
            kept,
            lost,
        }
    }

    /// What masters did to the instances between this ledger and the next, unless an operator asked for it.
    fn change(&self, next: &Dark, state: &State) -> Option<String> {
        if self.version != next.version || (self.is_on_hold && self.kept.len() > self.wanted) {
            return None;
        }
        // Orphans that are reported after a restore can exceed the restored count, which is a scale-down too.
        let is_placed = |id: &&InstanceId| {
            (state.services.instance(**id)).is_some_and(|row| row.placed().is_some())
        };
        let adopted = next.kept.difference(&self.kept).filter(is_placed).count();
        let is_scaled_down = adopted > 0
            && next.kept.len() >= next.wanted
            && self.kept.difference(&next.kept).count() <= adopted;
        // An instance whose agent has reconnected may have ended by itself. An operator who drains an agent or takes its
        // machine down gives up its tasks.
        let is_away = |agent: AgentId| {
            let is_down = |it: &MachineRow| {
                it.mode == MachineMode::Down && self.machines.get(&agent) == Some(&it.machine)
            };
            state.drains.get(agent).is_none()
                && (state.offers.orders(agent)).is_none_or(|orders| orders.drain.is_none())
                && !state.offers.machines().any(is_down)
                && (state.offers.agent(agent)).is_none_or(|row| !row.is_connected())
        };
        let mut lost = self.lost.iter().filter(|_| !is_scaled_down);
        if let Some((id, agent)) =
            lost.find(|(id, agent)| !next.kept.contains(id) && is_away(**agent))
        {
            let row = state.services.instance(*id).and_then(|row| row.placed());
            let (fate, agent) = (row.map(|it| it.fate), state.offers.agent(*agent));
            let presence = agent.map(|row| row.presence);
            return Some(format!(
                "{id:?} is expunged: fate {fate:?}, agent {presence:?}"
            ));
        }
        // A replacement is created with the index of the lost instance, and waits for an offer. An orphan that an agent
        // reports after a restore is placed from the start.
        let services = &state.services;
        // Restarting a reachable instance that has just ended is allowed, even if a lost one has the same index.
        let has_ended = |index: Option<u32>| {
            (self.reachable.iter()).any(|(id, own)| Some(*own) == index && !next.kept.contains(id))
        };
        let new = next.kept.difference(&self.kept);
        let mut new = new.filter(|id| !has_ended(services.index_of(**id)));
        let replacement = new.find(|id| {
            let mut lost = next.lost.keys();
            !is_placed(id) && lost.any(|lost| services.index_of(*lost) == services.index_of(**id))
        })?;
        Some(format!("{replacement:?} replaces one of {:?}", next.lost))
    }
}

#[derive(Debug, Default)]
pub(super) struct DarkSitesAreSpared {
    /// The services of dark sites, by number.
    dark: BTreeMap<u64, Dark>,
}

impl Invariant for DarkSitesAreSpared {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let (earlier, now) = (std::mem::take(&mut self.dark), state.charter.time());
        for site in state.sites().values().filter(|site| site.is_dark()) {
            for (id, row) in &site.services {
                let before = earlier.get(&row.number);
                let after = Dark::of(state, row, before.map_or(now, |before| before.since));
                if let Some(before) = before.filter(|before| before.since + NOTICED <= now)
                    && let Some(change) = before.change(&after, state)
                {
                    return Err(format!("the site of {id} is dark, but {change}"));
                }
                self.dark.insert(row.number, after);
            }
        }
        Ok(())
    }
}
