//! Connects the built-in frameworks to the offers module: subscriptions, status updates and demand for offers.
//!
//! Runs, services and jobs are in `shoal_builtin`. The leader answers their offers.

pub(crate) mod fleet;
mod outage;
pub(crate) mod pins;
pub mod placed;
mod roles;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{AgentName, Filters, Subscribe};
use shoal_api::framework::{RUNS_FRAMEWORK, SERVICES_FRAMEWORK};
use shoal_api::job::JobRunId;
use shoal_api::notice::{Notice, TaskStatus};
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::{
    AgentId, FormatLevel, FrameworkId, FrameworkInfo, InstanceId, NodeId, Reason, Role, Slot,
    Source, StreamId, TaskId, TaskKey, TaskState,
};
use shoal_builtin::services::{Claim, Consequence, Moment, OutageCommand, Seen, Trigger};
use shoal_builtin::{JobsCommand, ServicesCommand, jobs};
use shoal_ledger::StateHash;
use shoal_offers::{Effect, OffersCommand};

use self::pins::PINS_STREAM;
use super::apply::Applier;
use super::compat::system_services::may_add_system_service;
use super::compat::{level1, level2};
use super::events::EventKind;
use super::state::Outcome;

/// The framework of one-off runs.
pub fn runs_framework() -> FrameworkId {
    FrameworkId::new(RUNS_FRAMEWORK).expect("the id is well formed")
}

/// The framework of services.
pub fn services_framework() -> FrameworkId {
    FrameworkId::new(SERVICES_FRAMEWORK).expect("the id is well formed")
}

/// The framework of jobs.
pub fn jobs_framework() -> FrameworkId {
    FrameworkId::new(shoal_api::job::FRAMEWORK_ID).expect("the id is well formed")
}

/// Whether a framework runs inside the masters.
pub fn is_built_in(framework: &FrameworkId) -> bool {
    let id = framework.as_str();
    matches!(
        id,
        RUNS_FRAMEWORK | SERVICES_FRAMEWORK | "shoal-jobs" | PINS_FRAMEWORK
    )
}

/// As [`is_built_in`], at a format level. At level 1 the id of the pins framework belongs to whichever framework takes it.
pub(crate) fn is_built_in_at(level: FormatLevel, framework: &FrameworkId) -> bool {
    is_built_in(framework) && (level > FormatLevel::FIRST || framework.as_str() != PINS_FRAMEWORK)
}

/// Each built-in framework has one permanent stream, which no master holds.
pub const RUNS_STREAM: StreamId = StreamId(0);
pub const SERVICES_STREAM: StreamId = StreamId(1);
pub const JOBS_STREAM: StreamId = StreamId(2);
pub(crate) fn stream_of(framework: &FrameworkId) -> StreamId {
    match framework.as_str() {
        SERVICES_FRAMEWORK => SERVICES_STREAM,
        "shoal-jobs" => JOBS_STREAM,
        PINS_FRAMEWORK => PINS_STREAM,
        _ => RUNS_STREAM,
    }
}

/// The nominal holder of the built-in streams. No node has this id.
pub const BUILT_IN_HOLDER: NodeId = NodeId(0);

