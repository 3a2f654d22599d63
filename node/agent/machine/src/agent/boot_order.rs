//! Holds the first start of each service after a reboot until its dependencies are up.
//!
//! It covers both the tasks that the agent restarts and those that masters launch. Every wait has a deadline. Nothing here
//! is checkpointed, so a restart of the agent ends the waits.

use std::collections::BTreeMap;

use shoal_api::dependencies::{DEPENDENCY_WAIT, Edge};
use shoal_api::{Instant, Reason, Source, TaskKey, TaskState};
use shoal_site::State;

use crate::agent::{Agent, Keeper};
use crate::checkpoint::{BootId, StoredState, StoredTask};
use crate::io::{Start, Timer};
use crate::limits;
use crate::store::Store;
use crate::tasks::{Runtime, Stage};

/// The dependents that were on this agent before the reboot, and have not started since.
#[derive(Debug)]
pub(crate) struct BootOrder {
    /// When each service began to wait, if it has.
    services: BTreeMap<String, Option<Instant>>,
    /// The held tasks, with their services.
    tasks: BTreeMap<TaskKey, (String, Start)>,
}

impl BootOrder {
    pub fn recovered(state: &StoredState, boot: BootId) -> BootOrder {
        let edges = state.dependencies.edges.iter();
        let edges = edges.filter(|_| state.boot != Some(boot));
        BootOrder {
            services: edges.map(|it| (it.dependent.clone(), None)).collect(),
            tasks: BTreeMap::new(),
        }
    }

    /// The unmet dependency that a service would wait for longest, and the end of that wait.
    fn unmet(
        &self,
        store: &Store,
        service: &str,
        progress: &BTreeMap<String, Progress>,
    ) -> Option<(Instant, Edge)> {
        let since = (*self.services.get(service)?)?;
        let unmet = store.dependencies.of(service).filter_map(|edge| {
            let wait = match progress.get(&edge.dependency) {
                Some(Progress::Healthy) => return None,
                Some(Progress::Started) if edge.is_start_enough => return None,
                Some(Progress::Started | Progress::Expected) => limits::BOOT_DEPENDENCY,
                None => limits::BOOT_ABSENT_DEPENDENCY,
            };
            Some((since + wait, edge.clone()))
        });
        unmet.max_by_key(|(until, _)| *until)
    }
}

/// How far an instance of a dependency is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    Expected,
    Started,
    Healthy,
}

impl Agent {
    /// Holds a task that must wait, and returns whether it did. A takeover is never held.
    pub(crate) fn hold_for_dependencies(&mut self, task: &TaskKey, start: Start) -> bool {
        if self.boot_order.services.is_empty() || self.is_standby(task) {
            return false;
        }
        let Some(service) = self.store[task].service_name() else {
            return false;
        };
        let Some(since) = self.boot_order.services.get_mut(&service) else {
            return false;
        };
        since.get_or_insert(self.io.now);
        let entry = self.boot_order.tasks.entry(task.clone());
        entry.or_insert((service, start));
        let end = self.draft(TaskState::Failed, Source::Agent);
        let end = end.with_message("the task was waiting for a dependency");
        self.tasks.hold_down(&mut self.io, task, end);
        true
    }

