//! Reconciliation: starts, stops and replaces instances until a service matches its goal.
//!
//! It is level-triggered: it reads only the current rows, so the next pass repairs a missed step.

mod balance;
mod counts;
mod rolling;
pub(super) mod steady;
mod stranded;
pub(super) mod system;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use shoal_api::service::ServiceKind;
use shoal_api::{Feature, FormatLevel, InstanceId, Instant, TaskState};

use super::compat::level1;
use super::counters::Counter;
use super::instances::is_inactive;
use super::instances::unreachable::awaits_replacements;
use super::launch::definitions_of;
use super::{Consequence, Context, Fate, Goal, InstanceRow, Moment, ServiceRow, Services, Stage};
use rolling::{Actions, Generation, Member, Progress, Replica, Rollout};
use steady::Trigger;

impl Services {
    /// Reconciles a service with its goal, and advances the deployments that wait for it.
    pub fn reconcile(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        self.reconcile_after(Trigger::Other, service, now, out);
    }

    /// As [`Services::reconcile`], without the steps that the trigger cannot affect.
    pub fn reconcile_after(
        &mut self,
        trigger: Trigger,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        if self.recovery.is_on_hold(*now) {
            return;
        }
        self.retry_dependents(Some(service), *now);
        self.delegate_backoff(service, now);
        if !self.sites.is_dark(service) && self.unsuperseded_override(service).is_none() {
            self.evaluate(service, now, out);
            self.begin_batch(service, now);
        }
        if trigger == Trigger::Other || !self.is_steady(service) {
            self.converge(service, now, out);
        }
        self.advance_with(service, now, out);
    }

    /// Starts, stops and replaces instances of one service.
    pub(super) fn converge(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let row = self
            .numbered(service)
            .filter(|_| !self.recovery.is_on_hold(*now));
        let Some(goal) = row.map(|row| row.goal.clone()) else {
            return;
        };
        // An expunged instance could still write to the directories when its agent returns.
        let keeps_directories = self.hands_over_directories(service, &goal.spec);
        let expunges = !self.sites.are_timers_paused(service, *now) && !keeps_directories;
        let awaits_replacements = awaits_replacements(&goal.spec, now);
        if expunges && !awaits_replacements {
            self.expunge_overdue(service, &goal.spec, now.time, out);
        }
        self.drop_outdated(service);
        if level1::counts_instances(now.level) {
            self.converge_count(service, &goal, *now, out);
            return;
        }
        self.assign_missing_indexes(service);
        if goal.spec.kind != ServiceKind::Everywhere {
            self.scale_indexes(service, now, out);
        } else if self
            .indexes
            .rows(service)
            .any(|(_, row)| row.agent.is_none())
        {
            self.sync_agents(service, now, out);
        }
        // Dropping a pending instance makes room at once, so decide again after that.
        while self.roll(service, now, out) {}
        if expunges && awaits_replacements {
            self.expunge_replaced(service, out);
        }
    }

    /// Activates or releases indexes until their number matches the goal.
    fn scale_indexes(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let Some(row) = self.numbered(service) else {
            return;
        };
        let wanted = row.goal.instances as usize;
        let active = self.indexes.active(service).count();
        if row.goal.spec.has_dense_indexes() {
            let finished = BTreeSet::from_iter(self.indexes.finished(service));
            let mut surplus = BTreeSet::from_iter(self.indexes.active(service));
            for index in (0..=u32::MAX)
                .filter(|it| !finished.contains(it))
                .take(wanted)
            {
                if !surplus.remove(&index) {
                    self.indexes.activate(service, index);
                }
            }
            self.stop_indexes(service, &surplus, *now, out);
        } else if active < wanted {
            for index in self.free_indexes(service, wanted - active) {
                self.indexes.activate(service, index);
            }
        } else if active > wanted {
            let members = self.members(row, now.time, now.level);
            let replicas = Replica::all(self.indexes.rows(service), &members);
            let all = replicas.iter().map(Replica::candidate).collect();
            let released = balance::choose(all, active - wanted, &row.goal.spec, now.fleet);
            self.stop_indexes(service, &BTreeSet::from_iter(released), *now, out);
        }
    }

