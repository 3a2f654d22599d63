//! The agent's side: loads the secrets of a task from a master or from its encrypted copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use shoal_agent::Record;
use shoal_api::task::Assignment;
use shoal_api::{HostPort, TaskKey};
use shoal_auth::purpose::Purpose;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_peer::Identity;
use shoal_peer::masters::{Masters, backoff};
use shoal_pki::ClusterKey;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use crate::copies::{Copies, lock};
use crate::limits;
use crate::protocol::{Name, Outcome, Request, Response, Values};

/// The directory of the copies, in the agent's directory.
pub const DIRECTORY: &str = "secret-copies";

/// Answers requests for secrets.
pub trait Source: Send + Sync + 'static {
    /// Makes one attempt, within a bounded time.
    fn ask(&self, request: &Request) -> impl Future<Output = Outcome> + Send;

    /// How often the copy of an agent-local job is refreshed.
    fn refresh_interval(&self) -> std::time::Duration {
        limits::REFRESH
    }
}

impl Source for Masters {
    async fn ask(&self, request: &Request) -> Outcome {
        let uplink = self.me.uplink.as_ref();
        let limit = uplink.map_or(limits::REQUEST, |_| limits::REMOTE_REQUEST);
        let accept = |response: Response| match response.outcome {
            Some(outcome @ (Outcome::Delivered(_) | Outcome::Refused(_))) => Ok(outcome),
            Some(Outcome::Unavailable(why)) => Err(why),
            None => Err("its response is unknown to this version".to_owned()),
        };
        let outcome = Masters::ask(self, request, limit, accept).await;
        outcome.unwrap_or_else(Outcome::Unavailable)
    }

    fn refresh_interval(&self) -> std::time::Duration {
        let uplink = self.me.uplink.as_ref();
        uplink.map_or(limits::REFRESH, |_| limits::REMOTE_REFRESH)
    }
}

/// The cluster secrets of one agent. Only [`TaskSecrets::load`] waits; the other methods need a Tokio runtime.
#[derive(Debug)]
pub struct TaskSecrets<S = Masters> {
    fetcher: Arc<Fetcher<S>>,
    /// Refreshes the copy of each agent-local job and lane, by its pin. Dropping an entry stops that.
    refreshers: Mutex<BTreeMap<TaskKey, JoinSet<()>>>,
    kept: Mutex<Kept>,
}

/// The tasks whose copies outlive them, because an interim task may repeat them.
#[derive(Debug, Default)]
struct Kept {
    /// By the name of their [`Record::Definition`].
    tasks: BTreeMap<String, Vec<TaskKey>>,
    /// Those of them that have ended.
    ended: BTreeSet<TaskKey>,
}

impl TaskSecrets {
    /// For the agent with this directory. Returns `None` if it has neither TLS nor the key of a development cluster.
    pub fn open(
        directory: &Path,
        identity: &Identity,
        addresses: watch::Receiver<Vec<HostPort>>,
    ) -> Option<TaskSecrets> {
        let key = match &identity.trust {
            Some(trust) => ClusterKey::derive(trust.key().private_der(), "copies of task secrets"),
            None => identity.dev_secrets_key.clone()?,
        };
        let masters = Masters {
            me: identity.clone(),
            purpose: Purpose::Secrets,
            addresses,
        };
        Some(TaskSecrets::new(directory, key, masters))
    }
}

impl<S: Source> TaskSecrets<S> {
    fn new(directory: &Path, key: ClusterKey, source: S) -> TaskSecrets<S> {
        let copies = Arc::new(Copies::new(directory.join(DIRECTORY), key));
        TaskSecrets {
            fetcher: Arc::new(Fetcher { source, copies }),
            refreshers: Mutex::default(),
            kept: Mutex::default(),
        }
    }

