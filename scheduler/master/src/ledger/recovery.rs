//! Passes what agents report after a restore from the offers module to the services module.
//!
//! An agent's hello lists its tasks, but carries only the status updates that no ledger has confirmed. Without this
//! step the services module would miss every task that is unchanged since the old masters were lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::notice::Notice;
use shoal_api::{
    AgentId, Feature, FrameworkId, Incarnation, InstanceId, Reason, StreamId, TaskKey, TaskState,
};
use shoal_builtin::Services;
use shoal_builtin::services::{Claim, Fate, FoundVolumes, Orphan, Seen, Trigger};
use shoal_offers::{Effect, Standing, TaskRef, TaskRow};

use super::apply::Applier;
use super::built_in::pins::{PINS_STREAM, pins_framework};
use super::built_in::{
    BUILT_IN_HOLDER, JOBS_STREAM, SERVICES_STREAM, jobs_framework, services_framework,
};
use super::compat::level2;
use super::state::State;

/// A task of which no status update in a hello gives the present state.
#[derive(Debug)]
pub(crate) struct UnchangedTask {
    instance: InstanceId,
    task: Arc<str>,
    /// Absent for a pod's container that has finished and is forgotten.
    key: Option<TaskKey>,
    /// Whether the ledger's last status of the task is from the backup.
    is_stale: bool,
}