    /// Releases indexes and stops their instances. Inactive instances stop when their agent returns.
    fn stop_indexes(
        &mut self,
        service: u64,
        released: &BTreeSet<u32>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        if released.is_empty() {
            return;
        }
        self.indexes.release(service, released);
        self.release_directories(service, released);
        self.volumes.mark_released(service, released, now.wall);
        let surplus = self.instances.identified(service).filter(|(.., identity)| {
            identity.is_some_and(|identity| released.contains(&identity.index))
        });
        for id in surplus.map(|(id, ..)| id).collect::<Vec<_>>() {
            self.stop(id, out);
        }
    }

    /// The instances that a rollout would start and stop next.
    fn next_actions(&self, row: &ServiceRow, members: &[Member], now: Context<'_>) -> Actions {
        let mut delayed = BTreeSet::new();
        for (definition, generation) in
            definitions_of(row).zip([Generation::Newest, Generation::Former])
        {
            let delays = self.indexes.delays(row.number, definition.configured);
            let waiting = delays.filter(|(_, it)| it.until > now.time);
            delayed.extend(waiting.map(|(index, _)| (index, generation)));
        }
        let rollout = Rollout {
            delayed,
            goal: &row.goal,
            range: self.indexes.range_of(row),
            fleet: now.fleet,
            total: members.len(),
            stranded: self.stranded(row, now.level, now.fleet),
            hands_over_directories: self.hands_over_directories(row.number, &row.goal.spec)
                || self.hands_over_layer(row.number, now.level),
        };
        let mut actions = rollout.decide(Replica::all(self.indexes.rows(row.number), members));
        if now.bugs.has(shoal_api::Bug::StopBeforeReplacement) {
            let migrating = members.iter().filter(|member| member.is_migrating);
            actions.stop.extend(migrating.map(|member| member.id));
        }
        self.protect_site(row, members, &mut actions);
        actions
    }

    /// Carries out one decision. Returns whether it dropped a pending instance.
    fn roll(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) -> bool {
        let Some(row) = self.numbered(service) else {
            return false;
        };
        let members = self.members(row, now.time, now.level);
        let mut actions = self.next_actions(row, &members, now);
        if self.awaits_baseline(service) {
            actions.start.clear();
            actions.stop.clear();
        }
        if self.verifications.contains(&service) {
            actions.keep_until_replaced(&members);
        }
        let mut active = self.indexes.active(service).peekable();
        let strays = members.iter().filter(|member| {
            while active.next_if(|index| *index < member.index).is_some() {}
            active.peek() != Some(&member.index) && member.progress != Progress::Stopping
        });
        actions.stop.extend(strays.map(|member| member.id));
        drop(active);
        if row.goal.is_replaced_in_place() && now.level.supports(Feature::ProcessAwareReturns) {
            let premature = rolling::pending_beside_placed(&members);
            let premature = Vec::from_iter(premature.filter(|id| !actions.stop.contains(id)));
            actions.stop.extend(premature);
        }
        self.mark_steady(service, &members, *now);
        let drops_pending = actions.stop.iter().any(|id| self.instances.is_pending(id));
        for id in actions.stop {
            self.stop(id, out);
        }
        if !drops_pending {
            for (index, generation) in actions.start {
                if let Some(id) = self.start(service, generation, *now) {
                    self.instances.set_index(id, index);
                }
            }
        }
        drops_pending
    }

    /// The instances of a service that are not inactive: by index, and within an index the most useful first.
    fn members(&self, row: &ServiceRow, now: Instant, level: FormatLevel) -> Vec<Member> {
        let (goal, spec) = (&row.goal, &row.goal.spec);
        let all = self.instances.identified(row.number);
        let members = all.filter_map(|(id, instance, identity)| {
            let (identity, is_newest) = (identity?, instance.configured == goal.configured);
            let progress = match instance.placed() {
                None => Progress::Pending,
                Some(placed) if is_inactive(placed, spec, now) => return None,
                Some(placed) if placed.fate == Fate::Ends => Progress::Stopping,
                Some(placed) if !placed.serves() => Progress::Placed,
                Some(placed) if is_newest && !placed.has_served(goal.watch(), now) => {
                    Progress::Watched
                }
                Some(_) => Progress::Available,
            };
            Some(Member {
                id,
                index: identity.index,
                generation: match is_newest {
                    true => Generation::Newest,
                    false => Generation::Former,
                },
                progress,
                is_migrating: identity.is_migrating,
                rank: balance::rank(instance, spec, progress == Progress::Available),
                agent: instance.placed().map(|placed| placed.agent),
            })
        });
        let mut members: Vec<Member> = members.collect();
        let has_no_process = |one: &Member| {
            one.progress == Progress::Placed
                && level.supports(Feature::ProcessAwareReturns)
                && (self.instances.placed(one.id)).is_some_and(|it| it.state == TaskState::Killing)
        };
        members.sort_by_cached_key(|one| {
            let usefulness = (one.progress, !has_no_process(one), one.rank);
            (one.index, Reverse(usefulness))
        });
        members
    }

