//! Corrects keeper events for Docker containers. The keeper sees only the attach process, so the start, the pid and
//! an OOM kill come from the daemon.

use std::slice;
use std::sync::Arc;

use shoal_agent::{End, Input, KeeperEvent, KeeperTask, Process, Signal};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{ContainerId, TaskKey};
use shoal_keeper::protocol::Request;

use super::client::OOM_QUERY_TIMEOUT;
use super::{Docker, INSPECTIONS, name_of, words};
use crate::runtime::drive::Driver;
use crate::runtime::keeper::{KeeperUpdate, Order, key_text};
use crate::runtime::oversubscription;

/// The exit status of `docker start --attach` for a container that got KILL.
const KILLED: End = End::Exit(Exit::Code(128 + 9));

impl Driver {
    /// The container of a task, if the daemon runs it.
    fn container_of(
        &self,
        task: &TaskKey,
    ) -> Option<(&Arc<Docker>, &Arc<Assignment>, ContainerId)> {
        let docker = self.launches.launcher.context.docker.as_ref()?;
        let (task, container) = self.agent.find_task(task)?;
        docker.has(container).then_some((docker, task, container))
    }

    /// Holds back the exit of a killed container until the daemon has answered whether it ran out of memory. Returns
    /// any other update unchanged.
    pub(in crate::runtime) fn inquire(&mut self, mut update: KeeperUpdate) -> Option<KeeperUpdate> {
        let KeeperEvent::Task(KeeperTask { task, process }) = &update.event else {
            return Some(update);
        };
        let (Process::Ended { end: KILLED, at }, Some((docker, assignment, container))) =
            (process, self.container_of(task))
        else {
            return Some(update);
        };
        let (docker, task, at) = (Arc::clone(docker), task.clone(), *at);
        let spec = &assignment.spec;
        let Some(limit) = words::memory(&spec.resources, spec.resource_limits()) else {
            return Some(update);
        };
        // The pid can be reused from here on.
        docker.lose_process(&name_of(container));
        self.pids.remove(&task);
        self.inquests.spawn(async move {
            // A hung daemon may leave all permits taken.
            let permit = tokio::time::timeout(OOM_QUERY_TIMEOUT, INSPECTIONS.acquire()).await;
            let ask = move || docker.client.ran_out_of_memory(&name_of(container), at);
            if permit.is_ok() && tokio::task::spawn_blocking(ask).await.unwrap_or(false) {
                let end = End::OutOfMemory { limit, used: limit };
                let process = Process::Ended { end, at };
                update.event = KeeperEvent::Task(KeeperTask { task, process });
            }
            update
        });
        None
    }

    /// Replaces the pids of attach processes with those of their containers. Drops an update about a single
    /// container that is not running yet: the poll reports that one later.
    pub(in crate::runtime) fn dock(&self, mut update: KeeperUpdate) -> Option<KeeperUpdate> {
        (update.running).retain(|(task, _)| self.container_of(task).is_none());
        let tasks = match &update.event {
            KeeperEvent::Listed(all) => &all[..],
            KeeperEvent::Task(one) => slice::from_ref(one),
            KeeperEvent::Lost => &[],
        };
        let mut waits = false;
        for KeeperTask { task, process } in tasks {
            let Some((docker, assignment, container)) = self.container_of(task) else {
                continue;
            };
            match (process, docker.process(container)) {
                (Process::Running { .. }, Some(first)) => {
                    update.running.push((task.clone(), first))
                }
                (Process::Running { since }, None) => {
                    waits = true;
                    docker.watch(assignment, *since, &self.launches.launcher.events);
                }
                (Process::Ended { .. } | Process::NotStarted { .. }, _) => {
                    update.used = None;
                    docker.ended(container, process);
                }
            }
        }
        // A listing is never dropped, because it also shows which tasks are absent.
        let is_one = matches!(update.event, KeeperEvent::Task(_));
        (!waits || !is_one).then_some(update)
    }

    /// Takes note of the process of a container that is said to run; false if it has ended meanwhile.
    pub(in crate::runtime) fn begin_container(&mut self, input: &Input) -> bool {
        let Input::Keeper(KeeperEvent::Task(KeeperTask { task, process })) = input else {
            return true;
        };
        if !matches!(process, Process::Running { .. }) {
            return true;
        }
        let found = self.container_of(task);
        let Some(first) = found.and_then(|(docker, _, container)| docker.process(container)) else {
            return false;
        };
        if self.agent.borrows_cpus(task) {
            oversubscription::deprioritize(first);
        }
        self.pids.insert(task.clone(), first);
        self.executor_pids.insert(&self.agent, task.clone(), first);
        true
    }

    /// Signals a container through the daemon. Returns false if the daemon does not run the task.
    pub(in crate::runtime) fn signal_container(&self, task: &TaskKey, signal: Signal) -> bool {
        let Some((docker, _, container)) = self.container_of(task) else {
            return false;
        };
        let (docker, name) = (Arc::clone(docker), name_of(container));
        let is_kill = signal == Signal::Kill;
        if is_kill && docker.set_killed(&name, true) {
            // The agent repeats KILL every few seconds, so requests would pile up at a hung daemon.
            return true;
        }
        let orders = self.launches.launcher.orders.clone();
        let key = key_text(task);
        let end = self.epoch.map(|epoch| Order {
            epoch,
            task: task.clone(),
            request: Request::Signal { key, signal: 9 },
        });
        tokio::task::spawn_blocking(move || {
            match docker.client.signal(&name, signal) {
                Ok(true) => {}
                // The attach process of a missing container would never exit.
                Ok(false) => {
                    if let Some(end) = end.filter(|_| is_kill) {
                        // An error means that the agent has stopped.
                        let _stopped = orders.blocking_send(end);
                    }
                }
                Err(why) => {
                    tracing::warn!(container = name, why, "cannot signal a container to stop")
                }
            }
            if is_kill {
                docker.set_killed(&name, false);
            }
        });
        true
    }
}
