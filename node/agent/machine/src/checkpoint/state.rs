//! The state that the checkpoint log describes.
//!
//! Recovery and normal operation both go through [`StoredState::apply`], so they cannot disagree.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use shoal_api::check::Findings;
use shoal_api::dependencies::Dependencies;
use shoal_api::local::Progress;
use shoal_api::overrides::Override;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, Amount, ClusterId, ContainerId, Fence, Reason, Resources, Source, StatusUpdate,
    TaskKey, TaskSpec, TaskState, Timestamp, UpdateId,
};
use shoal_lanes::worker::is_lane_task;

use crate::checkpoint::{BootId, Record};
use crate::limits;

/// The result of applying all records.
///
/// # Invariants
/// - `fence` never falls;
/// - a task's updates have rising sequences, and none follows a terminal one.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredState {
    pub boot: Option<BootId>,
    pub bound: Option<(ClusterId, AgentId)>,
    pub fence: Fence,
    /// See [`Record::Time`].
    pub time: Option<Timestamp>,
    pub tasks: BTreeMap<TaskKey, StoredTask>,
    /// The encoded plan of the agent's site.
    pub site_plan: Option<Bytes>,
    /// The newest time of each site job that another member, or an earlier pin, took.
    pub site_marks: BTreeMap<String, Timestamp>,
    /// See [`Record::DoubtedMark`].
    pub doubted_marks: BTreeMap<String, Option<Timestamp>>,
    /// See [`Record::Lease`].
    pub leases: BTreeMap<String, Bytes>,
    /// The local overrides, by service.
    pub overrides: BTreeMap<String, shoal_api::overrides::Override>,
    /// See [`Record::Generations`].
    pub generations: Option<Bytes>,
    /// See [`Record::Definition`].
    pub definitions: BTreeMap<String, Vec<Arc<Assignment>>>,
    /// See [`Record::Dependencies`].
    pub dependencies: Dependencies,
}

/// The checkpointed state of a task, from its launch until it is forgotten.
#[derive(Clone, Debug)]
pub(crate) struct StoredTask {
    pub assignment: Arc<Assignment>,
    pub container: ContainerId,
    /// The shortest grace period of its kills, if there were any.
    pub kill: Option<Duration>,
    /// See [`Record::Overdue`].
    pub overdue: bool,
    /// See [`Record::Preempted`].
    pub preempted: bool,
    /// The violation for which it is being killed, with the message.
    pub exceeded: Option<(Violation, Arc<str>)>,
    /// The latest update that the ledger has.
    pub durable: Option<StatusUpdate>,
    /// Those that it lacks, in order.
    pub pending: VecDeque<StatusUpdate>,
    /// The newest updates of its executor; at most [`limits::DEDUPLICATED_UPDATES`].
    pub received: Vec<UpdateId>,
    /// What masters launched. `assignment` is the same `Arc`, unless the task is rolled back.
    pub launched: Arc<Assignment>,
    /// The last local restart that it has carried out.
    pub restart: i64,
}

impl StoredTask {
    fn new(assignment: &Arc<Assignment>, container: ContainerId) -> StoredTask {
        StoredTask {
            assignment: Arc::clone(assignment),
            launched: Arc::clone(assignment),
            restart: 0,
            container,
            kill: None,
            overdue: false,
            preempted: false,
            exceeded: None,
            durable: None,
            pending: VecDeque::new(),
            received: Vec::new(),
        }
    }

    /// Whether it runs inside a custom executor, without a process of its own.
    pub fn is_hosted(&self) -> bool {
        let spec = &self.assignment.spec;
        spec.command.is_none() && spec.host().is_some()
    }

    fn note_received(&mut self, update: UpdateId) {
        if !self.received.contains(&update) {
            if self.received.len() >= limits::DEDUPLICATED_UPDATES {
                self.received.remove(0);
            }
            self.received.push(update);
        }
    }

    pub fn latest(&self) -> Option<&StatusUpdate> {
        self.pending.back().or(self.durable.as_ref())
    }

    /// For the pin of a local job: the progress in its latest report.
    pub fn progress(&self) -> Option<Progress> {
        let job = self.assignment.spec.local_job()?;
        let mut updates = self.pending.iter().rev().chain(&self.durable);
        let reported = updates.find_map(|update| match &update.source {
            Source::Ran(report) => Some(report.progress),
            Source::Master
            | Source::Agent
            | Source::Executor
            | Source::Checked(_)
            | Source::Told(_)
            | Source::Attached(_)
            | Source::Measured(_)
            | Source::Process(_) => None,
        });
        Some(reported.unwrap_or(job.progress))
    }

    pub fn state(&self) -> TaskState {
        self.latest().map_or(TaskState::Staging, |u| u.state)
    }

