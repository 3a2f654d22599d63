//! Validates a change to services, writes it atomically, and starts its deployment.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::service::{Deployed, DeploymentId, ServiceKind};
use shoal_api::{
    FormatLevel, InstanceId, Instant, ServiceId, ServiceRefusal, ServiceSpec, Timestamp,
};

use super::too_many;
use crate::limits::{DEPLOYMENT_SHOWN, GROUPS, SERVICE_INSTANCES, SERVICES};
use crate::reasons::reason;
use crate::services::compat::level5;
use crate::services::counters::Counter;
use crate::services::instances::indexes::partial::Scope;
use crate::services::row::RootRow;
use crate::services::sites::check_exclusive;
use crate::services::volumes::resize;
use crate::services::{
    Action, ActionKind, Consequence, Context, Delay, DeploymentEvent, DeploymentRow, Done, Due,
    Goal, GroupChange, InstanceRow, Others, Pace, Scale, ServiceChange, ServiceRow, Services, Turn,
    Wanted, level2,
};

/// The changes of one deployment.
pub(crate) struct ChangeSet {
    pub(super) changes: Vec<ServiceChange>,
    pub(super) groups: Vec<GroupChange>,
    pub(super) others: Others,
    /// The reason, if this is a rollback.
    pub(super) undoes: Option<Arc<str>>,
    pub(crate) scope: Scope,
}

impl ChangeSet {
    /// A user's change of all instances.
    pub(crate) fn new(
        changes: Vec<ServiceChange>,
        groups: Vec<GroupChange>,
        others: Others,
    ) -> ChangeSet {
        ChangeSet {
            changes,
            groups,
            others,
            undoes: None,
            scope: Scope::All,
        }
    }
}

/// The failure reason of a superseded deployment.
fn superseded(level: shoal_api::FormatLevel) -> Arc<str> {
    let text = "it was superseded by a newer deployment";
    Arc::from(reason(level, text, "another one took its place"))
}

impl Services {
    pub(crate) fn change(
        &mut self,
        now: Context<'_>,
        set: ChangeSet,
        out: &mut Vec<Consequence>,
    ) -> Result<Deployed, ServiceRefusal> {
        let ChangeSet {
            mut changes,
            groups,
            others,
            undoes,
            scope,
        } = set;
        self.count(&mut changes);
        self.mount_existing_seeds(&mut changes);
        self.check_change(&changes, &groups, now.level)?;
        let version = self.definitions.new_version(now);
        let checked = if undoes.is_none() { &changes[..] } else { &[] };
        let carries = self.plan_carries(checked, version, now)?;
        self.check_volumes(checked, now)?;
        let mut layers = self.definitions.layers(&changes, &groups)?;
        layers.extend(self.definitions.stop_layers(&changes, now.level));
        let locked = self.deployments.admit(&changes, others)?;
        self.definitions.assign_ports(&mut changes)?;
        let why = undoes.clone().unwrap_or_else(|| superseded(now.level));
        for deployment in locked {
            self.fail(deployment, Arc::clone(&why), now, out);
        }
        self.begin_carries(carries);
        let spec_of = |id| self.service(id).map(|row| Arc::clone(&row.spec));
        let ids = Vec::from_iter(changes.iter().map(|it| it.service.clone()));
        let before = Vec::from_iter(ids.iter().map(|id| (id.clone(), spec_of(id))));
        let versions = Vec::from_iter(changes.iter().map(|it| (it.service.clone(), it.known)));
        let actions = self.write_changes(version, changes, &layers, now, out);
        for (id, spec) in &before {
            self.limit_update((id, spec.as_deref()), &scope, undoes.is_some());
            self.redefine_directories(id, spec.as_deref(), now);
        }
        let groups = self.definitions.write_groups(version, &ids, groups);
        let root = RootRow {
            services: versions,
            groups: groups.clone(),
        };
        self.definitions.store_root(version, root);
        let number = self.counters.next(Counter::LastDeployment);
        let row = DeploymentRow {
            version,
            steps: Arc::new(steps_of(actions)),
            current: 0,
            before,
            groups,
            began: now.time,
            paused: None,
            undoes,
            done: Done::Not,
        };
        out.push(Consequence::DeploymentEvent(DeploymentEvent {
            written: self.definitions.specs(&ids),
            before: row.before.clone(),
            ..row.story(number, Turn::Began)
        }));
        self.deployments.insert(number, row);
        self.begin_step(number, now, out);
        self.advance(number, now, out);
        Ok(Deployed {
            deployment: DeploymentId(number),
            version,
        })
    }

