//! Applies placements and status updates to instances, and computes the restart backoff after failures.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::check::Found;
use shoal_api::policy::{Attempts, Finished, PROCESS_EXITED};
use shoal_api::service::Backoff;
use shoal_api::{
    AgentId, Bug, Feature, InstanceId, Instant, Reason, ServiceId, ServiceSpec, TaskState,
};

use crate::services::compat::{level1, level3, texts};
use crate::services::{
    Claim, Consequence, ContainerRow, Delay, Due, Failure, Fate, InstanceEvent, InstanceEventKind,
    InstanceRow, Moment, Part, Placed, Seen, Services, Stage, level2,
};

impl Seen<'_> {
    /// Whether a shutdown or a reboot of the machine caused the update.
    fn is_interruption(&self, now: Moment) -> bool {
        self.reason == Some(Reason::AgentRestarted) && !level2::ignores_shutdowns(now.level)
    }

    /// Whether a RUNNING update says that the task's process has failed.
    fn reports_failed_process(&self, now: Moment) -> bool {
        let has_reason = self.reason == Some(Reason::ExecutorTerminated)
            && now.level.supports(Feature::ProcessExitReasons);
        has_reason || texts::reports_failed_process(self.message)
    }

    /// Whether it only says that the agent is back, after that agent has reported an interruption.
    fn follows_interruption(&self, placed: &Placed, now: Moment) -> bool {
        let container = placed.container_of(self.task);
        let state = container.map_or(placed.state, |at| placed.containers[at].state);
        (self.reason, self.state) == (Some(Reason::AgentReregistered), TaskState::Running)
            && state == TaskState::Killing
            && !level3::forgets_interruptions(now.level)
    }

    /// The update as a failure of this instance.
    fn as_failure(&self, row: &InstanceRow, now: Moment) -> Failure {
        let placed = row.placed();
        Failure {
            task: Arc::clone(self.task),
            state: self.state,
            message: Arc::clone(self.message),
            host: placed.map_or_else(|| Arc::from(""), |placed| Arc::clone(&placed.host)),
            agent: placed.map(|placed| placed.agent),
            at: now.wall,
            version: row.version,
            began: placed.map_or(now.wall, |one| one.started.unwrap_or(one.staged)),
        }
    }

    /// Whether the task ended because of its definition, and not because of its agent or an operator.
    fn is_own_failure(&self, now: Moment) -> bool {
        use Reason::{AgentDraining, AgentRestarted, ExecutorTerminated};
        use TaskState::{Dropped, Gone, GoneByOperator, Lost};
        let is_external = matches!(self.state, Lost | Dropped | Gone | GoneByOperator)
            || matches!(
                self.reason,
                Some(AgentDraining | AgentRestarted | ExecutorTerminated)
            );
        !is_external || level1::counts_every_failure(now.level)
    }
}

impl Services {
    /// Validates the claims of an accept: each instance is pending, is claimed once and may use its home.
    pub fn can_claim(&self, claims: &[Claim]) -> bool {
        let mut seen: Vec<InstanceId> = claims.iter().map(|claim| claim.instance).collect();
        seen.sort_unstable();
        seen.dedup();
        seen.len() == claims.len()
            && seen.iter().all(|id| self.instances.is_pending(id))
            && claims.iter().all(|claim| {
                self.volumes
                    .can_occupy(claim, self.index_of(claim.instance))
            })
    }

    /// Records the launch of a claimed instance.
    pub fn placed(
        &mut self,
        claim: &Claim,
        agent: AgentId,
        host: &Arc<str>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let id = claim.instance;
        self.volumes.occupy(claim, self.index_of(id), agent);
        let spec = self.definition_of(id);
        let ready = spec.as_ref().is_none_or(|spec| spec.readiness.is_none());
        let containers = spec.iter().flat_map(|spec| spec.containers());
        let containers = containers.map(|one| ContainerRow::new(one, now.wall));
        let containers = containers.collect();
        let placed = Placed {
            agent,
            host: Arc::clone(host),
            ports: claim.ports.clone(),
            state: TaskState::Staging,
            healthy: None,
            checked: spec.is_some_and(|spec| spec.is_checked()),
            found: None,
            ready,
            steady: None,
            staged: now.wall,
            started: None,
            lost: None,
            fate: Fate::Stays,
            containers,
            networks: Vec::new(),
        };
        let what = (InstanceEventKind::State(TaskState::Staging), &Arc::from(""));
        self.emit(id, &placed, what, None, out);
        self.instances.place(id, placed);
    }

