//! Containers within tasks: processes that callers of the agent's operator API have run where a task runs, held as that
//! is.
//!
//! Each is a command that goes to its task as those of `shoal exec` do. One that nobody hears goes on while there is no
//! agent, and is found again by what is kept of it; one with a session or a terminal ends with the agent. All end with
//! their task. What deliberately does not live here: who may do what, and the messages of callers.

mod folder;
mod heard;
mod kept;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use shoal_agent::TaskView;
use shoal_api::ContainerId;
use shoal_client::exec::Outcome;
use shoal_host::process_stat::Stat;
use shoal_mesos::agent::Inner;
use shoal_mesos::nested::ContainerPath;
use tokio::sync::{Semaphore, watch};

use super::window::Seen;
use crate::exec::attend;
use crate::limits;
use kept::{KILLED, Kept};

pub use heard::{Speaker, Talk};
pub use start::{Started, variables};

/// All containers within the tasks of one agent. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Containers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// This one, which goes to tasks.
    program: Arc<Path>,
    /// Where containers are kept.
    folder: PathBuf,
    all: Mutex<BTreeMap<ContainerPath, Place>>,
    /// Room for those that are heard.
    heard: Arc<Semaphore>,
}

/// What is at a path.
#[derive(Debug)]
enum Place {
    /// Somebody starts a container there.
    Taken,
    Known(Arc<Container>),
}

/// A container within a task, until it is removed or its task ends.
#[derive(Debug)]
pub struct Container {
    /// Under whom it runs, if that was said.
    pub user: Option<Arc<str>>,
    /// How it is heard and spoken to; absent of one whose output goes to files only.
    pub talk: Option<Talk>,
    /// Where it began, as it sees that.
    folder: String,
    /// Its first process.
    process: u32,
    /// What stands over that.
    parent: u32,
    /// What became of it.
    end: watch::Receiver<Option<Outcome>>,
    kept: Option<PathBuf>,
    known_since: Instant,
}

/// Why a container is not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LaunchFault {
    /// It runs.
    #[error("the container is already running")]
    Runs,
    /// It ran, and is remembered.
    #[error("a container with that name has ended: remove it first")]
    Ended,
    /// Nothing runs that it could be in.
    #[error("Parent container {0} does not exist")]
    NoParent(ContainerPath),
    /// There is no room.
    #[error("too many nested containers are running on this agent")]
    Full,
    /// Something failed; for people.
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for LaunchFault {
    fn from(error: io::Error) -> LaunchFault {
        LaunchFault::Failed(format!("the container cannot be started: {error}"))
    }
}

/// What somebody means by the path of a container.
#[derive(Clone, Debug)]
pub struct Meant {
    /// The task that it is in, or its executor, if only that has processes.
    pub task: TaskView,
    /// The first process of that.
    pub process: u32,
    /// From the task's own container on; no more than that if the task is meant.
    pub path: ContainerPath,
}

impl Meant {
    /// By the tasks that run.
    pub fn of(seen: &Seen, path: &ContainerPath) -> Option<Meant> {
        let find = |name: &str| {
            let tasks = seen.view.tasks.iter();
            let mut named = tasks.filter(|task| task.container.to_string() == name);
            named.find_map(|task| {
                let process = seen.pids.get(&task.assignment.key)?;
                (!task.state.is_terminal()).then_some((task, *process))
            })
        };
        let names = path.names();
        // A task of a group is named within the container of its executor, which has no processes.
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
        Some(Meant {
            task: task.clone(),
            process,
            path: ContainerPath::new(names[from..].to_vec())?,
        })
    }

    /// Whether the task itself is meant, and no container within it.
    pub fn is_task(&self) -> bool {
        self.path.names().len() == 1
    }
}

impl Container {
    /// What became of it, once it has ended.
    pub async fn ended(&self) -> Outcome {
        let mut end = self.end.clone();
        let told = end.wait_for(Option::is_some).await;
        let told = told.ok().and_then(|told| Option::clone(&told));
        told.unwrap_or(KILLED)
    }

    /// Whether it has ended.
    pub fn has_ended(&self) -> bool {
        self.end.borrow().is_some()
    }

    /// Sends a signal to it and what it started; false if it has ended.
    pub fn signal(&self, signal: Signal) -> bool {
        let pid = i32::try_from(self.process).ok().and_then(Pid::from_raw);
        // Its number may be another process' by now.
        let is_own = |stat: Stat| stat.lives && stat.parent == self.parent;
        let Some(pid) = pid.filter(|_| Stat::of(self.process).is_some_and(is_own)) else {
            return false;
        };
        // It leads a group soon after it was started, and none before.
        let sent = kill_process_group(pid, signal).or_else(|_| kill_process(pid, signal));
        sent.is_ok()
    }

    /// One that was kept, and that may have ended meanwhile.
    fn found(place: PathBuf, kept: Kept) -> Container {
        let (tell, end) = watch::channel(None);
        let (parent, is_held) = (kept.parent, kept.is_held());
        let at = place.clone();
        if is_held {
            tokio::spawn(async move {
                attend::end_of(parent).await;
                tell.send_replace(Some(kept::end(&at)));
            });
        } else {
            tell.send_replace(Some(kept::end(&at)));
        }
        Container {
            user: kept.user.map(Arc::from),
            talk: None,
            folder: kept.folder,
            process: kept.process,
            parent,
            end,
            kept: Some(place),
            known_since: Instant::now(),
        }
    }
}

