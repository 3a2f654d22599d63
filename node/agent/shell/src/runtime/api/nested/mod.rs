//! Nested containers: processes that the agent's operator API launches inside a task, with its isolation.
//!
//! Each enters its task as a `shoal exec` command does. A detached one survives a restart of the agent and is
//! recovered from disk. One with a session or a terminal stops with the agent. All stop with their task. The API
//! layer decodes and authorizes the calls.

mod directory;
mod launch;
mod state;
mod switchboard;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use shoal_agent::TaskView;
use shoal_api::ContainerId;
use shoal_client::exec::Outcome;
use shoal_host::process_stat::Stat;
use shoal_mesos::agent::Inner;
use shoal_mesos::nested::ContainerPath;
use tokio::sync::{Semaphore, watch};

use super::handle::AgentSnapshot;
use crate::exec::session;
use crate::limits;
use crate::lock::lock;
use state::{KILLED, Kept};

pub use launch::Started;
pub use switchboard::{ContainerIo, InputWriter};

/// The nested containers of one agent. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Containers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The `shoal` binary.
    program: Arc<Path>,
    /// The parent of the state directories.
    folder: PathBuf,
    all: Mutex<BTreeMap<ContainerPath, Slot>>,
    /// Limits the interactive containers.
    interactive: Arc<Semaphore>,
}

/// The state of a container path.
#[derive(Debug)]
enum Slot {
    /// A launch is in progress.
    Reserved,
    Known(Arc<Container>),
}

/// A nested container. It is tracked until it is removed or its task terminates.
#[derive(Debug)]
pub struct Container {
    /// The user, if the launch named one.
    pub user: Option<Arc<str>>,
    /// `None` for a detached container, whose output goes only to files.
    pub attachable: Option<ContainerIo>,
    /// The working directory, in its mount namespace.
    folder: String,
    /// Its first process.
    process: u32,
    /// The pid of its supervisor.
    parent: u32,
    /// Set when it exits.
    end: watch::Receiver<Option<Outcome>>,
    kept: Option<PathBuf>,
    known_since: Instant,
}

/// Why a container is not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LaunchFault {
    #[error("the container is already running")]
    Runs,
    /// A container with this path has exited and was not removed.
    #[error("a container with that name has ended: remove it first")]
    Ended,
    /// The parent container is not running.
    #[error("Parent container {0} does not exist")]
    NoParent(ContainerPath),
    #[error("too many nested containers are running on this agent")]
    Full,
    /// Any other failure, with a message for the caller.
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for LaunchFault {
    fn from(error: io::Error) -> LaunchFault {
        LaunchFault::Failed(format!("the container cannot be started: {error}"))
    }
}

/// A container path, resolved to a running task.
#[derive(Clone, Debug)]
pub struct ResolvedPath {
    /// The enclosing task, or its executor if only that has processes.
    pub task: TaskView,
    /// The first process of `task`.
    pub process: u32,
    /// Starts with the task's own container.
    pub path: ContainerPath,
}

impl ResolvedPath {
    /// `None` if the path leads to no running task.
    pub fn of(seen: &AgentSnapshot, path: &ContainerPath) -> Option<ResolvedPath> {
        let find = |name: &str| {
            let tasks = seen.view.tasks.iter();
            let mut named = tasks.filter(|task| task.container.to_string() == name);
            named.find_map(|task| {
                let process = seen.pids.get(&task.assignment.key)?;
                (!task.state.is_terminal()).then_some((task, *process))
            })
        };
        let names = path.names();
        // A task of a group is nested in its executor's container, which has no processes.
        let is_in = |task: &TaskView, executor: &str| {
            let assignment = &task.assignment;
            let host = assignment.spec.host();
            host.is_some_and(|host| {
                ContainerId::of(assignment.agent, host.launch).to_string() == executor
            })
        };
        let of_group = names.get(1).and_then(|name| find(name));
        let of_group = of_group.filter(|(task, _)| is_in(task, &names[0]));
        let (from, (task, process)) = match of_group {
            Some(found) => (1, found),
            None => (0, find(&names[0])?),
        };
        Some(ResolvedPath {
            task: task.clone(),
            process,
            path: ContainerPath::new(names[from..].to_vec())?,
        })
    }