    /// The definition that an instance runs.
    pub(super) fn definition_of(&self, id: InstanceId) -> Option<Arc<ServiceSpec>> {
        let (_, row) = self.service_of(id)?;
        let configured = self.instances.get(&id)?.configured;
        Some(Arc::clone(row.goal.definition(configured)))
    }

    /// Emits an event about a placed instance. `service` is the path to use if the service has been removed.
    pub(super) fn emit(
        &self,
        id: InstanceId,
        placed: &Placed,
        what: (InstanceEventKind, &Arc<str>),
        service: Option<ServiceId>,
        out: &mut Vec<Consequence>,
    ) {
        let part = match placed.containers.is_empty() {
            true => Part::Alone,
            false => Part::Pod,
        };
        self.emit_for_task((id, part), placed, what, service, out);
    }

    /// Emits an event about one task of a placed instance.
    pub(super) fn emit_for_task(
        &self,
        (id, part): (InstanceId, Part),
        placed: &Placed,
        (what, message): (InstanceEventKind, &Arc<str>),
        service: Option<ServiceId>,
        out: &mut Vec<Consequence>,
    ) {
        let known = self.service_of(id).map(|(service, _)| service.clone());
        let (Some(service), Some(row)) = (known.or(service), self.instances.get(&id)) else {
            return;
        };
        out.push(Consequence::InstanceEvent(InstanceEvent {
            service,
            instance: id,
            part,
            version: row.version,
            agent: placed.agent,
            host: Arc::clone(&placed.host),
            ports: placed.ports.clone(),
            networks: placed.networks.clone(),
            what,
            message: Arc::clone(message),
            definition: match what {
                InstanceEventKind::CheckFailed => self.definition_of(id),
                InstanceEventKind::State(_)
                | InstanceEventKind::Health { .. }
                | InstanceEventKind::Condemned
                | InstanceEventKind::Migration(_) => None,
            },
        }));
    }

