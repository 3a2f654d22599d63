//! Forwards calls from other crates to the parts of [`Services`].

use std::sync::Arc;

use shoal_api::dependencies::Edge;
use shoal_api::job::JobName;
use shoal_api::overrides::Override;
use shoal_api::scaling::Scaling;
use shoal_api::service::DeploymentId;
use shoal_api::site_volumes::VolumeGeneration;
use shoal_api::{AgentId, InstanceId, Instant, ServiceId, ServiceSpec, Terms, Timestamp};
use shoal_ledger::records::Records;

use super::volumes::transfers::Subject;
use super::{
    AgentFailures, Consequence, Context, Delay, DeploymentRow, GroupPast, GroupRow, HealthRow,
    HomeRow, Moment, Move, Seen, ServiceRow, Services, Trigger,
};
use crate::fleet::Fleet;

impl Services {
    pub fn index_of_home(&self, home: InstanceId) -> Option<u32> {
        self.volumes.index_of_home(home)
    }

    pub fn home(&self, home: InstanceId) -> Option<&HomeRow> {
        self.volumes.home(home)
    }

    pub fn has_homes(&self) -> bool {
        self.volumes.has_homes()
    }

    pub fn home_of(&self, instance: InstanceId) -> Option<InstanceId> {
        self.volumes.home_of(instance)
    }

    pub fn lose_homes_on(&mut self, agent: AgentId, out: &mut Vec<Consequence>) {
        self.volumes.lose_homes_on(agent, out)
    }

    pub fn abandoned(&mut self, home: InstanceId, agent: AgentId) {
        self.volumes.abandon_home(home, agent)
    }

    pub fn wiped(&mut self, home: InstanceId) {
        self.volumes.remove_home(home)
    }

    pub fn agent_of(&self, subject: &Subject) -> Option<AgentId> {
        self.volumes.agent_of(subject)
    }

    pub fn release_copy(&mut self, agent: AgentId, key: &str) {
        self.volumes.release_copy(agent, key)
    }

    pub fn reinstate_copy(&mut self, subject: &Subject, agent: AgentId, volume: &Terms) {
        self.volumes.reinstate_copy(subject, agent, volume)
    }

    pub fn mark_lost(&mut self, agent: AgentId) {
        self.volumes.mark_lost(agent)
    }

    pub fn destinations(&self, service: u64) -> impl Iterator<Item = (InstanceId, AgentId)> {
        self.volumes.destinations(service)
    }

    pub fn generation_of(&self, subject: &Subject, fleet: &dyn Fleet) -> Option<VolumeGeneration> {
        self.volumes.generation_of(subject, fleet)
    }

    pub fn everywhere(&self) -> impl Iterator<Item = (u64, &ServiceRow)> {
        self.definitions.system_services()
    }

    pub fn scaled(&self) -> impl Iterator<Item = (&ServiceId, &ServiceRow, &Arc<Scaling>)> {
        self.definitions.autoscaled()
    }

    pub fn group(&self, id: &ServiceId) -> Option<&GroupRow> {
        self.definitions.group(id)
    }

    pub fn groups_below(&self, group: &str) -> impl Iterator<Item = (&ServiceId, &GroupRow)> {
        self.definitions.groups_below(group)
    }

    pub fn services_below(&self, group: &str) -> impl Iterator<Item = (&ServiceId, &ServiceRow)> {
        self.definitions.services_below(group)
    }

    pub fn root_version(&self) -> Option<Timestamp> {
        self.definitions.root_version()
    }

    pub fn group_versions(&self, group: &str) -> Vec<Timestamp> {
        self.definitions.group_versions(group)
    }

