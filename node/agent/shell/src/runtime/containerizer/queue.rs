//! Schedules the preparation of tasks, and cancels it when a task is killed.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_agent::{Agent, Input, OverrideInput, Spawn, Start};
use shoal_api::TaskKey;
use shoal_host::cancel::Cancel;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};

use super::fetch_slots::FetchSlots;
use super::launcher::Launcher;
use crate::limits;
use crate::runtime::keeper::KeeperEpoch;
use crate::runtime::sandbox::durability;

/// Runs the preparation of tasks outside the event loop, at most one at a time for each task.
#[derive(Debug)]
pub struct LaunchQueue {
    launcher: Launcher,
    /// Preparations in progress. Finished ones are removed at the next start.
    fetches: BTreeMap<TaskKey, Preparation>,
    /// Cancels the prefetches of each task. Ended tasks are removed at the next prefetch.
    prefetches: BTreeMap<TaskKey, Cancel>,
    slots: Arc<FetchSlots>,
}

#[derive(Debug)]
struct Preparation {
    cancel: Cancel,
    work: JoinHandle<()>,
    /// Set while the preparation waits for permission to start the process.
    go: Option<oneshot::Sender<(Spawn, KeeperEpoch)>>,
}

impl LaunchQueue {
    pub fn new(launcher: Launcher) -> LaunchQueue {
        LaunchQueue {
            launcher,
            fetches: BTreeMap::new(),
            prefetches: BTreeMap::new(),
            slots: Arc::new(FetchSlots::new(limits::FETCHES, limits::SLOW_FETCHES)),
        }
    }

    /// Prepares tasks, and orders each process as soon as its sandbox is ready. The tasks of one user share a
    /// thread: they would only wait for each other's directories, and a slow lookup of that user delays no other
    /// task. Tasks that fetch files have threads of their own.
    pub fn start(&mut self, spawns: Vec<Spawn>, epoch: KeeperEpoch) {
        let has_cluster_secrets = self.launcher.context.secrets.is_some();
        let fetches = |spawn: &Spawn| {
            let spec = &spawn.assignment.spec;
            !spec.uris().is_empty()
                || spawn.assignment.needs_network_namespace()
                || spec.image().is_some()
                || !spec.named_volumes().is_empty()
                || (spawn.start == Start::First && durability::restarts_at_boot(spec))
                || (has_cluster_secrets && spec.secrets().next().is_some())
        };
        let (slow, quick): (Vec<Spawn>, Vec<Spawn>) = spawns.into_iter().partition(fetches);
        let mut by_user: BTreeMap<String, Vec<Spawn>> = BTreeMap::new();
        for spawn in quick {
            let user = shoal_auth::authorize::user_of(&spawn.assignment).to_owned();
            by_user.entry(user).or_default().push(spawn);
        }
        for quick in by_user.into_values() {
            let launcher = self.launcher.clone();
            spawn_blocking(move || {
                let (runtime, cancel) = (Handle::current(), Cancel::default());
                for spawn in quick {
                    let prepared = launcher.prepare(&spawn, &cancel);
                    runtime.block_on(launcher.start(spawn.task, prepared, epoch, &cancel));
                }
            });
        }
        self.fetches.retain(|_, fetch| !fetch.work.is_finished());
        for spawn in slow {
            self.fetch(spawn, epoch);
        }
    }

    /// Prepares a task while its launch is being checkpointed, unless it needs shared resources. If the launch is
    /// lost, its files are garbage-collected like those of a terminated task.
    pub fn expect(&mut self, spawn: Spawn) {
        let (launcher, slots) = (self.launcher.clone(), Arc::clone(&self.slots));
        let (task, cancel) = (spawn.task.clone(), Cancel::default());
        let earlier = self.fetches.remove(&task);
        let earlier = earlier.map(|earlier| (earlier.cancel, earlier.work));
        let (go, permission) = oneshot::channel();
        let wanted = cancel.clone();
        let work = tokio::spawn(async move {
            // A preparation from an earlier keeper epoch would write to the same sandbox.
            if let Some((cancel, work)) = earlier {
                cancel.supersede();
                let _ended = work.await;
            }
            launcher
                .await_start(spawn, permission, &slots, &wanted)
                .await;
        });
        let go = Some(go);
        self.fetches.insert(task, Preparation { cancel, work, go });
    }

    /// Prepares a standby on a thread of its own, and reports the result to the agent.
    pub fn prepare_standby(&mut self, spawn: Spawn) {
        let (launcher, slots) = (self.launcher.clone(), Arc::clone(&self.slots));
        let (task, cancel) = (spawn.task.clone(), Cancel::default());
        let (wanted, events) = (cancel.clone(), launcher.events.clone());
        let work = tokio::spawn(async move {
            let (task, own) = (spawn.task.clone(), wanted.clone());
            let work =
                async { spawn_blocking(move || launcher.prepare_standby(&spawn, &own)).await };
            // An error means that the agent stops.
            if let Ok(result) = slots.take(&wanted, work).await {
                let result = result.map_err(Arc::from);
                let _stopped = events.send(Input::Prepared { task, result }).await;
            }
        });
        let go = None;
        self.fetches.insert(task, Preparation { cancel, work, go });
    }

    fn fetch(&mut self, spawn: Spawn, epoch: KeeperEpoch) {
        let waiting = self.fetches.get(&spawn.task);
        let go = waiting.and_then(|fetch| fetch.go.as_ref());
        if go.is_none_or(oneshot::Sender::is_closed) {
            self.expect(spawn.clone());
        }
        let waiting = self.fetches.get_mut(&spawn.task);
        if let Some(go) = waiting.and_then(|fetch| fetch.go.take()) {
            // An error means that the agent stops.
            let _stops = go.send((spawn, epoch));
        }
    }

    /// Downloads a release for a local override, and reports the result if the task waits for it.
    pub fn prefetch(&mut self, agent: &Agent, spawn: Spawn) {
        let has_ended = |task: &TaskKey, _: &mut Cancel| agent.find_task(task).is_none();
        for (_, cancel) in self.prefetches.extract_if(.., has_ended) {
            cancel.cancel();
        }
        let cancel = self.prefetches.entry(spawn.task.clone()).or_default();
        let (launcher, cancel) = (self.launcher.clone(), cancel.clone());
        spawn_blocking(move || {
            let result = launcher.prefetch_release(&spawn, &cancel);
            let fallback = spawn.assignment.spec.fallback();
            if fallback.is_some_and(|it| it.is_active) {
                let input = OverrideInput::Prefetched(spawn.task, result);
                let _stopped = launcher.events.blocking_send(Input::Override(input));
            }
        });
    }

    /// Cancels a task's preparation, including its downloads.
    pub fn cancel(&mut self, task: &TaskKey) {
        if let Some(fetch) = self.fetches.get_mut(task) {
            fetch.cancel.cancel();
            fetch.go = None;
        }
    }
}
