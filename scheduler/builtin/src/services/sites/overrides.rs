//! The masters' copy of local overrides. From format level 3.
//!
//! Agents enforce an override on every task, replacements included. Meanwhile the ledger neither evaluates nor
//! continues an update.

use std::collections::BTreeSet;

use shoal_api::overrides::{Action, Override};
use shoal_api::{Feature, FormatLevel, Instant, ServiceId, ServiceRefusal, Timestamp};
use shoal_ledger::Proto;

use crate::limits::SERVICE_VERSIONS;
use crate::services::{
    Consequence, Context, ServiceRow, Services, ServicesCommand, Sites, VersionRow, level2,
};

/// Extends the row of a site service.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct OverrideRow {
    #[prost(message, optional, tag = "1")]
    known: Option<Override>,
    /// The releases that the site has rolled back, newest first. No later rollback returns to them.
    #[prost(int64, repeated, tag = "2")]
    rejected: Vec<i64>,
    /// Whether instances are launched during the backoff, and wait on their agents.
    #[prost(bool, tag = "3")]
    launches_early: bool,
}

impl Sites {
    /// The last local decision about a service, in force or not.
    pub fn known_override(&self, service: u64) -> Option<&Override> {
        self.overrides.get(&service)?.0.known.as_ref()
    }

    /// Whether the instances of a service are launched before its backoff is over.
    pub fn launches_early(&self, row: &ServiceRow) -> bool {
        !row.delay.is_for_ever()
            && self
                .overrides
                .get(&row.number)
                .is_some_and(|it| it.0.launches_early)
    }

    fn update_override(&mut self, service: u64, change: impl FnOnce(&mut OverrideRow)) {
        let mut row = self.overrides.remove(&service).unwrap_or_default();
        change(&mut row.0);
        self.overrides.insert(service, row);
    }
}

impl Services {
    /// The suspension or the rollback that is in force for some instances of a service.
    pub fn override_of(&self, id: &ServiceId) -> Option<&Override> {
        let row = self.service(id)?;
        let known = self.sites.known_override(row.number)?;
        let releases = self.definitions.releases(id);
        let mut instances = self.instances_of(row.number);
        let is_about = |release: &i64| known.is_about(*release);
        let is_left = instances.any(|(_, it)| releases.get(&it.configured).is_some_and(is_about));
        let release = if is_left {
            known.release
        } else {
            self.definitions.release_of(id, row.goal.configured)
        };
        known.governs(release).then_some(known)
    }

    /// The command for [`Action::Resume`] or [`Action::Clear`], if an override is in force.
    pub fn lift_override(
        &self,
        id: &ServiceId,
        action: Action,
        by: &str,
        now: Timestamp,
    ) -> Option<ServicesCommand> {
        let known = self.override_of(id)?;
        // The masters' clock could outrank a later decision of a dark site.
        Some(ServicesCommand::Override(Proto(Override {
            revision: known.revision.saturating_add(1),
            ..known.clone().after(action, known.release, by, now)
        })))
    }

    /// What a master should propose of an agent's copy, if that is news.
    pub fn recorded_override(&self, heard: &Override, level: FormatLevel) -> Option<Override> {
        let row = self.service(&ServiceId::new(&heard.service).ok()?)?;
        let mut merged = heard.merged(self.sites.known_override(row.number))?;
        if !level.supports(Feature::RecordedOverrides) {
            merged.through = 0;
        }
        Some(merged)
    }

    /// The override of a service, unless a new release has been applied since.
    pub fn unsuperseded_override(&self, service: u64) -> Option<&Override> {
        let known = self.sites.known_override(service)?;
        let (id, row) = self.lookup(service)?;
        known
            .governs(self.definitions.release_of(id, row.configured))
            .then_some(known)
    }

    /// The revision of the override that the next release would end. One from before level 6 outlasts no queued change.
    pub fn override_revision(&self, id: &ServiceId) -> Option<i64> {
        let known = self.unsuperseded_override(self.service(id)?.number)?;
        (known.through != 0).then_some(known.revision)
    }

    /// The command that must precede a queued change of a site service in its batch. `revision` is the override that
    /// the change may end. Another one can be recorded between the proposer's read and its write.
    pub fn expect_override(
        &self,
        id: &ServiceId,
        revision: Option<i64>,
        level: FormatLevel,
    ) -> Option<ServicesCommand> {
        self.service(id)?.spec.site()?;
        (level.supports(Feature::RecordedOverrides))
            .then(|| ServicesCommand::ExpectOverride(id.clone(), revision))
    }