    /// Keeps the copies of the tasks that are live after a restart of the agent, and removes the others.
    pub fn recover<'a>(&self, live: impl Iterator<Item = &'a Assignment>) {
        live.for_each(|task| self.track(task));
        let copies = Arc::clone(&self.fetcher.copies);
        spawn_blocking(move || copies.prune());
    }

    /// Keeps the copies of a stored definition. Call it before [`TaskSecrets::recover`].
    pub fn recover_definition(&self, name: &str, tasks: &[Arc<Assignment>]) {
        self.keep(name, tasks);
        for task in tasks {
            self.track(task);
            self.release(&task.key);
        }
    }

    fn keep(&self, name: &str, tasks: &[Arc<Assignment>]) {
        let mut kept = lock(&self.kept);
        let mut former = kept.tasks.remove(name).unwrap_or_default();
        former.retain(|it| kept.ended.remove(it));
        if !tasks.is_empty() {
            kept.tasks.insert(
                name.to_owned(),
                tasks.iter().map(|it| it.key.clone()).collect(),
            );
        }
        drop(kept);
        former.iter().for_each(|it| self.release(it));
    }

    /// Follows the agent's checkpoint, in which tasks begin and end.
    pub fn observe(&self, record: &Record) {
        if let Record::Launched { assignment, .. } = record {
            self.track(assignment);
        } else if let Record::Definition(name, tasks) = record {
            self.keep(name, tasks);
        } else if let Record::Forgotten { task, .. } = record {
            self.release(task);
        } else if let Record::Updated(update) = record
            && update.state.is_terminal()
        {
            self.release(&update.task);
        }
    }

    fn track(&self, task: &Assignment) {
        lock(&self.kept).ended.remove(&task.key);
        // A task without secrets may still need a copy, for the secrets of its previous release.
        let has_none = task.spec.secrets().next().is_none() && task.spec.fallback().is_none();
        if has_none || pin_of(task).is_some() {
            return;
        }
        self.fetcher.copies.allow(&task.key);
        // A pin has no process, and its first task may start while no master is reachable.
        if task.spec.local_job().is_some() || task.spec.lane_pin().is_some() {
            let mut refresher = JoinSet::new();
            refresher.spawn(Arc::clone(&self.fetcher).refresh(task.key.clone()));
            lock(&self.refreshers).insert(task.key.clone(), refresher);
        }
    }

    fn release(&self, task: &TaskKey) {
        let mut kept = lock(&self.kept);
        if kept.tasks.values().any(|it| it.contains(task)) {
            kept.ended.insert(task.clone());
        } else if self.fetcher.copies.disallow(task) {
            lock(&self.refreshers).remove(task);
            let (copies, task) = (Arc::clone(&self.fetcher.copies), task.clone());
            spawn_blocking(move || copies.remove(&task));
        }
    }

    /// The values for a task that is about to start. A name in `needed` that does not exist is absent from them.
    ///
    /// A task that starts again gets the values of its first start. A run of an agent-local job gets the latest
    /// values if a master answers promptly, and those of its pin's copy otherwise. A lane task gets its pin's copy
    /// without waiting.
    ///
    /// # Errors
    /// There is no copy, and the masters refuse or do not answer.
    pub async fn load(&self, task: &Assignment, needed: &[Name]) -> Result<Values, String> {
        let repeated = lock(&self.kept)
            .tasks
            .values()
            .flatten()
            .find(|it| task.key.repeats(it))
            .cloned();
        let holder = pin_of(task).or(repeated.as_ref()).unwrap_or(&task.key);
        let (copies, key) = (Arc::clone(&self.fetcher.copies), holder.clone());
        let copy = spawn_blocking(move || copies.read(&key)).await;
        let is_complete = |copy: &Values| needed.iter().all(|name| copy.expose(name).is_some());
        let (source, values) = match copy.ok().flatten().filter(is_complete) {
            Some(copy) if task.spec.local_run().is_none() => ("copy", Ok(copy)),
            Some(copy) => match timeout(limits::LOCAL_RUN_WAIT, self.fetcher.fetch(holder)).await {
                Ok(Outcome::Delivered(values)) => ("master", Ok(values)),
                Ok(Outcome::Refused(_) | Outcome::Unavailable(_)) | Err(_) => ("copy", Ok(copy)),
            },
            None => match self.fetcher.fetch_with_retries(holder).await {
                Ok(values) => ("master", Ok(values)),
                Err(why) => ("none", Err(why)),
            },
        };
        counter(&catalogue::SECRET_LOADS, &[source]).increment(1);
        values
    }
}

/// The pin of a task that the agent launched itself. Masters know only the pin.
fn pin_of(task: &Assignment) -> Option<&TaskKey> {
    let job = task.spec.local_run().map(|run| &run.pin);
    job.or_else(|| Some(&task.spec.lane_task()?.pin))
}

/// Asks for secrets, and stores what it receives.
#[derive(Debug)]
struct Fetcher<S> {
    source: S,
    copies: Arc<Copies>,
}

impl<S: Source> Fetcher<S> {
    async fn fetch(&self, task: &TaskKey) -> Outcome {
        let outcome = self.source.ask(&Request::new(task)).await;
        if let Outcome::Delivered(values) = &outcome {
            let (copies, task, values) = (Arc::clone(&self.copies), task.clone(), values.clone());
            // An error means that the agent is stopping.
            let _stopping = spawn_blocking(move || copies.write(&task, &values)).await;
        }
        outcome
    }