    fn check_change(
        &self,
        changes: &[ServiceChange],
        groups: &[GroupChange],
        level: FormatLevel,
    ) -> Result<(), ServiceRefusal> {
        let (mut services, known_groups) = self.definitions.counts();
        let mut instances = self.instances.len() as u64;
        for change in changes {
            let row = self.service(&change.service);
            if row.is_none() && change.wanted.spec().is_none() {
                return Err(ServiceRefusal::NotFound(change.service.clone()));
            }
            if let (Some(row), Some(spec)) = (row, change.wanted.spec())
                && row.spec.is_pod() != spec.is_pod()
                && level2::fixes_containers(level)
            {
                return Err(ServiceRefusal::OtherKind(change.service.clone()));
            }
            if let (Some(row), Some(spec)) = (row, change.wanted.spec())
                && (row.spec.is_resident() || spec.is_resident())
                && !resize::can_follow(&row.spec, spec, level)
            {
                return Err(ServiceRefusal::Resident(change.service.clone()));
            }
            if row.map(|row| row.version) != change.known {
                return Err(ServiceRefusal::Changed(change.service.clone()));
            }
            if let Some(spec) = change.wanted.spec() {
                services += usize::from(row.is_none());
                let had = row.map_or(0, |row| row.spec.instances);
                instances += u64::from(spec.instances.saturating_sub(had));
            }
        }
        if services > SERVICES {
            return Err(too_many("services", SERVICES as u64));
        }
        if known_groups + groups.len() > GROUPS {
            return Err(too_many("groups", GROUPS as u64));
        }
        if instances > SERVICE_INSTANCES {
            return Err(too_many("instances of services", SERVICE_INSTANCES));
        }
        self.definitions.check_site_sizes(changes)?;
        check_exclusive(changes)?;
        self.volumes.stopped.check_room(changes)
    }

    /// Writes the new versions and returns the actions that roll them out.
    fn write_changes(
        &mut self,
        version: Timestamp,
        changes: Vec<ServiceChange>,
        layers: &BTreeMap<ServiceId, usize>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) -> Vec<(Phase, Action)> {
        let mut actions = Vec::new();
        for change in changes {
            let layer = layers.get(&change.service).copied().unwrap_or_default();
            let id = change.service.clone();
            self.update_history(&id, *now);
            if let (Wanted::Nothing, Some(row)) = (&change.wanted, self.service(&change.service)) {
                self.label_for_trash(row.number, now.level);
            }
            if change.wanted == Wanted::Stopped {
                self.keep_homes(&id, *now);
            }
            self.release_homes(&change, now.level, out);
            self.convert_outcomes(&change, now.time);
            self.write_change((version, now.level), change, layer, &mut actions, out);
            self.update_history(&id, *now);
            self.definitions.begin_release(&id, *now);
        }
        actions
    }

