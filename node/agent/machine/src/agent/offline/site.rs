//! Connects the agent to the [`Site`] machine: reports the agent's site tasks to it, and executes its requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_api::check::Found;
use shoal_api::site::SiteTask;
use shoal_api::{Bug, Fence, Instant, TaskKey, TaskSpec, TaskState, Timestamp};
use shoal_site::note::{Port, Process};
use shoal_site::{Local, Site, State, View};

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{Record, StoredState, StoredTask};
use crate::config::Config;
use crate::io::{Output, Timer};
use crate::offline::overrides::report_overrides;
use crate::offline::plan_feed::{own_plan, stored_plan};
use crate::tasks::{Runtime, Stage};

/// The agent's tasks that belong to a site.
#[derive(Clone, Debug, Default)]
pub(crate) struct SiteTasks {
    /// Its instances, standbys and pins of site jobs. Ended ones are removed at the end of each step.
    keys: BTreeSet<TaskKey>,
    /// What the site machine was given last.
    reported: Option<Local>,
    /// What the proxy has reported last.
    pub port_faults: Vec<shoal_site::fault::Fault>,
}

impl SiteTasks {
    pub fn recovered(state: &StoredState) -> SiteTasks {
        let mut tasks = SiteTasks::default();
        for (key, stored) in &state.tasks {
            tasks.add(key, &stored.assignment.spec);
        }
        tasks
    }

    pub fn keys(&self) -> impl Iterator<Item = &TaskKey> {
        self.keys.iter()
    }

    /// Adds a task if it belongs to a site.
    pub fn add(&mut self, key: &TaskKey, spec: &TaskSpec) {
        if spec.site_task().is_some() || (spec.site().is_some() && spec.local_job().is_some()) {
            self.keys.insert(key.clone());
        }
    }
}

/// The site machine of an agent, with the stored plan and job marks.
pub(crate) fn recover(now: Instant, config: &Config, state: &StoredState) -> Site {
    let own = config.for_site();
    let mut site = Site::new(own, state.site_marks.clone());
    site.recover_volumes(state.generations.as_deref().unwrap_or_default());
    if let Some(plan) = stored_plan(config, state) {
        site.step(now, state.last_time(), shoal_site::Input::Plan(plan));
    }
    for known in state.overrides.values().cloned() {
        site.step(now, state.last_time(), shoal_site::Input::Override(known));
    }
    site
}

impl Agent {
    /// The agent's site, once it has a plan. The `Arc` is replaced only when the view changes.
    pub fn site(&self) -> Option<Arc<View>> {
        self.site.view().cloned()
    }

    /// Gives the site machine an input, and executes its requests.
    pub(crate) fn step_site(&mut self, input: shoal_site::Input) {
        if self.stopping {
            return;
        }
        self.site
            .step(self.io.now, self.clock.best(self.io.now), input);
        self.store_overrides();
        while let Some(output) = self.site.poll_output() {
            match output {
                shoal_site::Output::Note { to, bytes } => self.io.emit(Output::Note { to, bytes }),
                shoal_site::Output::TakeOver(id) => self.with_standby(&id, Agent::take_over),
                shoal_site::Output::StandDown(id) => self.with_standby(&id, Agent::stand_down),
                shoal_site::Output::Volumes(output) => {
                    self.volumes.execute(&mut self.store, &mut self.io, output)
                }
                shoal_site::Output::JobTaken { job, taken } => self.job_taken(job, taken),
            }
        }
        let deadline = self.site.next_deadline();
        self.io.timers.set_or_stop(Timer::Site, deadline);
    }

    /// Acts on the standby with this task id. The site machine presumes the result, so the next report is not skipped.
    fn with_standby(&mut self, id: &str, act: fn(&mut Agent, &TaskKey)) {
        self.site_tasks.reported = None;
        let mut keys = self.site_tasks.keys.iter();
        let key = keys.find(|key| key.task.as_str() == id && self.is_standby(key));
        if let Some(key) = key.cloned() {
            self.pod_of(&key).iter().for_each(|task| act(self, task));
        }
    }

    /// Starts the idle containers of serving standbys. The agent may have stopped between two containers of a pod.
    fn complete_takeovers(&mut self) {
        let keys = self.site_tasks.keys.iter();
        let idle = keys.filter(|key| {
            self.tasks[*key].stage == Stage::Dormant
                && self.pod_state(&self.pod_of(key)).is_active()
        });
        for task in idle.cloned().collect::<Vec<_>>() {
            self.take_over(&task);
        }
    }

    /// Another member took a time of a job. Only a holder of that job needs it after a restart.
    fn job_taken(&mut self, job: String, taken: Timestamp) {
        let keys = self.site_tasks.keys.iter();
        let mut pins = keys.filter_map(|key| self.store.get(key)?.spec().local_job());
        if !pins.any(|pin| pin.name.as_str() == job) {
            return;
        }
        if !self.config.bugs.has(Bug::ForgetJobMarks) {
            self.record(Record::SiteMark { job, taken });
        }
        self.evaluate_jobs();
    }

    /// Reports the agent's site tasks to the site machine if they have changed.
    pub(crate) fn report_to_site(&mut self) {
        (self.site_tasks.keys).retain(|key| self.store.live(key).is_some());
        if self.keeper == Keeper::Unlisted || self.site.plan().is_none() {
            return;
        }
        if !self.stopping {
            self.complete_takeovers();
        }
        let keys = self.site_tasks.keys.iter();
        let failing = keys.clone().filter_map(|key| self.failing_pod(key));
        let blocked = self.jobs.faults(&self.store, self.clock.best(self.io.now));
        let faults = self.downloads.faults(&self.store).chain(blocked);
        let mark = |key| self.site_jobs.mark(&self.store, &self.jobs, key);
        let local = Local {
            failing_checks: failing.collect(),
            faults: faults.chain(self.site_tasks.port_faults.clone()).collect(),
            processes: keys.clone().filter_map(|key| self.process(key)).collect(),
            marks: keys.filter_map(mark).collect(),
            host: self.config.info.http.host.to_string(),
            volumes: self.volume_usage(),
            boot: self.config.boot.0 as u64,
        };
        if self.site_tasks.reported.as_ref() != Some(&local) {
            self.site_tasks.reported = Some(local.clone());
            self.step_site(shoal_site::Input::Local(local));
        }
    }

