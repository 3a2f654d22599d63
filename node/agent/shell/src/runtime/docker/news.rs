//! What the agent's loop does for containers: of them it hears from the daemon that they run, and not from the keeper.

use std::slice;
use std::sync::Arc;

use shoal_agent::{End, Input, KeeperEvent, KeeperTask, Process, Signal};
use shoal_api::task::{Assignment, Exit};
use shoal_api::{ContainerId, TaskKey};
use shoal_keeper::protocol::Request;

use super::client::OOM_PATIENCE;
use super::{Docker, LOOKS, name_of, words};
use crate::runtime::drive::Driver;
use crate::runtime::keeper::{KeeperNews, Order, key_text};
use crate::runtime::oversubscription;

/// How `docker start --attach` ends when its container got KILL: as a shell tells of that.
const KILLED: End = End::Exit(Exit::Code(128 + 9));

impl Driver {
    /// The container of a task, if that is a daemon's.
    fn container_of(
        &self,
        task: &TaskKey,
    ) -> Option<(&Arc<Docker>, &Arc<Assignment>, ContainerId)> {
        let docker = self.preparer.workshop.around.docker.as_ref()?;
        let (task, container) = self.agent.find_task(task)?;
        docker.has(container).then_some((docker, task, container))
    }

    /// Holds back the end of a container that was killed, until its daemon has said whether for want of memory. Other
    /// news come back.
    pub(in crate::runtime) fn inquire(&mut self, mut news: KeeperNews) -> Option<KeeperNews> {
        let KeeperEvent::Task(KeeperTask { task, process }) = &news.event else {
            return Some(news);
        };
        let (Process::Ended { end: KILLED, at }, Some((docker, assignment, container))) =
            (process, self.container_of(task))
        else {
            return Some(news);
        };
        let (docker, task, at) = (Arc::clone(docker), task.clone(), *at);
        let spec = &assignment.spec;
        let Some(limit) = words::memory(&spec.resources, spec.resource_limits()) else {
            return Some(news);
        };
        // Its number may be another's from here on.
        docker.lose_process(&name_of(container));
        self.pids.remove(&task);
        self.inquests.spawn(async move {
            // Others may hold all turns while the daemon hangs.
            let turn = tokio::time::timeout(OOM_PATIENCE, LOOKS.acquire()).await;
            let ask = move || docker.client.ran_out_of_memory(&name_of(container), at);
            if turn.is_ok() && tokio::task::spawn_blocking(ask).await.unwrap_or(false) {
                let end = End::OutOfMemory { limit, used: limit };
                let process = Process::Ended { end, at };
                news.event = KeeperEvent::Task(KeeperTask { task, process });
            }
            news
        });
        None
    }

    /// Takes news of the keeper: what it started for a container is not the container, which has its own process.
    /// Nothing is left of them if it is not known to run: that is told once it does.
    pub(in crate::runtime) fn dock(&self, mut news: KeeperNews) -> Option<KeeperNews> {
        (news.running).retain(|(task, _)| self.container_of(task).is_none());
        let told = match &news.event {
            KeeperEvent::Listed(all) => &all[..],
            KeeperEvent::Task(one) => slice::from_ref(one),
            KeeperEvent::Lost => &[],
        };
        let mut waits = false;
        for KeeperTask { task, process } in told {
            let Some((docker, assignment, container)) = self.container_of(task) else {
                continue;
            };
            match (process, docker.process(container)) {
                (Process::Running { .. }, Some(first)) => news.running.push((task.clone(), first)),
                (Process::Running { since }, None) => {
                    waits = true;
                    docker.watch(assignment, *since, &self.preparer.workshop.events);
                }
                (Process::Ended { .. } | Process::NotStarted { .. }, _) => {
                    news.used = None;
                    docker.ended(container, process);
                }
            }
        }
        // A list is told at once: it says what is not there, too.
        let is_one = matches!(news.event, KeeperEvent::Task(_));
        (!waits || !is_one).then_some(news)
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
            oversubscription::stand_back(first);
        }
        self.pids.insert(task.clone(), first);
        self.executor_pids.insert(&self.agent, task.clone(), first);
        true
    }

    /// Has a container's daemon send it a signal; false if the task has none.
    pub(in crate::runtime) fn signal_container(&self, task: &TaskKey, signal: Signal) -> bool {
        let Some((docker, _, container)) = self.container_of(task) else {
            return false;
        };
        let (docker, name) = (Arc::clone(docker), name_of(container));
        let is_kill = signal == Signal::Kill;
        if is_kill && docker.set_killed(&name, true) {
            // It is said again every few seconds, and a daemon that hangs takes far longer to hear one.
            return true;
        }
        let orders = self.preparer.workshop.orders.clone();
        let key = key_text(task);
        let end = self.life.map(|life| Order {
            life,
            task: task.clone(),
            request: Request::Signal { key, signal: 9 },
        });
        tokio::task::spawn_blocking(move || {
            match docker.client.signal(&name, signal) {
                Ok(true) => {}
                // Who waits for a container that is not there would do so for ever.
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