    /// Whether the path names the task's own container.
    pub fn is_task(&self) -> bool {
        self.path.names().len() == 1
    }
}

impl Container {
    /// Waits for the container's outcome.
    pub async fn ended(&self) -> Outcome {
        let mut end = self.end.clone();
        let outcome = end.wait_for(Option::is_some).await;
        let outcome = outcome.ok().and_then(|outcome| Option::clone(&outcome));
        outcome.unwrap_or(KILLED)
    }

    pub fn has_ended(&self) -> bool {
        self.end.borrow().is_some()
    }

    /// Signals the container's process group. Returns false if it has exited.
    pub fn signal(&self, signal: Signal) -> bool {
        let pid = i32::try_from(self.process).ok().and_then(Pid::from_raw);
        // The pid may have been reused.
        let is_own = |stat: Stat| stat.lives && stat.parent == self.parent;
        let Some(pid) = pid.filter(|_| Stat::of(self.process).is_some_and(is_own)) else {
            return false;
        };
        // Just after the fork, the process group does not exist yet.
        let sent = kill_process_group(pid, signal).or_else(|_| kill_process(pid, signal));
        sent.is_ok()
    }

    /// Recovers a detached container, which may have exited meanwhile.
    fn recover(state: PathBuf, kept: Kept) -> Container {
        let (sender, end) = watch::channel(None);
        let (parent, is_supervised) = (kept.parent, kept.is_supervised());
        let at = state.clone();
        if is_supervised {
            tokio::spawn(async move {
                session::exit_of(parent).await;
                sender.send_replace(Some(state::end(&at)));
            });
        } else {
            sender.send_replace(Some(state::end(&at)));
        }
        Container::detached(state, kept, end)
    }

    fn detached(state: PathBuf, kept: Kept, end: watch::Receiver<Option<Outcome>>) -> Container {
        Container {
            user: kept.user.map(Arc::from),
            attachable: None,
            folder: kept.folder,
            process: kept.process,
            parent: kept.parent,
            end,
            kept: Some(state),
            known_since: Instant::now(),
        }
    }
}

impl Containers {
    /// Recovers the detached containers from `data`. `program` is the `shoal` binary.
    pub fn find(data: &Path, program: Arc<Path>) -> Containers {
        let folder = data.join("nested");
        let known = state::all(&folder).into_iter().filter_map(|(state, kept)| {
            let names = kept.names.iter().map(|name| Arc::from(name.as_str()));
            let path = ContainerPath::new(names.collect())?;
            let found = Container::recover(state, kept);
            Some((path, Slot::Known(Arc::new(found))))
        });
        Containers(Arc::new(Shared {
            program,
            all: Mutex::new(known.collect()),
            folder,
            interactive: Arc::new(Semaphore::new(limits::EXEC_COMMANDS)),
        }))
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<ContainerPath, Slot>> {
        lock(&self.0.all)
    }

    /// `path` starts with the task's own container.
    pub fn get(&self, path: &ContainerPath) -> Option<Arc<Container>> {
        match self.all().get(path)? {
            Slot::Known(container) => Some(Arc::clone(container)),
            Slot::Reserved => None,
        }
    }

    /// The containers that have started and not exited.
    pub fn running(&self) -> Vec<Inner> {
        let all = self.all();
        let running = all.iter().filter_map(|(path, slot)| match slot {
            Slot::Known(container) if !container.has_ended() => Some(Inner {
                path: path.clone(),
                pid: container.process,
            }),
            Slot::Known(_) | Slot::Reserved => None,
        });
        running.collect()
    }

    /// Forgets the containers of tasks that have ended.
    pub fn prune(&self, seen: &AgentSnapshot) {
        let tasks = seen.view.tasks.iter();
        let live = tasks.filter(|task| !task.state.is_terminal());
        let live: BTreeSet<String> = live.map(|task| task.container.to_string()).collect();
        self.forget_if(|path| !live.contains(&*path.names()[0]));
    }

    /// Forgets the matching containers, except those whose launch is in progress.
    fn forget_if(&self, matches: impl Fn(&ContainerPath) -> bool) {
        let mut gone = Vec::new();
        self.all().retain(|path, slot| match slot {
            Slot::Known(container) if matches(path) => {
                gone.extend(container.kept.clone());
                false
            }
            Slot::Known(_) | Slot::Reserved => true,
        });
        forget(gone);
    }

    /// Removes an exited container, its descendants and their sandboxes.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn remove(&self, sandbox: PathBuf, path: &ContainerPath) -> io::Result<()> {
        self.forget_if(|other| other.names().starts_with(path.names()));
        let names = path.names()[1..].to_vec();
        let removed = tokio::task::spawn_blocking(move || directory::remove(&sandbox, &names));
        removed.await.map_err(io::Error::other)?
    }