    pub fn is_ended(&self) -> bool {
        self.state().is_terminal()
    }

    pub fn next_sequence(&self) -> u64 {
        self.latest().map_or(1, |u| u.sequence + 1)
    }

    /// Appends an update. At the limit, an intermediate one is dropped.
    fn update(&mut self, update: &StatusUpdate) {
        if update.sequence < self.next_sequence() {
            return;
        }
        assert!(
            !self.is_ended(),
            "task {} has ended and gets another state, {}",
            update.task,
            update.state
        );
        if let Source::Told(_) = update.source {
            self.note_received(update.id);
        }
        let limit = match self.assignment.spec.local_job() {
            Some(_) => limits::REPORTS_PER_JOB,
            None => limits::UPDATES_PER_TASK,
        };
        if self.pending.len() >= limit {
            // This spares the head, which may be in flight, and a terminal update, which is always last.
            self.pending.remove(1);
        }
        self.pending.push_back(update.clone());
    }

    fn made_durable(&mut self, sequence: u64) {
        while self.pending.front().is_some_and(|u| u.sequence <= sequence) {
            self.durable = self.pending.pop_front();
        }
    }

    /// Its assignment with the previous release.
    pub fn previous(&self) -> Option<Arc<Assignment>> {
        let spec = Arc::new(self.launched.spec.rolled_back()?);
        Some(Arc::new(Assignment {
            spec,
            ..Assignment::clone(&self.launched)
        }))
    }

    pub fn spec(&self) -> &TaskSpec {
        &self.assignment.spec
    }

    /// Whether a kill was requested.
    pub fn is_killed(&self) -> bool {
        self.kill.is_some()
    }

    /// The message of the latest update.
    pub fn message(&self) -> Option<&str> {
        Some(&self.latest()?.message)
    }

    /// The check results in the latest update.
    pub fn findings(&self) -> Findings {
        self.latest()
            .map_or_else(Findings::default, |it| it.source.findings())
    }

    /// The results of a process that has not been checked yet.
    pub fn initial_findings(&self) -> Findings {
        Findings {
            healthy: None,
            check: self.spec().check().map(|it| it.probe.nothing()),
        }
    }

    /// Whether it has no health checks, or passes them.
    pub fn is_healthy(&self) -> bool {
        self.spec().health_checks().next().is_none() || self.findings().healthy == Some(true)
    }

    pub fn service_name(&self) -> Option<String> {
        Some(self.assignment.service_id()?.to_string())
    }

    /// Whether it is the main task of a pod whose sidecars do not outlive it.
    pub fn ends_its_pod(&self) -> bool {
        self.spec().supervision().ends_with_main() && !self.assignment.is_sidecar()
    }

    /// The time between TERM and KILL: that of the request, else the task's, else the default.
    pub fn grace(&self, requested: Option<Duration>) -> Duration {
        let default = match self.assignment.key.task.is_executor() {
            true => limits::SHUTDOWN_GRACE,
            false => limits::KILL_GRACE,
        };
        let grace = requested.or(self.spec().kill_grace);
        grace.unwrap_or(default).min(limits::KILL_GRACE_MAX)
    }

    /// Whether the agent launched it itself. Its updates are never sent; a job's run is reported through its pin.
    pub fn is_local(&self) -> bool {
        let key = &self.assignment.key;
        self.spec().local_run().is_some() || is_lane_task(key) || key.is_interim()
    }

    /// When its process started, if a pending update has that.
    pub fn started(&self) -> Option<Timestamp> {
        let mut updates = self.pending.iter();
        Some(updates.find(|it| it.state == TaskState::Running)?.timestamp)
    }
}

impl StoredState {
    pub fn replay(records: &[Record]) -> StoredState {
        let mut state = StoredState::default();
        for record in records {
            state.apply(record);
        }
        // An update follows each launch of a process. If a crash lost it, the task was neither started nor reported,
        // and the master repeats the launch.
        state
            .tasks
            .retain(|_, stored| stored.latest().is_some() || stored.is_hosted());
        state
    }