    async fn fetch_with_retries(&self, task: &TaskKey) -> Result<Values, String> {
        let mut backoff = backoff(limits::RETRY, limits::RETRY_MAX);
        let deadline = Instant::now() + limits::LAUNCH_WAIT;
        loop {
            match self.fetch(task).await {
                Outcome::Delivered(values) => return Ok(values),
                Outcome::Refused(why) => return Err(why),
                Outcome::Unavailable(why) if Instant::now() >= deadline => {
                    let seconds = limits::LAUNCH_WAIT.as_secs();
                    return Err(format!("no master delivered them in {seconds} s: {why}"));
                }
                Outcome::Unavailable(why) => tracing::debug!(%task, why, "waiting for secrets"),
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn refresh(self: Arc<Self>, pin: TaskKey) {
        loop {
            let pause = match self.fetch(&pin).await {
                Outcome::Delivered(_) | Outcome::Refused(_) => self.source.refresh_interval(),
                Outcome::Unavailable(_) => limits::REFRESH_RETRY,
            };
            sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::fs;

    use shoal_api::Timestamp;
    use shoal_api::local::{LocalRun, Progress};
    use shoal_api::task::Demand;

    use super::*;
    use crate::delivery::tests::assignment;

    /// Gives these outcomes in order, and is then offline.
    struct Script(Mutex<VecDeque<Outcome>>);

    impl Source for Script {
        async fn ask(&self, _: &Request) -> Outcome {
            lock(&self.0).pop_front().unwrap_or_else(offline)
        }
    }

    fn offline() -> Outcome {
        Outcome::Unavailable("offline".to_owned())
    }

    fn delivered(value: &str) -> Outcome {
        let mut values = Values::default();
        values.insert(&Name::Secret("db".parse().unwrap()), value.as_bytes());
        Outcome::Delivered(values)
    }

    fn agent(directory: &Path, node_key: &str, script: &[Outcome]) -> TaskSecrets<Script> {
        let key = ClusterKey::derive(node_key.as_bytes(), "test");
        let script = Script(Mutex::new(script.iter().cloned().collect()));
        TaskSecrets::new(directory, key, script)
    }

    async fn load(agent: &TaskSecrets<Script>, task: &Assignment) -> Result<String, String> {
        let name = Name::Secret("db".parse().unwrap());
        let values = agent.load(task, std::slice::from_ref(&name)).await?;
        Ok(String::from_utf8_lossy(values.expose(&name).unwrap()).into_owned())
    }

    /// Paused time does not advance while blocking work runs, so this waits for the removals.
    async fn files(directory: &Path) -> usize {
        let _elapsed = timeout(limits::RETRY, std::future::pending::<()>()).await;
        fs::read_dir(directory.join(DIRECTORY)).unwrap().count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_keeps_its_first_values_across_offline_restarts_until_it_ends() {
        let directory = tempfile::tempdir().unwrap();
        let (path, task) = (directory.path(), assignment("web", &["db"]));
        let ended = assignment("ended", &["db"]);
        let script = [offline(), offline(), delivered("one"), delivered("two")];
        let first = agent(path, "key", &script);
        first.recover([&task, &ended].into_iter());
        assert_eq!(load(&first, &task).await.unwrap(), "one");
        assert_eq!(load(&first, &task).await.unwrap(), "one");
        assert_eq!(load(&first, &ended).await.unwrap(), "two");

        let other_node = load(&agent(path, "other key", &[]), &task).await;
        let expected = "no master delivered them in 120 s: offline";
        assert_eq!(other_node.unwrap_err(), expected);

        let restarted = agent(path, "key", &[delivered("late")]);
        restarted.recover([&task].into_iter());
        assert_eq!(files(path).await, 1);
        assert_eq!(load(&restarted, &task).await.unwrap(), "one");
        restarted.release(&task.key);
        assert_eq!(files(path).await, 0);
        assert_eq!(load(&restarted, &task).await.unwrap(), "late");
        assert_eq!(files(path).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_local_run_takes_the_latest_values_or_else_the_copy_of_its_pin() {
        let directory = tempfile::tempdir().unwrap();
        let (pin, mut run) = (assignment("pin", &["db"]), assignment("run", &["db"]));
        let local = Demand::Run(Arc::new(LocalRun {
            pin: pin.key.clone(),
            due: Timestamp::from_nanos(1),
            attempt: 0,
            progress: Progress::default(),
        }));
        Arc::make_mut(&mut run.spec).demands.push(local);
        let script = [delivered("one"), delivered("two")];
        let agent = agent(directory.path(), "key", &script);
        agent.recover([&pin, &run].into_iter());
        for expected in ["one", "two", "two"] {
            assert_eq!(load(&agent, &run).await.unwrap(), expected);
        }
    }
}