    pub fn at(&self, group: &str, version: Timestamp) -> Option<GroupPast<'_>> {
        self.definitions.group_at(group, version)
    }

    pub fn last_crash<'a>(&'a self, id: &ServiceId, row: &'a ServiceRow) -> Option<&'a str> {
        self.definitions.last_crash(id, row)
    }

    pub fn is_rolled_back(&self, id: &ServiceId, row: &ServiceRow) -> bool {
        self.definitions.is_rolled_back(id, row)
    }

    pub fn upstream<'a>(&'a self, id: &'a ServiceId) -> Vec<&'a ServiceId> {
        self.definitions.upstream(id)
    }

    pub fn dependency_edges(&self, id: &ServiceId) -> Vec<Edge> {
        self.definitions.dependency_edges(id)
    }

    pub fn job_dependencies(&self, spec: &ServiceSpec) -> Vec<JobName> {
        self.definitions.job_dependencies(spec)
    }

    pub fn release_of(&self, id: &ServiceId, configured: Timestamp) -> i64 {
        self.definitions.release_of(id, configured)
    }

    pub fn restored_secret(&self, records: &Records, id: &ServiceId, secret: &str) -> Option<u64> {
        self.definitions.restored_secret(records, id, secret)
    }

    pub fn queued(&self) -> usize {
        self.instances.pending_count()
    }

    pub fn health(&self, id: InstanceId) -> Option<&HealthRow> {
        self.instances.health(id)
    }

    pub fn excuse(&mut self, id: InstanceId) {
        self.instances.excuse(id)
    }

    pub fn cancel_migration(&mut self, instance: InstanceId) {
        self.instances.cancel_migration(instance)
    }

    pub fn is_migrating(&self, instance: InstanceId) -> bool {
        self.instances.is_migrating(instance)
    }

    pub fn migration_target(&self, instance: InstanceId) -> Option<AgentId> {
        self.instances.migration_target(instance)
    }

    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.instances.moves()
    }

    pub fn replacement_of(&self, instance: InstanceId) -> Option<InstanceId> {
        self.instances.replacement_of(instance)
    }

    pub fn indexes_of(&self, service: u64) -> impl Iterator<Item = u32> {
        self.indexes.active(service)
    }

    pub fn finished_indexes(&self, service: u64) -> impl Iterator<Item = u32> {
        self.indexes.finished(service)
    }

    pub fn unfinished(&self, row: &ServiceRow) -> u32 {
        self.indexes.unfinished(row)
    }

    pub fn index_delays(
        &self,
        service: u64,
        configured: Timestamp,
    ) -> impl Iterator<Item = (u32, Delay)> {
        self.indexes.delays(service, configured)
    }

    pub fn backoff_end(&self, row: &ServiceRow, now: Instant) -> Instant {
        self.indexes.backoff_end(row, now)
    }

    pub fn exhaustion(&self, row: &ServiceRow) -> Option<String> {
        self.indexes.exhaustion(row)
    }

    pub fn awaits_retry(&self, row: &ServiceRow) -> bool {
        self.indexes.awaits_retry(row)
    }

    pub fn newest(&self) -> u64 {
        self.counters.last_instance()
    }

    pub fn rollbacks(&self) -> u64 {
        self.counters.rollbacks()
    }

    pub fn asks(&self) -> bool {
        self.counters.requests_offers()
    }

    pub fn set_asking(&mut self, asks: bool) {
        self.counters.set_requests_offers(asks)
    }

    pub fn begin_life(&mut self, last: u64) {
        self.counters.begin_incarnation(last)
    }

    pub fn next_due(&self) -> Option<Instant> {
        self.timers.next_due()
    }

    pub fn all_deployments(&self) -> impl Iterator<Item = (DeploymentId, &DeploymentRow)> {
        self.deployments.all()
    }

    pub fn lingering(&self) -> impl Iterator<Item = (&ServiceId, &ServiceSpec)> {
        self.deployments.lingering()
    }

    pub fn is_prefetching(&self) -> bool {
        self.gates.is_prefetching()
    }

    pub fn is_dark(&self, service: u64) -> bool {
        self.sites.is_dark(service)
    }

    pub fn dark_services(&self) -> impl Iterator<Item = u64> {
        self.sites.dark_services()
    }

    pub fn known_override(&self, service: u64) -> Option<&Override> {
        self.sites.known_override(service)
    }

    pub fn launches_early(&self, row: &ServiceRow) -> bool {
        self.sites.launches_early(row)
    }

    pub fn agent_failures(
        &self,
        service: u64,
        configured: Timestamp,
        now: Instant,
    ) -> AgentFailures {
        self.failures.by_agent(service, configured, now)
    }

    pub fn was_restored(&self) -> bool {
        self.recovery.was_restored()
    }

    pub fn predates_restore(&self, instance: InstanceId) -> bool {
        self.recovery.predates_restore(instance)
    }

    pub fn stop_awaiting(&mut self, agent: AgentId) -> bool {
        self.recovery.stop_awaiting(agent)
    }

    pub fn settle(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        self.reconcile(service, now, out)
    }

    pub fn settle_after(
        &mut self,
        trigger: Trigger,
        service: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        self.reconcile_after(trigger, service, now, out)
    }

    pub fn waits_for_word(&self, deployment: DeploymentId) -> bool {
        self.awaits_promotion(deployment)
    }

    pub fn is_at_stop(&self, service: u64) -> bool {
        self.is_at_canary_step(service)
    }

    pub fn examined(
        &mut self,
        id: InstanceId,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        self.record_health(id, seen, now, out)
    }

    pub fn condemned(
        &self,
        id: InstanceId,
        seen: &Seen<'_>,
        out: &mut Vec<Consequence>,
    ) -> Option<Arc<str>> {
        self.health_kill_reason(id, seen, out)
    }

    pub fn presume_well(
        &mut self,
        id: InstanceId,
        seen: &Seen<'_>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        self.presume_healthy(id, seen, now, out)
    }
}
