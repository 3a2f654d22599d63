//! Triggers dependent jobs. Source: Chronos; that parents must succeed for the same scheduled time is ours.

use std::collections::BTreeSet;

use shoal_api::Timestamp;
use shoal_api::job::Switch;

use super::{Cause, Consequence, Fate, Jobs, Moment, RunRow};

impl Jobs {
    /// Records a parent's success in a wave, and starts each child whose parents are all done. The children of a
    /// backfill run are backfill runs too.
    pub(super) fn lead_on(
        &mut self,
        parent: u64,
        wave: Timestamp,
        cause: Cause,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let cause = match cause {
            Cause::Backfill => Cause::Backfill,
            Cause::Time | Cause::Parents | Cause::Hand => Cause::Parents,
        };
        let children = self.edges.range((parent, 0)..=(parent, u64::MAX));
        let children: Vec<u64> = children.map(|((_, child), _)| *child).collect();
        for child in children {
            self.edges.update(&(parent, child), |waves| waves.add(wave));
            let Some(wave) = self.complete(child, wave) else {
                continue;
            };
            let row = self.numbered(child);
            if row.is_some_and(|(_, row)| row.spec.switch == Switch::On) {
                let run = RunRow::new(wave, cause);
                self.admit(child, run, &[], now, out);
            }
        }
    }

    /// Consumes and returns the wave for which all parents of `child` have succeeded, if there is one.
    fn complete(&mut self, child: u64, wave: Timestamp) -> Option<Timestamp> {
        let edges = self.parents_of(child);
        let waves = |edge: &(u64, u64)| self.edges.get(edge).map_or(&[][..], |waves| &waves.0);
        let is_whole = edges.iter().all(|edge| waves(edge).contains(&wave));
        if self.share_a_beginning(&edges) {
            if is_whole {
                // Other waves stay, because a failed parent may be run again for them.
                for edge in &edges {
                    let done = |at: &Timestamp| *at != wave;
                    self.edges.update(edge, |waves| waves.0.retain(done));
                }
            }
            return is_whole.then_some(wave);
        }
        // Parents without a common root have unrelated times, so one success of each is enough. Source: Chronos.
        let newest: Vec<&Timestamp> = edges.iter().filter_map(|edge| waves(edge).last()).collect();
        let met = if is_whole {
            Some(wave)
        } else {
            newest.iter().copied().max().copied()
        };
        let met = met.filter(|_| newest.len() == edges.len())?;
        for edge in &edges {
            self.edges.update(edge, |waves| waves.0.clear());
        }
        Some(met)
    }

    fn parents_of(&self, job: u64) -> Vec<(u64, u64)> {
        let parents = self.numbered(job).map_or(&[][..], |(_, row)| row.parents());
        let numbers = parents
            .iter()
            .filter_map(|name| Some(self.jobs.get(name)?.number));
        numbers.map(|parent| (parent, job)).collect()
    }

    /// Whether all these parents descend from one root job.
    fn share_a_beginning(&self, edges: &[(u64, u64)]) -> bool {
        let [first, rest @ ..] = edges else {
            return false;
        };
        if rest.is_empty() {
            return true;
        }
        let beginnings = |parent: u64| {
            let (mut above, mut seen, mut found) = (vec![parent], BTreeSet::new(), BTreeSet::new());
            while let Some(job) = above.pop() {
                if !seen.insert(job) {
                    continue;
                }
                let parents = self.parents_of(job);
                if parents.is_empty() {
                    found.insert(job);
                }
                above.extend(parents.iter().map(|(parent, _)| *parent));
            }
            found
        };
        let mut common = beginnings(first.0);
        for (parent, _) in rest {
            let own = beginnings(*parent);
            common.retain(|job| own.contains(job));
        }
        !common.is_empty()
    }

    /// The wave of a job's last run, if that was unsuccessful. Marking the job as succeeded completes this wave.
    pub(super) fn failed_wave(&self, job: u64) -> Option<Timestamp> {
        let (_, last) = self.ended_of(job).last()?;
        match last.fate {
            Fate::Failed | Fate::Killed | Fate::Missed | Fate::Lost => Some(last.due),
            Fate::Succeeded | Fate::Skipped | Fate::Moved => None,
        }
    }
}