    fn write_change(
        &mut self,
        (version, level): (Timestamp, FormatLevel),
        change: ServiceChange,
        layer: usize,
        actions: &mut Vec<(Phase, Action)>,
        out: &mut Vec<Consequence>,
    ) {
        let (service, wanted) = (change.service, change.wanted);
        let known = self.service(&service);
        let spec = wanted.spec().or(known.map(|row| &*row.spec));
        let pod = spec.is_some_and(ServiceSpec::is_pod);
        let mut act = |phase, kind, service: &ServiceId, number| {
            let service = service.clone();
            let action = Action {
                kind,
                service,
                number,
                pod,
            };
            actions.push((phase, action));
        };
        let known = known.map(|row| (row.number, row.spec.config, self.remaining(row, level)));
        match (wanted, known) {
            (Wanted::Spec(spec) | Wanted::Kept(spec), None) => {
                let number = self.create(&service, version, Arc::new(*spec), level, out);
                act(Phase::Start, ActionKind::Start, &service, number);
                act(Phase::Layer(layer), ActionKind::Scale, &service, number);
            }
            (Wanted::Spec(spec) | Wanted::Kept(spec), Some((number, config, left))) => {
                let kind = match left {
                    // Replace the instances that a cancelled deployment left outdated, and keep those that it updated.
                    Remaining::Outdated => Some(ActionKind::Restart),
                    Remaining::Count(_) if spec.config != config => Some(ActionKind::Restart),
                    Remaining::Count(count) => {
                        (count != spec.instances).then_some(ActionKind::Scale)
                    }
                };
                self.redefine(&service, version, Some(Arc::new(*spec)));
                if let Some(kind) = kind {
                    act(Phase::Layer(layer), kind, &service, number);
                }
            }
            (Wanted::Restart, Some((number, ..))) => {
                self.redefine(&service, version, None);
                act(Phase::Layer(layer), ActionKind::Restart, &service, number);
            }
            (Wanted::Nothing | Wanted::Stopped, Some((number, ..))) => {
                self.remove(&service, number, layer, out);
                act(Phase::Stop(layer), ActionKind::Stop, &service, number);
            }
            (Wanted::Restart | Wanted::Nothing | Wanted::Stopped, None) => {
                unreachable!("it was checked")
            }
        }
    }

    fn create(
        &mut self,
        id: &ServiceId,
        version: Timestamp,
        spec: Arc<ServiceSpec>,
        level: FormatLevel,
        out: &mut Vec<Consequence>,
    ) -> u64 {
        self.counters.note_role(&spec);
        let stopped = self.volumes.stopped.get(id);
        if stopped.is_some_and(|it| self.recovery.has_newer(id, it.number)) {
            // The restored ledger has missed that these volumes were removed, and that the service got new ones.
            self.discard_stopped(id, level, out).expect("it is stopped");
        }
        let taken_over = self.recovery.take_unknown_number(id, &spec, level);
        let stopped = self.take_stopped_number(id);
        let number =
            (stopped.or(taken_over)).unwrap_or_else(|| self.counters.next(Counter::LastService));
        let row = ServiceRow {
            number,
            spec: Arc::clone(&spec),
            version,
            scaled: version,
            configured: version,
            goal: Goal {
                spec,
                version,
                configured: version,
                instances: 0,
                pace: Pace::Goes,
                former: None,
                failures: 0,
                since: Instant::ZERO,
            },
            delay: Delay::default(),
            failure: None,
            room: None,
            gave: None,
        };
        self.definitions.insert(id, row);
        if stopped.or(taken_over).is_some() && !level5::trashes_stopped_volumes(level) {
            self.volumes.stopped.record_takeover(number, version);
        }
        // Any instances of a stopped service are terminating.
        if stopped.is_none() || stopped == taken_over {
            self.keep_orphans(id, number);
        }
        number
    }

    fn redefine(&mut self, id: &ServiceId, version: Timestamp, spec: Option<Arc<ServiceSpec>>) {
        let is_restart = spec.is_none();
        // As under Docker, a restart also starts the instances that have exited.
        let revived = self
            .service(id)
            .filter(|it| is_restart && it.spec.main_settings().docker_rules);
        let spec = spec.or(revived.map(|row| self.declared(id, row)));
        let changed = self.definitions.update(id, |row| {
            let spec = spec.unwrap_or_else(|| Arc::clone(&row.spec));
            if row.spec.instances != spec.instances {
                row.scaled = version;
            }
            if is_restart || spec.config != row.spec.config {
                // Instances that already run this configuration count as up to date.
                let existing = row.goal.time_of(spec.config).filter(|_| !is_restart);
                row.configured = existing.unwrap_or(version);
            }
            if row.goal.spec.config == spec.config {
                row.goal.spec = Arc::clone(&spec);
            }
            row.spec = spec;
            row.version = version;
            row.clone()
        });
        let changed = changed.expect("it was looked up");
        if changed.spec.kind.scaling().is_none() {
            self.scales.remove(&changed.number);
        }
        self.counters.note_role(&changed.spec);
        self.definitions.store_version(id, &changed);
    }