impl Applier<'_> {
    /// Puts services on hold at the start of an incarnation.
    pub(crate) fn begin_recovery(&mut self, last_number: u64) {
        let now = self.moment();
        let agents = self.state.offers.agents().map(|(agent, _)| agent);
        self.state.services.begin_recovery(last_number, agents, now);
        if self.state.services.recovery.was_restored() {
            // Without the framework, the status updates of orphans would never be acknowledged.
            self.ensure_subscribed(services_framework(), "marathon", SERVICES_STREAM);
        }
    }

    /// Whether the leader's placement still holds. An orphan may have brought an index's volumes back meanwhile.
    pub(crate) fn can_claim_instances(&self, claims: &[Claim]) -> bool {
        let services = &self.state.services;
        let abandons_volumes = |claim: &Claim| {
            let kept =
                || services.indexes_with_volumes(claim.instance.service, &self.state.fleet());
            claim
                .home
                .is_some_and(|home| services.volumes.home(home).is_none())
                && (services.index_of(claim.instance)).is_some_and(|index| kept().contains(&index))
        };
        services.can_claim(claims)
            && (level2::accepts_second_volume(self.header.level())
                || !claims.iter().any(abandons_volumes))
    }

    /// Fails the tasks of `shoal run` that wait in the backup, because they may have been launched since.
    pub(crate) fn fail_waiting_runs(&mut self) {
        if level2::launches_waiting_runs_again(self.header.level()) {
            return;
        }
        let why =
            Arc::from("the cluster was restored, and this task may have started after the backup");
        for slot in self.state.runs.waiting().collect::<Vec<_>>() {
            self.state.runs.reject(slot, &why, self.header.wall);
        }
    }

    /// Creates the built-in frameworks that were first used after the backup, once an agent reports a task of theirs.
    pub(crate) fn subscribe_for_orphans(&mut self) {
        let was_restored = self.state.incarnation() > Incarnation(1);
        if !was_restored || level2::ignores_orphans_without_framework(self.state.level()) {
            return;
        }
        for (framework, name, stream) in [
            (services_framework(), "marathon", SERVICES_STREAM),
            (jobs_framework(), "chronos", JOBS_STREAM),
            (pins_framework(), "pins", PINS_STREAM),
        ] {
            if (self.state.offers.tasks_of_framework(&framework).next()).is_some() {
                self.ensure_subscribed(framework.clone(), name, stream);
                self.resend_updates(&framework, stream);
            }
        }
    }

    /// Delivers the status updates that arrived while a built-in framework did not exist. No master holds its stream,
    /// so none resends them.
    fn resend_updates(&mut self, framework: &FrameworkId, stream: StreamId) {
        let delivered = self.applied.effects.iter().filter_map(|effect| {
            let Effect::Notice { notice, .. } = effect else {
                return None;
            };
            let Notice::Update(status) = &**notice else {
                return None;
            };
            status.update
        });
        let delivered: BTreeSet<_> = delivered.collect();
        for (_, status) in self.state.offers.pending_updates(framework) {
            if status.update.is_some_and(|id| !delivered.contains(&id)) {
                self.applied.effects.push(Effect::Notice {
                    framework: framework.clone(),
                    stream,
                    holder: BUILT_IN_HOLDER,
                    notice: Box::new(Notice::Update(status)),
                });
            }
        }
    }

    /// Records the idle volumes that were created after the backup. A sized one needs room on its agent's disk.
    pub(crate) fn adopt_found_volumes(&mut self, found: &FoundVolumes) {
        let (agent, now, mut strays) = (found.agent(), self.moment(), Vec::new());
        for volume in found.volumes() {
            let services = &self.state.services;
            strays.extend(services.stray_id(volume).map(str::to_owned));
            let Some(missing) = services.missing_resources(agent, volume, &self.state.fleet())
            else {
                continue;
            };
            let (offers, effects) = (&mut self.state.offers, &mut self.applied.effects);
            if missing.is_empty() || offers.reinstate(agent, missing, effects) {
                self.state.services.adopt_volume(agent, volume, now);
            } else {
                strays.extend(volume.sized_id());
            }
        }
        if self.state.offers.agent(agent).is_some() {
            self.state.services.recovery.receive_report(agent, strays);
        }
        self.release_new_volumes();
    }

    /// Lets the workloads try again whose new volumes have waited since a restore.
    pub(crate) fn release_new_volumes(&mut self) {
        self.link_volumes();
        self.revive_volume_users();
        self.sync_run_demand(0);
    }

    /// Stops waiting for an agent if it has been removed.
    pub(crate) fn forget_removed(&mut self, agent: AgentId) {
        if self.state.offers.agent(agent).is_some() {
            return;
        }
        if self.header.level().supports(Feature::Rules6) {
            if self.state.services.recovery.forget_report(agent) {
                self.release_new_volumes();
            }
        } else if self.state.services.hold().is_some() {
            self.state.services.recovery.stop_awaiting(agent);
        }
    }

    /// Adopts the orphans of an agent whose session has changed. This precedes the status updates of its hello.
    pub(crate) fn take_report(&mut self, agent: AgentId) -> Vec<UnchangedTask> {
        self.forget_removed(agent);
        let row = self.state.offers.agent(agent);
        let Some(row) =
            row.filter(|row| row.is_connected() && self.state.services.recovery.was_restored())
        else {
            return Vec::new();
        };
        let (host, snapshot) = (Arc::clone(&row.info.http.host), self.state.clone());
        if self.header.level().supports(Feature::Rules6) && agent.origin != self.state.origin() {
            self.state.services.recovery.expect_report(agent);
        }
        let is_first = self.state.services.recovery.stop_awaiting(agent);
        self.adopt_volumes(agent);
        self.mount_bound_seeds();
        let mut unchanged = Vec::new();
        for (instance, tasks) in older_instances(&snapshot, agent) {
            self.adopt(instance, (agent, &host), &tasks);
            let tasks = tasks.iter().filter(|task| !task.key.task.is_executor());
            let is_alive = tasks.clone().any(|task| task.row.holds());
            for TaskRef { key, row } in tasks {
                let is_missing = is_first && is_missing(row);
                if is_missing && !is_alive {
                    self.state.services.instances.excuse(instance);
                } else if is_missing || (row.holds() && row.pending.is_empty()) {
                    unchanged.push(UnchangedTask {
                        instance,
                        task: Arc::from(key.task.as_str()),
                        key: row.holds().then(|| (*key).clone()),
                        is_stale: is_first,
                    });
                }
            }
        }
        unchanged
    }

    fn adopt(
        &mut self,
        instance: InstanceId,
        (agent, host): (AgentId, &Arc<str>),
        tasks: &[TaskRef<'_>],
    ) {
        let rows = tasks.iter().map(|task| task.row);
        let rows = rows.filter(|row| row.holds() && row.standing == Standing::Orphan);
        let specs = rows.clone().map(|row| Arc::clone(&row.assignment.spec));
        let orphan = Orphan {
            instance,
            agent,
            host,
            tasks: &specs.collect::<Vec<_>>(),
            fate: match rows.clone().any(|row| row.kill.is_some()) {
                true => Fate::Ends,
                false => Fate::Stays,
            },
        };
        self.change_services(|services, now, out| services.adopt(&orphan, now, out));
    }

    /// Observes the tasks without an update, after the updates of the hello. Adds the services to reconcile to
    /// `touched`.
    pub(crate) fn finish_reports(
        &mut self,
        unchanged: Vec<UnchangedTask>,
        touched: &mut BTreeMap<u64, Trigger>,
    ) {
        for one in unchanged {
            let row = one.key.and_then(|key| self.state.offers.task(&key));
            let mut findings = row.map(TaskRow::findings).unwrap_or_default();
            if one.is_stale {
                findings.healthy = None;
            }
            let networks = row.map(TaskRow::networks).unwrap_or_default().to_vec();
            let seen = Seen {
                task: &one.task,
                state: row.map_or(TaskState::Finished, |row| row.reported),
                reason: None,
                findings,
                message: &Arc::from(""),
                networks: &networks,
            };
            self.change_services(|services, now, out| {
                services.presume_healthy(one.instance, &seen, now, out);
            });
            touched.insert(one.instance.service, Trigger::Other);
        }
        if self.state.services.hold().is_some() {
            self.change_services(Services::release_hold);
        }
    }
}

/// The tasks and executors on an agent of instances that were created before the restore.
fn older_instances(state: &State, agent: AgentId) -> BTreeMap<InstanceId, Vec<TaskRef<'_>>> {
    let (framework, mut instances) = (services_framework(), BTreeMap::<_, Vec<_>>::new());
    let tasks = state.offers.held_on(agent);
    for task in tasks.filter(|task| task.key.framework == framework) {
        let id = &task.key.task;
        let instance = match id.is_executor() {
            true => InstanceId::of_executor(id.executor().as_str()),
            false => InstanceId::parse(id.as_str()),
        };
        if let Some(instance) = instance.filter(|id| state.services.recovery.predates_restore(*id))
        {
            instances.entry(instance).or_default().push(task);
        }
    }
    instances
}

/// Whether a task has ended because its agent did not list it.
fn is_missing(row: &TaskRow) -> bool {
    let last = row.statuses.last();
    !row.holds() && last.is_some_and(|status| status.reason == Some(Reason::Reconciliation))
}
