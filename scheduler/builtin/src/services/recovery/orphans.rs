//! Brings instances up to date with what agents report after a restore.
//!
//! An *orphan* is a task that was launched after the backup. The ledger does not have its definition, so it becomes an
//! outdated instance, which a rolling update replaces. Its index, ports and volumes are read from its task.

use std::sync::Arc;

use shoal_api::check::{CheckKind, Findings};
use shoal_api::{
    AgentId, Bug, Feature, InstanceId, ServiceId, ServiceSpec, TaskSpec, TaskState, Terms,
    Timestamp,
};

use crate::Fleet;
use crate::services::launch::env_name;
use crate::services::volumes::reservations::{held_by, is_home};
use crate::services::volumes::transfers::copies::volume_path;
use crate::services::volumes::transfers::{Subject, VolumeCopy};
use crate::services::{
    Consequence, ContainerRow, Context, Fate, HealthRow, INDEX_VARIABLE, InstanceRow, Moment, Pace,
    Placed, Seen, ServiceRow, Services, Stage, level2,
};

/// The `configured` time of every orphan. No definition has it, because versions are whole milliseconds.
const UNKNOWN_DEFINITION: Timestamp = Timestamp::from_nanos(1);

/// The tasks of one instance that an agent reports and the ledger did not know.
#[derive(Clone, Debug)]
pub struct Orphan<'a> {
    /// The instance that the task ids name.
    pub instance: InstanceId,
    pub agent: AgentId,
    /// The address of that agent.
    pub host: &'a Arc<str>,
    /// The tasks that have not ended. A pod has one per container, and its executor.
    pub tasks: &'a [Arc<TaskSpec>],
    /// Whether the ledger has already ordered them to stop, as a drain does.
    pub fate: Fate,
}

impl Orphan<'_> {
    /// The tasks that run a command.
    fn processes(&self) -> impl Iterator<Item = &TaskSpec> {
        let all = self.tasks.iter().map(|task| &**task);
        all.filter(|task| InstanceId::parse(task.id.as_str()).is_some())
    }

    fn is_pod(&self) -> bool {
        let mut all = self.processes();
        all.any(|task| InstanceId::container(task.id.as_str()).is_some())
    }

    /// A variable that Shoal set. An app's own variables follow Shoal's, and a pod's precede them.
    fn variable(&self, name: &str) -> Option<&str> {
        let environment = &self.processes().next()?.environment;
        match self.is_pod() {
            true => environment.get(name),
            false => environment.first(name),
        }
    }

    /// In the order of the definition that it was launched with, or of `spec` for a pod.
    fn ports(&self, spec: Option<&ServiceSpec>) -> Vec<u16> {
        if !self.is_pod() {
            let ports = self.variable("PORTS").unwrap_or_default().split(',');
            return ports.map_while(|port| port.parse().ok()).collect();
        }
        let endpoints = spec.iter().flat_map(|spec| &spec.ports);
        let ports = endpoints.map_while(|endpoint| {
            let name = env_name(endpoint.name.as_deref()?);
            let port = self.variable(&format!("EP_HOST_{name}"));
            let port = port.or_else(|| self.variable(&format!("ENDPOINT_{name}")));
            port?.parse().ok()
        });
        ports.collect()
    }

    fn containers(&self, now: Moment) -> Box<[ContainerRow]> {
        let containers = self.processes().filter_map(|task| {
            Some(ContainerRow {
                name: Arc::from(InstanceId::container(task.id.as_str())?),
                state: TaskState::Staging,
                since: now.wall,
                message: Arc::from(""),
                started: None,
                healthy: None,
                health: is_checked(task).then(HealthRow::default),
            })
        });
        containers.collect()
    }

    /// The state of a task that has not reported yet. The statuses of its tasks follow.
    fn placed(&self, spec: Option<&ServiceSpec>, now: Moment) -> Placed {
        let has_check = |task: &TaskSpec| task.probe(CheckKind::State).is_some();
        let has_readiness = spec.is_some_and(|spec| spec.readiness.is_some());
        Placed {
            agent: self.agent,
            host: Arc::clone(self.host),
            ports: self.ports(spec),
            state: TaskState::Staging,
            healthy: None,
            checked: self.processes().any(is_checked),
            found: None,
            ready: !has_readiness || !self.processes().any(has_check),
            steady: None,
            staged: now.wall,
            started: None,
            lost: None,
            fate: self.fate,
            containers: self.containers(now),
            networks: Vec::new(),
        }
    }
}

fn is_checked(task: &TaskSpec) -> bool {
    task.health_checks().next().is_some()
}

impl Services {
    /// Makes an orphan an outdated instance. The caller passes on the statuses of its tasks, then reconciles the
    /// service.
    pub fn adopt(&mut self, orphan: &Orphan<'_>, now: Context<'_>, out: &mut Vec<Consequence>) {
        let id = orphan.instance;
        let first = orphan.processes().next();
        let Some(path) = first.and_then(|task| ServiceId::of_task(task.id.as_str())) else {
            return;
        };
        if self.instances.contains(&id) || now.bugs.has(Bug::IgnoreOrphans) {
            return;
        }
        self.note_service(id.service, &path, orphan.is_pod());
        let spec = self.service_of(id).map(|(_, row)| &*row.goal.spec);
        let version = orphan.variable("MARATHON_APP_VERSION");
        let version = version.and_then(|version| version.parse().ok());
        let row = InstanceRow {
            version: version.unwrap_or(UNKNOWN_DEFINITION),
            configured: UNKNOWN_DEFINITION,
            stage: Stage::Placed(Box::new(orphan.placed(spec, *now))),
        };
        self.instances.insert(id, row);
        if now.level.supports(Feature::ProcessAwareReturns) {
            // Its agent may report only that it runs, which reconciles no steady service.
            self.steady.remove(&id.service);
        }
        let index = orphan.variable(INDEX_VARIABLE);
        let index = match now.bugs.has(Bug::ForgetOrphanIndex) {
            true => self.free_indexes(id.service, 1).pop(),
            false => index.and_then(|index| index.parse().ok()),
        };
        if level2::lacks_transfers(now.level) || self.follow_moved_home(orphan, now.fleet, out) {
            self.adopt_home(orphan, index, out);
        }
        if let Some(index) = index {
            self.claim_index(id, index);
        }
        if self.recovery.was_removed(id.service) {
            self.remove_unknown(&path, id.service, out);
        }
        // A cancelled deployment keeps the instances that it left. One that only scaled left none to keep.
        self.definitions.update(&path, |row| {
            if row.goal.pace == Pace::Held && row.goal.former.is_none() {
                row.goal.pace = Pace::Goes;
            }
        });
        self.sync_agents(id.service, now, out);
    }