    /// Applies a status update, and kills a live task that has no instance. Returns whether the service needs
    /// reconciliation.
    pub fn observe(
        &mut self,
        id: InstanceId,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> bool {
        // The task stays RUNNING because its agent may restart it after the boot. The instance must leave the routes.
        // Likewise, a duplicate whose process has failed must not count as serving, or the other instance would stop.
        let is_process_aware = now.level.supports(Feature::ProcessAwareReturns);
        let has_no_process = seen.is_interruption(now)
            || (is_process_aware && seen.reports_failed_process(now) && self.has_duplicate(id));
        let state = match seen.state == TaskState::Running && has_no_process {
            true => TaskState::Killing,
            false => seen.state,
        };
        let seen = &Seen { state, ..*seen };
        self.record_process_exit(id, seen, now);
        let known = self.instances.get(&id).cloned();
        match known {
            None if seen.state.is_terminal() || seen.state == TaskState::Unreachable => false,
            // The answer to a kill of a task that has no row. Another kill would get the same answer.
            None if seen.state == TaskState::Unknown => false,
            None => {
                out.push(Consequence::Kill(Arc::clone(seen.task), None));
                false
            }
            Some(row) if (row.placed()).is_some_and(|it| seen.follows_interruption(it, now)) => {
                // It has no process, so even a replacement that is still starting is ahead of it. A later update in
                // this entry may report a restart, so the newer rule leaves the choice to reconciliation.
                if !is_process_aware {
                    self.stop_if_replaced(id, Placed::is_live, out);
                }
                true
            }
            Some(row) if row.placed().is_some_and(Placed::is_pod) => {
                self.observe_container(id, row, seen, now, out)
            }
            // The offer was gone before the launch, so the instance stays pending.
            Some(row) if seen.state == TaskState::Dropped && row.is_pending() => false,
            Some(row) if seen.state.is_terminal() => {
                self.on_terminal(id, &row, seen, now, out);
                true
            }
            Some(row) => match row.stage {
                Stage::Placed(placed) => self.on_progress(id, *placed, seen, now, out),
                Stage::Waiting { .. } => false,
            },
        }
    }

    /// Records a failed process as the service's last failure. If the agent restarts it, no terminal update follows
    /// that would name the cause. The agent applies its own backoff, so the failure counts towards no limit here.
    fn record_process_exit(&mut self, id: InstanceId, seen: &Seen<'_>, now: Moment) {
        if seen.state == TaskState::Running
            && !level3::ignores_local_restarts(now.level)
            && seen.reports_failed_process(now)
            && let Some(row) = self.instances.get(&id)
            && row.placed().is_some_and(|it| it.fate == Fate::Stays)
            && let Some(service) = self.service_of(id).map(|(service, _)| service.clone())
        {
            let cause = seen
                .message
                .strip_prefix(PROCESS_EXITED)
                .unwrap_or(seen.message);
            let failure = Arc::new(Failure {
                state: TaskState::Failed,
                message: Arc::from(cause),
                ..seen.as_failure(row, now)
            });
            self.definitions
                .update(&service, |row| row.failure = Some(failure));
        }
    }

    pub(super) fn on_progress(
        &mut self,
        id: InstanceId,
        mut placed: Placed,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) -> bool {
        let spec = self.definition_of(id);
        let was = placed.clone();
        placed.state = seen.state;
        placed.healthy = seen.findings.healthy;
        if placed.networks != seen.networks && !seen.networks.is_empty() {
            placed.networks = seen.networks.to_vec();
        }
        if seen.state == TaskState::Running && placed.started.is_none() {
            placed.started = Some(now.wall);
            self.record_layer(id);
        }
        if let Some(spec) = &spec {
            // An update without a result, such as a sidecar's, does not affect readiness.
            let is_final = spec.supervision().readiness.is_none() || seen.findings.check.is_none();
            placed.ready = (placed.ready && is_final) || is_ready(spec, seen.findings.check);
            placed.found = seen.findings.check.filter(|_| spec.check.is_some());
        }
        placed.steady = match placed.serves() {
            true if self.needs_verification(id) => placed.steady,
            true => placed.steady.or(Some(now.time)),
            false => None,
        };
        let watch = spec.as_ref().map(|spec| spec.trial.watch);
        let guard = self.service_of(id).and_then(|(_, row)| row.goal.guard());
        let watch = guard.or(watch).filter(|watch| !watch.is_zero());
        if let (Some(since), None, Some(watch)) = (placed.steady, was.steady, watch) {
            self.timers.set(since + watch, Due::Service(id.service));
        }
        let is_lost = seen.state == TaskState::Unreachable;
        let since = placed
            .lost
            .unwrap_or(self.sites.lost_since(id.service, now));
        placed.lost = is_lost.then_some(since);
        if let (Some(since), None, Some(spec)) = (placed.lost, was.lost, &spec) {
            self.timers.watch_unreachable(id.service, since, spec);
        }
        if placed == was {
            return false;
        }
        if placed.state != was.state {
            let what = (InstanceEventKind::State(placed.state), seen.message);
            self.emit(id, &placed, what, None, out);
        }
        if let Some(healthy) = placed.healthy.filter(|_| placed.healthy != was.healthy) {
            let what = (InstanceEventKind::Health { healthy }, seen.message);
            self.emit(id, &placed, what, None, out);
        }
        // A task that is still starting does not affect reconciliation.
        let matters = placed.state == TaskState::Running || placed.lost != was.lost;
        self.instances.update_placed(id, |it| *it = placed);
        if was.lost.is_some() && !is_lost {
            self.yield_to_replacement(id, &was, now, out);
        }
        matters
    }

    pub(super) fn on_terminal(
        &mut self,
        id: InstanceId,
        row: &InstanceRow,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        if let Some(placed) = row.placed() {
            let what = (InstanceEventKind::State(seen.state), seen.message);
            self.emit(id, placed, what, ServiceId::of_task(seen.task), out);
        }
        let restarts = self.definition_of(id).map(|spec| spec.restarts);
        if now.bugs.has(Bug::ForgetVolumeIndex)
            && let Some(home) = self.volumes.home_of(id)
        {
            self.volumes.clear_home_index(home);
        }
        let index = self.index_of(id);
        self.instances.remove(id);
        self.volumes.vacate(id, out);
        let was_wanted = row.stays();
        let is_done = restarts.is_some_and(|own| own.finished == Finished::Done);
        if was_wanted && is_done && seen.state == TaskState::Finished {
            self.on_finished((id, index), row, now);
            return;
        }
        // A killed instance is replaced without backoff. It counts as a failure only if it was unhealthy.
        let was_unhealthy = seen.findings.healthy == Some(false);
        if was_wanted && (seen.state != TaskState::Killed || was_unhealthy) {
            // A failure before a dependency has passed its check says nothing about the definition or the agent.
            let is_own = seen.is_own_failure(now)
                && !(self.await_check(id.service, now) && self.has_failed_early(id.service, now));
            if is_own && let Some((_, service)) = self.definitions.lookup(id.service) {
                self.failures.record(service, row, now);
            }
            self.on_failure((id, index), row, seen, is_own, now);
        }
    }

    /// Lowers the instance count of a service after an instance has finished successfully.
    fn on_finished(
        &mut self,
        (id, index): (InstanceId, Option<u32>),
        one: &InstanceRow,
        now: Moment,
    ) {
        let service = self.service_of(id).map(|(service, _)| service.clone());
        let Some(service) = service else { return };
        let goal = self.service(&service).map(|row| &row.goal);
        if let Some(goal) = goal.filter(|it| it.spec.tracks_finished()) {
            if let Some(index) = index.filter(|_| goal.configured == one.configured) {
                self.finish_index(&service, (id.service, index), now);
            }
            return;
        }
        self.definitions.update(&service, |row| {
            let goal = &mut row.goal;
            // An outdated instance does not lower the goal, because its replacement must still run.
            if goal.configured == one.configured {
                goal.instances = goal.instances.saturating_sub(1);
            }
            if row.configured == one.configured {
                let mut spec = ServiceSpec::clone(&row.spec);
                spec.instances = spec.instances.saturating_sub(1);
                row.spec = Arc::new(spec);
            }
        });
    }

    fn on_failure(
        &mut self,
        (id, index): (InstanceId, Option<u32>),
        row: &InstanceRow,
        seen: &Seen<'_>,
        is_own: bool,
        now: Moment,
    ) {
        let Some((service, known)) = self.service_of(id) else {
            return;
        };
        let (service, configured) = (service.clone(), row.configured);
        // A failed pull or a lost agent does not use up the attempts of a service that runs once.
        let has_run =
            seen.state == TaskState::Failed && row.placed().is_some_and(|it| it.started.is_some());
        let spec = &known.goal.spec;
        let limit = spec
            .restarts
            .limit
            .filter(|_| has_run || !spec.supervision().stays_finished);
        // The failure of an outdated instance must not delay its replacement.
        let is_wanted = self.indexes.wants(known, configured)
            && seen.state != TaskState::Killed
            && !seen.is_interruption(now);
        let index = index.filter(|_| is_wanted && spec.restarts_per_index());
        let key = index.map(|index| (id.service, index));
        let last = key.map_or(known.delay, |key| self.indexes.delay(key, configured));
        let delay = match is_wanted {
            true => last.after_failure(spec.backoff, limit, now.time),
            false => last,
        };
        let failure =
            (seen.state != TaskState::Finished).then(|| Arc::new(seen.as_failure(row, now)));
        let counts = configured == known.goal.configured && is_own;
        self.definitions.update(&service, |row| {
            row.delay = match key {
                // The service does not wait, but the detection of crash loops reads its delay.
                Some(_) => Delay {
                    wait: delay.wait,
                    until: row.delay.until.max(now.time),
                    ..row.delay
                },
                None => delay,
            };
            row.failure = failure.or_else(|| row.failure.take());
            if counts {
                row.goal.failures = row.goal.failures.saturating_add(1);
            }
        });
        if let Some(key) = key {
            self.indexes.set_delay(key, configured, delay);
        }
        if counts {
            self.definitions.record_crash(&service, seen, now);
        }
        if delay.until > now.time && !delay.is_for_ever() {
            self.timers.set(delay.until, Due::Service(id.service));
        }
    }
}

impl Delay {
    fn after_failure(self, backoff: Backoff, limit: Option<Attempts>, now: Instant) -> Delay {
        // Simultaneous failures count as one.
        if self.until > now {
            return self;
        }
        // If the last backoff ended at least the maximum backoff ago, the backoff resets.
        let has_expired = self.until + backoff.most <= now;
        let wait = backoff.after(if has_expired {
            Duration::ZERO
        } else {
            self.wait
        });
        let tries = limit
            .map(|limit| self.tries.and_one(limit, now))
            .unwrap_or_default();
        let until = match limit.is_some_and(|limit| tries.count >= limit.failures) {
            true => Instant::NEVER,
            false => now + wait,
        };
        Delay { wait, until, tries }
    }
}

/// Whether a check result satisfies the readiness check.
fn is_ready(spec: &ServiceSpec, found: Option<Found>) -> bool {
    let Some(readiness) = &spec.readiness else {
        return true;
    };
    match found {
        Some(Found::Http(Some(status))) => readiness.statuses.contains(&status),
        Some(Found::Http(None) | Found::Command(_) | Found::Tcp(_)) | None => false,
    }
}

#[cfg(test)]
mod tests {