impl Containers {
    /// Those of the agent with this folder, which may run since an earlier life of it. `program` is this one.
    pub fn find(data: &Path, program: Arc<Path>) -> Containers {
        let folder = data.join("nested");
        let known = kept::all(&folder).into_iter().filter_map(|(place, kept)| {
            let names = kept.names.iter().map(|name| Arc::from(name.as_str()));
            let path = ContainerPath::new(names.collect())?;
            let found = Container::found(place, kept);
            Some((path, Place::Known(Arc::new(found))))
        });
        Containers(Arc::new(Shared {
            program,
            all: Mutex::new(known.collect()),
            folder,
            heard: Arc::new(Semaphore::new(limits::EXEC_COMMANDS)),
        }))
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<ContainerPath, Place>> {
        self.0.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The container with that path, from the task's own on.
    pub fn get(&self, path: &ContainerPath) -> Option<Arc<Container>> {
        match self.all().get(path)? {
            Place::Known(container) => Some(Arc::clone(container)),
            Place::Taken => None,
        }
    }

    /// Those that run.
    pub fn running(&self) -> Vec<Inner> {
        let all = self.all();
        let running = all.iter().filter_map(|(path, place)| match place {
            Place::Known(container) if !container.has_ended() => Some(Inner {
                path: path.clone(),
                pid: container.process,
            }),
            Place::Known(_) | Place::Taken => None,
        });
        running.collect()
    }

    /// Forgets the containers of tasks that have ended.
    pub fn settle(&self, seen: &Seen) {
        let tasks = seen.view.tasks.iter();
        let live = tasks.filter(|task| !task.state.is_terminal());
        let live: BTreeSet<String> = live.map(|task| task.container.to_string()).collect();
        let mut gone = Vec::new();
        self.all().retain(|path, place| match place {
            Place::Known(container) if !live.contains(&*path.names()[0]) => {
                gone.extend(container.kept.clone());
                false
            }
            Place::Known(_) | Place::Taken => true,
        });
        forget(gone);
    }

    /// Forgets a container that has ended, all that are in it, and their folder in the task's sandbox.
    ///
    /// # Errors
    /// The disk's.
    pub async fn remove(&self, sandbox: PathBuf, path: &ContainerPath) -> io::Result<()> {
        let mut gone = Vec::new();
        self.all().retain(|other, place| match place {
            Place::Known(container) if other.names().starts_with(path.names()) => {
                gone.extend(container.kept.clone());
                false
            }
            Place::Known(_) | Place::Taken => true,
        });
        forget(gone);
        let names = path.names()[1..].to_vec();
        let removed = tokio::task::spawn_blocking(move || folder::remove(&sandbox, &names));
        removed.await.map_err(io::Error::other)?
    }

    /// Takes the place of a container that is to be started. Where there is no room, one that has ended is forgotten:
    /// the one that is known for longest.
    fn take(&self, path: &ContainerPath) -> Result<(), LaunchFault> {
        let mut all = self.all();
        match all.get(path) {
            Some(Place::Known(known)) if known.has_ended() => return Err(LaunchFault::Ended),
            Some(Place::Known(_) | Place::Taken) => return Err(LaunchFault::Runs),
            None => {}
        }
        if all.len() >= limits::CONTAINERS {
            let ended = all.iter().filter_map(|(path, place)| match place {
                Place::Known(known) if known.has_ended() => Some((known.known_since, path.clone())),
                Place::Known(_) | Place::Taken => None,
            });
            let (_, oldest) = ended.min().ok_or(LaunchFault::Full)?;
            if let Some(Place::Known(known)) = all.remove(&oldest) {
                forget(known.kept.clone().into_iter().collect());
            }
        }
        all.insert(path.clone(), Place::Taken);
        Ok(())
    }
}

/// Removes what is kept of containers, away from whoever waits.
fn forget(kept: Vec<PathBuf>) {
    if !kept.is_empty() {
        tokio::task::spawn_blocking(move || kept.iter().for_each(|place| kept::forget(place)));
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
        let seen = Seen { view, pids };
        let meant = |names: &[&str]| {
            let names = names.iter().map(|name| Arc::from(*name)).collect();
            let meant = Meant::of(&seen, &ContainerPath::new(names)?)?;
            assert_eq!(meant.process, 7);
            Some(meant.path.to_string())
        };
        let own = container.to_string();
        let (own, executor) = (own.as_str(), executor.as_str());
        let inner = Some(format!("{own}.inner"));
        assert_eq!(meant(&[own]), Some(own.to_owned()));
        assert_eq!(meant(&[own, "inner"]), inner);
        // As the status of a task of a group has it.
        assert_eq!(meant(&[executor, own]), Some(own.to_owned()));
        assert_eq!(meant(&[executor, own, "inner"]), inner);
        for nowhere in [&["other", own][..], &[executor], &[executor, "inner"]] {
            assert_eq!(meant(nowhere), None, "{nowhere:?}");
        }
    }
}