    /// The task id under which the site knows a task, if that fails its checks after their grace period.
    fn failing_pod(&self, task: &TaskKey) -> Option<String> {
        let own = self.store[task].spec().site_task()?;
        let fails = self.site_state(task, own) == State::Unhealthy
            && self.checks.is_past_grace(self.io.now, &self.store[task]);
        fails.then(|| Some(self.pod_of(task).first()?.task.to_string()))?
    }

    fn process(&self, task: &TaskKey) -> Option<Process> {
        let own = self.store[task].spec().site_task()?;
        let pod = Some(self.pod_of(task)).filter(|pod| pod.first() == Some(task))?;
        Some(Process {
            service: own.service.to_string(),
            task: task.task.as_str().to_owned(),
            configured: own.configured.as_nanos(),
            is_standby: own.is_standby,
            state: self.pod_state(&pod).into(),
            is_ready: false,
            is_failing: false,
            followed: self.followed(task),
            lease_wait: self.exclusive.wait_reason(task).unwrap_or_default(),
            ports: ports(&own.ports),
            private: private_address(&self.store[task], &self.tasks[task]),
        })
    }

    /// The state of the task that is furthest from serving. A pod is idle only if all its containers are.
    pub(crate) fn pod_state(&self, pod: &[TaskKey]) -> State {
        let states = pod.iter().filter_map(|task| {
            let spec = self.store[task].spec();
            let (own, group) = (spec.site_task()?, spec.host().and_then(|host| host.group));
            let is_partial = group.is_some_and(|group| pod.len() < group.tasks as usize);
            let state = self.site_state(task, own);
            Some(if state == State::Idle && is_partial {
                State::Preparing
            } else {
                state
            })
        });
        let worst = states.min_by_key(|state| match state {
            State::Stopping => 0,
            State::Preparing => 1,
            State::Starting => 2,
            State::Restarting => 3,
            State::Unhealthy => 4,
            State::Healthy => 5,
            State::Idle => 6,
        });
        worst.unwrap_or(State::Stopping)
    }

    fn site_state(&self, task: &TaskKey, own: &SiteTask) -> State {
        let (stored, runtime) = (&self.store[task], &self.tasks[task]);
        let can_start = stored.state() == TaskState::Starting && self.keeper == Keeper::Known;
        match runtime.stage {
            _ if stored.kill.is_some() || runtime.is_standing_down => State::Stopping,
            Stage::Dormant if self.is_shutting_down() => State::Stopping,
            Stage::Running if self.is_shutting_down() && !self.stop_order.is_waiting(stored) => {
                State::Stopping
            }
            Stage::Running | Stage::Down if self.is_stopped_on_purpose(task) => State::Stopping,
            Stage::Dormant if can_start => State::Idle,
            Stage::Dormant => State::Preparing,
            Stage::Writing if own.is_standby => State::Preparing,
            Stage::Writing | Stage::Recovered | Stage::Requested => State::Starting,
            Stage::Running if runtime.post_start.is_some() => State::Unhealthy,
            Stage::Running if stored.is_healthy() && is_ready(stored, own) => State::Healthy,
            Stage::Running => State::Unhealthy,
            Stage::Down if runtime.held.as_ref().is_some_and(|held| held.is_done) => State::Healthy,
            Stage::Down => State::Restarting,
            Stage::Ended => State::Stopping,
        }
    }

    /// Takes a plan from a master, unless the current one is newer. Its fence has been checked.
    pub(crate) fn take_site_plan(&mut self, fence: Fence, bytes: Bytes) {
        let known = self.site.plan().map(|plan| plan.version());
        let plan = own_plan(&self.config, &bytes);
        let Some(plan) = plan.filter(|plan| Some(plan.version()) >= known) else {
            self.io.counters.ignored += 1;
            return;
        };
        if !self.plan_feed.must_store(&plan) {
            // The session's epoch is on disk. The index only orders commands within this session, which a crash ends.
            self.store.raise_fence(fence);
        } else {
            self.record(Record::SitePlan { fence, plan: bytes });
        }
        self.step_site(shoal_site::Input::Plan(plan));
        report_overrides(&self.session, &self.site, &mut self.io);
        self.volumes.report_again();
        self.evaluate_jobs();
    }
}

fn is_ready(stored: &StoredTask, own: &SiteTask) -> bool {
    let found = stored.findings().check;
    own.ready_statuses.is_empty()
        || stored.assignment.is_sidecar()
        || (own.ready_statuses.iter()).any(|ok| found == Some(Found::Http(Some(*ok))))
}

fn ports(all: &[(Arc<str>, u16)]) -> Vec<Port> {
    let ports = all.iter().map(|(name, number)| Port {
        name: name.to_string(),
        number: u32::from(*number),
    });
    ports.collect()
}

fn private_address(stored: &StoredTask, runtime: &Runtime) -> Option<shoal_site::note::Private> {
    let own = stored.spec().private_networks()?;
    let networks = runtime.addresses(stored);
    let address = shoal_api::private_network::address(networks)?.into();
    Some(shoal_site::note::Private {
        address,
        ports: ports(&own.ports),
    })
}