    /// Reserves a path for a launch. At the limit, it evicts the oldest exited container.
    fn reserve(&self, path: &ContainerPath) -> Result<(), LaunchFault> {
        let mut all = self.all();
        match all.get(path) {
            Some(Slot::Known(known)) if known.has_ended() => return Err(LaunchFault::Ended),
            Some(Slot::Known(_) | Slot::Reserved) => return Err(LaunchFault::Runs),
            None => {}
        }
        if all.len() >= limits::CONTAINERS {
            let ended = all.iter().filter_map(|(path, slot)| match slot {
                Slot::Known(known) if known.has_ended() => Some((known.known_since, path.clone())),
                Slot::Known(_) | Slot::Reserved => None,
            });
            let (_, oldest) = ended.min().ok_or(LaunchFault::Full)?;
            if let Some(Slot::Known(known)) = all.remove(&oldest) {
                forget(known.kept.clone().into_iter().collect());
            }
        }
        all.insert(path.clone(), Slot::Reserved);
        Ok(())
    }
}

/// Removes state directories on a blocking thread.
fn forget(kept: Vec<PathBuf>) {
    if !kept.is_empty() {
        tokio::task::spawn_blocking(move || kept.iter().for_each(|it| state::forget(it)));
    }
}

#[cfg(test)]
mod tests {
    use shoal_agent::AgentView;
    use shoal_api::executor::Host;
    use shoal_api::task::Demand;
    use shoal_api::{ExecutorId, LaunchIndex, Resources, TaskState};

    use super::*;
    use crate::runtime::sample;

    #[test]
    fn a_path_leads_to_a_task_or_into_it() {
        let mut assignment = sample::assignment(None, &[]);
        let host = Host {
            executor: ExecutorId::new("e").unwrap(),
            launch: LaunchIndex(9),
            group: None,
        };
        let executor = ContainerId::of(assignment.agent, host.launch).to_string();
        let spec = Arc::make_mut(&mut assignment.spec);
        spec.demands.push(Demand::Host(host));
        let container = ContainerId::of(assignment.agent, assignment.key.launch);
        let pids = BTreeMap::from([(assignment.key.clone(), 7)]);
        let task = TaskView {
            assignment: Arc::new(assignment),
            container,
            state: TaskState::Running,
            updates: Vec::new(),
            forgotten: false,
        };
        let view = AgentView {
            at_rest: Vec::new(),
            agent: None,
            tasks: vec![task],
            lent: Resources::new(),
        };
        let seen = AgentSnapshot { view, pids };
        let resolved = |names: &[&str]| {
            let names = names.iter().map(|name| Arc::from(*name)).collect();
            let resolved = ResolvedPath::of(&seen, &ContainerPath::new(names)?)?;
            assert_eq!(resolved.process, 7);
            Some(resolved.path.to_string())
        };
        let own = container.to_string();
        let (own, executor) = (own.as_str(), executor.as_str());
        let inner = Some(format!("{own}.inner"));
        assert_eq!(resolved(&[own]), Some(own.to_owned()));
        assert_eq!(resolved(&[own, "inner"]), inner);
        // Status updates name a task of a group in this form.
        assert_eq!(resolved(&[executor, own]), Some(own.to_owned()));
        assert_eq!(resolved(&[executor, own, "inner"]), inner);
        for nowhere in [&["other", own][..], &[executor], &[executor, "inner"]] {
            assert_eq!(resolved(nowhere), None, "{nowhere:?}");
        }
    }
}