    use shoal_api::check::Findings;
    use shoal_api::policy::Restarts;

    use super::*;
    use crate::services::tests::{World, id, spec};
    use crate::services::{ServicesCommand, Steer};

    fn with(instances: u32, restarts: Restarts) -> ServiceSpec {
        ServiceSpec {
            restarts,
            ..spec(instances, 1)
        }
    }

    #[test]
    fn the_restart_limit_pauses_a_deployment_until_it_is_resumed() {
        let mut world = World::new(2);
        let limit = Attempts {
            failures: 2,
            within: Duration::from_secs(60),
        };
        let restarts = Restarts {
            limit: Some(limit),
            ..Restarts::default()
        };
        let deployment = world.set(&[("/web", with(1, restarts))]);
        let deployment = deployment.unwrap().unwrap().deployment;
        // The first failure has left the window when the second occurs.
        for wait in [61, 5, 100_000] {
            let tasks = world.claim();
            world.status(&tasks[0], TaskState::Failed);
            world.pass(Duration::from_secs(wait));
        }
        assert!(world.claim().is_empty());
        let row = world.services.deployment(deployment).unwrap();
        let why = "/web reached its restart limit of 2 failures";
        assert_eq!(row.paused.as_deref(), Some(why));
        let how = Steer::Resume;
        let resume = ServicesCommand::Steer { deployment, how };
        world.apply(resume).unwrap();
        assert_eq!(world.place().len(), 1);
        assert!(!world.services.deployment(deployment).unwrap().runs());
    }