    /// Whether a service has exactly its desired instances, and all of them are serving.
    pub(super) fn is_reached(&self, row: &ServiceRow, now: Context<'_>) -> bool {
        if level1::counts_instances(now.level) {
            return self.is_count_reached(row, *now);
        }
        if self.holds_update(row) {
            return false;
        }
        let (goal, range) = (&row.goal, self.indexes.range_of(row));
        if goal.spec.kind == ServiceKind::Everywhere {
            return self.is_system_reached(row, now);
        }
        let mut available = 0;
        for (_, instance, identity) in self.instances.identified(row.number) {
            let Stage::Placed(placed) = &instance.stage else {
                return false;
            };
            let is_newest = instance.configured == goal.configured;
            let index = identity.map_or(0, |identity| identity.index);
            let is_wanted = is_newest == range.is_none_or(|range| range.contains(index));
            let is_watched = is_newest && !placed.has_served(goal.watch(), now.time);
            match placed.fate {
                _ if is_inactive(placed, &goal.spec, now.time) => {}
                Fate::Ends if is_newest && placed.lost.is_some() => {}
                Fate::Stays if is_wanted && placed.serves() && !is_watched => available += 1,
                Fate::Ends | Fate::Stays => return false,
            }
        }
        // Each instance that finishes lowers the goal.
        available == goal.instances && (available == 0 || !goal.spec.supervision().is_oneshot)
    }

    /// Drops pending instances whose definition is outdated.
    fn drop_outdated(&mut self, service: u64) {
        let Some(row) = self.numbered(service) else {
            return;
        };
        let is_outdated =
            |it: &InstanceRow| it.is_pending() && !self.indexes.wants(row, it.configured);
        for id in self.instances.select(service, is_outdated) {
            self.instances.remove(id);
        }
    }

    /// Adds a pending instance.
    fn start(&mut self, service: u64, generation: Generation, now: Moment) -> Option<InstanceId> {
        let goal = &self.numbered(service)?.goal;
        let (version, configured) = match (generation, &goal.former) {
            (Generation::Former, Some(former)) => (former.version, former.configured),
            (Generation::Former, None) | (Generation::Newest, _) => (goal.version, goal.configured),
        };
        let number = self.counters.next(Counter::LastInstance);
        let id = InstanceId { service, number };
        let row = InstanceRow {
            version,
            configured,
            stage: Stage::Waiting { since: now.wall },
        };
        self.instances.insert(id, row);
        Some(id)
    }

    /// Drops the actions that would interrupt a site service when its agents reconnect.
    fn protect_site(&self, row: &ServiceRow, members: &[Member], actions: &mut Actions) {
        if row.goal.spec.site().is_none() {
            return;
        }
        let is_dark = self.sites.is_dark(row.number) || self.holds_update(row);
        actions.stop.retain(|id| {
            let placed = self.instance(*id).and_then(|one| one.placed());
            placed.is_none_or(|placed| !is_dark && placed.lost.is_none())
        });
        let is_vacant = |index: u32| members.iter().all(|member| member.index != index);
        (actions.start).retain(|(index, _)| !is_dark || is_vacant(*index));
    }
}

impl Goal {
    /// Whether a replacement needs the agent, the volumes, the export or the writable layer of its predecessor, and so
    /// cannot run beside it. Host directories depend on the ledger; see [`Services::hands_over_directories`].
    fn is_replaced_in_place(&self) -> bool {
        self.spec.kind == ServiceKind::Everywhere
            || self.spec.has_volumes()
            || self.hands_over()
            || self.spec.hands_over_export()
    }

    /// The minimum healthy count and the maximum count during an update. A replacement in place has no surge.
    pub fn bounds(&self) -> (u32, u32) {
        let (least, most) = self.spec.upgrade.bounds(self.instances);
        if self.is_replaced_in_place() {
            let all = self.instances;
            return (least.min(all.saturating_sub(1)), all);
        }
        (least, most)
    }
}