    /// Starts the held tasks whose wait is over. Runs at the end of each step.
    pub(crate) fn advance_boot(&mut self) {
        if self.boot_order.tasks.is_empty() || self.keeper != Keeper::Known || self.stopping {
            return;
        }
        let mut held = Vec::from_iter(std::mem::take(&mut self.boot_order.tasks));
        // The main container of a pod starts first.
        held.sort_by_key(|(task, _)| task.launch);
        let (progress, mut deadlines) = (self.service_progress(), Vec::new());
        for (task, (service, start)) in held {
            if self.cancel_boot_wait(&task) {
                continue;
            }
            let reported = self.last_message(&task).unwrap_or_default();
            if let Some((until, edge)) = self.boot_order.unmet(&self.store, &service, &progress) {
                let name = edge.dependency;
                if self.io.now < until {
                    let event = if edge.is_start_enough {
                        "start"
                    } else {
                        "become healthy"
                    };
                    self.report_boot_wait(&task, &format!("{DEPENDENCY_WAIT} {name} to {event}"));
                    self.boot_order.tasks.insert(task, (service, start));
                    deadlines.push(until);
                    continue;
                }
                let message =
                    format!("starting without {name}, which did not come up here in time");
                self.report_boot_wait(&task, &message);
            } else if reported.starts_with(DEPENDENCY_WAIT) {
                self.report_boot_wait(&task, "starting after the wait for its dependencies");
            }
            self.boot_order.services.remove(&service);
            self.tasks.release(&mut self.io, &task);
            self.tasks[&task].stage = Stage::Requested;
            self.spawn(&task, start);
        }
        let deadline = deadlines.into_iter().min();
        self.io.timers.set_or_stop(Timer::BootOrder, deadline);
    }

    /// Returns whether a kill, an override or a shutdown has taken over a held task.
    fn cancel_boot_wait(&mut self, task: &TaskKey) -> bool {
        let is_held = self.tasks.is_in(task, Stage::Down) && !self.store[task].is_killed();
        if is_held && !self.is_shutting_down() {
            return self.followers.is_parked(&self.tasks, task);
        }
        // The shell may have begun to prepare the task at its launch.
        self.io.cancel(task);
        if is_held {
            self.end_interrupted(task, self.timestamp());
        }
        true
    }

    /// The most advanced instance of each service on this agent or in its site.
    fn service_progress(&self) -> BTreeMap<String, Progress> {
        let own = self.store.tasks.iter().filter(|(task, it)| {
            !it.is_ended()
                && it.kill.is_none()
                && !it.assignment.is_sidecar()
                && !self.is_suspended(task)
        });
        let mut all = Vec::from_iter(own.filter_map(|(task, _)| {
            let (service, pod) = (self.store[task].service_name()?, self.pod_of(task));
            let progress = |it| task_progress(&self.store[it], &self.tasks[it]);
            Some((service, pod.iter().filter_map(progress).min()?))
        }));
        for service in self.site.view().into_iter().flat_map(|it| &it.services) {
            let node = self.config.info.node;
            for process in service.processes.iter().filter(|it| it.node != node) {
                let progress = match process.state {
                    State::Healthy => Progress::Healthy,
                    State::Unhealthy => Progress::Started,
                    State::Starting | State::Restarting => Progress::Expected,
                    State::Preparing | State::Idle | State::Stopping => continue,
                };
                all.push((service.id.clone(), progress));
            }
        }
        // The map keeps the last value of each key.
        all.sort();
        all.into_iter().collect()
    }

    fn report_boot_wait(&mut self, task: &TaskKey, message: &str) {
        if self.last_message(task) == Some(message) {
            return;
        }
        let state = self.store[task].state();
        let mut update = self.draft(state, Source::Executor);
        // This reason keeps the instance out of the routes.
        if state == TaskState::Running {
            update = update.with_reason(Reason::AgentRestarted);
        }
        self.report(task, update.with_message(message));
    }
}

fn task_progress(stored: &StoredTask, runtime: &Runtime) -> Option<Progress> {
    let is_healthy = stored.is_healthy();
    match runtime.stage {
        Stage::Running if is_healthy && runtime.post_start.is_none() => Some(Progress::Healthy),
        Stage::Running => Some(Progress::Started),
        Stage::Down if runtime.held.as_ref().is_some_and(|it| it.is_done) => None,
        Stage::Writing | Stage::Recovered | Stage::Requested | Stage::Down => {
            Some(Progress::Expected)
        }
        Stage::Dormant | Stage::Ended => None,
    }
}
