//! Corrects keeper events for Docker containers. The keeper sees only the attach process, so the start, the pid and
//! an OOM kill come from the daemon.

use std::slice;
use std::sync::Arc;

use shoal_agent::{Agent, End, KeeperEvent, KeeperTask, Process, Signal};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{ContainerId, TaskKey};
use shoal_keeper::protocol::Request;
use tokio::task::JoinSet;

use super::client::OOM_QUERY_TIMEOUT;
use super::{Docker, INSPECTIONS, name_of, options};
use crate::runtime::containerizer::launcher::Launcher;
use crate::runtime::keeper::{KeeperEpoch, KeeperUpdate, Order, key_text};

/// The exit status of `docker start --attach` for a container that got KILL.
const KILLED: End = End::Exit(Exit::Code(128 + 9));

/// Filters the keeper's updates. Without a Docker daemon, it passes all of them unchanged.
#[derive(Debug)]
pub struct DockerEvents {
    launcher: Launcher,
    /// Exits that wait for the daemon's OOM events. At most one for each task.
    delayed: JoinSet<KeeperUpdate>,
}

impl DockerEvents {
    pub fn new(launcher: Launcher) -> DockerEvents {
        let delayed = JoinSet::new();
        DockerEvents { launcher, delayed }
    }

    /// The daemon, the assignment and the container of a task that the daemon runs.
    fn find<'a>(
        &'a self,
        agent: &'a Agent,
        task: &TaskKey,
    ) -> Option<(&'a Arc<Docker>, &'a Arc<Assignment>, ContainerId)> {
        let docker = self.launcher.context.docker.as_ref()?;
        let (task, container) = agent.find_task(task)?;
        docker.has(container).then_some((docker, task, container))
    }

    /// The first process of a task's container, while that runs.
    pub fn pid(&self, agent: &Agent, task: &TaskKey) -> Option<u32> {
        let (docker, _, container) = self.find(agent, task)?;
        docker.process(container)
    }

    /// The next exit that [`Self::delay_kill`] has held back. It is cancel safe.
    pub async fn next_delayed(&mut self) -> Option<KeeperUpdate> {
        self.delayed.join_next().await?.ok()
    }

    /// Holds back the exit of a killed container until the daemon has answered whether it ran out of memory. Returns
    /// false for any other update.
    pub fn delay_kill(&mut self, agent: &Agent, update: &KeeperUpdate) -> bool {
        let KeeperEvent::Task(KeeperTask { task, process }) = &update.event else {
            return false;
        };
        let (Process::Ended { end: KILLED, at }, Some((docker, assignment, container))) =
            (process, self.find(agent, task))
        else {
            return false;
        };
        let (docker, task, at) = (Arc::clone(docker), task.clone(), *at);
        let spec = &assignment.spec;
        let Some(limit) = options::memory(&spec.resources, spec.resource_limits()) else {
            return false;
        };
        // The pid can be reused from here on.
        docker.lose_process(&name_of(container));
        let mut update = update.clone();
        self.delayed.spawn(async move {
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
        true
    }

    /// Replaces the pids of attach processes with those of their containers. Drops an update about a single
    /// container that is not running yet: the poll reports that one later.
    pub fn translate(&self, agent: &Agent, mut update: KeeperUpdate) -> Option<KeeperUpdate> {
        (update.running).retain(|(task, _)| self.find(agent, task).is_none());
        let tasks = match &update.event {
            KeeperEvent::Listed(all) => &all[..],
            KeeperEvent::Task(one) => slice::from_ref(one),
            KeeperEvent::Lost => &[],
        };
        let mut waits = false;
        for KeeperTask { task, process } in tasks {
            let Some((docker, assignment, container)) = self.find(agent, task) else {
                continue;
            };
            match (process, docker.process(container)) {
                (Process::Running { .. }, Some(first)) => {
                    update.running.push((task.clone(), first))
                }
                (Process::Running { since }, None) => {
                    waits = true;
                    docker.watch(assignment, *since, &self.launcher.events);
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

    /// Signals a container through the daemon. Returns false if the daemon does not run the task.
    pub fn signal(
        &self,
        agent: &Agent,
        task: &TaskKey,
        signal: Signal,
        epoch: Option<KeeperEpoch>,
    ) -> bool {
        let Some((docker, _, container)) = self.find(agent, task) else {
            return false;
        };
        let (docker, name) = (Arc::clone(docker), name_of(container));
        let is_kill = signal == Signal::Kill;
        if is_kill && docker.set_killed(&name, true) {
            // The agent repeats KILL every few seconds, so requests would pile up at a hung daemon.
            return true;
        }
        let orders = self.launcher.orders.clone();
        let key = key_text(task);
        let end = epoch.map(|epoch| Order {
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