    /// Whether a service has taken over orphans, and its deployment ended before it replaced them.
    pub(crate) fn holds_orphans(&self, row: &ServiceRow) -> bool {
        let mut instances = self.instances_of(row.number);
        row.goal.pace == Pace::Held && instances.any(|(_, it)| it.configured == UNKNOWN_DEFINITION)
    }

    /// Records the orphan as the user of its volumes, which may be newer than the backup.
    fn adopt_home(&mut self, orphan: &Orphan<'_>, index: Option<u32>, out: &mut Vec<Consequence>) {
        let mut tasks = orphan.tasks.iter();
        let Some(home) = tasks.find_map(|task| held_by(&task.resources)) else {
            return;
        };
        let rival = self.homes_of(home.service).find(|(other, row)| {
            *other != home
                && !row.doomed
                && index.is_some()
                && self.volumes.index_of_home(*other) == index
        });
        match rival.map(|(other, row)| (other, row.tenant)) {
            None => {}
            // The index got the orphan's volumes because it lost these, after the backup.
            Some((older, tenant)) if older < home && self.hold().is_some() => {
                self.volumes.retire(older);
                match tenant {
                    Some(tenant) => self.stop(tenant, out),
                    None => self.volumes.wipe_home(older, out),
                }
            }
            // The index may have written to both. The orphan's volumes stay on the agent for the operator.
            Some(_) => return,
        }
        self.volumes.adopt(home, orphan.agent, orphan.instance);
    }

    /// Observes a task whose last status update went to the lost ledger. The caller reconciles its service.
    ///
    /// An agent reports a passing check once and a failing health check every time. So a running task without a known
    /// result counts as healthy and ready until its agent reports otherwise.
    pub fn presume_healthy(
        &mut self,
        id: InstanceId,
        seen: &Seen<'_>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let is_running = seen.state == TaskState::Running;
        let is_checked = self.instances.update_placed(id, |placed| {
            placed.ready |= is_running;
            let container = placed.container_of(seen.task);
            container.map_or(placed.checked, |at| placed.containers[at].health.is_some())
        });
        if !self.instances.contains(&id) {
            return;
        }
        let presumed = (is_checked == Some(true) && is_running).then_some(true);
        let findings = Findings {
            healthy: seen.findings.healthy.or(presumed),
            ..seen.findings
        };
        self.observe(id, &Seen { findings, ..*seen }, *now, out);
        self.record_directories(id, now);
    }

    /// Handles an orphan whose volumes moved after the backup. Returns false if it uses the older copy, and stops it.
    fn follow_moved_home(
        &mut self,
        orphan: &Orphan<'_>,
        fleet: &dyn Fleet,
        out: &mut Vec<Consequence>,
    ) -> bool {
        let home = orphan
            .tasks
            .iter()
            .find_map(|task| held_by(&task.resources));
        let Some((home, row)) = home.and_then(|home| Some((home, *self.volumes.home(home)?)))
        else {
            return true;
        };
        let (subject, is_elsewhere) = (Subject::Home(home), row.agent != orphan.agent);
        let used = orphan.tasks.iter().flat_map(|task| task.volume_terms());
        let used: Vec<_> = used.filter(|it| is_home(it)).collect();
        let mut others = self.current_copy(&subject, row.agent, fleet).volumes();
        others.retain(|it| {
            let has_path = used
                .iter()
                .any(|own| volume_path(own) == volume_path(&it.terms));
            is_elsewhere || (has_path && !used.contains(&it.terms))
        });
        if others.is_empty() && !is_elsewhere {
            return true;
        }
        // A volume that was created later has a higher number.
        let created = |terms: &Terms| terms.volume().map(|it| it.created);
        let known = others.iter().filter_map(|it| created(&it.terms)).min();
        if used.iter().filter_map(|it| created(it)).min() < known {
            let mut own = self.home_volumes(home, orphan.agent, fleet);
            own.retain(|it| used.contains(&it.terms));
            let copy = VolumeCopy::new(orphan.agent, &own, fleet);
            self.volumes.supersede(&subject, orphan.agent, copy, fleet);
            self.stop(orphan.instance, out);
            return false;
        }
        for volume in &used {
            self.volumes.reinstate_copy(&subject, orphan.agent, volume);
        }
        let copy = VolumeCopy::new(row.agent, &others, fleet);
        self.volumes.supersede(&subject, row.agent, copy, fleet);
        self.volumes.relocate(home, orphan.agent);
        if self.volumes.transfers.can_restore(home) {
            self.note_snapshots(&subject, fleet);
        }
        if let Some(tenant) = row.tenant {
            self.stop(tenant, out);
        }
        true
    }
}
