//! Site jobs: which agents hold them, how far their holders are together, and their merged history.
//!
//! A site job is a local job with at most [`SITE_JOB_HOLDERS`] pins. Its holders are the agents that have a pin row. A
//! row stays while its pin is replaced or the job is disabled, so the holders keep their ranks.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::job::{JobName, JobRunId};
use shoal_api::local::Progress;
use shoal_api::ring::Ring;
use shoal_api::site::{SitePolicy, policy_in};
use shoal_api::{AgentId, Instant};

use super::local::{Candidate, PinOrder, PinRow};
use super::{EndedRow, JobRow, Jobs};
use crate::fleet::Fleet;
use crate::limits::{SITE_JOB_HOLDERS, SITE_JOBS};
use crate::placement::{ANY_INSTANCE, Filter, Needs};

/// The agents, as the leader sees them.
pub struct Agents<'a> {
    pub fleet: &'a dyn Fleet,
    /// Those that accept new work.
    pub available: &'a BTreeMap<AgentId, Candidate<'a>>,
    /// Those that have long been disconnected although their site is not dark.
    pub lost: &'a BTreeSet<AgentId>,
}

impl std::fmt::Debug for Agents<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agents").finish_non_exhaustive()
    }
}

/// A finished run, or times without a run.
#[derive(Clone, Copy, Debug)]
pub struct HistoryEntry<'a> {
    pub id: JobRunId,
    pub run: &'a EndedRow,
    /// Whether another holder of a site job ran the same time.
    pub is_duplicate: bool,
}

impl Jobs {
    /// The site of a job, if it declares one.
    pub fn site_of(&self, job: u64) -> Option<&SitePolicy> {
        policy_in(self.demands_of(job))
    }

    /// Checks that a site has room for a job.
    ///
    /// # Errors
    /// It has [`SITE_JOBS`] other jobs.
    pub fn check_site_size(&self, name: &JobName, site: &str) -> Result<(), String> {
        let own = self.job(name).map(|row| row.number);
        let others = self.locals().filter(|job| Some(*job) != own);
        let sites = others.filter_map(|job| self.site_of(job));
        match sites.filter(|policy| *policy.site == *site).count() < SITE_JOBS {
            true => Ok(()),
            false => Err(format!(
                "site {site} already has {SITE_JOBS} jobs, which is the limit; remove one to add {name}"
            )),
        }
    }