    #[test]
    fn the_cause_of_a_local_restart_is_the_last_failure() {
        let (leak, failed) = (
            "The host ran out of memory",
            Some(Reason::ExecutorTerminated),
        );
        let released = |cause| format!("{PROCESS_EXITED}{cause}");
        for (level, reason, message, expected) in [
            (5, failed, released(leak), Some(leak)),
            (5, failed, "any wording".to_owned(), Some("any wording")),
            (4, failed, "any wording".to_owned(), None),
            (5, None, released(leak), Some(leak)),
            (4, None, released(leak), Some(leak)),
            (3, None, released(leak), None),
            (4, Some(Reason::AgentRestarted), released(leak), None),
            (4, None, released("Command exited with status 0"), None),
        ] {
            let mut world = World::new(1);
            world.now.level = shoal_api::FormatLevel(level);
            world.set(&[("/web", spec(1, 1))]).unwrap();
            let task = &world.place()[0];
            let seen = Seen {
                task,
                state: TaskState::Running,
                reason,
                findings: Findings::default(),
                message: &Arc::from(message),
                networks: &[],
            };
            let instance = InstanceId::parse(task).unwrap();
            world
                .services
                .observe(instance, &seen, world.now, &mut Vec::new());
            let row = world.services.service(&id("/web")).unwrap();
            assert_eq!(row.failure.as_ref().map(|it| &*it.message), expected);
            assert_eq!(row.goal.failures, 0);
        }
    }

    #[test]
    fn a_starting_replacement_outlasts_an_instance_that_returns_without_a_process() {
        let [reboot, crash, back] = [
            Reason::AgentRestarted,
            Reason::ExecutorTerminated,
            Reason::AgentReregistered,
        ]
        .map(Some);
        let restart = None;
        // The notice that the agent is back follows the first of its queued updates.
        for (level, reasons, keeps_replacement) in [
            (3, vec![reboot, back], false),
            (4, vec![reboot, back], true),
            (4, vec![restart, back], false),
            (4, vec![crash, back], false),
            (5, vec![reboot, back], true),
            (5, vec![reboot, back, restart], false),
            (5, vec![crash, back], true),
            (5, vec![crash, back, restart], false),
            (5, vec![crash, back, restart, crash], true),
        ] {
            let (mut world, mut spec, mut out) = (World::new(2), spec(1, 1), Vec::new());
            world.now.level = shoal_api::FormatLevel(level);
            spec.unreachable = shoal_api::service::Unreachable::Replace {
                inactive: Duration::ZERO,
                expunge: Duration::from_secs(600),
            };
            world.set(&[("/web", spec)]).unwrap();
            let task = &world.place()[0];
            world.status(task, TaskState::Unreachable);
            let [old, new] = [task, &world.claim()[0]].map(|it| InstanceId::parse(it).unwrap());
            for &reason in &reasons {
                let seen = Seen {
                    task,
                    state: TaskState::Running,
                    reason,
                    findings: Findings::default(),
                    message: &Arc::from(""),
                    networks: &[],
                };
                world.services.observe(old, &seen, world.now, &mut out);
            }
            let now = world.now.with(&world.agents);
            world.services.reconcile(old.service, now, &mut out);
            world.follow(out);
            let kept = [old, new].map(|it| world.services.instance(it).is_some());
            let expected = [!keeps_replacement, keeps_replacement];
            assert_eq!(kept, expected, "{level} {reasons:?}");
        }
    }