    /// Removes a service. If `layer` is above 0, its placed instances run until that step begins.
    pub(crate) fn remove(
        &mut self,
        id: &ServiceId,
        number: u64,
        layer: usize,
        out: &mut Vec<Consequence>,
    ) {
        let is_due = |it: &InstanceRow| layer == 0 || it.is_pending();
        for instance in self.instances.select(number, is_due) {
            self.stop(instance, out);
        }
        if self.volumes.stopped.get(id).is_none() {
            self.volumes.retire_homes(number, out);
        }
        self.remove_orphans(id, number, out);
        self.definitions.remove(id);
        self.sites.remove_override(number);
        self.scales.remove(&number);
        self.failures.remove_service(number);
        self.indexes.remove_service(number);
        self.retries.remove(&number);
        self.steady.remove(&number);
        self.volumes.remove_service(number);
    }

    /// Ends an unfinished deployment. Its services keep their current instances.
    pub(super) fn fail(
        &mut self,
        deployment: DeploymentId,
        why: Arc<str>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        self.stop_all_lingering(deployment.0, out);
        let step = self.deployments.step(deployment.0);
        for service in Vec::from_iter(step.iter().map(|it| it.number)) {
            self.end_verification(service, *now);
        }
        let event = self.deployments.update(&deployment.0, |row| {
            let event = row.event(deployment.0, Turn::Failed);
            row.done = Done::Failed(why);
            row.groups = Vec::new();
            (event, std::mem::take(&mut row.before))
        });
        let Some((event, touched)) = event else {
            return;
        };
        self.gates.remove_deployment(deployment);
        for (service, _) in &touched {
            self.definitions
                .update(service, |row| row.goal.pace = Pace::Held);
        }
        out.push(event);
        self.deployments.prune();
    }

    /// Kills instances. [`Scale::Down`] also starts a deployment that lowers the instance counts.
    pub(crate) fn kill(
        &mut self,
        now: Context<'_>,
        instances: &[InstanceId],
        scale: Scale,
        out: &mut Vec<Consequence>,
    ) -> Option<Deployed> {
        let known = instances.iter().filter(|id| self.instances.contains(id));
        let mut known: Vec<InstanceId> = known.copied().collect();
        known.sort_unstable();
        known.dedup();
        for instance in &known {
            if scale == Scale::Wipe {
                self.volumes.retire_home_of(*instance);
            }
            let lost = self.instances.placed(*instance).and_then(|it| it.lost);
            match lost.filter(|_| scale == Scale::Wipe) {
                // The agent may never return, and the replacement does not need its volumes.
                Some(_) => self.expunge(*instance, out),
                None => self.stop(*instance, out),
            }
        }
        let mut changes = Vec::new();
        for of_one in known.chunk_by(|a, b| a.service == b.service) {
            let service = of_one[0].service;
            match scale {
                Scale::Keep | Scale::Wipe => self.reconcile(service, now, out),
                Scale::Down => {
                    let Some((id, row)) = self.service_of(of_one[0]) else {
                        continue;
                    };
                    let mut spec = ServiceSpec::clone(&row.spec);
                    spec.instances = spec.instances.saturating_sub(of_one.len() as u32);
                    changes.push(ServiceChange {
                        service: id.clone(),
                        known: Some(row.version),
                        wanted: Wanted::Spec(Box::new(spec)),
                    });
                }
            }
        }
        match changes.is_empty() {
            true => None,
            // A scale-down exceeds no limit.
            false => {
                let set = ChangeSet::new(changes, Vec::new(), Others::Cancel);
                self.change(now, set, out).ok()
            }
        }
    }

    /// Marks a deployment as successful.
    pub(super) fn succeed(&mut self, number: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let event = self.deployments.update(&number, |row| {
            row.done = Done::Now;
            (row.began, row.event(number, Turn::Succeeded))
        });
        let Some((began, event)) = event else { return };
        out.push(event);
        self.gates.remove_deployment(DeploymentId(number));
        self.release_layers(number);
        let until = began + DEPLOYMENT_SHOWN;
        match until <= now.time {
            true => self.deployments.unlist(number),
            false => self.timers.set(until, Due::Deployment(number)),
        }
    }