    /// The history of a job, oldest first. The holders of a site job report in any order, so it is sorted by time.
    pub fn history_of(&self, job: u64) -> Vec<HistoryEntry<'_>> {
        let entries = self.ended_of(job).map(|(id, run)| HistoryEntry {
            id,
            run,
            is_duplicate: false,
        });
        let mut entries: Vec<HistoryEntry<'_>> = entries.collect();
        if self.site_of(job).is_none() {
            return entries;
        }
        entries.sort_by_key(|entry| entry.run.due);
        let runner = |run: &EndedRow| run.local?.task.and(run.taker());
        for same in entries.chunk_by_mut(|a, b| a.run.due == b.run.due) {
            let runners: BTreeSet<AgentId> =
                same.iter().filter_map(|one| runner(one.run)).collect();
            for entry in same {
                entry.is_duplicate = runners.len() > 1 && runner(entry.run).is_some();
            }
        }
        entries
    }

    /// The changes to the holders of a site job.
    pub fn choose_holders(&self, job: u64, agents: &Agents<'_>, time: Instant) -> Option<PinOrder> {
        let (name, row) = self.numbered(job)?;
        let (mut placed, mut idle, mut off) = (Vec::new(), Vec::new(), Vec::new());
        // A pin that is stopping leaves no vacancy: its agent gets the new definition afterwards.
        let (mut kept, mut occupied) = (Vec::new(), 0);
        for (agent, pin) in self.pins_of(job) {
            let run = pin.run.and_then(|id| self.runs.get(&id));
            let run = run.filter(|run| run.is_placed());
            let Some(own) = run.and_then(|run| run.pin) else {
                idle.push((agent, pin.run));
                continue;
            };
            placed.push(agent);
            occupied += usize::from(!agents.lost.contains(&agent));
            match own.written == row.written && !self.is_suspended(row) {
                _ if own.ends => {}
                true => kept.push((agent, pin.run)),
                false => off.push((agent, pin.run)),
            }
        }
        let is_over = self
            .newest_pin(row)
            .is_some_and(|pin| pin.progress.left == Some(0));
        let is_wanted = !self.is_suspended(row) && !is_over;
        let vacancies = SITE_JOB_HOLDERS.saturating_sub(occupied);
        let mut chosen = Vec::new();
        if is_wanted && vacancies > 0 {
            chosen = self.candidates((name, row), &placed, agents);
            chosen.truncate(vacancies);
        }
        kept.sort_by_key(|(agent, _)| agents.lost.contains(agent));
        off.extend(kept.into_iter().skip(SITE_JOB_HOLDERS - chosen.len()));
        // The last rows stay, because they record which times are over.
        let has_holder = is_wanted && !(placed.is_empty() && chosen.is_empty());
        idle.retain(|(agent, run)| !chosen.contains(agent) && (run.is_some() || has_holder));
        off.extend(idle);
        let on = chosen.into_iter().filter(|agent| {
            let pin = self.pins.get(&(job, *agent));
            pin.is_none_or(|pin| pin.run.is_none() && pin.not_before <= time)
        });
        let on = on.map(|agent| (agent, self.site_progress(row, &agents.available[&agent])));
        let on: Vec<(AgentId, Progress)> = on.collect();
        (!on.is_empty() || !off.is_empty()).then_some(PinOrder {
            job,
            beginning: row.beginning,
            on,
            off,
        })
    }

    /// The agents that could get a pin, best first: those with room, then earlier holders, then along the ring. The
    /// search starts after the last of `placed`, so that a successor changes no holder's rank.
    fn candidates(
        &self,
        (name, row): (&JobName, &JobRow),
        placed: &[AgentId],
        agents: &Agents<'_>,
    ) -> Vec<AgentId> {
        let fleet = agents.fleet;
        let needs = Needs::job(&row.spec, self.demands_of(row.number));
        let filter = Filter::new(needs, fleet, []);
        let allowed = agents.available.iter().filter(|(agent, one)| {
            filter.allows(ANY_INSTANCE, **agent, one.info) && !placed.contains(agent)
        });
        let mut found: Vec<AgentId> = allowed.map(|(agent, _)| *agent).collect();
        if found.len() < 2 {
            return found;
        }
        let node = |agent: &AgentId| fleet.agent(*agent).map(|info| info.node);
        let ring = Ring::new(found.iter().chain(placed).filter_map(node));
        let order: Vec<_> = ring.order(name.as_str()).map(Some).collect();
        let rank = |agent: &AgentId| order.iter().position(|own| *own == node(agent));
        let last = placed.iter().filter_map(rank).max();
        found.sort_by_cached_key(|agent| {
            let free = fleet.available(*agent, None);
            let is_full = filter.needs.fit(&free, ANY_INSTANCE).is_none();
            let is_new = !self.pins.contains(&(row.number, *agent));
            (is_full, is_new, rank(agent) < last, rank(agent))
        });
        found
    }

    /// The holder that is furthest in the job's current schedule.
    fn newest_pin(&self, row: &JobRow) -> Option<&PinRow> {
        let pins = self.pins_of(row.number).map(|(_, pin)| pin);
        let pins = pins.filter(|pin| pin.since == row.beginning.written);
        pins.max_by_key(|pin| (pin.progress.taken, pin.progress.left == Some(0)))
    }

    /// Where a new pin starts: after the last time that any holder has reported.
    fn site_progress(&self, row: &JobRow, agent: &Candidate<'_>) -> Progress {
        let earlier = self.pins_of(row.number).map(|(_, pin)| pin);
        let pin = self
            .newest_pin(row)
            .or_else(|| earlier.max_by_key(|pin| pin.progress.taken));
        // The first holders run no time from before they could have had the job.
        let added = row.written.max(agent.registered);
        let added = (pin.is_none() && added > row.beginning.written).then_some(added);
        Progress {
            // A retry belongs to the holder whose run failed.
            again: None,
            ..row.resume(pin, added)
        }
    }

    /// Advances every holder's row to the newest one, so that the removal of a holder loses no progress.
    pub(super) fn share_progress(&mut self, job: u64) {
        let row = self.site_of(job).and(self.numbered(job));
        let Some(newest) = row.and_then(|(_, row)| self.newest_pin(row)).cloned() else {
            return;
        };
        let behind = self.pins_of(job).filter(|(_, pin)| {
            pin.since == newest.since && pin.progress.taken < newest.progress.taken
        });
        for agent in behind.map(|(agent, _)| agent).collect::<Vec<_>>() {
            self.pins.update(&(job, agent), |pin| {
                (pin.progress.taken, pin.progress.left) =
                    (newest.progress.taken, newest.progress.left);
            });
        }
    }
}
