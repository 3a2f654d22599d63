//! Reconciliation at format level 1, which treats a service as a count of instances without indexes.
//!
//! Release 0.1 defines these rules, so they must not change. See `compat::level1`.

use shoal_api::{InstanceId, Instant};

use super::balance::{Rank, rank};
use super::rolling::Generation;
use crate::services::instances::is_inactive;
use crate::services::{Consequence, Fate, Goal, Moment, Pace, ServiceRow, Services, Stage};

/// The instances of one service, classified against its goal.
#[derive(Default)]
struct Census {
    /// Those of the goal's configuration, each with its rank for stopping.
    new: Vec<(Rank, InstanceId)>,
    /// The outdated ones.
    old: Vec<(Rank, InstanceId)>,
    /// How many of `new` and `old` are serving.
    serving: u32,
    old_serving: u32,
    /// How many are stopping. They are in neither list.
    stopping: u32,
}

impl Services {
    /// Starts and stops instances until their numbers match the goal.
    pub(super) fn converge_count(
        &mut self,
        service: u64,
        goal: &Goal,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let wanted = goal.instances as usize;
        let mut census = self.census(service, goal, now.time);
        let (new, old) = (census.new.len(), census.old.len());
        let (least, most) = goal.bounds();
        let surge = (most as usize).saturating_sub(new + old + census.stopping as usize);
        if goal.pace == Pace::Held || (old == 0 && goal.newest() == goal.instances) {
            let total = new + old;
            // The last replaced instances may still be stopping.
            let replaces = goal.former.is_some() && goal.pace == Pace::Goes;
            // An instance with persistent volumes starts only after its predecessor has stopped.
            let is_strict = goal.spec.upgrade.is_strict() || goal.spec.is_resident();
            let surge = match replaces || is_strict {
                true => surge,
                false => usize::MAX,
            };
            let missing = wanted.saturating_sub(total).min(surge);
            self.start_many(service, missing, Generation::Newest, now);
            let mut all = census.new;
            all.append(&mut census.old);
            self.stop_lowest(all, total.saturating_sub(wanted), out);
            return;
        }
        // At this stage of the update, `newest` instances are new and the others keep the former definition.
        let newest = goal.newest() as usize;
        let kept = match goal.former {
            Some(_) => wanted - newest,
            None => 0,
        };
        // Old instances that are not serving stop immediately, and the others as the minimum healthy count allows.
        let idle = old - census.old_serving as usize;
        let above_minimum = census.serving.saturating_sub(least).min(census.old_serving);
        let to_stop = (idle + above_minimum as usize).min(old.saturating_sub(kept));
        let missing = newest.saturating_sub(new).min(surge);
        let lost = kept.saturating_sub(old).min(surge - missing);
        self.stop_lowest(census.new, new.saturating_sub(newest), out);
        self.stop_lowest(census.old, to_stop, out);
        self.start_many(service, missing, Generation::Newest, now);
        self.start_many(service, lost, Generation::Former, now);
    }

    fn census(&self, service: u64, goal: &Goal, now: Instant) -> Census {
        let (spec, watch) = (&goal.spec, goal.spec.trial.watch);
        let mut census = Census::default();
        for (id, row) in self.instances_of(service) {
            let is_new = row.configured == goal.configured;
            let serves = match &row.stage {
                Stage::Waiting { .. } => false,
                Stage::Placed(placed) if placed.fate == Fate::Ends => {
                    census.stopping += 1;
                    continue;
                }
                // It is replaced. If it returns, the service has a surplus instance.
                Stage::Placed(placed) if is_inactive(placed, spec, now) => continue,
                Stage::Placed(placed) if is_new => placed.has_served(watch, now),
                Stage::Placed(placed) => placed.serves(),
            };
            census.serving += u32::from(serves);
            census.old_serving += u32::from(serves && !is_new);
            let rank = rank(row, spec, serves);
            match is_new {
                true => census.new.push((rank, id)),
                false => census.old.push((rank, id)),
            }
        }
        census
    }

    fn start_many(&mut self, service: u64, count: usize, generation: Generation, now: Moment) {
        for _ in 0..count {
            self.start(service, generation, now);
        }
    }

    fn stop_lowest(
        &mut self,
        mut among: Vec<(Rank, InstanceId)>,
        count: usize,
        out: &mut Vec<Consequence>,
    ) {
        if count == 0 {
            return;
        }
        among.sort_unstable();
        for (_, id) in among.into_iter().take(count) {
            self.stop(id, out);
        }
    }

    /// Whether a service has exactly its desired instances, and all of them are serving.
    pub(super) fn is_count_reached(&self, row: &ServiceRow, now: Moment) -> bool {
        let watch = row.goal.spec.trial.watch;
        let mut serving = 0;
        for (_, instance) in self.instances_of(row.number) {
            let Stage::Placed(placed) = &instance.stage else {
                return false;
            };
            let is_new = instance.configured == row.goal.configured;
            match placed.fate {
                // A deployment does not wait for an unreachable instance to stop.
                Fate::Ends if is_new && placed.lost.is_some() => {}
                Fate::Stays if is_new && placed.has_served(watch, now.time) => serving += 1,
                Fate::Ends | Fate::Stays => return false,
            }
        }
        serving == row.goal.instances
    }
}