impl Applier<'_> {
    /// Assigns the tasks of an accept, which all run on one agent, to the rows that it claimed.
    pub(crate) fn place_launched(&mut self, claims: &Claims, launched: &[TaskKey]) {
        let row = launched.last().and_then(|key| self.state.offers.task(key));
        if let Some(agent) = row.map(|row| row.assignment.agent) {
            for key in launched {
                self.place_claimed(claims, &key.task, agent);
            }
            self.bind_volumes(launched);
        }
    }

    /// Records the launched task in the row that claimed it.
    fn place_claimed(&mut self, claims: &Claims, task: &TaskId, agent: AgentId) {
        match claims {
            Claims::Slots(_) => {
                if let Some(slot) = Slot::of_task(task) {
                    self.state.runs.placed(slot, agent);
                }
            }
            Claims::Instances(instances) => {
                let id = InstanceId::parse(task.as_str());
                let claim = instances.iter().find(|claim| Some(claim.instance) == id);
                // The tasks of a pod launch together, and the first one places the instance.
                let waits = |id| {
                    let row = self.state.services.instance(id);
                    row.is_some_and(|row| row.waits_since().is_some())
                };
                let claim = claim.filter(|claim| waits(claim.instance));
                if let (Some(claim), Some(host)) = (claim, self.host_of(agent)) {
                    let (now, mut out) = (self.moment(), Vec::new());
                    let services = &mut self.state.services;
                    services.placed(claim, agent, &host, now, &mut out);
                    self.apply_consequences(out);
                }
            }
            Claims::Runs(_) => {
                let run = JobRunId::parse(task.as_str());
                if let (Some(run), Some(host)) = (run, self.host_of(agent)) {
                    let now = self.moment();
                    self.state.jobs.placed(run, agent, &host, now);
                }
            }
        }
    }

    fn host_of(&self, agent: AgentId) -> Option<Arc<str>> {
        let row = self.state.offers.agent(agent)?;
        Some(Arc::clone(&row.info.http.host))
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment {
            time: self.header.time,
            wall: self.header.wall,
            level: self.header.level(),
            bugs: self.state.bugs,
        }
    }

    pub(crate) fn apply_services(&mut self, command: ServicesCommand) -> Outcome {
        if let ServicesCommand::Transfer(command) = command {
            return self.apply_transfer(command.0);
        }
        if let ServicesCommand::Outage(OutageCommand::Replace(instances)) = &command {
            self.presume_unreachable(instances);
            return Outcome::Deployed(Ok(None));
        }
        if let ServicesCommand::VolumeWritten { agent, volume } = command {
            self.keep_written_copy(agent, &volume);
            return Outcome::Deployed(Ok(None));
        }
        if let ServicesCommand::AdoptVolumes(found) = &command {
            self.adopt_found_volumes(&found.0);
            return Outcome::Deployed(Ok(None));
        }
        if let ServicesCommand::RemoveVolume(name) = command {
            return Outcome::Deployed(self.remove_named_volume(name));
        }
        if level1::counts_instances(self.header.level()) && may_add_system_service(&command) {
            return self.apply_and_resize(command);
        }
        let was_in_grace = self.state.services.recovery.is_in_grace();
        let outcome = self.change_services(|services, now, out| services.apply(now, command, out));
        if was_in_grace && !self.state.services.recovery.is_in_grace() {
            self.release_new_volumes();
        }
        Outcome::Deployed(outcome)
    }

    pub(crate) fn apply_jobs(&mut self, command: JobsCommand) -> Outcome {
        let (now, mut ends) = (self.moment(), Vec::new());
        let outcome = self.state.jobs.apply(now, command, &mut ends);
        self.end_runs(ends);
        Outcome::JobsChanged(outcome)
    }

    /// A kill that arrives as a command is a user's. The jobs module must not restart that run.
    pub(crate) fn note_job_kill(&mut self, command: &OffersCommand) {
        if let OffersCommand::Kill {
            framework, task, ..
        } = command
            && *framework == jobs_framework()
            && let Some(run) = JobRunId::parse(task)
        {
            let now = self.moment();
            self.state.jobs.note_kill(run, now);
        }
    }

    pub(crate) fn end_runs(&mut self, ends: Vec<jobs::Consequence>) {
        for jobs::Consequence::Kill(task, grace) in ends {
            self.kill(jobs_framework(), task, grace);
        }
    }

    fn kill(&mut self, framework: FrameworkId, task: Arc<str>, grace: Option<Duration>) {
        // A task that ended meanwhile needs no kill.
        let _ = self.offers(OffersCommand::Kill {
            stream: Some(stream_of(&framework)),
            framework,
            task,
            agent: None,
            grace,
        });
    }

    /// Applies the consequences of a change of services to the other modules.
    pub(crate) fn apply_consequences(&mut self, consequences: Vec<Consequence>) {
        for consequence in consequences {
            match consequence {
                Consequence::DeploymentEvent(story) => {
                    self.state.claim_hostnames(&story);
                    self.emit(EventKind::Deployment(Box::new(story)));
                }
                Consequence::InstanceEvent(news) => self.emit(EventKind::Instance(Box::new(news))),
                Consequence::Wipe(home, agent) => self.wipe(home, agent),
                Consequence::EndSlot(slot) => self.end_slot(slot),
                Consequence::Kill(task, grace) => self.kill(services_framework(), task, grace),
            }
        }
    }

    pub(crate) fn end_slot(&mut self, slot: Slot) {
        let row = self.state.runs.run(slot.run);
        let task = row.and_then(|row| slot.task_id(&row.spec.name).ok());
        if let Some(task) = task {
            let task = Arc::from(task.as_str());
            self.kill(runs_framework(), task, None);
        }
    }

    /// Subscribes a built-in framework, with offers suppressed.
    pub(crate) fn subscribe(&mut self, framework: FrameworkId, name: &str, stream: StreamId) {
        let roles = BTreeSet::from([Role::any()]);
        let info = FrameworkInfo {
            id: Some(framework),
            name: Arc::from(name),
            user: Arc::from(""),
            principal: None,
            suppressed: roles.clone(),
            roles,
            capabilities: BTreeSet::from([
                shoal_api::Capability::PartitionAware,
                shoal_api::Capability::MultiRole,
                // Without it an agent that has GPUs would be offered to none of them.
                shoal_api::Capability::GpuResources,
            ]),
            failover_timeout: Duration::from_secs(u64::from(u32::MAX)),
            raw: Bytes::new(),
        };
        let subscribe = Box::new(Subscribe { info, stream });
        self.offers(OffersCommand::Subscribed {
            subscribe,
            holder: BUILT_IN_HOLDER,
        })
        .expect("the built-in framework is well formed");
    }

    /// Delivers and acknowledges the notices of the built-in frameworks. An acknowledgement can release the next
    /// update, so this runs until no effect is left.
    pub(crate) fn deliver_to_built_in(&mut self) {
        let (mut at, mut touched) = (0, std::mem::take(&mut self.state.unsettled));
        let mut unchanged = Vec::new();
        loop {
            while let Some(effect) = self.applied.effects.get(at) {
                at += 1;
                if let Effect::AgentChanged { agent } | Effect::AgentGone { agent, .. } = effect {
                    let agent = *agent;
                    self.forget_lost_homes(agent);
                    self.follow_lost_machine(agent);
                    self.forget_drain(agent);
                    self.forget_removed(agent);
                } else if let Effect::SessionChanged { agent } = effect {
                    let agent = *agent;
                    self.follow_address(agent);
                    self.follow_returned_machine(agent);
                    self.report_returned_instances(agent);
                    unchanged.extend(self.take_report(agent));
                } else if let Effect::Notice {
                    framework, notice, ..
                } = effect
                    && is_built_in_at(self.header.level(), framework)
                {
                    if let Notice::Update(status) = &**notice {
                        let (framework, status) = (framework.clone(), status.clone());
                        self.deliver_update(framework, status, &mut touched);
                    } else if let Notice::ExecutorEnded {
                        agent, executor, ..
                    } = &**notice
                    {
                        let (executor, agent) = (executor.clone(), *agent);
                        self.clear_homes_of(&executor, agent);
                    }
                }
            }
            self.finish_reports(std::mem::take(&mut unchanged), &mut touched);
            self.follow_transfers();
            if at < self.applied.effects.len() {
                continue;
            }
            if self.defers {
                self.state.unsettled = touched;
                return;
            }
            // Reconciliation reads every instance, so it runs once for all updates of a service.
            let Some((service, trigger)) = touched.pop_first() else {
                if self.run_gate_jobs() {
                    continue;
                }
                return;
            };
            self.change_services(|services, now, out| {
                services.reconcile_after(trigger, service, now, out)
            });
        }
    }

    /// Delivers and acknowledges one update. `touched` collects the services to reconcile.
    fn deliver_update(
        &mut self,
        framework: FrameworkId,
        status: TaskStatus,
        touched: &mut BTreeMap<u64, Trigger>,
    ) {
        match framework.as_str() {
            SERVICES_FRAMEWORK => {
                if let Some((service, trigger)) = self.observe_instance(&status) {
                    let greatest = touched.entry(service).or_insert(trigger);
                    *greatest = trigger.max(*greatest);
                }
            }
            "shoal-jobs" => self.observe_job(&status),
            PINS_FRAMEWORK => {}
            _ => self.observe_run(&status),
        }
        let stream = stream_of(&framework);
        if let (Some(update), Some(agent)) = (status.update, status.agent) {
            // A refusal means that the update is not pending any more.
            let _ = self.offers(OffersCommand::Acknowledged {
                framework,
                stream,
                agent,
                task: status.task,
                update,
            });
        }
    }

    pub(crate) fn observe_run(&mut self, status: &TaskStatus) {
        let slot = TaskId::new(&status.task).ok();
        let Some(slot) = slot.and_then(|id| Slot::of_task(&id)) else {
            return;
        };
        let wall = self.header.wall;
        let runs = &mut self.state.runs;
        if status.state == TaskState::Error {
            runs.reject(slot, &status.message, wall);
        }
        runs.observe(slot, status.state, status.exit, &status.message, wall);
    }

    /// Returns the service to reconcile, if the update affects it.
    fn observe_instance(&mut self, status: &TaskStatus) -> Option<(u64, Trigger)> {
        let instance = InstanceId::parse(&status.task)?;
        let seen = Seen {
            task: &status.task,
            state: status.state,
            reason: status.reason,
            findings: status.findings,
            message: &status.message,
            networks: &status.networks,
        };
        let (now, mut out) = (self.moment(), Vec::new());
        if status.state.is_terminal()
            && let Some(AgentName::Id(agent)) = status.agent
            && crate::ledger::compat::level4::is_host_pid_refusal(&status.message, now.level)
        {
            (self.state.offers).record_host_pid_refusal(agent, &mut self.applied.effects);
        }
        let services = &mut self.state.services;
        let trigger = services.trigger(instance, status.state);
        if status.reason == Some(Reason::HealthCheckStatusUpdated) {
            services.record_health(instance, &seen, now, &mut out);
        }
        let why = services.health_kill_reason(instance, &seen, &mut out);
        let seen = Seen {
            message: why.as_ref().unwrap_or(&status.message),
            ..seen
        };
        let matters = services.observe(instance, &seen, now, &mut out);
        self.apply_consequences(out);
        if matters {
            self.change_services(|services, now, _| services.record_directories(instance, now));
        }
        matters.then_some((instance.service, trigger))
    }

    /// Applies the rules of a newly raised format level to the pins of jobs.
    pub(crate) fn recheck_pins(&mut self) {
        let now = Moment {
            level: self.state.level(),
            ..self.moment()
        };
        let mut ends = Vec::new();
        self.state.jobs.recheck_pins(now, &mut ends);
        self.end_runs(ends);
    }

    fn observe_job(&mut self, status: &TaskStatus) {
        let Some(run) = JobRunId::parse(&status.task) else {
            return;
        };
        let is_overdue = status.reason == Some(Reason::MaxCompletionTimeReached);
        let why = is_overdue.then(|| Arc::from(shoal_api::job::OVERDUE));
        let seen = jobs::Seen {
            state: status.state,
            reason: status.reason,
            at: status.timestamp,
            exit: status.exit,
            message: why.as_ref().unwrap_or(&status.message),
        };
        let (now, mut ends) = (self.moment(), Vec::new());
        self.state.jobs.observe(run, &seen, now, &mut ends);
        if let Source::Ran(report) = &status.source
            && let Some(AgentName::Id(agent)) = status.agent
        {
            let host = self.host_of(agent).unwrap_or_default();
            let (rows, at) = (&mut self.state.jobs, status.timestamp);
            let orders = self.state.offers.orders(agent);
            let drain = orders.and_then(|orders| orders.drain);
            let drained = drain.and_then(|_| rows.drained(run, report, now));
            let report = drained.as_ref().unwrap_or(report);
            rows.told(run, (agent, &host), report, at, now, &mut ends);
            if rows.run(run).is_none() {
                // The job was removed, or the ledger was restored. Nothing else would kill this task.
                let task = Arc::clone(&status.task);
                ends.push(jobs::Consequence::Kill(task, Some(Duration::ZERO)));
            }
        }
        self.end_runs(ends);
    }

    /// Requests offers exactly while slots are pending. For all built-in frameworks, new work revives offers, because
    /// it may fit those that were declined.
    pub(crate) fn sync_run_demand(&mut self, before: usize) {
        let queued = self.state.runs.queued();
        if queued > before || (queued == 0 && before > 0) {
            let roles = self.state.runs.roles_waiting();
            self.request_offers_in(runs_framework(), RUNS_STREAM, roles);
        }
    }

    /// Requests offers exactly while instances are ready for placement. The first such instance subscribes the
    /// framework.
    pub(crate) fn sync_service_demand(&mut self, before: u64, ticks: bool) {
        let wants = self.state.services.wants_offers(self.header.time);
        let has_new_work =
            wants && (ticks || self.state.services.counters.last_instance() > before);
        if wants == self.state.services.counters.requests_offers() && !has_new_work {
            return;
        }
        self.state.services.counters.set_requests_offers(wants);
        // Source: Marathon's framework name, by which other tools find its tasks.
        self.ensure_subscribed(services_framework(), "marathon", SERVICES_STREAM);
        match wants {
            true => self.want_by_role(),
            false => self.want_offers(services_framework(), SERVICES_STREAM, false),
        }
    }

    /// The framework of jobs wants offers exactly while runs wait, in their roles.
    pub(crate) fn sync_job_demand(&mut self, before: usize, queue: Option<StateHash>) {
        let jobs = &self.state.jobs;
        let wants = jobs.is_waiting();
        // A run may take the place of another, or a waiting job may get another role.
        let lacks_role = || {
            !level2::ignores_placement_demands(self.header.level())
                && queue.is_some_and(|old| old != jobs.queue_hash())
                && (self.state.offers.framework(&jobs_framework())).is_some_and(|row| {
                    let roles = jobs.roles_waiting();
                    !roles.is_subset(&row.info.roles) || !roles.is_disjoint(&row.suppressed)
                })
        };
        let has_new_work = wants && (jobs.queued() > before || lacks_role());
        if wants == jobs.asks() && !has_new_work {
            return;
        }
        let roles = wants.then(|| jobs.roles_waiting());
        self.state.jobs.set_asking(wants);
        self.ensure_subscribed(jobs_framework(), "chronos", JOBS_STREAM);
        self.request_offers_in(jobs_framework(), JOBS_STREAM, roles.unwrap_or_default());
    }

    /// The framework of jobs or of runs asks for offers in exactly these roles.
    fn request_offers_in(
        &mut self,
        framework: FrameworkId,
        stream: StreamId,
        roles: BTreeSet<Role>,
    ) {
        if roles.is_empty() || level2::ignores_placement_demands(self.header.level()) {
            return self.want_offers(framework, stream, !roles.is_empty());
        }
        let roles = roles
            .into_iter()
            .take(shoal_api::limits::ROLES_PER_FRAMEWORK);
        self.want_roles(framework, stream, roles.collect());
    }

    pub(crate) fn ensure_subscribed(
        &mut self,
        framework: FrameworkId,
        name: &str,
        stream: StreamId,
    ) {
        if self.state.offers.framework(&framework).is_none() {
            self.subscribe(framework, name, stream);
            self.enable_regions();
        }
    }

    /// Revives a built-in framework, or suppresses it and declines its offers.
    pub(crate) fn want_offers(&mut self, framework: FrameworkId, stream: StreamId, wants: bool) {
        let roles = BTreeSet::new();
        if wants {
            self.offers(OffersCommand::Revived {
                framework,
                stream,
                roles,
            })
            .expect("a built-in framework is subscribed");
            return;
        }
        self.offers(OffersCommand::Suppressed {
            framework: framework.clone(),
            stream,
            roles,
        })
        .expect("a built-in framework is subscribed");
        let offers = self
            .state
            .offers
            .offers_of(&framework)
            .map(|row| row.offer.id)
            .collect();
        let filters = Filters {
            refuse: Duration::ZERO,
        };
        self.offers(OffersCommand::Declined {
            framework,
            stream,
            offers,
            filters,
        })
        .expect("a built-in framework is subscribed");
    }
}

