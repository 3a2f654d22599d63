//! Tracks the arrival of task groups, and relates the tasks of a pod to each other.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::executor::Group;
use shoal_api::policy::{RestartPolicy, Restarts};
use shoal_api::task::Assignment;
use shoal_api::{LaunchIndex, TaskKey, TaskState};

use crate::checkpoint::StoredTask;
use crate::executors::Executors;
use crate::io::{Io, Timer};
use crate::limits;
use crate::store::Store;
use crate::tasks::Tasks;

/// The tasks of a group that have not arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Missing {
    count: u32,
    /// A member has failed, so they must not start.
    broken: bool,
}

impl Executors {
    /// Stops waiting for the tasks that have not arrived.
    pub fn abandon_missing(&mut self, executor: &TaskKey) {
        if let Some(own) = self.all.get_mut(executor) {
            own.missing.clear();
        }
    }

    /// Whether a live executor has no tasks, and either awaits none or was killed.
    pub fn is_drained(&self, executor: &StoredTask) -> bool {
        let own = self.all.get(&executor.assignment.key);
        own.is_some_and(|it| it.tasks.is_empty() && (executor.is_killed() || it.missing.is_empty()))
    }

    /// Counts the arrival of a group's task. Returns whether the group has failed already.
    pub fn arrive(
        &mut self,
        store: &Store,
        io: &mut Io,
        host: &TaskKey,
        group: Option<Group>,
    ) -> bool {
        let (Some(group), Some(own)) = (group, self.all.get_mut(host)) else {
            return false;
        };
        let missing = own.missing.entry(group.first).or_insert(Missing {
            count: group.tasks,
            broken: false,
        });
        missing.count = missing.count.saturating_sub(1);
        let Missing { count, broken } = *missing;
        if count == 0 {
            own.missing.remove(&group.first);
        } else if store.is_default_executor(host) {
            io.schedule(Timer::Executor(host.clone()), limits::EXECUTOR_SUBSCRIBE);
        }
        broken
    }

    /// The tasks of a group that arrived and have not ended, in the order of their launches.
    pub fn members(&self, host: &TaskKey, group: Option<Group>) -> Vec<TaskKey> {
        let (Some(Group { first, tasks }), Some(own)) = (group, self.all.get(host)) else {
            return Vec::new();
        };
        let end = LaunchIndex(first.0.saturating_add(u64::from(tasks)));
        let members = own.tasks.range(first..end);
        members.map(|(_, key)| key.clone()).collect()
    }

    /// Marks a group as failed, so that its missing tasks do not start. Returns its live tasks.
    pub fn fail_group(&mut self, host: &TaskKey, group: Option<Group>) -> Vec<TaskKey> {
        if let (Some(group), Some(own)) = (group, self.all.get_mut(host))
            && let Some(missing) = own.missing.get_mut(&group.first)
        {
            missing.broken = true;
        }
        self.members(host, group)
    }

    /// The tasks of an instance or a standby that have not ended. The first represents it in the site.
    pub fn pod_of(&self, store: &Store, task: &TaskKey) -> Vec<TaskKey> {
        let own = &store[task].assignment;
        match own.host().zip(own.spec.host()) {
            Some((executor, host)) => self.members(&executor, host.group),
            None => vec![task.clone()],
        }
    }

    /// A task's pod as masters launched it, with the executor first.
    pub fn launched_pod<'a>(
        &self,
        store: &'a Store,
        task: &TaskKey,
    ) -> impl Iterator<Item = &'a Arc<Assignment>> {
        let keys = store[task]
            .assignment
            .host()
            .into_iter()
            .chain(self.pod_of(store, task));
        keys.filter_map(|it| Some(&store.get(&it)?.launched))
    }

    /// The main task of a sidecar's pod, unless it has ended.
    fn main_of(&self, store: &Store, sidecar: &TaskKey) -> Option<&TaskKey> {
        let own = &store.get(sidecar)?.assignment;
        let first = own.spec.host()?.group?.first;
        let main = self.all.get(&own.host()?)?.tasks.get(&first);
        main.filter(|main| *main != sidecar)
    }

    /// The policy of a sidecar that restarts whether or not a master is reachable.
    pub fn sidecar_policy(&self, store: &Store, task: &TaskKey) -> Option<RestartPolicy> {
        let stored = &store[task];
        let backoff = stored.spec().supervision().restart_sidecars?;
        let is_wanted = stored.kill.is_none()
            && stored.state() == TaskState::Running
            && self.main_of(store, task).is_some()
            && !store.is_rebooted();
        let restarts = Restarts::default();
        is_wanted.then_some(RestartPolicy { restarts, backoff })
    }

    /// The main task, if this sidecar stops after it and it has a process or is about to get one.
    pub fn stops_after(&self, store: &Store, tasks: &Tasks, task: &TaskKey) -> Option<&TaskKey> {
        let main = self.main_of(store, task)?;
        let rules = store[task].spec().supervision();
        (tasks[main].stage.may_have_process() && rules.stop_sidecars_last).then_some(main)
    }

    /// The longest time that a graceful stop of a task takes.
    pub fn stop_time(&self, store: &Store, tasks: &Tasks, task: &TaskKey) -> Duration {
        let stored = &store[task];
        let steps = stored.spec().lifecycle();
        let steps = steps.map(|own| own.shutdown_delay.saturating_add(own.pre_stop_timeout));
        store[task]
            .grace(stored.kill)
            .saturating_add(steps.unwrap_or_default())
            .saturating_add(
                self.stops_after(store, tasks, task)
                    .map_or(Duration::ZERO, |main| self.stop_time(store, tasks, main)),
            )
    }
}