    /// Applies one record. It is idempotent.
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::Booted(boot) => self.boot = Some(*boot),
            Record::Bound { cluster, agent } => self.bound = Some((*cluster, *agent)),
            Record::Fenced(fence) => self.raise(*fence),
            Record::Override(bytes) => self.set_override(bytes),
            Record::Followed(task, restart, back) => self.set_followed(task, *restart, *back),
            Record::Generations(bytes) => self.generations = Some(bytes.clone()),
            Record::Definition(name, tasks) => self.set_definition(name, tasks),
            Record::Dependencies(bytes) => self.set_dependencies(bytes),
            Record::Time(time) => self.time = Some(*time),
            Record::SitePlan { fence, plan } => self.set_site_plan(*fence, plan),
            Record::DoubtedMark { job, mark } => _ = self.doubted_marks.insert(job.clone(), *mark),
            Record::Lease { service, state } => self.set_lease(service, state),
            Record::SiteMark { job, taken } => _ = self.site_marks.insert(job.clone(), *taken),
            Record::Launched {
                fence,
                assignment,
                container,
            } => self.add_task(*fence, assignment, *container),
            Record::Killed { fence, task, grace } => {
                self.raise(*fence);
                if let Some(stored) = self.tasks.get_mut(task) {
                    stored.kill = Some(stored.kill.map_or(*grace, |old| old.min(*grace)));
                }
            }
            Record::Updated(update) => {
                self.change(&update.task, |task| task.update(update));
                // The pin's report replaces the run.
                if let Source::Ran(report) = &update.source
                    && let Some(run) = &report.run
                {
                    self.tasks.remove(run);
                }
            }
            Record::Overdue { task } => self.change(task, |task| task.overdue = true),
            Record::Preempted { task } => self.change(task, |task| task.preempted = true),
            Record::Heard { task, updates } => {
                self.change(task, |task| {
                    updates.iter().for_each(|id| task.note_received(*id))
                });
            }
            Record::DiskExceeded { task, quota, why } => {
                self.exceed(task, Violation::Disk(*quota), why);
            }
            Record::PortTaken { task, port, why } => self.exceed(task, Violation::Port(*port), why),
            Record::Durable { task, sequence } => {
                self.change(task, |task| task.made_durable(*sequence));
            }
            Record::Forgotten { fence, task } => {
                self.raise(*fence);
                self.tasks.remove(task);
            }
            Record::Standing {
                assignment,
                container,
                kill,
                durable,
            } => {
                let stored = StoredTask {
                    kill: *kill,
                    durable: durable.clone(),
                    ..StoredTask::new(assignment, *container)
                };
                self.tasks.insert(assignment.key.clone(), stored);
            }
        }
    }

    /// The latest recorded wall-clock time or claimed time of a job.
    pub fn last_time(&self) -> Timestamp {
        let taken = self.tasks.values().filter_map(|stored| {
            let run = stored.assignment.spec.local_run();
            run.map(|run| run.progress).or(stored.progress())?.taken
        });
        taken.chain(self.time).max().unwrap_or_default()
    }

    /// An injected bug: loses the progress of local jobs.
    pub fn forget_times(&mut self) {
        for stored in self.tasks.values_mut() {
            let known = stored.pending.iter_mut().chain(&mut stored.durable);
            for update in known.filter(|update| matches!(update.source, Source::Ran(_))) {
                update.source = Source::Agent;
            }
        }
    }

    fn change(&mut self, task: &TaskKey, change: impl FnOnce(&mut StoredTask)) {
        if let Some(stored) = self.tasks.get_mut(task) {
            change(stored);
        }
    }

    fn exceed(&mut self, task: &TaskKey, excess: Violation, why: &Arc<str>) {
        self.change(task, |task| task.exceeded = Some((excess, Arc::clone(why))));
    }

    fn set_site_plan(&mut self, fence: Fence, bytes: &Bytes) {
        self.raise(fence);
        let plan = shoal_site::Plan::parse(bytes).unwrap_or_default();
        self.doubted_marks.retain(|job, _| plan.has_job(job));
        self.site_marks.retain(|job, _| plan.has_job(job));
        self.overrides.retain(|id, _| {
            let mut own = self
                .tasks
                .values()
                .filter_map(|it| it.launched.spec.site_task());
            plan.services.iter().any(|it| it.id == *id) || own.any(|it| it.service.as_str() == id)
        });
        self.site_plan = Some(bytes.clone());
    }

    fn add_task(&mut self, fence: Fence, assignment: &Arc<Assignment>, container: ContainerId) {
        self.raise(fence);
        let known = self.tasks.get(&assignment.key);
        if known.is_none_or(|stored| stored.latest().is_none()) {
            let stored = StoredTask::new(assignment, container);
            self.tasks.insert(assignment.key.clone(), stored);
        }
    }

    fn set_definition(&mut self, name: &str, tasks: &[Arc<Assignment>]) {
        match tasks.is_empty() {
            true => self.definitions.remove(name),
            false => self.definitions.insert(name.to_owned(), tasks.to_vec()),
        };
    }

    fn set_dependencies(&mut self, bytes: &[u8]) {
        self.dependencies = Dependencies::decode(bytes).unwrap_or_default();
    }

    /// Empty without dependencies.
    pub fn encoded_dependencies(&self) -> Bytes {
        self.dependencies.encode_to_vec().into()
    }

    fn set_lease(&mut self, service: &str, state: &Bytes) {
        match state.is_empty() {
            true => self.leases.remove(service),
            false => self.leases.insert(service.to_owned(), state.clone()),
        };
    }

    pub fn raise(&mut self, fence: Fence) {
        self.fence = self.fence.max(fence);
    }

    /// The records that reproduce this state.
    pub fn snapshot(&self) -> Vec<Record> {
        let mut records = Vec::with_capacity(3 + self.tasks.len());
        records.extend(self.boot.map(Record::Booted));
        records.extend(
            self.bound
                .map(|(cluster, agent)| Record::Bound { cluster, agent }),
        );
        records.push(Record::Fenced(self.fence));
        records.extend(self.time.map(Record::Time));
        let (fence, plan) = (self.fence, self.site_plan.clone());
        records.extend(plan.map(|plan| Record::SitePlan { fence, plan }));
        let marks = self.site_marks.clone().into_iter();
        records.extend(marks.map(|(job, taken)| Record::SiteMark { job, taken }));
        let leases = self.leases.clone().into_iter();
        records.extend(leases.map(|(service, state)| Record::Lease { service, state }));
        let doubted = self.doubted_marks.clone().into_iter();
        records.extend(doubted.map(|(job, mark)| Record::DoubtedMark { job, mark }));
        for stored in self.tasks.values() {
            records.push(Record::Standing {
                assignment: Arc::clone(&stored.launched),
                container: stored.container,
                kill: stored.kill,
                durable: stored.durable.clone(),
            });
            let task = stored.assignment.key.clone();
            if !stored.received.is_empty() {
                let (task, updates) = (task.clone(), stored.received.clone());
                records.push(Record::Heard { task, updates });
            }
            if stored.preempted {
                let task = task.clone();
                records.push(Record::Preempted { task });
            }
            if let Some((excess, why)) = stored.exceeded.clone() {
                records.push(excess.record(task.clone(), why));
            }
            records.extend(stored.overdue.then_some(Record::Overdue { task }));
            records.extend(stored.pending.iter().cloned().map(Record::Updated));
        }
        records.extend(self.override_records());
        let definitions = self.definitions.clone().into_iter();
        records.extend(definitions.map(|(name, tasks)| Record::Definition(name, tasks)));
        records.extend(self.generations.clone().map(Record::Generations));
        let graph = Some(self.encoded_dependencies()).filter(|it| !it.is_empty());
        records.extend(graph.map(Record::Dependencies));
        records
    }

    /// The resources of the tasks that have not ended, in the form of the agent's configuration.
    pub fn allocated(&self) -> Resources {
        let mut sum = Resources::new();
        for stored in self.tasks.values().filter(|s| !s.is_ended()) {
            sum.add(&stored.assignment.spec.resources.taken())
                .expect("launched tasks do not overlap");
        }
        sum
    }

    /// Applies [`Record::Override`].
    fn set_override(&mut self, bytes: &[u8]) {
        self.overrides
            .extend(Override::parse(bytes).map(|it| (it.service.clone(), it)));
    }

    /// Applies [`Record::Followed`].
    fn set_followed(&mut self, task: &TaskKey, restart: i64, is_rolled_back: bool) {
        let Some(stored) = self.tasks.get_mut(task) else {
            return;
        };
        let previous = stored.previous().filter(|_| is_rolled_back);
        stored.assignment = previous.unwrap_or_else(|| Arc::clone(&stored.launched));
        stored.restart = restart;
    }

    /// The records of overrides in a snapshot. They follow those of the tasks.
    fn override_records(&self) -> impl Iterator<Item = Record> {
        let followed = self.tasks.iter().filter_map(|(task, it)| {
            let is_rolled_back = !Arc::ptr_eq(&it.assignment, &it.launched);
            (is_rolled_back || it.restart != 0)
                .then(|| Record::Followed(task.clone(), it.restart, is_rolled_back))
        });
        self.overrides
            .values()
            .map(|it| Record::Override(it.to_bytes()))
            .chain(followed)
    }
}

/// A use of resources beyond a task's allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    /// It exceeded this disk quota.
    Disk(Amount),
    /// It listens on this port.
    Port(u16),
}

impl Violation {
    pub fn record(self, task: TaskKey, why: Arc<str>) -> Record {
        match self {
            Violation::Disk(quota) => Record::DiskExceeded { task, quota, why },
            Violation::Port(port) => Record::PortTaken { task, port, why },
        }
    }

    pub fn reason(self) -> Reason {
        match self {
            Violation::Disk(quota) => Reason::ContainerLimitationDisk(quota),
            Violation::Port(port) => Reason::ContainerLimitationPort(port),
        }
    }
}