/// What an accept of a built-in framework claims.
pub(crate) enum Claims {
    Slots(Vec<Slot>),
    Instances(Vec<Claim>),
    Runs(Vec<JobRunId>),
}

impl Claims {
    pub(crate) fn read(framework: &FrameworkId, claim: &Bytes) -> Claims {
        match framework.as_str() {
            SERVICES_FRAMEWORK => {
                Claims::Instances(postcard::from_bytes(claim).unwrap_or_default())
            }
            "shoal-jobs" => Claims::Runs(postcard::from_bytes(claim).unwrap_or_default()),
            _ => Claims::Slots(postcard::from_bytes(claim).unwrap_or_default()),
        }
    }
}

/// Whether a submitted command would take over, change or end a built-in framework's subscription.
pub(crate) fn targets_built_in(level: FormatLevel, command: &OffersCommand) -> bool {
    let is_built_in = |framework| is_built_in_at(level, framework);
    match command {
        OffersCommand::Subscribed { subscribe, .. }
        | OffersCommand::SubscribedWith { subscribe, .. } => {
            subscribe.info.id.as_ref().is_some_and(is_built_in)
        }
        OffersCommand::FrameworkRemoved { framework, .. }
        | OffersCommand::FrameworkUpdated { framework, .. }
        | OffersCommand::Disconnected { framework, .. }
        | OffersCommand::Suppressed { framework, .. }
        | OffersCommand::Revived { framework, .. } => is_built_in(framework),
        OffersCommand::SessionOpened { .. }
        | OffersCommand::SessionClosed { .. }
        | OffersCommand::LeaseEnded { .. }
        | OffersCommand::Room { .. }
        | OffersCommand::Lends(_)
        | OffersCommand::OffersMade { .. }
        | OffersCommand::Rescinded { .. }
        | OffersCommand::TaskStatus { .. }
        | OffersCommand::Accepted { .. }
        | OffersCommand::Declined { .. }
        | OffersCommand::Kill { .. }
        | OffersCommand::Dismissed(_)
        | OffersCommand::Acknowledged { .. }
        | OffersCommand::Operated { .. }
        | OffersCommand::OperationAcknowledged { .. }
        | OffersCommand::OperationsReconciled { .. }
        | OffersCommand::AgentOperated { .. }
        | OffersCommand::WeightsUpdated { .. }
        | OffersCommand::AgentOrdered(_)
        | OffersCommand::Maintenance(_)
        | OffersCommand::QuotasChanged(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_the_pins_framework_is_reserved_only_from_level_2() {
        let pins = pins::pins_framework();
        assert!(!is_built_in_at(FormatLevel::FIRST, &pins));
        assert!(is_built_in_at(FormatLevel::NEWEST, &pins));
        assert!(is_built_in_at(FormatLevel::FIRST, &jobs_framework()));
    }
}