    /// Resolves the instance counts that a definition alone does not determine. Finished instances stay finished, an
    /// autoscaled service stays within its bounds, and a system service keeps its count, which follows the agents.
    pub fn count(&self, changes: &mut [ServiceChange]) {
        for change in changes {
            let is_kept = matches!(change.wanted, Wanted::Kept(_));
            let Some(spec) = change.wanted.spec_mut().filter(|spec| spec.instances > 0) else {
                continue;
            };
            let old = self.service(&change.service).map(|row| &row.spec);
            spec.instances = match &spec.kind {
                ServiceKind::Counted if spec.tracks_finished() => spec.instances,
                ServiceKind::Counted => {
                    let left = self
                        .service(&change.service)
                        .map_or(0, |row| self.indexes.unfinished(row));
                    let finished = self.finished(&change.service);
                    let same = old.filter(|old| {
                        is_kept
                            && old.config == spec.config
                            && !spec.supervision().starts_on_apply
                            && left + finished == spec.instances
                    });
                    same.map_or(spec.instances, |_| left)
                }
                ServiceKind::Everywhere => {
                    let old = old.filter(|old| old.kind == ServiceKind::Everywhere);
                    old.map_or(0, |old| old.instances).max(1)
                }
                ServiceKind::Scaled(scaling) => {
                    let old = old.filter(|old| old.kind.scaling().is_some() && old.instances > 0);
                    let own = old.filter(|_| is_kept).map(|old| old.instances);
                    let count = own.unwrap_or(spec.instances);
                    count.clamp(scaling.least, scaling.most)
                }
            };
        }
    }

    /// How many instances have exited with 0 and stay finished, since the service was last scaled.
    pub fn finished(&self, id: &ServiceId) -> u32 {
        let row = self
            .service(id)
            .filter(|row| row.spec.supervision().stays_finished);
        let finished = row.and_then(|row| {
            if row.spec.tracks_finished() {
                return Some(row.spec.instances - self.indexes.unfinished(row));
            }
            let scaled = self.definitions.version(id, row.scaled)?;
            scaled.spec.instances.checked_sub(row.spec.instances)
        });
        finished.unwrap_or(0)
    }

    /// The definition of a service, counting the instances that have finished.
    pub fn declared(&self, id: &ServiceId, row: &ServiceRow) -> Arc<ServiceSpec> {
        let mut spec = Arc::clone(&row.spec);
        if !spec.tracks_finished()
            && let finished @ 1.. = self.finished(id)
        {
            Arc::make_mut(&mut spec).instances += finished;
        }
        spec
    }

    /// Sets the instance counts of system services to their numbers of matching agents.
    pub(crate) fn resize(
        &mut self,
        sizes: Vec<(u64, u32)>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        for (service, count) in sizes {
            let is_on = |it: &ServiceSpec| it.kind == ServiceKind::Everywhere && it.instances > 0;
            if count > 0 && self.numbered(service).is_some_and(|row| is_on(&row.spec)) {
                self.set_count(service, count, now, out);
            }
        }
    }

    fn remaining(&self, row: &ServiceRow, level: FormatLevel) -> Remaining {
        let has_orphans = self.holds_orphans(row) && !level2::overlooks_held_orphans(level);
        let is_updating = row.goal.configured != row.configured || row.goal.former.is_some();
        match has_orphans || is_updating || self.indexes.awaits_retry(row) {
            true => Remaining::Outdated,
            false => Remaining::Count(self.indexes.covered(row)),
        }
    }
}

/// What an earlier deployment left to do.
enum Remaining {
    /// Outdated instances remain.
    Outdated,
    /// No instance is outdated, and the goal covers this count.
    Count(u32),
}

/// Sorts the actions of a deployment into steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Stop(usize),
    Start,
    Layer(usize),
}

fn steps_of(mut actions: Vec<(Phase, Action)>) -> Vec<Vec<Action>> {
    actions.sort_by_key(|(phase, _)| *phase);
    let steps = actions.chunk_by(|a, b| a.0 == b.0);
    let steps = steps.map(|step| step.iter().map(|(_, action)| action.clone()).collect());
    steps.collect()
}