    #[test]
    fn an_instance_whose_offer_was_gone_waits_for_the_next() {
        let mut world = World::new(1);
        world.set(&[("/web", spec(1, 1))]).unwrap();
        let row = world.services.service(&id("/web")).unwrap();
        let (instance, _) = world.services.instances_of(row.number).next().unwrap();
        let task: Arc<str> = Arc::from(format!("{}._app.1", instance.name(&id("/web"))));
        world.status(&task, TaskState::Dropped);
        assert_eq!(world.place(), [task]);
    }

    #[test]
    fn a_oneshot_holds_its_deployment_and_runs_once_for_each_definition() {
        use crate::services::{Others, ServiceChange, Wanted};
        use shoal_api::supervision::Rule;
        let (mut world, mut once) = (World::new(1), spec(1, 1));
        for (_, info) in &mut world.agents.list {
            info.version = Arc::from("0.3.0");
        }
        once.restarts.finished = Finished::Done;
        once.demands = vec![Rule::Oneshot.into(), Rule::StaysFinished.into()];
        once.restarts.limit = Some(Attempts {
            failures: 1,
            within: Duration::from_secs(60),
        });
        world.set(&[("/once", once.clone())]).unwrap();
        let never_started = world.claim();
        world.status(&never_started[0], TaskState::Failed);
        world.pass(Duration::from_secs(5));
        let crashed = world.place();
        world.status(&crashed[0], TaskState::Failed);
        let row = world.services.service(&id("/once")).unwrap();
        assert!(row.awaits_retry());
        let (service, known) = (id("/once"), Some(row.version));
        let wanted = Wanted::Kept(Box::new(once.clone()));
        let retry = ServicesCommand::Change {
            changes: vec![ServiceChange {
                service,
                known,
                wanted,
            }],
            groups: Vec::new(),
            others: Others::Cancel,
        };
        let deployed = world.apply(retry).unwrap().unwrap();
        let runs = |world: &World| {
            world
                .services
                .deployment(deployed.deployment)
                .unwrap()
                .runs()
        };
        let tasks = world.place();
        assert!(runs(&world));
        world.status(&tasks[0], TaskState::Finished);
        assert!(!runs(&world));
        for (config, instances, expected) in [(1, 1, 0), (2, 1, 1), (1, 2, 2)] {
            let wanted = Wanted::Kept(Box::new(ServiceSpec {
                config,
                instances,
                ..once.clone()
            }));
            let mut changes = [ServiceChange {
                service: id("/once"),
                known: None,
                wanted,
            }];
            world.services.count(&mut changes);
            assert_eq!(changes[0].wanted.spec().unwrap().instances, expected);
        }
    }

    #[test]
    fn a_finished_instance_is_not_replaced() {
        let mut world = World::new(2);
        let restarts = Restarts {
            finished: Finished::Done,
            limit: None,
            ..Restarts::default()
        };
        world.set(&[("/once", with(2, restarts))]).unwrap();
        let tasks = world.place();
        world.status(&tasks[0], TaskState::Finished);
        assert!(!world.services.wants_offers(world.now.time));
        world.status(&tasks[1], TaskState::Failed);
        world.pass(Duration::from_secs(1));
        let tasks = world.place();
        assert_eq!(tasks.len(), 1, "a failed instance is replaced");
        world.status(&tasks[0], TaskState::Finished);
        let row = world.services.service(&id("/once")).unwrap();
        assert_eq!((row.spec.instances, row.goal.instances), (0, 0));
        // Applying the definition again runs it again.
        world.pass(Duration::from_secs(1));
        world.set(&[("/once", with(2, restarts))]).unwrap();
        assert_eq!(world.place().len(), 2);
    }
}