    pub(crate) fn check_override(
        &self,
        id: ServiceId,
        expected: Option<i64>,
    ) -> Result<(), ServiceRefusal> {
        match self.override_revision(&id) {
            Some(revision) if Some(revision) != expected => Err(ServiceRefusal::Changed(id)),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether its site has suspended a service.
    pub fn is_suspended_locally(&self, row: &ServiceRow) -> bool {
        self.unsuperseded_override(row.number)
            .is_some_and(|it| it.is_suspended)
    }

    /// Whether an unfinished update leads to a release that the site has overridden.
    pub(crate) fn holds_update(&self, row: &ServiceRow) -> bool {
        let goal = &row.goal;
        self.unsuperseded_override(row.number).is_some()
            && !goal.goes_back()
            && goal
                .former
                .as_ref()
                .is_some_and(|it| it.spec.config != goal.spec.config)
    }

    /// The last version before a configuration that has another definition, and has neither failed nor been rolled back.
    pub(crate) fn previous(
        &self,
        id: &ServiceId,
        configured: Timestamp,
        now: Instant,
    ) -> Option<(Timestamp, &VersionRow)> {
        let (first, own) = self
            .versions(id)
            .find(|(_, it)| it.configured == configured)?;
        let row = self.sites.overrides.get(&self.service(id)?.number);
        let releases = self.definitions.releases(id);
        let all = self.versions(id).zip(self.history(id, now));
        let good = all.filter(|((version, it), revision)| {
            *version < first
                && it.spec.config != own.spec.config
                && revision.failure.is_none()
                && row.is_none_or(|row| !row.0.rejected.contains(&releases[&it.configured]))
        });
        good.last().map(|(found, _)| found)
    }

    /// Merges a copy from an agent or an operator. The deadline of a held update restarts.
    pub(crate) fn merge_override(
        &mut self,
        reported: &Override,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let Ok(id) = ServiceId::new(&reported.service) else {
            return;
        };
        let Some((service, newest)) = self.service(&id).map(|it| (it.number, it.configured)) else {
            return;
        };
        let Some(mut merged) = reported.merged(self.sites.known_override(service)) else {
            return;
        };
        // The proposer may lag behind the ledger, so only apply knows which releases were queued.
        if merged.through == Override::UNRECORDED {
            merged.through = newest.as_nanos();
        }
        if self.unsuperseded_override(service).is_some() {
            self.definitions
                .update(&id, |row| row.goal.since = now.time);
            self.set_update_timers(service);
        }
        let mut releases = self.definitions.releases(&id);
        releases.retain(|_, it| *it > merged.release && merged.is_about(*it));
        // These instances have the rejected release as their previous one. Their replacements can roll back.
        let known = self.sites.known_override(service);
        let is_new =
            |it: &i64| merged.rolls_back(*it) && !known.is_some_and(|old| old.rolls_back(*it));
        let uninformed = self.instances.select(service, |it| {
            it.placed().is_some() && releases.get(&it.configured).is_some_and(is_new)
        });
        uninformed.into_iter().for_each(|it| self.stop(it, out));
        let about = BTreeSet::from_iter(releases.into_values().chain([merged.release]));
        self.sites.update_override(service, |row| {
            row.rejected.retain(|release| !about.contains(release));
            let rejected = about.into_iter().rev().filter(|_| merged.is_rolled_back);
            row.rejected.splice(..0, rejected);
            row.rejected.truncate(SERVICE_VERSIONS);
            row.known = Some(merged);
        });
        self.reconcile(service, now, out);
    }

    /// Decides whether instances wait out their backoff on their agents. A partition during the backoff would otherwise
    /// leave the site without a task to roll back.
    pub(crate) fn delegate_backoff(&mut self, service: u64, now: Context<'_>) {
        let Some((id, row)) = self.lookup(service) else {
            return;
        };
        if row.delay.until <= now.time || level2::lacks_overrides(now.level) {
            return;
        }
        let is_early = row.goal.spec.site().is_some_and(|policy| {
            let agents = now
                .fleet
                .agents()
                .into_iter()
                .filter_map(|it| now.fleet.agent(it));
            let mut members = agents.filter(|it| it.site().as_ref() == Some(&policy.site));
            self.previous(id, row.goal.configured, now.time).is_some()
                && !members.any(|it| level2::lacks_overrides(FormatLevel::of_agent(&it.version)))
        });
        if is_early != self.sites.launches_early(row) {
            self.sites
                .update_override(service, |row| row.launches_early = is_early);
        }
    }
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;
    use std::time::Duration;

    use shoal_api::call::Launch;
    use shoal_api::overrides::Fallback;
    use shoal_api::service::ServicePort;
    use shoal_api::site::SitePolicy;
    use shoal_api::task::Demand;
    use shoal_api::{Resources, ServiceSpec, TaskState};

    use super::*;
    use crate::services::tests::{World, id, spec};
    use crate::services::{Others, ServiceChange, Wanted};

    fn release(config: u64) -> ServiceSpec {
        let policy = SitePolicy {
            site: Arc::from("shop"),
            standby: 0,
            takeover_after: Duration::from_secs(30),
        };
        ServiceSpec {
            demands: vec![Demand::Site(Arc::new(policy))],
            ..spec(1, config)
        }
    }

    fn row(world: &World) -> &ServiceRow {
        world.services.service(&id("/till")).unwrap()
    }

    fn change(world: &mut World, wanted: Wanted) {
        world.pass(Duration::from_secs(1));
        let changes = vec![ServiceChange {
            service: id("/till"),
            known: Some(row(world).version),
            wanted,
        }];
        world
            .apply(ServicesCommand::Change {
                changes,
                groups: Vec::new(),
                others: Others::Cancel,
            })
            .unwrap();
    }

    /// `old` runs, and an instance of release 2 waits.
    fn updating(old: ServiceSpec) -> World {
        let mut world = World::new(2);
        for (_, info) in &mut world.agents.list {
            info.version = Arc::from("0.3.0");
        }
        world.set(&[("/till", old)]).unwrap();
        world.place();
        change(&mut world, Wanted::Spec(Box::new(release(2))));
        world
    }

    fn next_fallback(world: &World) -> Option<Fallback> {
        let plan = world.plan();
        let Launch::Task { spec, .. } = &plan.placements[0].launches[0] else {
            panic!("it has no sidecar")
        };
        spec.fallback()
    }

    fn report(world: &mut World, action: Action) {
        report_about(world, action, row(world).goal.configured.as_nanos());
    }

    /// The site has decided while `newest` was its newest release.
    fn report_about(world: &mut World, action: Action, newest: i64) {
        let blank = Override {
            service: "/till".to_owned(),
            ..Override::default()
        };
        // The site's clock is far behind.
        let heard = blank.after(action, newest, "root", Timestamp::from_nanos(1));
        let recorded = world.services.recorded_override(&heard, world.now.level);
        let command = ServicesCommand::Override(Proto(recorded.unwrap()));
        world.apply(command).unwrap();
    }

    #[test]
    fn an_override_outlasts_queued_releases_but_not_a_later_one() {
        for action in [Action::Suspend, Action::Rollback] {
            let mut world = updating(release(1));
            world.place();
            let (number, seen) = (row(&world).number, row(&world).configured.as_nanos());
            change(&mut world, Wanted::Spec(Box::new(release(3))));
            change(&mut world, Wanted::Spec(Box::new(release(4))));
            report_about(&mut world, action, seen);
            assert!(world.services.holds_update(row(&world)));
            let (newest, now) = (row(&world).configured, world.now.time);
            let previous = world.services.previous(&id("/till"), newest, now);
            let wanted = if action == Action::Rollback { 1 } else { 3 };
            assert_eq!(previous.unwrap().1.spec.config, wanted);
            change(&mut world, Wanted::Spec(Box::new(release(5))));
            assert_eq!(world.services.unsuperseded_override(number), None);
        }
    }

    #[test]
    fn a_queued_change_is_refused_if_an_override_was_recorded_after_its_read() {
        let (mut world, till) = (updating(release(1)), id("/till"));
        let guard = |world: &World, level| {
            let services = &world.services;
            services.expect_override(&till, services.override_revision(&till), level)
        };
        assert_eq!(guard(&world, FormatLevel(5)), None);
        let early = guard(&world, FormatLevel::NEWEST).unwrap();
        world.apply(early.clone()).unwrap();
        report(&mut world, Action::Suspend);
        assert_eq!(
            world.apply(early).err(),
            Some(ServiceRefusal::Changed(till.clone()))
        );
        let informed = guard(&world, FormatLevel::NEWEST).unwrap();
        world.apply(informed).unwrap();
    }

    #[test]
    fn a_rollback_replaces_an_instance_that_was_launched_without_it() {
        let mut world = updating(release(1));
        world.place();
        let seen = row(&world).configured.as_nanos();
        change(&mut world, Wanted::Spec(Box::new(release(3))));
        world.claim();
        report_about(&mut world, Action::Rollback, seen);
        let all = world.services.instances_of(row(&world).number);
        let staying =
            all.filter(|(_, it)| it.placed().unwrap().fate == crate::services::Fate::Stays);
        assert_eq!(
            Vec::from_iter(staying.map(|(_, it)| it.configured.as_nanos())),
            [seen]
        );
    }

    #[test]
    fn a_clear_does_not_outrank_a_later_local_decision() {
        let mut world = updating(release(1));
        report(&mut world, Action::Suspend);
        let (till, wall) = (id("/till"), world.now.wall);
        let known = world.services.override_of(&till).unwrap().clone();
        let clear = world
            .services
            .lift_override(&till, Action::Clear, "ops", wall);
        world.apply(clear.unwrap()).unwrap();
        let release = known.release;
        let again = known.after(Action::Suspend, release, "root", Timestamp::from_nanos(1));
        let recorded = world.services.recorded_override(&again, world.now.level);
        assert!(recorded.unwrap().suspends(release));
    }

    #[test]
    fn a_previous_release_must_fit_the_task() {
        let (mut larger, mut listening) = (release(1), release(1));
        larger
            .task
            .resources
            .add(&Resources::parse("cpus:0.001").unwrap())
            .unwrap();
        listening.ports.push(ServicePort {
            port: 0,
            name: Some(Arc::from("admin")),
            fixed: false,
            mapping: None,
        });
        for (old, why) in [
            (larger, "but the task holds"),
            (listening, "a port named 'admin'"),
            (spec(1, 1), "this site"),
        ] {
            let fallback = next_fallback(&updating(old)).unwrap();
            assert!(
                fallback.previous.is_empty() && fallback.obstacle.contains(why),
                "{fallback:?}"
            );
        }
    }

    #[test]
    fn a_crashed_instance_waits_on_its_agent_from_level_3() {
        for level in [2, 3] {
            let mut world = updating(release(1));
            world.now.level = FormatLevel(level);
            assert_eq!(next_fallback(&world).is_some(), level == 3);
            let tasks = world.claim();
            world.status(&tasks[0], TaskState::Failed);
            assert_eq!(world.services.wants_offers(world.now.time), level == 3);
            if level == 3 {
                assert_eq!(
                    Duration::from_millis(next_fallback(&world).unwrap().delay_ms),
                    row(&world).delay.wait
                );
            }
        }
    }

    #[test]
    fn an_override_holds_an_update_until_it_is_cleared() {
        let mut world = updating(release(1));
        report(&mut world, Action::Rollback);
        world.place();
        let old_stays = |world: &World| {
            let mut all = world.services.instances_of(row(world).number);
            all.any(|(_, it)| {
                it.configured != row(world).configured && it.placed().unwrap().serves()
            })
        };
        assert!(old_stays(&world));
        let clear =
            world
                .services
                .lift_override(&id("/till"), Action::Clear, "ops", world.now.wall);
        world.apply(clear.unwrap()).unwrap();
        assert!(!old_stays(&world));
    }

    #[test]
    fn only_a_new_release_ends_a_rollback_and_it_skips_the_rejected_one() {
        let mut world = updating(release(1));
        world.place();
        report(&mut world, Action::Rollback);
        let number = row(&world).number;
        change(&mut world, Wanted::Restart);
        assert!(world.services.unsuperseded_override(number).is_some());
        change(&mut world, Wanted::Spec(Box::new(release(3))));
        assert_eq!(world.services.unsuperseded_override(number), None);
        let previous =
            world
                .services
                .previous(&id("/till"), row(&world).configured, world.now.time);
        assert_eq!(previous.unwrap().1.spec.config, 1);
    }
}
