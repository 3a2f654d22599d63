//! Source: ours. Canary sites, waves and pauses limit the sites that a bad version can reach.

use std::collections::BTreeMap;

use shoal_api::Command;
use shoal_controllers::rollouts::record::{Pause, Phase, Rollout, Site};
use shoal_ledger::records::Records;
use shoal_master::site_settings;

use super::{Fact, Invariant};
use crate::cluster::controllers::records::{ROLLOUTS, command, deployed};

/// The invariant's name in reports.
pub const NAME: &str = "a site gets a version only in a committed wave that the policy allows";

#[derive(Debug, Default)]
pub(super) struct RolloutsKeepTheirWaves {
    revision: u64,
    rollouts: [Rollout; ROLLOUTS.len()],
    /// For each rollout and site, the commands that a committed record has let the leader write.
    released: BTreeMap<(&'static str, String), Vec<Command>>,
}

impl Invariant for RolloutsKeepTheirWaves {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Restored(state) = fact {
            self.revision = state.records.revision();
            self.rollouts = ROLLOUTS.map(|(name, _)| state.records.get(name).unwrap_or_default());
        }
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let revision = state.records.revision();
        let commits = revision - std::mem::replace(&mut self.revision, revision);
        for ((name, _), old) in ROLLOUTS
            .into_iter()
            .zip(&mut self.rollouts)
            .filter(|_| commits > 0)
        {
            let new: Rollout = state.records.get(name).unwrap_or_default();
            for (site, it) in &new.sites {
                let versions = new.earlier.iter().chain([&new.target]);
                let written = versions
                    .filter(|version| it.phase() == Phase::Writing && it.attempt == version.number);
                let released = self.released.entry((name, site.clone())).or_default();
                released.extend(written.filter_map(command));
            }
            check_wave(old, &new, &state.records)
                .map_err(|why| format!("{name} starts {why}: {old:?} became {new:?}"))?;
            *old = new;
        }
        for ((name, site), released) in &self.released {
            if let Some(command) = deployed(state, name, site).filter(|it| !released.contains(it)) {
                return Err(format!(
                    "{name} has {command:?} at {site}, which no record allowed"
                ));
            }
        }
        Ok(())
    }
}

fn check_wave(old: &Rollout, new: &Rollout, records: &Records) -> Result<(), &'static str> {
    let is_busy = |site: &Site| site.attempt == new.target.number && site.is_busy();
    let busy = || {
        new.sites
            .iter()
            .filter(|(_, site)| is_busy(site) && !site.is_dark)
    };
    let started = busy().filter(|(name, _)| !old.sites.get(*name).is_some_and(is_busy));
    let started: Vec<&String> = started.map(|(name, _)| name).collect();
    if started.is_empty() {
        return Ok(());
    }
    let policy = new.target.read().expect("it is a definition").sites();
    let is_guarded = !policy.canaries.is_empty() && !new.is_promoted && !new.is_complete;
    // The simulated operator sets only update windows that never open during a run.
    let is_closed = |site: &&String| {
        new.sites[*site].version > 0 && !site_settings::of(records, site).update_window.is_empty()
    };
    if new.target.restores.is_none() && started.iter().any(is_closed) {
        Err("an update outside its window")
    } else if matches!(new.pause(), Pause::Operator | Pause::Failures) {
        Err("a wave while it is paused")
    } else if is_guarded && started.iter().any(|site| !policy.canaries.contains(site)) {
        Err("a wave before its promotion")
    } else if !is_guarded && busy().count() > policy.wave() {
        Err("more sites than a wave has")
    } else {
        Ok(())
    }
}
